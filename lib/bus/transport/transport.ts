/**
 * Carries the NATS protocol over Deno's sockets, directly or by WebSocket.
 *
 * `@nats-io/transport-node` goes through `node:net`, where a refused login can crash the process: the runtime emits
 * `error` on a socket that has no listeners left. This transport and `dial.ts` also report which step failed, and can be
 * aborted.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { nextTick } from "node:process";
import { errorText } from "../../../contracts/core/errors.ts";
import { writeAll } from "../../byte_io.ts";
import { systemClock } from "../../deadline.ts";
import { closeQuietly, type Dialed } from "./dial.ts";
import type { ProtocolStream } from "../nats_core.ts";

/**
 * The first and the largest size of the read buffer, which doubles whenever a read fills it. An idle device never needs
 * more than the first size.
 */
const READ_BUFFER_BYTES = { first: 2_048, max: 65_536 };
const LINE_FEED = 0x0a;
/** The slowest link that is supported, in bytes per ms: 32 kbit/s. */
const SLOWEST_LINK_BYTES_PER_MS = 4;
/**
 * The size from which a frame's upload time is tracked, in bytes. Even the slowest link sends a smaller frame within a
 * few seconds, which every timeout allows for.
 */
const LARGE_FRAME_BYTES = 16 * 1_024;

/** Sends and receives the bytes of one connection to one NATS server. */
export class BusTransport implements ProtocolStream {
  /** When the server last sent anything, by the monotonic clock. */
  heardAtMs = systemClock.monotonicMs();
  /**
   * When the upload of the last large frame would end on the slowest supported link, by the monotonic clock. It must be
   * estimated: the kernel accepts a frame at once and does not report how much it has sent, and the server is silent
   * until the whole frame has arrived.
   */
  uploadsUntilMs = 0;
  readonly #dialed: Dialed;
  readonly #ended = Promise.withResolvers<string>();
  #isOpen = true;
  #outbound: Uint8Array[] = [];
  #writing = false;

  constructor(dialed: Dialed) {
    this.#dialed = dialed;
  }

  /** Resolves when the connection has ended, with the reason. */
  get ended(): Promise<string> {
    return this.#ended.promise;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  get isEncrypted(): boolean {
    return this.#dialed.encrypted;
  }

  /** Whether traffic leaves the machine unencrypted. */
  get inClear(): boolean {
    return this.#dialed.inClear;
  }

  async *[Symbol.asyncIterator](): AsyncIterableIterator<Uint8Array> {
    let reason = "the server violated the protocol";
    try {
      yield this.#dialed.greeting;
      let buffer = new Uint8Array(READ_BUFFER_BYTES.first);
      let leftoverBytes = 0;
      while (this.#isOpen) {
        const count = await this.#dialed.conn.read(buffer.subarray(leftoverBytes));
        if (count === null) break;
        this.heardAtMs = systemClock.monotonicMs();
        const received = buffer.subarray(0, leftoverBytes + count);
        // Hold back the bytes after the last line feed until the next read. Every message ends with a line feed, so
        // they are incomplete. The NATS package would parse a split control line byte by byte, which is slow.
        const end = received.lastIndexOf(LINE_FEED) + 1 || received.length;
        // Callers keep views of these bytes; an exact-size copy avoids pinning the whole buffer.
        yield received.slice(0, end);
        const isFull = received.length === buffer.length;
        if (isFull && buffer.length < READ_BUFFER_BYTES.max) buffer = new Uint8Array(2 * buffer.length);
        buffer.set(received.subarray(end));
        leftoverBytes = received.length - end;
      }
      reason = "the server closed the connection";
    } catch (error) {
      reason = errorText(error);
    } finally {
      this.end(reason);
    }
  }

  send(frame: Uint8Array): void {
    if (!this.#isOpen) return;
    if (frame.length >= LARGE_FRAME_BYTES) {
      const leftAtMs = systemClock.monotonicMs() + frame.length / SLOWEST_LINK_BYTES_PER_MS;
      this.uploadsUntilMs = Math.max(this.uploadsUntilMs, leftAtMs);
    }
    this.#outbound.push(frame);
    if (!this.#writing) void this.#write();
  }

  async #write(): Promise<void> {
    this.#writing = true;
    try {
      while (this.#outbound.length > 0) {
        const frames = this.#outbound;
        this.#outbound = [];
        await writeAll(this.#dialed.conn, Buffer.concat(frames));
        // One read answers many requests. Let all their callers run, so that their next requests share a system call.
        await new Promise((resolve) => nextTick(resolve));
      }
    } catch {
      // The read loop sees the same failure and closes the connection.
    } finally {
      this.#writing = false;
    }
  }

  /** Closes the connection. Only the first call has an effect. */
  end(reason = "the connection was closed"): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#outbound = [];
    closeQuietly(this.#dialed.conn);
    this.#ended.resolve(reason);
  }
}
