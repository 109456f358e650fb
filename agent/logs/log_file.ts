/**
 * Reads the end of a container's log file, in Podman's format `k8s-file`.
 *
 * Podman's API would not do: 4.3 rounds times to seconds, joins the parts of a line to the line before, and bounds no size.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { open } from "node:fs/promises";
import { isFleetError } from "../../contracts/errors.ts";
import type { LogLine } from "../../contracts/logs.ts";
import { fileSystemError } from "../../lib/durable/file_system.ts";

/** How much of the end is read, in bytes: first what a follower normally needs, then more than fits in an answer. */
const WINDOWS_BYTES = [32 * 1_024, 1_024 * 1_024];

/** Time, stream, `F` for the end of a line or `P` for an earlier part, and text. */
const RECORD_REGEXP = /^([\dT:-]{19})(?:\.(\d+))?(Z|[+-][\d:]{5}) (stdout|stderr) ([FP]) (.*)$/s;

export interface LogEnd {
  /** Oldest first. */
  readonly lines: readonly LogLine[];
  /** Whether wanted lines lie too far back to be read. */
  readonly isCut: boolean;
}

/** The last `tail` lines after `afterUs`, for a `tail` of at least 1. @throws {FleetError} `E_FS_*` */
export async function readLogFile(path: string, tail: number, afterUs: number): Promise<LogEnd> {
  let lines: LogLine[] = [];
  for (const maxBytes of WINDOWS_BYTES) {
    const { bytes, isWhole } = await readEnd(path, maxBytes);
    // The first line of a window may lack its start.
    const found = linesOf(bytes).slice(isWhole ? 0 : 1);
    lines = found.filter(({ atUs }) => atUs > afterUs).slice(-tail);
    if (isWhole || lines.length < found.length || lines.length === tail) return { lines, isCut: false };
  }
  return { lines, isCut: true };
}

async function readEnd(path: string, maxBytes: number): Promise<{ bytes: Buffer; isWhole: boolean }> {
  try {
    const file = await open(path);
    try {
      const start = Math.max(0, (await file.stat()).size - maxBytes);
      const { buffer, bytesRead } = await file.read(Buffer.alloc(maxBytes), 0, maxBytes, start);
      return { bytes: buffer.subarray(0, bytesRead), isWhole: start === 0 };
    } finally {
      await file.close();
    }
  } catch (cause) {
    const error = fileSystemError(cause, `read ${path}`);
    if (isFleetError(error, "E_FS_ENOENT")) return { bytes: Buffer.alloc(0), isWhole: true };
    throw error;
  }
}

/** Skips what is no record, such as the zeros that a power failure leaves. */
function linesOf(bytes: Buffer): LogLine[] {
  const lines: LogLine[] = [];
  const unfinished = new Map<string, LogLine>();
  // As bytes, since a character may straddle two parts. What follows the last line feed is still being written.
  for (const record of bytes.toString("latin1").split("\n").slice(0, -1)) {
    const [, seconds, fraction = "", zone, stream = "", tag, part] = RECORD_REGEXP.exec(record) ?? [];
    const atUs = 1_000 * Date.parse(`${seconds}${zone}`) + Number(fraction.padEnd(6, "0").slice(0, 6));
    if (part === undefined || !Number.isSafeInteger(atUs)) continue;
    const line = { atUs, text: (unfinished.get(stream)?.text ?? "") + part };
    unfinished.delete(stream);
    if (tag === "F") lines.push(line);
    else unfinished.set(stream, line);
  }
  // A program's last words may lack a line feed.
  return [...lines, ...unfinished.values()]
    .map(({ atUs, text }) => ({ atUs, text: Buffer.from(text, "latin1").toString().replace(/\r$/, "") }));
}
