/**
 * Reading and writing a connection or file in full.
 *
 * @module
 */

/** A connection or an open file. */
export interface ByteReader {
  /** Returns the number of bytes read, or null at the end. */
  read(buffer: Uint8Array): Promise<number | null>;
}

/** The smallest size of the first buffer. Most messages, and most files in /proc, fit in one page. */
const FIRST_READ_BYTES = 4_096;

/**
 * Reads to the end of the stream.
 *
 * @param expectedBytes Sizes the first buffer; the stream may be shorter or longer
 * @returns null as soon as there are more than `maxBytes`
 */
export async function readToEnd(reader: ByteReader, maxBytes: number, expectedBytes = 0): Promise<Uint8Array | null> {
  const bytes = await readPastLimit(reader, maxBytes, expectedBytes);
  return bytes.length > maxBytes ? null : bytes;
}

/** Works like {@link readToEnd}, but returns the first `maxBytes + 1` bytes of a stream that is too long. */
export async function readPastLimit(reader: ByteReader, maxBytes: number, expectedBytes = 0): Promise<Uint8Array> {
  // The extra byte detects the end of the stream, or that it exceeds the limit.
  let buffer = new Uint8Array(Math.min(Math.max(expectedBytes, FIRST_READ_BYTES), maxBytes) + 1);
  let length = 0;
  while (true) {
    const count = await reader.read(buffer.subarray(length));
    if (count === null) return buffer.slice(0, length);
    length += count;
    if (length > maxBytes) return buffer;
    if (length === buffer.byteLength) {
      const larger = new Uint8Array(Math.min(2 * length, maxBytes + 1));
      larger.set(buffer);
      buffer = larger;
    }
  }
}

export async function writeAll(
  writer: { write(bytes: Uint8Array): Promise<number> },
  bytes: Uint8Array,
): Promise<void> {
  for (let written = 0; written < bytes.byteLength;) written += await writer.write(bytes.subarray(written));
}
