/**
 * The journal's frame: one checksummed document in a file that is only ever replaced whole.
 *
 * The file is the canonical JSON (RFC 8785) of `{"body": {…}, "schema": n, "seq": n, "sha256": "<64 hex>"}` followed by
 * one line feed.
 *
 * - `schema`: version of the body, from 1. A reader accepts only its own version; the frame never changes.
 * - `seq`: write counter, from 1; it distinguishes two copies of a journal.
 * - `sha256`: checksum of the canonical JSON of `{"body", "schema", "seq"}`.
 * - `body`: the program's data; its decoder checks every field.
 *
 * The byte limit is checked before parsing, and the parser limits nesting.
 *
 * A replace leaves either the old or the new bytes, so a torn file means a broken disk or another writer and is never
 * repaired by guessing. It fails as `truncated` (empty, or no final line feed), `json` (zeroes, half a document),
 * `checksum`, or `form` (extra bytes, whitespace, reordered or duplicate keys).
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { type Decoder, integer, object, parseJson } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { sha256Hex as sha256Format } from "../../contracts/core/formats.ts";

/** The checks that a journal must pass, in order. */
export const JOURNAL_CHECKS = ["size", "truncated", "json", "schema", "frame", "checksum", "form", "body"] as const;
/** One of {@link JOURNAL_CHECKS}. */
export type JournalCheck = (typeof JOURNAL_CHECKS)[number];

/** The content of a journal. */
export interface JournalContent<T> {
  /** Version of the body, from 1. */
  readonly schema: number;
  /** Write counter, from 1. */
  readonly seq: number;
  /** The stored data. */
  readonly body: T;
}

/** The schema version, body and size that a reader accepts in a journal file. */
export interface JournalReader<T> {
  /** The only body version that the decoder accepts. */
  readonly schema: number;
  /** Decodes the body. */
  readonly body: Decoder<T>;
  /** Maximum size of the file. */
  readonly maxBytes: number;
}

/** A journal that failed a check. */
export class JournalCorruptError extends FleetError {
  /** The check that failed. */
  readonly check: JournalCheck;

  /**
   * Creates the error for a failed check.
   *
   * @param check The check
   * @param problem What is wrong, after "Cannot trust the journal"
   * @param cause The underlying error
   */
  constructor(check: JournalCheck, problem: string, cause?: unknown) {
    const field = check === "body" && isFleetError(cause) ? cause.field : undefined;
    super(`Cannot trust the journal: ${problem}`, { code: "E_JOURNAL_CORRUPT", cause, ...defined({ field }) });
    this.check = check;
  }
}

const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;
const BYTE_ORDER_MARK = Uint8Array.of(0xef, 0xbb, 0xbf);

const schemaOnly = object({ schema: integer(1) });
const frame = object({ seq: integer(1), sha256: sha256Format, body: object({}) });

/** Builds the file and its checksum. The body is serialised only once for both, because that is most of the work. */
function encode(schema: number, seq: number, body: unknown): { bytes: Uint8Array; sha256: string } {
  const open = `${canonicalJson({ body }).slice(0, -1)},"schema":${canonicalJson(schema)},"seq":${canonicalJson(seq)}`;
  const sha256 = sha256Hex(`${open}}`);
  return { bytes: new TextEncoder().encode(`${open},"sha256":"${sha256}"}\n`), sha256 };
}

/**
 * Encodes a journal.
 *
 * @example
 * ```ts
 * import { encodeJournal } from "@nationtech/harmony-fleet/journal";
 * import { assertMatch } from "@std/assert";
 *
 * const bytes = encodeJournal({ schema: 1, seq: 7, body: { boots: 3 } }, 1_024);
 * assertMatch(new TextDecoder().decode(bytes), /^{"body":{"boots":3},"schema":1,"seq":7,"sha256":"\w{64}"}\n$/);
 * ```
 *
 * @param content Schema, sequence number, and a body that JSON can express
 * @param maxBytes Maximum size of the file
 * @throws {FleetError} `E_JOURNAL_TOO_LARGE`; `E_CANONICAL` for a body that JSON cannot express
 */
export function encodeJournal(content: JournalContent<unknown>, maxBytes: number): Uint8Array {
  const { bytes } = encode(content.schema, content.seq, content.body);
  if (bytes.byteLength > maxBytes) {
    throw new FleetError(`Cannot write the journal: it has ${bytes.byteLength} bytes, at most ${maxBytes}`, {
      code: "E_JOURNAL_TOO_LARGE",
    });
  }
  return bytes;
}

function runCheck<T>(check: JournalCheck, call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw new JournalCorruptError(check, errorText(error), error);
  }
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.from(a.buffer, a.byteOffset, a.byteLength).equals(b);
}

/**
 * Reads a journal.
 *
 * @example
 * ```ts
 * import { decodeJournal, encodeJournal, integer, JournalCorruptError, object } from "@nationtech/harmony-fleet";
 * import { assertEquals, assertThrows } from "@std/assert";
 *
 * const reader = { schema: 1, body: object({ boots: integer(0) }), maxBytes: 1_024 };
 * const bytes = encodeJournal({ schema: 1, seq: 7, body: { boots: 3 } }, reader.maxBytes);
 * assertEquals(decodeJournal(bytes, reader).body, { boots: 3 });
 *
 * const torn = bytes.subarray(0, 20);
 * assertThrows(() => decodeJournal(torn, reader), JournalCorruptError);
 * ```
 *
 * @param bytes The whole file
 * @param reader Schema, decoder of the body, byte limit
 * @throws {JournalCorruptError} `E_JOURNAL_CORRUPT`, with the check that failed
 */
export function decodeJournal<T>(bytes: Uint8Array, reader: JournalReader<T>): JournalContent<T> {
  const { maxBytes } = reader;
  if (bytes.byteLength > maxBytes) {
    throw new JournalCorruptError("size", `it has ${bytes.byteLength} bytes, at most ${maxBytes}`);
  }
  if (bytes.byteLength === 0) throw new JournalCorruptError("truncated", "it is empty");
  if (bytes.at(-1) !== LINE_FEED) throw new JournalCorruptError("truncated", "its last line feed is missing");
  if (sameBytes(bytes.subarray(0, BYTE_ORDER_MARK.length), BYTE_ORDER_MARK)) {
    throw new JournalCorruptError("json", "an editor has added a byte order mark; copy the file byte for byte");
  }
  const document = runCheck("json", () => parseJson(bytes, { maxBytes }));
  // The schema is checked first, so that a newer program's journal is reported as newer, not as corrupt.
  const { schema } = runCheck("schema", () => schemaOnly(document, ""));
  if (schema !== reader.schema) {
    const relation = schema > reader.schema ? "newer" : "older";
    throw new JournalCorruptError(
      "schema",
      `its schema is ${schema}, ${relation} than the ${reader.schema} that this program reads`,
    );
  }
  const { seq, sha256 } = runCheck("frame", () => frame(document, ""));
  // Compute the checksum over the raw body, not the decoded one, because it also covers members that this reader does
  // not know.
  const body = (document as { body: unknown }).body;
  const rewritten = runCheck("checksum", () => encode(schema, seq, body));
  if (rewritten.sha256 !== sha256) {
    throw new JournalCorruptError("checksum", `its checksum is ${sha256}, its content has ${rewritten.sha256}`);
  }
  if (!sameBytes(rewritten.bytes, bytes)) {
    const cause = bytes.at(-2) === CARRIAGE_RETURN ? ": its line ends with CRLF; copy the file byte for byte" : "";
    throw new JournalCorruptError("form", `it is not in canonical form${cause}`);
  }
  return { schema, seq, body: runCheck("body", () => reader.body(body, "")) };
}
