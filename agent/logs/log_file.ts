/**
 * Reads a part of a container's log file, in Podman's format `k8s-file`.
 *
 * The file is read directly because Podman's log API is unsuitable. In Podman 4.3, it rounds times to seconds, joins
 * the parts of a split line to the previous line, and does not limit the size of its response.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { open } from "node:fs/promises";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { LogLine } from "../../contracts/containers/logs.ts";
import { fileSystemError } from "../../lib/durable/file_system.ts";
import { type Cursor, firstAfter } from "./cursor.ts";

/** How much of the file's end is read at first, in bytes. That is normally enough for a client that follows the log. */
const NEAR_BYTES = 32 * 1_024;
/**
 * How many bytes of the log to read if a first read of `NEAR_BYTES` found too few lines. More would not fit in a reply
 * to the client anyway.
 */
const FAR_BYTES = 1_024 * 1_024;
/** A line whose start was not read is normally omitted. If it exceeds this many bytes, its end is shown instead. */
const LONG_LINE_BYTES = 32 * 1_024;
/**
 * If only part of the file is read, a line found within this many bytes of that part's start may lack its beginning.
 * That is because conmon, which writes the log, splits long lines into records of 8 KiB.
 */
const LEAD_BYTES = 9 * 1_024;
/** How many bytes from the start of a log file serve as its fingerprint. They include the first record's time. */
const MARK_BYTES = 32;

/** Matches one record: time, stream, `F` for the end of a line or `P` for an earlier part, and text. */
const RECORD_REGEXP = /^([\dT:-]{19})(?:\.(\d+))?(Z|[+-][\d:]{5}) (stdout|stderr) ([FP]) (.*)$/s;

/** A log line at its full length, before it is shortened for the client. */
export interface PrintedLine extends LogLine {
  /**
   * Whether the line is still being written, or its start was not read. If such a line is too long to show, its end is
   * kept instead of its start.
   */
  readonly isPartial?: boolean;
  /** The line's position in the log. A read with this position as `before` ends with the previous line. */
  readonly position?: string | undefined;
}

export interface LogEnd {
  readonly lines: readonly PrintedLine[];
  /**
   * Whether the result is truncated: requested lines may lie before the part of the file that was read, or the log was
   * emptied or replaced while the client was paging through it.
   */
  readonly isCut: boolean;
  /** The time of the last log record that was read, in microseconds, or 0 if there is none. */
  readonly cursorUs: number;
  /** The position to pass as `before` to read the preceding lines. Absent if there are none. */
  readonly earlier?: string | undefined;
}

export interface LogBounds {
  readonly after?: Cursor | undefined;
  /** Limits the read to the lines before this position, which comes from an earlier read. */
  readonly before?: string | undefined;
}

/**
 * Reads the last `tail` lines of the log that lie within `bounds`. `tail` must be at least 1.
 *
 * @throws {FleetError} `E_FS_*`
 */
export async function readLogFile(path: string, tail: number, bounds: LogBounds = {}): Promise<LogEnd> {
  const near = await readLines(path, NEAR_BYTES, tail, bounds);
  return near.isCut ? await readLines(path, FAR_BYTES, tail, bounds) : near;
}

async function readLines(path: string, maxBytes: number, tail: number, { after, before }: LogBounds): Promise<LogEnd> {
  const { bytes, mark, start } = await readWindow(path, maxBytes, before);
  // The file begins differently than at the previous read, so the position `before` is no longer valid: Podman has
  // emptied the log, or the container was replaced.
  if (before !== undefined && !before.endsWith(`/${mark}`)) return { lines: [], isCut: true, cursorUs: 0 };
  const isWhole = start === 0;
  const isFar = maxBytes === FAR_BYTES;
  const positionAt = (offset: number) => `${start + offset}/${mark}`;
  const records = recordsOf(bytes);
  const from = firstAfter(records, after);
  // When the client pages back through older lines, omit a line that is unfinished at the end of the page. The client
  // already received that line with the newer page.
  const wanted = linesOf(records).filter(({ endsLine, last }) => last >= from && (endsLine || before === undefined));
  const lacksStart = ({ first }: JoinedLine) => !isWhole && (records[first]?.offset ?? 0) < LEAD_BYTES;
  // A line whose beginning was not read may start in the middle of a secret, which could then not be recognized and
  // hidden. Omit such a line, unless it is so long that only its end will be shown.
  const isShown = (line: JoinedLine) => !lacksStart(line) || (isFar && line.bytes.length > LONG_LINE_BYTES);
  // If a line must be omitted, omit all older lines too. The next page can then return them all in order.
  const shown = wanted.slice(wanted.findLastIndex((line) => line.endsLine && !isShown(line)) + 1).filter(isShown);
  const lines = shown.slice(-tail).map((line) => (
    { ...toPrintedLine(line, lacksStart(line)), position: positionAt(line.endsLine ? line.offset : bytes.length) }
  ));
  // Check that the bytes read reach back to the client's cursor, which is the last record that the client has seen. The
  // small first read must contain that exact record: an older timestamp is no proof, since the clock might have been
  // set back. The large second read (`isFar`) accepts an older timestamp.
  const hasCursor = from > 0 && (isFar || records[from - 1]?.atUs === after?.afterUs);
  const hasAll = isWhole || (hasCursor && wanted.every(isShown)) || lines.length === tail;
  // Choose where the next, older page of the log ends. Normally that is just before this page's first line. If this
  // page is empty, use the middle of the bytes just read, so that the next page covers the lines that were cut off.
  const beforeLines = lines[0]?.position ?? positionAt(Math.floor(bytes.length / 2));
  const earlier = isWhole && shown.length <= tail ? undefined : beforeLines;
  return { lines, isCut: !hasAll, cursorUs: records.at(-1)?.atUs ?? 0, earlier };
}

interface LogWindow {
  readonly bytes: Buffer;
  /** The file offset at which the bytes that were read begin. */
  readonly start: number;
  readonly mark: string;
}

/**
 * Reads up to `maxBytes` from the log file.
 *
 * @param before Where to stop, as a position that an earlier read returned. Defaults to the end of the file
 */
async function readWindow(path: string, maxBytes: number, before: string | undefined): Promise<LogWindow> {
  try {
    const file = await open(path);
    try {
      const read = async (length: number, offset: number) => {
        const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, offset);
        return buffer.subarray(0, bytesRead);
      };
      const { size } = await file.stat();
      const end = before === undefined ? size : Math.min(size, Number(/^\d*/.exec(before)?.[0]));
      const start = Math.max(0, end - maxBytes);
      return { bytes: await read(end - start, start), start, mark: (await read(MARK_BYTES, 0)).toString("base64url") };
    } finally {
      await file.close();
    }
  } catch (cause) {
    const error = fileSystemError(cause, `read ${path}`);
    if (isFleetError(error, "E_FS_ENOENT")) return { bytes: Buffer.alloc(0), start: 0, mark: "" };
    throw error;
  }
}

interface LogRecord {
  readonly atUs: number;
  /** The record's offset within the part of the file that was read. */
  readonly offset: number;
  readonly stream: string;
  readonly endsLine: boolean;
  /** The record's text, with one character per byte, since a UTF-8 character may straddle two records. */
  readonly bytes: string;
}

/** Parses a part of the log file into records. Skips anything else, such as the zeros that a power failure leaves. */
function recordsOf(window: Buffer): LogRecord[] {
  const records: LogRecord[] = [];
  let offset = 0;
  // Skip the text after the last line feed, because that record is still being written.
  for (const record of window.toString("latin1").split("\n").slice(0, -1)) {
    const [, seconds, fraction = "", zone, stream = "", tag, bytes] = RECORD_REGEXP.exec(record) ?? [];
    const atUs = 1_000 * Date.parse(`${seconds}${zone}`) + Number(fraction.padEnd(6, "0").slice(0, 6));
    if (bytes !== undefined && Number.isSafeInteger(atUs)) {
      records.push({ atUs, offset, stream, endsLine: tag === "F", bytes });
    }
    offset += record.length + 1;
  }
  return records;
}

/**
 * A log line, reassembled from the records into which Podman split it. `first` and `last` are the indexes of its first
 * and last record. `bytes` is the whole line, and the other fields come from the last record.
 */
interface JoinedLine extends LogRecord {
  readonly first: number;
  readonly last: number;
}

function linesOf(records: readonly LogRecord[]): JoinedLine[] {
  const lines: JoinedLine[] = [];
  const unfinished = new Map<string, JoinedLine>();
  for (const [index, record] of records.entries()) {
    const { bytes = "", first = index } = unfinished.get(record.stream) ?? {};
    const line = { ...record, bytes: bytes + record.bytes, first, last: index };
    unfinished.delete(record.stream);
    if (record.endsLine) lines.push(line);
    else unfinished.set(record.stream, line);
  }
  // Include the unfinished lines, because a program can exit without ending its last line.
  return [...lines, ...unfinished.values()];
}

function toPrintedLine({ atUs, bytes, endsLine }: JoinedLine, lacksStart: boolean): PrintedLine {
  const text = Buffer.from(bytes, "latin1").toString().replace(/\r$/, "");
  return { atUs, text, isPartial: lacksStart || !endsLine };
}
