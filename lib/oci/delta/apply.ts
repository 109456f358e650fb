/**
 * Rebuilds a layer's archive from a delta. The delta is untrusted: it can read only the regular files of the old layer,
 * its memory has a fixed limit, and the work is bounded by the size of the archive.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createReadStream } from "node:fs";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { EventLoopSlice } from "../../async.ts";
import { systemClock } from "../../deadline.ts";
import { Sha256Stream } from "../../durable/sha256_stream.ts";
import { collectYoungGarbage } from "../../memory_trim.ts";
import { DELTA_PATH_MAX_BYTES, deltaError, isDeltaPath, OPERATION } from "./format.ts";
import type { LayerDelta } from "./manifest.ts";

const CHUNK_BYTES = 64 * 1_024;
/** Used buffers are freed after this much output. V8 by itself would let more than 30 MiB of them pile up. */
const COLLECT_EVERY_BYTES = 16 * CHUNK_BYTES;
/** The longest time without letting other tasks run, such as heartbeats, in ms. */
const BUSY_MAX_MS = 50;
/** Seven bytes of a varint hold 49 bits, which a number represents exactly. */
const VARINT_MAX_BYTES = 7;
/** An `open` and a `seek` reach any byte, so more operations in a row without output could only waste time. */
const IDLE_OPERATIONS_MAX = 2;
/** The largest Brotli window, 4 MiB. The decompressor would allocate up to 1 GiB if a delta asked for that. */
const WINDOW_MAX_BITS = 22;

export interface Rebuild extends Pick<LayerDelta, "archiveBytes" | "to"> {
  readonly deltaPath: string;
  /** The folder with the old layer's unpacked files. */
  readonly oldFolder: string;
}

/**
 * Yields the new layer's archive. The chunks are verified only once the last one has been read.
 *
 * @throws {FleetError} `E_LAYER_DELTA` unless the result has the expected size and digest
 */
export async function* rebuildLayer(rebuild: Rebuild, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const digest = new Sha256Stream(Infinity);
  try {
    for await (const chunk of runOperations(rebuild, signal)) {
      digest.update(chunk);
      yield chunk;
      if (digest.sizeBytes % COLLECT_EVERY_BYTES === 0) collectYoungGarbage();
    }
  } catch (error) {
    signal.throwIfAborted();
    throw isFleetError(error, "E_LAYER_DELTA") ? error : deltaError(errorText(error), error);
  }
  if (`sha256:${digest.hex()}` !== rebuild.to) {
    throw deltaError("the result has the wrong digest, so the delta is wrong or an old file is damaged");
  }
}

/** Rebuilds a layer without keeping it, and throws as {@link rebuildLayer} does. */
export async function verifyRebuild(rebuild: Rebuild, signal: AbortSignal): Promise<void> {
  for await (const _ of rebuildLayer(rebuild, signal)) signal.throwIfAborted();
}

async function* runOperations(rebuild: Rebuild, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  await using input = new DeltaInput(rebuild.deltaPath);
  using old = new OldFiles(rebuild.oldFolder);
  const output = new Uint8Array(CHUNK_BYTES);
  const addends = new Uint8Array(CHUNK_BYTES);
  let writing: Writing = { operation: OPERATION.data, leftBytes: 0 };
  const slice = new EventLoopSlice(BUSY_MAX_MS, systemClock);
  for (let offset = 0; offset < rebuild.archiveBytes; offset += CHUNK_BYTES) {
    const chunk = output.subarray(0, rebuild.archiveBytes - offset);
    for (let filled = 0; filled < chunk.length;) {
      if (writing.leftBytes === 0) writing = await nextWriting(input, old);
      const piece = chunk.subarray(filled, filled + writing.leftBytes);
      if (writing.operation === OPERATION.data) await input.fill(piece);
      else old.fill(piece);
      if (writing.operation === OPERATION.add) addTo(piece, await input.fill(addends.subarray(0, piece.length)));
      filled += piece.length;
      writing.leftBytes -= piece.length;
      if (!slice.isOver) continue;
      await slice.renew();
      signal.throwIfAborted();
    }
    // A copy that is made last dies young, so that a minor garbage collection frees it.
    yield chunk.slice();
  }
  if (writing.leftBytes > 0 || await input.hasMore()) {
    throw deltaError(`it goes on after the layer's ${rebuild.archiveBytes} bytes`);
  }
}

/** An operation that has output, and how much of that it has yet to write. */
interface Writing {
  readonly operation: number;
  leftBytes: number;
}

/** Runs the operations up to the next one that has output, and returns that one. */
async function nextWriting(input: DeltaInput, old: OldFiles): Promise<Writing> {
  for (let idle = 0; idle <= IDLE_OPERATIONS_MAX; idle++) {
    const operation = await input.byte();
    if (operation > OPERATION.seek) throw deltaError(`it has the unknown operation ${operation}`);
    const size = await input.varint();
    if (operation === OPERATION.open) old.open(await input.path(size));
    else if (operation === OPERATION.seek) old.seek(size);
    else if (size > 0) return { operation, leftBytes: size };
  }
  throw deltaError(`it has more than ${IDLE_OPERATIONS_MAX} operations in a row that write nothing`);
}

function addTo(bytes: Uint8Array, addends: Uint8Array): void {
  for (let at = 0; at < bytes.length; at++) bytes[at] = (bytes[at] ?? 0) + (addends[at] ?? 0);
}

/** Whether a Brotli stream that begins with this byte needs too large a window (RFC 7932, section 9.1). */
function exceedsWindow(firstByte: number): boolean {
  // The RFC reserves this pattern, but the runtime reads it as the extension "large window".
  if ((firstByte & 0x7f) === 0x11) return true;
  // If the lowest bit is 0, the window has 16 bits.
  if ((firstByte & 1) === 0) return false;
  return 17 + (firstByte >> 1 & 7) > WINDOW_MAX_BITS;
}

async function firstByteOf(path: string): Promise<number> {
  using file = await Deno.open(path);
  const start = new Uint8Array(1);
  await file.read(start);
  return start[0] ?? 0;
}

async function* decompress(path: string): AsyncGenerator<Uint8Array, void> {
  if (exceedsWindow(await firstByteOf(path))) {
    throw deltaError(`its Brotli window has more than ${WINDOW_MAX_BITS} bits`);
  }
  // The import is dynamic so that a device without deltas does not spend memory on the module.
  const { createBrotliDecompress } = await import("node:zlib");
  // The listener keeps an error that comes after the last read from ending the process.
  const brotli = createBrotliDecompress().on("error", () => {});
  const file = createReadStream(path).on("error", () => brotli.end());
  const closed = new Promise<void>((resolve) => file.once("close", resolve));
  try {
    // Deno 2.6 crashes if a decompressor is destroyed while it works, so the garbage collector has to free it.
    yield* file.pipe(brotli).iterator({ destroyOnReturn: false });
  } finally {
    file.unpipe().destroy();
    await closed;
  }
}

/** Reads the decompressed bytes of a delta. */
class DeltaInput implements AsyncDisposable {
  readonly #chunks: AsyncGenerator<Uint8Array, void>;
  #chunk: Uint8Array = new Uint8Array();
  #at = 0;

  constructor(path: string) {
    this.#chunks = decompress(path);
  }

  async hasMore(): Promise<boolean> {
    if (this.#at < this.#chunk.length) return true;
    this.#chunk = (await this.#chunks.next()).value ?? new Uint8Array();
    this.#at = 0;
    return this.#chunk.length > 0;
  }

  async #refill(): Promise<void> {
    if (!await this.hasMore()) throw deltaError("it ends early");
  }

  async byte(): Promise<number> {
    if (this.#at === this.#chunk.length) await this.#refill();
    return this.#chunk[this.#at++] ?? 0;
  }

  async varint(): Promise<number> {
    let value = 0;
    for (let place = 0; place < VARINT_MAX_BYTES; place++) {
      const byte = await this.byte();
      value += byte % 128 * 128 ** place;
      if (byte < 128) return value;
    }
    throw deltaError(`it has a number of more than ${VARINT_MAX_BYTES} bytes`);
  }

  async path(sizeBytes: number): Promise<string> {
    if (sizeBytes > DELTA_PATH_MAX_BYTES) {
      throw deltaError(`it has a path of ${sizeBytes} bytes, at most ${DELTA_PATH_MAX_BYTES}`);
    }
    return Buffer.from(await this.fill(new Uint8Array(sizeBytes))).toString();
  }

  async fill(target: Uint8Array): Promise<Uint8Array> {
    for (let filled = 0; filled < target.length;) {
      if (this.#at === this.#chunk.length) await this.#refill();
      const piece = this.#chunk.subarray(this.#at, this.#at + target.length - filled);
      target.set(piece, filled);
      filled += piece.length;
      this.#at += piece.length;
    }
    return target;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#chunks.return();
  }
}

/** Reads the old layer's files, one at a time. Reads are synchronous, because a delta makes very many small ones. */
class OldFiles implements Disposable {
  readonly #folder: string;
  #file: Deno.FsFile | undefined;

  constructor(folder: string) {
    this.#folder = Deno.realPathSync(folder);
  }

  open(name: string): void {
    const path = `${this.#folder}/${name}`;
    // An image's symbolic links can lead to the device's own files, so no part of the path may be a link.
    if (!isDeltaPath(name) || !Deno.lstatSync(path).isFile || Deno.realPathSync(path) !== path) {
      throw deltaError(`${JSON.stringify(name)} is not a regular file of the old layer`);
    }
    const file = Deno.openSync(path);
    this.#file?.close();
    this.#file = file;
  }

  get #opened(): Deno.FsFile {
    if (this.#file === undefined) throw deltaError("it uses an old file before it opens one");
    return this.#file;
  }

  seek(position: number): void {
    this.#opened.seekSync(position, Deno.SeekMode.Start);
  }

  fill(target: Uint8Array): void {
    for (let filled = 0; filled < target.length;) {
      const count = this.#opened.readSync(target.subarray(filled));
      if (count === null) throw deltaError("it reads past the end of an old file");
      filled += count;
    }
  }

  [Symbol.dispose](): void {
    this.#file?.close();
  }
}
