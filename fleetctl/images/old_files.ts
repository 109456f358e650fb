/**
 * Chooses what a delta starts from: an old layer for a new layer, and an old file for each new file.
 *
 * @module
 */
import { basename } from "node:path/posix";
import { SketchIndex } from "./content_sketch.ts";
import type { ArchivedFile, LayerArchive } from "./layer_archive.ts";

/** How much more similar another file must be to replace the old file of the same path. A sketch is only a sample. */
const SAME_PATH_BONUS = 0.25;
/** A file with an unrelated name must be this similar. With less, the matches cost more than they save. */
const UNRELATED_MIN_SHARE = 0.1;
/**
 * A file under another path may be this many times as large as the new file. Each comparison reads the whole old file,
 * so many small files would otherwise each take the time of one large file.
 */
const SIZE_RATIO_MAX = 32;
/** The similarity with which a predecessor counts at least, because a sketch misses approximate matches. */
const ASSUMED_MIN_SHARE = 0.05;
/** A changed file counts less than an unchanged one, even if its sketch has missed the change. */
const CHANGED_MAX_SHARE = 0.9;

/** The old file from which a new file is rebuilt. */
export interface Predecessor {
  readonly old: ArchivedFile;
  /** The estimated share of their contents that both files have in common, from 0 to 1. */
  readonly similarity: number;
}

export type PredecessorFinder = (file: ArchivedFile) => Predecessor | undefined;

/** A path without its versions and hashes, so that `libssl.so.3.1` and `main-4f2a.js` find their predecessors. */
function withoutVersions(name: string): string {
  return name.replaceAll(/[a-z\d]+/gi, (word) => /\d/.test(word) ? "#" : word);
}

/** What the names of a file and its renamed predecessor can have in common, from the most to the least promising. */
function nameKeysOf({ name }: ArchivedFile): string[] {
  return [`digits ${name.replaceAll(/\d+/g, "#")}`, `versions ${withoutVersions(name)}`, `name ${basename(name)}`];
}

/** Returns the next smaller and the next larger file of a list that is sorted by size. */
function neighboursBySize(sorted: readonly ArchivedFile[], { sizeBytes }: ArchivedFile): ArchivedFile[] {
  let low = 0;
  for (let high = sorted.length; low < high;) {
    const middle = low + high >> 1;
    if ((sorted[middle]?.sizeBytes ?? 0) < sizeBytes) low = middle + 1;
    else high = middle;
  }
  return sorted.slice(Math.max(0, low - 1), low + 1);
}

/**
 * Returns a function that finds a new file's predecessor among old files. The contents decide, because a bundler's names
 * such as `chunk-BxQz-kLm.js` say nothing. Names add candidates whose likeness a sketch misses, such as relinked
 * programs. Each new file is compared with a limited number of candidates.
 */
export function predecessorsAmong(olds: readonly ArchivedFile[]): PredecessorFinder {
  const byPath = new Map(olds.map((old) => [old.name, old]));
  const byContent = new Map(olds.map((old) => [old.sha256, old]));
  const bySketch = new SketchIndex(olds);
  const byNameKey = new Map<string, ArchivedFile[]>();
  for (const old of olds.toSorted((a, b) => a.sizeBytes - b.sizeBytes)) {
    for (const key of nameKeysOf(old)) {
      const group = byNameKey.get(key) ?? [];
      group.push(old);
      byNameKey.set(key, group);
    }
  }

  return (file) => {
    const samePath = byPath.get(file.name);
    const unchanged = samePath?.sha256 === file.sha256 ? samePath : byContent.get(file.sha256);
    if (unchanged !== undefined) return { old: unchanged, similarity: 1 };

    const rate = (old: ArchivedFile): Predecessor => ({ old, similarity: old.sketch.similarityTo(file.sketch) });
    const distance = (old: ArchivedFile) => Math.abs(old.sizeBytes - file.sizeBytes);
    const closestFirst = (files: Iterable<ArchivedFile>) => [...files].sort((a, b) => distance(a) - distance(b));
    const related = nameKeysOf(file).flatMap((key) => closestFirst(neighboursBySize(byNameKey.get(key) ?? [], file)));
    const unrelated = closestFirst(bySketch.candidatesFor(file.sketch)).map(rate)
      .filter(({ similarity }) => similarity >= UNRELATED_MIN_SHARE);
    const renamed = [...related.map(rate), ...unrelated]
      .filter(({ old }) => old.sizeBytes <= SIZE_RATIO_MAX * file.sizeBytes);
    const candidates = samePath === undefined ? renamed : [rate(samePath), ...renamed];
    const score = ({ old, similarity }: Predecessor) => similarity + (old === samePath ? SAME_PATH_BONUS : 0);
    // The sort is stable, so the most promising name wins among equally similar files.
    return candidates.sort((a, b) => score(b) - score(a))[0];
  };
}

/** Like {@link predecessorsAmong}, for the files of an old layer that a device can read. */
export function predecessorsIn(old: LayerArchive): PredecessorFinder {
  return predecessorsAmong(old.files.filter(({ isReadable }) => isReadable));
}

/**
 * The old layer that has the most in common with a new one, if any has something. Of equals, the last one wins, because
 * an image's higher layers have its newer files.
 */
export function closestLayer<Old extends LayerArchive>(olds: readonly Old[], layer: LayerArchive): Old | undefined {
  const scores = olds.map((old) => sharedBytes(old, layer));
  const best = Math.max(...scores);
  return best > 0 ? olds[scores.lastIndexOf(best)] : undefined;
}

/** Estimates how much of a layer an old layer can supply. */
function sharedBytes(oldLayer: LayerArchive, layer: LayerArchive): number {
  const predecessorOf = predecessorsIn(oldLayer);
  let total = 0;
  for (const file of layer.files) {
    const predecessor = predecessorOf(file);
    if (predecessor === undefined) continue;
    const { old, similarity } = predecessor;
    const share = old.sha256 === file.sha256 ? 1 : CHANGED_MAX_SHARE * Math.max(similarity, ASSUMED_MIN_SHARE);
    total += share * Math.min(old.sizeBytes, file.sizeBytes);
  }
  return total;
}
