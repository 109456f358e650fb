/**
 * A relay on loopback that ends a connection right behind a chosen message, to try every moment at which a link can break.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { closeQuietly } from "../../../lib/bus/transport/dial.ts";
import { writeAll } from "../../../lib/byte_io.ts";

/** The first byte of a TLS record is its type. No line of NATS starts with one of these. */
const TLS_RECORD_TYPES = [20, 21, 22, 23];
const TLS_HEADER_BYTES = 5;

/** The size of the NATS message or TLS record at the start, or null if it has not arrived whole. */
function messageBytes(bytes: Buffer): number | null {
  if (bytes.length < TLS_HEADER_BYTES) return null;
  let size: number;
  if (TLS_RECORD_TYPES.includes(bytes.readUInt8(0))) {
    size = TLS_HEADER_BYTES + bytes.readUInt16BE(3);
  } else {
    const lineBytes = bytes.indexOf("\r\n") + 2;
    if (lineBytes < 2) return null;
    const payloadBytes = /^H?(?:MSG|PUB) .* (\d+)\r\n/.exec(bytes.toString("latin1", 0, lineBytes))?.[1];
    size = payloadBytes === undefined ? lineBytes : lineBytes + Number(payloadBytes) + 2;
  }
  return size <= bytes.length ? size : null;
}

export class CuttingRelay implements AsyncDisposable {
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #open = new Set<Deno.Conn>();
  readonly #serving: Promise<void>;
  #messagesLeft: number;

  /** @param cutBehind The number of the message, counted from 1 over both directions of all connections. It cuts once */
  constructor(targetPort: number, cutBehind: number) {
    this.#messagesLeft = cutBehind;
    this.#serving = this.#serve(targetPort);
  }

  get port(): number {
    return this.#listener.addr.port;
  }

  /** Calls off the cut. @returns whether it has happened already */
  disarm(): boolean {
    const hasCut = this.#messagesLeft <= 0;
    this.#messagesLeft = 0;
    return hasCut;
  }

  /** Ends what is connected. */
  hangUp(): void {
    for (const conn of this.#open) closeQuietly(conn);
    this.#open.clear();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#listener.close();
    await this.#serving;
  }

  async #serve(targetPort: number): Promise<void> {
    const pumps: Promise<void>[] = [];
    for await (const client of this.#listener) {
      const server = await Deno.connect({ hostname: "127.0.0.1", port: targetPort });
      for (const conn of [client, server]) {
        conn.setNoDelay(true);
        this.#open.add(conn);
      }
      pumps.push(this.#pump(client, server), this.#pump(server, client));
    }
    this.hangUp();
    await Promise.all(pumps);
  }

  async #pump(from: Deno.Conn, to: Deno.Conn): Promise<void> {
    const buffer = new Uint8Array(16_384);
    let bytes = Buffer.alloc(0);
    try {
      for (let count = await from.read(buffer); count !== null; count = await from.read(buffer)) {
        bytes = Buffer.concat([bytes, buffer.subarray(0, count)]);
        for (let size = messageBytes(bytes); size !== null; size = messageBytes(bytes)) {
          const isLast = --this.#messagesLeft === 0;
          await writeAll(to, bytes.subarray(0, size));
          // Both ends run in this process, so the receiver finds the message and the end together.
          if (isLast) return;
          bytes = bytes.subarray(size);
        }
      }
    } catch {
      // The other direction has closed both connections.
    } finally {
      for (const conn of [from, to]) closeQuietly(conn);
    }
  }
}
