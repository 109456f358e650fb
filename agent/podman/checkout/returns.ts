/**
 * Chooses what a return restores at each path. `history.ts` defines the terms. This module does no I/O.
 *
 * A return aims for the volume as it was at the tree's departure. So each path gets the first content that was
 * displaced from it since that departure.
 *
 * A device cannot tell an undo from a new version, so edits come back whenever the volume has had exactly this tree
 * before. A rule for each file would let an old edit beat a new version that reverts only that file.
 *
 * @module
 */
import { parentsOf } from "../../../contracts/containers/container_formats.ts";
import {
  type CheckoutRecord,
  copyOf,
  type Entry,
  type Generation,
  isBelow,
  type Release,
  type Tree,
} from "./record.ts";
import type { Location } from "./storage.ts";

/** An entry of the history, with the number of its generation. */
export interface Displaced {
  readonly number: number;
  readonly entry: Entry;
}

/** Where displaced content is kept. Undefined if there is none, as for a path that was absent. */
export function keptAt(displaced: Displaced | undefined): Location | undefined {
  return displaced && copyOf(displaced.number, displaced.entry);
}

/**
 * What to restore at each path if the volume returns to a tree that it has had. Empty for any other tree, even if some
 * of its files are old ones: the release then wins.
 */
export function contentsToRestore(record: CheckoutRecord, wanted: Release): Map<string, Displaced> {
  if (record.treeId === wanted.treeId) return new Map();
  const departure = departureOf(wanted.treeId, record.history);
  if (departure === undefined) return new Map();
  const candidates = displacedSince(departure, record.history);
  const chosen = new Map<string, Displaced>();
  for (const [path, atPath] of Map.groupBy(candidates, ({ entry }) => entry.path)) {
    const content = chooseAmong(atPath, wanted.tree[path], record.tree[path]);
    if (content === undefined) continue;
    if (hasOlderContentInPlace(content, departure, record, wanted.tree)) continue;
    chosen.set(path, content);
  }
  return new Map([...chosen].filter(([path]) => !isInTheWay(path, wanted.tree, chosen)));
}

/**
 * Finds the generation in which the volume last left a tree that had not failed.
 *
 * The history may have only rollbacks from that tree, because a return to the tree failed and the older departure has
 * expired. Then the first rollback with restorable content counts, so that the next try gets that content too.
 */
function departureOf(treeId: string, history: readonly Generation[]): Generation | undefined {
  const departures = history.filter(({ from }) => from === treeId);
  const lastWithoutFailure = departures.findLast(({ isRejected }) => !isRejected);
  return lastWithoutFailure ?? departures.find(({ entries }) => entries.some(isRestorable));
}

function isRestorable({ failure }: Entry): boolean {
  return failure === undefined;
}

/** The restorable entries of the departure and of all later generations, ordered by {@link firstDisplacement}. */
function displacedSince(departure: Generation, history: readonly Generation[]): Displaced[] {
  const generations = history.slice(history.indexOf(departure));
  const all = generations.flatMap(({ entries, number }) => entries.map((entry) => ({ number, entry })));
  const restorable = all.filter(({ entry }) => isRestorable(entry));
  return restorable.sort((one, other) => firstDisplacement(one, departure) - firstDisplacement(other, departure));
}

/**
 * The number of the first generation since the departure that displaced this content.
 *
 * Usually that is the entry's own generation. But suppose that generation 2 displaces an edit, 5 restores it, and the
 * rollback 6 displaces it again. The edit's entry is now in generation 6, with `earlier: [2]`. At the next try, the
 * edit must still win over whatever generation 4 displaced from the same path.
 */
function firstDisplacement({ entry, number }: Displaced, departure: Generation): number {
  return firstSince(departure, entry.earlier) ?? number;
}

function firstSince(departure: Generation, numbers: readonly number[] = []): number | undefined {
  return numbers.find((number) => number >= departure.number);
}

/**
 * Chooses the first content that a path held while it had the wanted version.
 *
 * @param atPath The path's entries, oldest first
 * @param wanted The path's version in the wanted tree. Undefined if that tree does not ship the path.
 * @param shipped The path's version in the volume's present tree
 */
function chooseAmong(
  atPath: readonly Displaced[],
  wanted: string | undefined,
  shipped: string | undefined,
): Displaced | undefined {
  const first = atPath.find(({ entry }) => entry.version === wanted);
  if (first?.entry.kind !== "left") return first;
  // That checkout left a file from Docker in place, where it passed for the version `leftAs`. A later checkout may have
  // displaced the file. If none has, and the path still has that version, the file is still there.
  const { leftAs } = first.entry;
  const later = atPath.slice(atPath.indexOf(first));
  const displaced = later.find(({ entry }) => entry.kind !== "left" && [wanted, leftAs].includes(entry.version));
  if (displaced !== undefined) return displaced;
  return shipped === leftAs ? first : undefined;
}

/**
 * Whether another return has already restored the right content at the candidate's path. That content has no entry
 * while it is in place, so it was not among the candidates. It wins if it was displaced before the candidate.
 */
function hasOlderContentInPlace(
  candidate: Displaced,
  departure: Generation,
  record: CheckoutRecord,
  wanted: Tree,
): boolean {
  const { path } = candidate.entry;
  if (record.tree[path] !== wanted[path]) return false;
  const displacedIn = firstSince(departure, record.restored[path]?.earlier);
  return displacedIn !== undefined && displacedIn < firstDisplacement(candidate, departure);
}

/**
 * Whether restoring a path would keep one of the wanted tree's files out. That happens if the tree has a file in place
 * of one of the path's folders, or has a file below the path that the restored content lacks.
 */
function isInTheWay(path: string, wanted: Tree, chosen: ReadonlyMap<string, Displaced>): boolean {
  if (path in wanted) return false;
  if (parentsOf(path).some((parent) => parent in wanted)) return true;
  const filesBelow = Object.keys(wanted).filter((file) => isBelow(file, path));
  return filesBelow.some((file) => !wasDisplacedWith(chosen.get(file), chosen.get(path)));
}

/** Whether a file was displaced as a part of that folder, and so comes back with it. */
function wasDisplacedWith(file: Displaced | undefined, folder: Displaced | undefined): boolean {
  return file?.entry.kind === "covered" && file.number === folder?.number;
}
