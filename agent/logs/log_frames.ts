/**
 * Turns Podman's log stream into lines, in bounded memory.
 *
 * A frame is a header (stream, three zeros, big-endian length), then a timestamp, a space and text. A long line takes
 * several frames, of which only the last ends in a line feed; or one frame of any size.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { LOG_LINE_MAX_CHARS, type LogLine } from "../../contracts/logs.ts";

const HEADER_BYTES = 8;
/** How much of a line is read, in bytes. It exceeds what is shown, so that a secret is still whole where the line is cut. */
const LINE_READ_BYTES = 8 * LOG_LINE_MAX_CHARS;
const LINE_FEED = 0x0a;

interface Unfinished {
  readonly atUs: number;
  readonly bytes: Uint8Array;
}

export class LogFrames {
  readonly #onLine: (line: LogLine) => void;
  /** By stream, since standard output and standard error interleave. */
  readonly #unfinished = new Map<number, Unfinished>();
  /** The present frame's header, and the start of its content. */
  readonly #frame = Buffer.alloc(HEADER_BYTES + LINE_READ_BYTES);
  #receivedBytes = 0;

  constructor(onLine: (line: LogLine) => void) {
    this.#onLine = onLine;
  }

  add(chunk: Uint8Array): void {
    for (let rest = chunk; rest.length > 0;) {
      const part = rest.subarray(0, this.#frameBytes() - this.#receivedBytes);
      const room = this.#frame.length - this.#receivedBytes;
      if (room > 0) this.#frame.set(part.subarray(0, room), this.#receivedBytes);
      this.#receivedBytes += part.length;
      rest = rest.subarray(part.length);
      if (this.#receivedBytes === this.#frameBytes()) this.#endFrame(part.at(-1) === LINE_FEED);
    }
  }

  /** Passes on what is left: a program's last words may lack a line feed, and the stream may end within a frame. */
  end(): void {
    this.#endFrame(true);
    for (const line of this.#unfinished.values()) this.#emit(line);
  }

  #frameBytes(): number {
    return HEADER_BYTES + (this.#receivedBytes < HEADER_BYTES ? 0 : this.#frame.readUInt32BE(4));
  }

  #endFrame(endsLine: boolean): void {
    const content = this.#frame.subarray(HEADER_BYTES, this.#receivedBytes);
    this.#receivedBytes = 0;
    const space = content.indexOf(" ");
    const atUs = microsecondsOf(content.toString("latin1", 0, Math.max(0, space)));
    if (!Number.isSafeInteger(atUs) || atUs < 0) return;
    const stream = this.#frame.readUInt8(0);
    const parts = [this.#unfinished.get(stream)?.bytes ?? new Uint8Array(), content.subarray(space + 1)];
    const line = { atUs, bytes: Buffer.concat(parts).subarray(0, LINE_READ_BYTES) };
    this.#unfinished.delete(stream);
    if (endsLine) this.#emit(line);
    else this.#unfinished.set(stream, line);
  }

  #emit({ atUs, bytes }: Unfinished): void {
    this.#onLine({ atUs, text: new TextDecoder().decode(bytes).replace(/\r?\n$/, "") });
  }
}

/** Parses RFC 3339; NaN for anything else. */
function microsecondsOf(time: string): number {
  const [, seconds, fraction = "", zone] = /^([\dT:-]{19})(?:\.(\d+))?(Z|[+-][\d:]{5})$/.exec(time) ?? [];
  return 1_000 * Date.parse(`${seconds}${zone}`) + Number(fraction.padEnd(6, "0").slice(0, 6));
}
