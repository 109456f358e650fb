/**
 * Stands in for the socket to a NATS server that has one full bucket. It answers only what a snapshot asks.
 *
 * @module
 */
import type { BucketName } from "../../../contracts/buckets.ts";
import { keySubject, streamName } from "../../../contracts/subjects.ts";
import type { ByteStream } from "../../../lib/bus/transport/websocket.ts";
import { newConsumerName } from "../../../lib/bus/buckets/consumer_name.ts";

const utf8 = new TextEncoder();
const text = new TextDecoder();

const INFO = { version: "2.10.4", proto: 1, headers: true, jetstream: true, max_payload: 1_048_576 };
export const GREETING = utf8.encode(`INFO ${JSON.stringify(INFO)}\r\n`);

/** As large as a heartbeat. */
const VALUE = "x".repeat(200);
const STORED_AT = "2026-01-01T00:00:00Z";
const STORED_AT_NANOS = `${Date.parse(STORED_AT)}000000`;
/** Subscription IDs are padded to this many digits, so that each replay can write its own into the same bytes. */
const ID_DIGITS = 8;

export class ReplayedBucket implements ByteStream {
  readonly #bucket: BucketName;
  readonly #keys: number;
  /** Encoded once, so that a run measures the client. */
  readonly #deliveries: Uint8Array;
  /** Where each delivery names its subscription and its consumer. */
  readonly #addressOffsets: number[] = [];
  /** IDs by subject. */
  readonly #subscriptions = new Map<string, string>();
  readonly #unread: Uint8Array[] = [];
  #onUnread = () => {};

  constructor(bucket: BucketName, keys: number, consumerNamePrefix: string) {
    this.#bucket = bucket;
    this.#keys = keys;
    const address = this.#address("0", newConsumerName(consumerNamePrefix));
    let deliveries = "";
    for (let revision = 1; revision <= keys; revision++) {
      deliveries += `MSG ${keySubject(bucket, `device-${revision}`)} `;
      this.#addressOffsets.push(deliveries.length);
      const position = [1, revision, revision, STORED_AT_NANOS, keys - revision].join(".");
      deliveries += `${address}.${position} ${VALUE.length}\r\n${VALUE}\r\n`;
    }
    this.#deliveries = utf8.encode(deliveries);
  }

  async read(buffer: Uint8Array): Promise<number> {
    while (this.#unread[0] === undefined) await new Promise<void>((resolve) => this.#onUnread = resolve);
    const [next] = this.#unread;
    const count = Math.min(next.length, buffer.length);
    buffer.set(next.subarray(0, count));
    if (count === next.length) this.#unread.shift();
    else this.#unread[0] = next.subarray(count);
    return count;
  }

  /** The client writes whole commands, and no payload has a line break. */
  async write(bytes: Uint8Array): Promise<number> {
    const lines = text.decode(bytes).split("\r\n");
    for (const [index, line] of lines.entries()) {
      const [command, subject = "", idOrReply = ""] = line.split(" ");
      if (command === "PING") this.#send(utf8.encode("PONG\r\n"));
      if (command === "SUB") this.#subscriptions.set(subject, idOrReply);
      if (command === "PUB") this.#answer(subject, idOrReply, lines[index + 1] ?? "");
    }
    return bytes.length;
  }

  close(): void {}

  #answer(subject: string, reply: string, payload: string): void {
    const to = `${reply} ${this.#subscriptions.get(reply.replace(/[^.]+$/, "*"))}`;
    if (subject.includes(".DIRECT.GET.")) {
      const headers = `NATS/1.0\r\nNats-Sequence: ${this.#keys}\r\nNats-Time-Stamp: ${STORED_AT}\r\n\r\n`;
      return this.#send(utf8.encode(`HMSG ${to} ${headers.length} ${headers.length}\r\n${headers}\r\n`));
    }
    this.#send(utf8.encode(`MSG ${to} 2\r\n{}\r\n`));
    if (!subject.includes(".CONSUMER.CREATE.")) return;
    const { name, deliver_subject: inbox } = JSON.parse(payload).config;
    const address = utf8.encode(this.#address(this.#subscriptions.get(inbox) ?? "", name));
    for (const offset of this.#addressOffsets) this.#deliveries.set(address, offset);
    this.#send(this.#deliveries);
  }

  #address(subscriptionId: string, consumer: string): string {
    return `${subscriptionId.padStart(ID_DIGITS, "0")} $JS.ACK.${streamName(this.#bucket)}.${consumer}`;
  }

  #send(bytes: Uint8Array): void {
    this.#unread.push(bytes);
    this.#onUnread();
  }
}
