/**
 * Assembles a candidate from seeds, which are files that the device already has, and downloads only the other blocks.
 *
 * A block is looked for at its own offset only: a compiled agent is an unchanged runtime followed by the program, so
 * nothing large ever moves.
 *
 * A search for blocks that have moved within the program would seldom find one, because the minifier renames variables
 * throughout the program after most edits. Of 13 consecutive commits to the agent, 11 left no block intact.
 *
 * The lab's scenario `compiled-good-upgrade` checks that Deno 2.6.8 leaves the runtime's bytes in place. No test does
 * so for Deno 2.9.6. On x86_64, with `deno` itself as the base runtime, adding 282 KiB of code changed the first block
 * and the last ten, out of 3,012.
 *
 * There is one block index for each binary, and not one patch for each pair of versions, because an index works from
 * any earlier version and on any static host. zsync and casync would be additional programs on each device.
 *
 * @module
 */
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { DELTA_BLOCK_BYTES, DELTA_MIN_BYTES } from "../../contracts/core/limits.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { joinPath } from "../../lib/durable/path.ts";
import { type BlockIndex, indexBlocks } from "../../lib/fetch/block_index.ts";
import type { IndexedArtifact } from "../../lib/fetch/fetcher.ts";
import { DELTA_CHUNK_BYTES } from "../../lib/fetch/transfer.ts";
import { byVersion } from "./binaries.ts";

/** Maximum number of installed binaries to search for reusable blocks. Each takes seconds to read from an SD card. */
const DELTA_SEEDS_MAX = 3;
/** Maximum number of byte ranges that one delta download requests. Each costs a round trip. */
export const DELTA_RANGES_MAX = 32;
/**
 * Maximum share of an artifact to download by range requests, in percent. If the block index is wrong, those bytes are
 * wasted, so this also caps the waste.
 */
const DELTA_DOWNLOAD_MAX_PERCENT = 50;

/** The bytes from `start` up to, but not including, `end`. */
interface Segment {
  readonly start: number;
  readonly end: number;
  /** The local file that contains these bytes, or null if they must be downloaded. */
  readonly seed: string | null;
}

/**
 * Lists the installed binaries to search for reusable blocks: the running one, then the highest versions. Agents that
 * are scripts are too small to be worth searching.
 */
export async function findSeeds(fs: FileSystem, directory: string, runningPath?: string): Promise<string[]> {
  const installed = (await fs.list(directory)).filter((name) => name.startsWith("fleet-agent-v"))
    .sort(byVersion).reverse().map((name) => joinPath(directory, name));
  const seeds: string[] = [];
  for (const path of new Set(runningPath === undefined ? installed : [runningPath, ...installed])) {
    const info = await fs.stat(path);
    if (info?.kind === "file" && info.sizeBytes >= DELTA_MIN_BYTES) seeds.push(path);
    if (seeds.length === DELTA_SEEDS_MAX) break;
  }
  return seeds;
}

/**
 * Returns, for each block, the first local file that contains it, or null. The remaining files are skipped once less
 * than {@link DELTA_MIN_BYTES} is missing and a delta download is worthwhile.
 */
export async function locateBlocks(
  fs: FileSystem,
  index: BlockIndex,
  { partial, seeds }: { readonly partial: string; readonly seeds: readonly string[] },
  signal: AbortSignal,
): Promise<(string | null)[]> {
  const sources = index.checksums.map((): string | null => null);
  for (const path of [partial, ...seeds]) {
    if (signal.aborted) break;
    try {
      const { checksums } = await indexBlocks(await fs.readChunks(path, DELTA_CHUNK_BYTES) ?? [], index.sizeBytes);
      checksums.forEach((checksum, block) => {
        if (checksum === index.checksums[block]) sources[block] ??= path;
      });
    } catch (error) {
      // Skip a file that cannot be read, because the next one might be readable.
      if (!isFleetError(error)) throw error;
    }
    const missingBytes = sources.filter((source) => source === null).length * DELTA_BLOCK_BYTES;
    if (path !== partial && missingBytes < DELTA_MIN_BYTES && isWorthwhile(missingBytes, index.sizeBytes)) break;
  }
  return sources;
}

function isWorthwhile(downloadBytes: number, sizeBytes: number): boolean {
  return 100 * downloadBytes <= DELTA_DOWNLOAD_MAX_PERCENT * sizeBytes;
}

/**
 * Joins consecutive blocks with the same source into segments. Each range to download costs a round trip, so the
 * closest ranges are merged until at most {@link DELTA_RANGES_MAX} remain.
 *
 * @throws {FleetError} `E_FETCH_RANGE` if a delta download would save too little
 */
export function planSegments(sources: readonly (string | null)[], sizeBytes: number): Segment[] {
  const missing = sources.flatMap((source, block) => source === null ? [block] : []);
  const gaps = missing.map((to, at) => ({ from: (missing[at - 1] ?? to) + 1, to })).filter(({ from, to }) => from < to)
    .sort((a, b) => (b.to - b.from) - (a.to - a.from));
  const merged = sources.slice();
  for (const { from, to } of gaps.slice(DELTA_RANGES_MAX - 1)) merged.fill(null, from, to);
  const segments: Segment[] = [];
  merged.forEach((seed, block) => {
    const extended = segments.at(-1)?.seed === seed ? segments.pop() : undefined;
    const start = extended?.start ?? block * DELTA_BLOCK_BYTES;
    segments.push({ seed, start, end: Math.min(sizeBytes, (block + 1) * DELTA_BLOCK_BYTES) });
  });
  const downloadBytes = segments.reduce((sum, { seed, start, end }) => sum + (seed === null ? end - start : 0), 0);
  if (isWorthwhile(downloadBytes, sizeBytes)) return segments;
  throw deltaError(`${downloadBytes} of ${sizeBytes} bytes differ, the limit is ${DELTA_DOWNLOAD_MAX_PERCENT} %`);
}

export function deltaError(problem: string): FleetError {
  return new FleetError(`Cannot reuse the installed binaries: ${problem}`, { code: "E_FETCH_RANGE" });
}

/**
 * Yields the segments' bytes in order. Consume each chunk before requesting the next, which can reuse its buffer. The
 * caller verifies the digest.
 */
export async function* assemble(
  fs: FileSystem,
  segments: readonly Segment[],
  download: IndexedArtifact["read"],
): AsyncGenerator<Uint8Array, void, void> {
  const readers = new Map<string, SeedReader>();
  try {
    for (const { seed, start, end } of segments) {
      if (seed === null) {
        yield* download(start, end);
        continue;
      }
      const reader = readers.get(seed) ?? new SeedReader(await fs.readChunks(seed, DELTA_CHUNK_BYTES));
      readers.set(seed, reader);
      yield* reader.read(start, end);
    }
  } finally {
    for (const reader of readers.values()) await reader.close();
  }
}

/** Reads byte ranges from a file in one pass. The ranges must be requested in ascending order. */
class SeedReader {
  readonly #chunks: AsyncIterator<Uint8Array> | undefined;
  #chunk: Uint8Array = new Uint8Array(0);
  #chunkStart = 0;

  constructor(chunks: AsyncIterable<Uint8Array> | null) {
    this.#chunks = chunks?.[Symbol.asyncIterator]();
  }

  async *read(start: number, end: number): AsyncGenerator<Uint8Array, void, void> {
    for (;;) {
      const piece = this.#chunk.subarray(Math.max(0, start - this.#chunkStart), end - this.#chunkStart);
      if (piece.length > 0) yield piece;
      if (this.#chunkStart + this.#chunk.length >= end) return;
      const next = await this.#chunks?.next();
      if (next === undefined || next.done) throw deltaError("one of them has changed");
      this.#chunkStart += this.#chunk.length;
      this.#chunk = next.value;
    }
  }

  async close(): Promise<void> {
    await this.#chunks?.return?.();
  }
}
