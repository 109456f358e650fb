/**
 * Computes the delta between two layers, in the format of `lib/oci/delta/format.ts`. Only one pair of files is in memory
 * at a time.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createWriteStream } from "node:fs";
import { OPERATION } from "../../lib/oci/delta/format.ts";
import { findMatches } from "./find_matches.ts";
import { type ArchivedFile, type Extent, type LayerArchive, partsOf, readExtent } from "./layer_archive.ts";
import { predecessorsIn } from "./old_files.ts";

/** A larger file is compared in parts of this size, each with twice as much of the old file around the same position. */
const FILE_PART_BYTES = 64 * 1_024 * 1_024;
/** Operations go to the compressor in batches of about this size. */
const BATCH_BYTES = 1_024 * 1_024;
/** Within a match, this many equal bytes are copied. Fewer compress better as added zeros. */
const COPY_MIN_BYTES = 512;
/** Brotli's quality 10 saves a tenth more than 9, but takes many times as long. So it is used up to this many batches. */
const THOROUGH_BATCHES_MAX = 16;
/** A window of 1 MiB, which a device needs for each layer that it rebuilds. */
const BROTLI_WINDOW_BITS = 20;

interface EncodeOptions {
  readonly signal: AbortSignal;
  /** Receives how much of the new layer has been compared. */
  readonly onProgress?: (doneBytes: number) => void;
  /** Replaces {@link FILE_PART_BYTES}, for tests. */
  readonly partBytes?: number;
}

/** Writes a file with the delta that rebuilds `layer` from the files of `old`. */
export async function encodeDelta(
  old: LayerArchive,
  layer: LayerArchive,
  path: string,
  options: EncodeOptions,
): Promise<void> {
  // The imports are dynamic so that other commands start without these modules.
  const { constants, createBrotliCompress } = await import("node:zlib");
  const { pipeline } = await import("node:stream/promises");
  const batches = inBatches(layerOperations(old, layer, options), options.signal);
  const head: Uint8Array[] = [];
  while (head.length <= THOROUGH_BATCHES_MAX) {
    const { done, value } = await batches.next();
    if (done) break;
    head.push(value);
  }
  const params = {
    [constants.BROTLI_PARAM_QUALITY]: head.length <= THOROUGH_BATCHES_MAX ? 10 : 9,
    [constants.BROTLI_PARAM_LGWIN]: BROTLI_WINDOW_BITS,
  };
  async function* all() {
    yield* head.splice(0);
    yield* batches;
  }
  await pipeline(all(), createBrotliCompress({ params }), createWriteStream(path));
}

/** Joins small pieces, so that a compressor is called less often. */
export async function* inBatches(pieces: AsyncIterable<Uint8Array>, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  let batch: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const piece of pieces) {
    signal.throwIfAborted();
    batch.push(piece);
    sizeBytes += piece.length;
    if (sizeBytes < BATCH_BYTES) continue;
    yield Buffer.concat(batch);
    [batch, sizeBytes] = [[], 0];
  }
  yield Buffer.concat(batch);
}

async function* layerOperations(
  old: LayerArchive,
  layer: LayerArchive,
  options: EncodeOptions,
): AsyncGenerator<Uint8Array> {
  using oldArchive = await Deno.open(old.path);
  using archive = await Deno.open(layer.path);
  const predecessorOf = predecessorsIn(old);
  let done = 0;
  for (const file of layer.files) {
    const predecessor = predecessorOf(file)?.old;
    if (predecessor === undefined) continue;
    yield* literal(archive, { offset: done, sizeBytes: file.offset - done });
    yield* withBytes(OPERATION.open, Buffer.from(predecessor.name));
    done = file.offset + file.sizeBytes;
    if (predecessor.sha256 === file.sha256) {
      yield header(OPERATION.copy, file.sizeBytes);
      continue;
    }
    yield* changeOperations({ oldArchive, predecessor, archive, file }, options);
  }
  yield* literal(archive, { offset: done, sizeBytes: layer.sizeBytes - done });
}

/** A changed file and its predecessor, each with the open archive that holds it. */
interface FilePair {
  readonly oldArchive: Deno.FsFile;
  readonly predecessor: ArchivedFile;
  readonly archive: Deno.FsFile;
  readonly file: ArchivedFile;
}

/** Yields the operations that rebuild a changed file, once the device has opened its predecessor. */
export async function* changeOperations(
  { archive, file, oldArchive, predecessor }: FilePair,
  { onProgress, partBytes = FILE_PART_BYTES }: EncodeOptions,
): AsyncGenerator<Uint8Array> {
  const cursor = { position: 0 };
  for (const part of partsOf(file, partBytes)) {
    onProgress?.(part.offset);
    const window = windowOf(predecessor, part.offset - file.offset, partBytes);
    const oldBytes = await readExtent(oldArchive, window);
    yield* partOperations(oldBytes, await readExtent(archive, part), window.offset - predecessor.offset, cursor);
  }
}

/** The range of an old file in which to search for the part of the new file that begins at `position`. */
function windowOf(old: ArchivedFile, position: number, partBytes: number): Extent {
  const sizeBytes = Math.min(old.sizeBytes, 2 * partBytes);
  const start = Math.min(Math.max(0, position - Math.floor(partBytes / 2)), old.sizeBytes - sizeBytes);
  return { offset: old.offset + start, sizeBytes };
}

/** Yields the operations that carry a range of an archive as it is. */
export async function* literal(archive: Deno.FsFile, extent: Extent): AsyncGenerator<Uint8Array> {
  for (const part of partsOf(extent, BATCH_BYTES)) yield* withBytes(OPERATION.data, await readExtent(archive, part));
}

/**
 * Yields the operations for one part of a changed file.
 *
 * @param oldStart The position of `oldBytes` in the old file
 * @param cursor The device's position in the old file, which this function advances
 */
function* partOperations(
  oldBytes: Uint8Array,
  newBytes: Uint8Array,
  oldStart: number,
  cursor: { position: number },
): Generator<Uint8Array> {
  let done = 0;
  for (const { newAt, oldAt, sizeBytes } of findMatches(oldBytes, newBytes)) {
    yield* withBytes(OPERATION.data, newBytes.subarray(done, newAt));
    if (cursor.position !== oldStart + oldAt) yield header(OPERATION.seek, oldStart + oldAt);
    done = newAt + sizeBytes;
    cursor.position = oldStart + oldAt + sizeBytes;
    yield* matchOperations(oldBytes.subarray(oldAt), newBytes.subarray(newAt, done));
  }
  yield* withBytes(OPERATION.data, newBytes.subarray(done));
}

/** Yields a `copy` for each long run of equal bytes in a match, and an `add` for the bytes between those runs. */
function* matchOperations(oldBytes: Uint8Array, newBytes: Uint8Array): Generator<Uint8Array> {
  const add = (start: number, end: number) => {
    const differences = newBytes.subarray(start, end).map((byte, at) => byte - (oldBytes[start + at] ?? 0));
    return withBytes(OPERATION.add, differences);
  };
  let done = 0;
  for (let at = 0; at < newBytes.length; at++) {
    const start = at;
    while (at < newBytes.length && newBytes[at] === oldBytes[at]) at++;
    if (at - start < Math.min(COPY_MIN_BYTES, newBytes.length)) continue;
    yield* add(done, start);
    yield header(OPERATION.copy, at - start);
    done = at;
  }
  yield* add(done, newBytes.length);
}

/** Yields an operation and its bytes, as copies, so that a batch does not keep whole files in memory. */
function* withBytes(operation: number, bytes: Uint8Array): Generator<Uint8Array> {
  if (bytes.length > 0) yield header(operation, bytes.length);
  for (let at = 0; at < bytes.length; at += BATCH_BYTES) yield new Uint8Array(bytes.subarray(at, at + BATCH_BYTES));
}

function header(operation: number, size: number): Uint8Array {
  const bytes = [operation];
  let rest = size;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push(rest % 128 + 128);
  return Uint8Array.of(...bytes, rest);
}
