/**
 * The entries in an archive of nats-server 2.15 or newer. Older servers archive the stream's files instead.
 *
 * The uncompressed archive starts with `NATSARC1`. Each entry then has five varints, followed by its name, its headers
 * and its value. The varints are the name's size, the receive time in ns (zigzag-encoded), the revision, the headers'
 * size and the value's size. The first entry describes the stream, and has no revision. The messages follow in the order
 * of their revisions, each named by its subject. The last entry is empty, and marks the end.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { encodeVarint, RecordSplitter, VarintReader } from "./records.ts";

const MAGIC = "NATSARC1";
/** The magic string ends within this many bytes of a compressed archive, where it still appears verbatim. */
const MAGIC_WITHIN_BYTES = 64;
const NANOS_PER_MS = 1_000_000n;

/** The last entry of an archive. */
export const END_ENTRY: Uint8Array = new Uint8Array(5);

/** Tells from an archive's first chunk whether the archive consists of entries. */
export function hasEntries(firstChunk: Uint8Array): boolean {
  return Buffer.from(firstChunk.subarray(0, MAGIC_WITHIN_BYTES)).includes(MAGIC);
}

export interface Entry {
  /** The encoded entry. The first entry's bytes start with the magic string. */
  readonly bytes: Buffer;
  readonly name: string;
  /** Zero for an entry that is not a message. */
  readonly revision: number;
}

/** Returns a splitter for the uncompressed data of one archive. */
export function entrySplitter(): RecordSplitter<Entry> {
  let start = MAGIC.length;
  return new RecordSplitter((input) => {
    const entry = readEntry(input, start);
    if (entry !== undefined) start = 0;
    return entry;
  });
}

function readEntry(input: Buffer, start: number): Entry | undefined {
  const numbers = new VarintReader(input, start);
  const nameSize = numbers.next();
  const _receivedAt = numbers.next();
  const revision = numbers.next();
  const contentSize = numbers.next() + numbers.next();
  const nameEnd = numbers.offset + nameSize;
  if (!(nameEnd + contentSize <= input.length)) return undefined;
  const name = input.toString("utf8", numbers.offset, nameEnd);
  return { bytes: input.subarray(0, nameEnd + contentSize), name, revision };
}

/** A message that is to be added to an archive. */
export interface Message {
  readonly subject: string;
  readonly revision: number;
  readonly receivedAtMs: number;
  /** The block of headers, as on the wire. Empty for none. */
  readonly headers: string;
  readonly value: Uint8Array;
}

export function encodeEntry({ headers, receivedAtMs, revision, subject, value }: Message): Buffer {
  const name = Buffer.from(subject);
  const headerBytes = Buffer.from(headers);
  const zigzagTime = 2n * BigInt(receivedAtMs) * NANOS_PER_MS;
  const numbers = [name.length, zigzagTime, revision, headerBytes.length, value.length];
  const head = numbers.flatMap((number) => encodeVarint(BigInt(number)));
  return Buffer.concat([Buffer.from(head), name, headerBytes, value]);
}
