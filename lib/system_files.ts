/**
 * Reads the small files in which a system describes itself. They are only informational, so a missing file is not an
 * error. The reads are synchronous, because handing them to another thread would wake an idle device once more.
 *
 * @module
 */
import { bounded } from "../contracts/core/formats.ts";
import { SHORT_TEXT_MAX_CHARS } from "../contracts/core/limits.ts";

/** Reads a text file. Returns an empty string if the file cannot be read. */
export function readSystemFile(path: string): string {
  try {
    return Deno.readTextFileSync(path);
  } catch {
    return "";
  }
}

/** Puts a text on one line and truncates it, so that the `shortText` decoder accepts it. */
export function shortLine(text: string): string {
  // deno-lint-ignore no-control-regex -- control characters are what it removes
  return bounded(text.replaceAll(/[\u0000-\u001f\u007f]+/g, " ").trim(), SHORT_TEXT_MAX_CHARS);
}
