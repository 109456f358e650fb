/**
 * Keeps the newest lines of a log, up to a maximum count and a maximum size.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { bounded } from "../../contracts/core/formats.ts";
import { LOG_LINE_MAX_CHARS, type LogLine } from "../../contracts/containers/logs.ts";
import { printableLogLine } from "../../lib/printable.ts";
import type { PrintedLine } from "./log_file.ts";

export class NewestLines {
  readonly #maxLines: number;
  readonly #maxBytes: number;
  readonly #kept: { readonly line: LogLine; readonly bytes: number }[] = [];
  #bytes = 0;
  #isCut = false;

  /**
   * Creates an empty buffer of lines.
   *
   * @param maxBytes The maximum total size of the lines, as JSON
   */
  constructor(maxLines: number, maxBytes: number) {
    this.#maxLines = maxLines;
    this.#maxBytes = maxBytes;
  }

  /** The kept lines, oldest first. Each is printable, and at most `LOG_LINE_MAX_CHARS` long. */
  get lines(): LogLine[] {
    return this.#kept.map(({ line }) => line);
  }

  /** Whether lines are missing because of the size limit, rather than the limit on their number. */
  get isCut(): boolean {
    return this.#isCut;
  }

  add({ atUs, isPartial, text }: PrintedLine): void {
    const cut = isPartial ? endOf : bounded;
    // Shorten the line before escaping it, as well as afterwards, because escaping can make it six times as long.
    const shown = printableLogLine(cut(text, 2 * LOG_LINE_MAX_CHARS));
    const line = { atUs, text: cut(shown, LOG_LINE_MAX_CHARS) };
    const bytes = Buffer.byteLength(`${JSON.stringify(line)},`);
    this.#kept.push({ line, bytes });
    this.#bytes += bytes;
    while (this.#kept.length > this.#maxLines || this.#bytes > this.#maxBytes) {
      this.#isCut = this.#kept.length <= this.#maxLines;
      this.#bytes -= this.#kept.shift()?.bytes ?? 0;
    }
  }
}

/** Shortens a text like `bounded`, but keeps the end. A progress bar appends to one line, so its end is the newest. */
function endOf(text: string, maxChars: number): string {
  if (text.length <= maxChars) return text;
  return `…${text.slice(1 - maxChars).replace(/^[\udc00-\udfff]/, "")}`;
}
