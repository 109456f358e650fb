/**
 * Finds out why a layer's delta is large: which files cost the most, and for what reason.
 *
 * A delta is one compressed stream, in which a file has no size of its own. So this module compares the changed files
 * again, and compresses each file's operations by themselves. The costs are estimates.
 *
 * @module
 */
import { type CompressedContent, compressedContentOf } from "./compressed_content.ts";
import { changeOperations, inBatches, literal } from "./encode_delta.ts";
import type { ArchivedFile, LayerArchive, PrivatePath } from "./layer_archive.ts";
import { type Predecessor, type PredecessorFinder, predecessorsAmong, predecessorsIn } from "./old_files.ts";

const FILES_LISTED_MAX = 5;
const OBSTACLES_LISTED_MAX = 3;
/** A listed file costs at least this share of what the costliest file does. */
const FILE_MIN_SHARE = 0.01;
/** A listed obstacle causes at least this share of the cost. Removing a smaller one is not worth a user's time. */
const OBSTACLE_MIN_SHARE = 0.1;

/** Something in an image that makes deltas large, and that the image's author can remove. */
export type Obstacle =
  | { readonly cause: CompressedContent }
  | { readonly cause: "unreadable"; readonly privatePaths: readonly PrivatePath[] };

/** A file, and what a device downloads for it. The cause `new` means that it has no predecessor. */
export type FileCost =
  & { readonly name: string; readonly costBytes: number }
  & (Obstacle | { readonly cause: "new" | "changed" });

export interface DeltaCosts {
  /** The costliest files, the costliest first. */
  readonly files: readonly FileCost[];
  /** What the archive's headers cost, which hold the files' names and times. */
  readonly headerBytes: number;
  /** What causes much of the cost, the costliest first. All files count, and not only the listed ones. */
  readonly obstacles: readonly Obstacle[];
}

interface Comparison {
  readonly layer: LayerArchive;
  /** All layers of the older image. */
  readonly olds: readonly LayerArchive[];
  /** The one from which the delta starts, if any. */
  readonly source: LayerArchive | undefined;
  /** What a device downloads for the layer: its delta, or else the compressed layer. */
  readonly downloadBytes: number;
}

export async function findDeltaCosts(comparison: Comparison, signal: AbortSignal): Promise<DeltaCosts> {
  const estimates = await Array.fromAsync(estimateFiles(comparison, signal));
  const headerBytes = await compressedBytes(headerOperations(comparison.layer), signal);
  const totalBytes = totalOf(estimates) + headerBytes;
  const obstacles = [...Map.groupBy(estimates, obstacleKeyOf).values()]
    .filter((group) => totalOf(group) >= OBSTACLE_MIN_SHARE * totalBytes)
    .sort((a, b) => totalOf(b) - totalOf(a))
    .flatMap((group) => obstacleOf(group) ?? []);
  // A file compresses worse alone than in the stream, so the estimates can add up to more than the download.
  const scale = Math.min(1, comparison.downloadBytes / totalBytes);
  const costliest = estimates.sort((a, b) => b.costBytes - a.costBytes).slice(0, FILES_LISTED_MAX);
  const minBytes = FILE_MIN_SHARE * (costliest[0]?.costBytes ?? 0);
  const files = costliest.filter(({ costBytes }) => costBytes >= minBytes)
    .map((file) => ({ ...file, costBytes: Math.round(scale * file.costBytes) }));
  return { files, headerBytes: Math.round(scale * headerBytes), obstacles: obstacles.slice(0, OBSTACLES_LISTED_MAX) };
}

function totalOf(files: readonly FileCost[]): number {
  return files.reduce((total, { costBytes }) => total + costBytes, 0);
}

/** The obstacle of files that have the same key. */
function obstacleOf(files: readonly FileCost[]): Obstacle | undefined {
  const cause = files[0]?.cause;
  if (cause === "unreadable") return { cause, privatePaths: pathsToOpen(files) };
  return cause === undefined || cause === "new" || cause === "changed" ? undefined : { cause };
}

/**
 * The private folder that these files share, an example of a private folder inside it, and one of a private file. Each is
 * listed only if its kind hides much of the cost, so that nobody is told to open up one small secret.
 */
function pathsToOpen(files: readonly FileCost[]): PrivatePath[] {
  const kinds: ((paths: readonly PrivatePath[]) => PrivatePath | undefined)[] = [
    (paths) => paths.find(({ isFolder }) => isFolder),
    (paths) => paths.slice(1).find(({ isFolder }) => isFolder),
    (paths) => paths.find(({ isFolder }) => !isFolder),
  ];
  return kinds.flatMap((findIn) => {
    const hidden = files.filter((file) => findIn(privatePathsOf(file))).sort((a, b) => b.costBytes - a.costBytes);
    const [costliest] = hidden;
    if (costliest === undefined || totalOf(hidden) < OBSTACLE_MIN_SHARE * totalOf(files)) return [];
    return findIn(privatePathsOf(costliest)) ?? [];
  });
}

function privatePathsOf(file: FileCost): readonly PrivatePath[] {
  return file.cause === "unreadable" ? file.privatePaths : [];
}

/** Files with the same key have the same cure. Files that are private only by their own mode share one key. */
function obstacleKeyOf(file: FileCost): string {
  const [outermost] = privatePathsOf(file);
  return outermost?.isFolder ? `/${outermost.name}` : file.cause;
}

/** Yields the operations for all of a layer's bytes that belong to no file's content. */
async function* headerOperations(layer: LayerArchive): AsyncGenerator<Uint8Array> {
  using archive = await Deno.open(layer.path);
  let done = 0;
  for (const { offset, sizeBytes } of layer.files) {
    yield* literal(archive, { offset: done, sizeBytes: offset - done });
    done = offset + sizeBytes;
  }
  yield* literal(archive, { offset: done, sizeBytes: layer.sizeBytes - done });
}

/** Yields the cost of each file that a device cannot simply copy. */
async function* estimateFiles({ layer, olds, source }: Comparison, signal: AbortSignal): AsyncGenerator<FileCost> {
  using archive = await Deno.open(layer.path);
  using oldArchive = source && await Deno.open(source.path);
  const predecessorOf = source && predecessorsIn(source);
  const privateFiles = olds.flatMap(({ files }) => files.filter(({ privatePaths }) => privatePaths.length > 0));
  const privatePredecessorOf = predecessorsAmong(privateFiles);
  for (const file of layer.files) {
    const predecessor = predecessorOf?.(file);
    if (predecessor?.old.sha256 === file.sha256) continue;
    const operations = predecessor && oldArchive
      ? changeOperations({ oldArchive, predecessor: predecessor.old, archive, file }, { signal })
      : literal(archive, file);
    const cost = { name: file.name, costBytes: await compressedBytes(operations, signal) };
    const privatePaths = pathsHidingPredecessor(file, predecessor, privatePredecessorOf);
    if (privatePaths.length > 0) yield { ...cost, cause: "unreadable", privatePaths };
    else yield { ...cost, cause: await compressedContentOf(archive, file) ?? (predecessor ? "changed" : "new") };
  }
}

/** The paths whose permissions hide a better predecessor than the one that the delta uses. */
function pathsHidingPredecessor(
  file: ArchivedFile,
  used: Predecessor | undefined,
  privatePredecessorOf: PredecessorFinder,
): readonly PrivatePath[] {
  const hidden = privatePredecessorOf(file);
  return hidden !== undefined && hidden.similarity > (used?.similarity ?? 0) ? hidden.old.privatePaths : [];
}

async function compressedBytes(operations: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<number> {
  // The import is dynamic so that other commands start without the module.
  const { deflateRawSync } = await import("node:zlib");
  let total = 0;
  for await (const batch of inBatches(operations, signal)) total += deflateRawSync(batch, { level: 3 }).length;
  return total;
}
