/**
 * What the two layers of a stream's archive share: each is a sequence of records that arrives in arbitrary chunks.
 *
 * @module
 */
import { Buffer } from "node:buffer";

/** The bytes of an archive do not follow its format. */
export class DamagedArchiveError extends Error {
  override name = "DamagedArchiveError";
}

/** A record of any kind, with the bytes that encode it. */
interface Encoded {
  readonly bytes: Buffer;
}

/** Splits a stream of bytes into records. */
export class RecordSplitter<T extends Encoded> {
  readonly #readFirst: (bytes: Buffer) => T | undefined;
  #rest: Buffer = Buffer.alloc(0);

  /** @param readFirst Reads the record with which the bytes start. Returns undefined if it needs more bytes */
  constructor(readFirst: (bytes: Buffer) => T | undefined) {
    this.#readFirst = readFirst;
  }

  /** Whether the bytes so far end within a record. */
  get isWithinRecord(): boolean {
    return this.#rest.length > 0;
  }

  /** Adds the next chunk, and returns the records that it completes. */
  push(chunk: Uint8Array): T[] {
    this.#rest = Buffer.concat([this.#rest, chunk]);
    const records: T[] = [];
    for (let next = this.#readFirst(this.#rest); next !== undefined; next = this.#readFirst(this.#rest)) {
      records.push(next);
      this.#rest = this.#rest.subarray(next.bytes.length);
    }
    return records;
  }
}

/** A varint has seven bits in each byte, lowest first. The eighth bit says that another byte follows. */
const MORE = 0x80;

/** Reads varints one after the other. A number above 2^53 comes out rounded. */
export class VarintReader {
  readonly #bytes: Uint8Array;
  /** The offset of the next unread byte. It is beyond the last byte's end once a number has been cut off. */
  offset: number;

  constructor(bytes: Uint8Array, offset = 0) {
    this.#bytes = bytes;
    this.offset = offset;
  }

  next(): number {
    let value = 0;
    for (let weight = 1;; weight *= MORE) {
      const byte = this.#bytes[this.offset++] ?? 0;
      value += (byte % MORE) * weight;
      if (byte < MORE) return value;
    }
  }
}

export function encodeVarint(value: bigint): number[] {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= MORE; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | MORE);
  return [...bytes, Number(rest)];
}
