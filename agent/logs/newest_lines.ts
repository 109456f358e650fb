/**
 * The newest lines of a log, within a number and a size.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { bounded } from "../../contracts/formats.ts";
import { LOG_LINE_MAX_CHARS, type LogLine } from "../../contracts/logs.ts";
import { printableLogLine } from "../../lib/printable.ts";

export class NewestLines {
  readonly #maxLines: number;
  readonly #maxBytes: number;
  readonly #kept: { readonly line: LogLine; readonly bytes: number }[] = [];
  #bytes = 0;
  #isCut = false;

  /** @param maxBytes Of the lines as JSON */
  constructor(maxLines: number, maxBytes: number) {
    this.#maxLines = maxLines;
    this.#maxBytes = maxBytes;
  }

  /** Oldest first. Each is printable, and within the wire's limit. */
  get lines(): LogLine[] {
    return this.#kept.map(({ line }) => line);
  }

  /** Whether the size has cost a line that the number would have allowed. */
  get isCut(): boolean {
    return this.#isCut;
  }

  add({ atUs, text }: LogLine): void {
    // Cut first too, since escaping can make a line six times as long.
    const shown = printableLogLine(bounded(text, 2 * LOG_LINE_MAX_CHARS));
    const line = { atUs, text: bounded(shown, LOG_LINE_MAX_CHARS) };
    const bytes = Buffer.byteLength(`${JSON.stringify(line)},`);
    this.#kept.push({ line, bytes });
    this.#bytes += bytes;
    while (this.#kept.length > this.#maxLines || this.#bytes > this.#maxBytes) {
      this.#isCut = this.#kept.length <= this.#maxLines;
      this.#bytes -= this.#kept.shift()?.bytes ?? 0;
    }
  }
}
