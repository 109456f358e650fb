/**
 * Reads S2, the extension of Snappy with which nats-server compresses its archives, and writes it uncompressed.
 *
 * An S2 stream is a sequence of frames. Each starts with its type (one byte) and the size of its body (three bytes,
 * little-endian). The first frame only names the format. The body of a frame with data is a checksum of that data, and
 * then the data itself or a compressed block. No block refers to another, so frames can be replaced one by one.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { DamagedArchiveError, VarintReader } from "./records.ts";

const COMPRESSED_FRAME = 0x00;
const PLAIN_FRAME = 0x01;
/** Frames of this type and above carry no data. The types below it, other than the two with data, are reserved. */
const FIRST_EMPTY_FRAME = 0x80;
const HEAD_BYTES = 4;
const CHECKSUM_BYTES = 4;
/** The format's limit for the data of one frame, in bytes. */
export const FRAME_DATA_MAX_BYTES = 4 * 2 ** 20;

/** The frame with which every stream starts. */
export const FIRST_FRAME: Uint8Array = Buffer.from("\xff\x06\x00\x00S2sTwO", "latin1");

export interface Frame {
  readonly bytes: Buffer;
  /** The uncompressed data. */
  readonly data: Uint8Array;
}

/**
 * Reads the frame with which `input` starts. Returns undefined if `input` ends before that frame does.
 *
 * @throws {DamagedArchiveError} if the frame cannot be decoded, or does not match its checksum
 */
export function readFrame(input: Buffer): Frame | undefined {
  if (input.length < HEAD_BYTES) return undefined;
  const size = HEAD_BYTES + input.readUIntLE(1, 3);
  if (input.length < size) return undefined;
  const bytes = input.subarray(0, size);
  const type = bytes.readUInt8(0);
  if (type >= FIRST_EMPTY_FRAME) return { bytes, data: new Uint8Array(0) };
  if (type > PLAIN_FRAME || size < HEAD_BYTES + CHECKSUM_BYTES) throw new DamagedArchiveError("a frame is invalid");
  const body = bytes.subarray(HEAD_BYTES + CHECKSUM_BYTES);
  const data = type === COMPRESSED_FRAME ? decompress(body) : body;
  if (checksum(data) !== bytes.readUInt32LE(HEAD_BYTES)) throw new DamagedArchiveError("a frame's checksum is wrong");
  return { bytes, data };
}

/** Makes a frame that holds up to {@link FRAME_DATA_MAX_BYTES} without compression. */
export function plainFrame(data: Uint8Array): Buffer {
  const head = Buffer.alloc(HEAD_BYTES + CHECKSUM_BYTES);
  head.writeUInt8(PLAIN_FRAME, 0);
  head.writeUIntLE(CHECKSUM_BYTES + data.length, 1, 3);
  head.writeUInt32LE(checksum(data), HEAD_BYTES);
  return Buffer.concat([head, data]);
}

const CRC32C_POLYNOMIAL = 0x82f63b78;
const CRC32C_TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc & 1) === 1 ? (crc >>> 1) ^ CRC32C_POLYNOMIAL : crc >>> 1;
  return crc;
});

/** Computes a frame's checksum: the CRC-32C of its data, which the format then rotates and shifts by a constant. */
function checksum(data: Uint8Array): number {
  let crc = -1;
  for (let at = 0; at < data.length; at++) crc = (CRC32C_TABLE[(crc ^ (data[at] ?? 0)) & 0xff] ?? 0) ^ (crc >>> 8);
  const rotated = (~crc >>> 15) | (~crc << 17);
  return (rotated + 0xa282ead8) >>> 0;
}

/** The kinds of element in a block, by the two lowest bits of the element's first byte. */
const LITERAL = 0;
const NEAR_COPY = 1;
const COPY_WITH_TWO_BYTES = 2;
/** A literal of up to this many bytes has its length in its first byte. A longer one says there how many bytes hold it. */
const SHORT_LITERAL_MAX = 60;
/** The shortest copy. */
const COPY_MIN = 4;
/** What a repeat adds to a length that it has written in one, two or three further bytes. */
const REPEAT_BASES = [4, 256, 65_536];

/**
 * Decompresses a block: the size of its data, and then elements. A literal holds data. A copy repeats earlier data from
 * some distance back. A near copy whose distance is zero is a *repeat*, which uses the distance of the previous copy.
 */
function decompress(block: Buffer): Uint8Array {
  const cursor = new VarintReader(block);
  const size = cursor.next();
  if (!(size <= FRAME_DATA_MAX_BYTES)) throw damagedBlock();
  const data = new Uint8Array(size);
  let filled = 0;
  let distance = 0;

  const skip = (count: number): number => {
    cursor.offset += count;
    if (cursor.offset > block.length) throw damagedBlock();
    return cursor.offset - count;
  };
  const readNumber = (byteCount: number): number => block.readUIntLE(skip(byteCount), byteCount);
  const addLiteral = (length: number): void => {
    if (filled + length > size) throw damagedBlock();
    const start = skip(length);
    data.set(block.subarray(start, start + length), filled);
    filled += length;
  };
  const addCopy = (length: number): void => {
    if (distance === 0 || distance > filled || filled + length > size) throw damagedBlock();
    // A copy may overlap its own output, so it must proceed byte by byte.
    for (const end = filled + length; filled < end; filled++) data[filled] = data[filled - distance] ?? 0;
  };

  while (cursor.offset < block.length) {
    const tag = readNumber(1);
    const kind = tag & 3;
    const upperBits = tag >> 2;
    if (kind === LITERAL) {
      addLiteral(1 + (upperBits < SHORT_LITERAL_MAX ? upperBits : readNumber(upperBits - SHORT_LITERAL_MAX + 1)));
    } else if (kind === NEAR_COPY) {
      const lengthCode = upperBits & 7;
      const ownDistance = (upperBits >> 3) * 256 + readNumber(1);
      const base = ownDistance === 0 ? REPEAT_BASES[lengthCode - 5] : undefined;
      if (ownDistance !== 0) distance = ownDistance;
      addCopy(COPY_MIN + (base === undefined ? lengthCode : base + readNumber(lengthCode - 4)));
    } else {
      distance = readNumber(kind === COPY_WITH_TWO_BYTES ? 2 : 4);
      addCopy(1 + upperBits);
    }
  }
  if (filled !== size) throw damagedBlock();
  return data;
}

function damagedBlock(): DamagedArchiveError {
  return new DamagedArchiveError("a frame cannot be decompressed");
}
