/**
 * Chooses what a delta starts from: an old layer for a new layer, and an old file for each new file.
 *
 * @module
 */
import { basename } from "node:path/posix";
import type { ArchivedFile, LayerArchive } from "./layer_archive.ts";

/** A path without its versions and hashes, so that `libssl.so.3.1` and `main-4f2a.js` find their predecessors. */
function withoutVersions(name: string): string {
  return name.replaceAll(/[a-z\d]+/gi, (word) => /\d/.test(word) ? "#" : word);
}

/** What an old and a new file can have in common, from the most to the least promising. */
function keysOf({ name, sha256 }: ArchivedFile): string[] {
  return [
    `unchanged ${sha256} ${name}`,
    `content ${sha256}`,
    `path ${name}`,
    `digits ${name.replaceAll(/\d+/g, "#")}`,
    `versions ${withoutVersions(name)}`,
    `name ${basename(name)}`,
  ];
}

/** Returns a function that finds a new file's predecessor in an old layer. Of several, it takes the largest. */
export function predecessorsIn(old: LayerArchive): (file: ArchivedFile) => ArchivedFile | undefined {
  const readable = old.files.filter(({ isReadable }) => isReadable).sort((a, b) => a.sizeBytes - b.sizeBytes);
  const byKey = new Map<string, ArchivedFile>();
  for (const file of readable) for (const key of keysOf(file)) byKey.set(key, file);
  return (file) => keysOf(file).map((key) => byKey.get(key)).find((found) => found !== undefined);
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

/** Estimates how much of a layer an old layer can supply. A changed file counts half. */
function sharedBytes(old: LayerArchive, layer: LayerArchive): number {
  const predecessorOf = predecessorsIn(old);
  let total = 0;
  for (const file of layer.files) {
    const { sha256, sizeBytes = 0 } = predecessorOf(file) ?? {};
    total += sha256 === file.sha256 ? sizeBytes : Math.min(sizeBytes, file.sizeBytes) / 2;
  }
  return total;
}
