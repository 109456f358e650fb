/**
 * Decides what a volume's history forgets. The checkout then deletes the copies of the forgotten entries. `history.ts`
 * defines the terms. This module does no I/O.
 *
 * @module
 */
import type { Entry, Generation } from "./record.ts";

/** For how many releases all displaced files are kept. */
const RELEASES_KEPT = 5;
/** The rank of an edit, by its `failure`. The more likely it is that a person made the edit, the higher it ranks. */
const RANKS = { trial: 0, crashes: 1, none: 2 };

/** Keeps what the last {@link RELEASES_KEPT} releases have displaced, and the older entries that must not expire. */
export function retained(history: readonly Generation[]): Generation[] {
  const useful = withoutLeftoversOfFailures(history);
  const firstRecent = firstRecentIndex(useful);
  const lasting = lastingEdits(useful);
  const older = useful.slice(0, firstRecent).map((one) => withOnly(one, (entry) => lasting.has(entry)));
  const recent = useful.slice(firstRecent);
  // A return looks for its tree's last departure, so that generation stays even without entries.
  const kept = [...older, ...recent].filter((one) => one.entries.length > 0 || isLastDeparture(one, recent));
  return kept.map((one) => ({ ...one, entries: one.entries.map((entry) => withShortEarlier(entry, kept)) }));
}

function withOnly(generation: Generation, isKept: (entry: Entry) => boolean): Generation {
  return { ...generation, entries: generation.entries.filter(isKept) };
}

/** Drops the entries of failed releases, which no return restores. Only edits stay, for a person to look at. */
function withoutLeftoversOfFailures(history: readonly Generation[]): Generation[] {
  const repeated = editsOfMiddleTries(history);
  const isKept = (entry: Entry) => {
    if (entry.failure === undefined) return true;
    return entry.kind === "edit" && !repeated.has(entry);
  };
  return history.map((one) => withOnly(one, isKept));
}

/**
 * The edits that a release made at a path between its first and its last failed startup check. A device retries such a
 * release for ever, so these edits would fill the disk.
 */
function editsOfMiddleTries(history: readonly Generation[]): Set<Entry> {
  const all = history.flatMap(({ entries, from }) => entries.map((entry) => ({ entry, from })));
  const tries = all.filter(({ entry }) => entry.kind === "edit" && entry.failure === "trial");
  const byTreeAndPath = Map.groupBy(tries, ({ entry, from }) => from + entry.path);
  const middle = [...byTreeAndPath.values()].flatMap((group) => group.slice(1, -1));
  return new Set(middle.map(({ entry }) => entry));
}

/** Where the last {@link RELEASES_KEPT} releases begin. Each counts once, and only if it has displaced something. */
function firstRecentIndex(history: readonly Generation[]): number {
  const hasEntries = ({ entries }: Generation) => entries.length > 0;
  const newestFirst = history.filter(hasEntries).map(causeOf).reverse();
  const recent = [...new Set(newestFirst)].slice(0, RELEASES_KEPT);
  const lastOlder = history.findLastIndex((one) => hasEntries(one) && !recent.includes(causeOf(one)));
  return lastOlder + 1;
}

/** The ID of the tree that caused a checkout: the one that arrived, or for a rollback the one that failed. */
function causeOf({ from, isRejected, to }: Generation): string {
  return isRejected ? from : to;
}

/** The edits that stay at any age: those that may hold files which no release has shipped, and each path's latest. */
function lastingEdits(history: readonly Generation[]): Set<Entry> {
  const edits = history.flatMap(({ entries }) => entries).filter(({ kind }) => kind === "edit");
  const isUnshipped = ({ isFolder, version }: Entry) => isFolder || version === undefined;
  const ofShippedFiles = edits.filter((edit) => !isUnshipped(edit));
  const byPath = Map.groupBy(ofShippedFiles, ({ path }) => path);
  const latest = [...byPath.values()].flatMap(latestEdits);
  return new Set([...edits.filter(isUnshipped), ...latest]);
}

/**
 * The edits of one path that no later edit supersedes. Only an edit of the same or a higher rank does, so what a failed
 * release wrote never pushes out a person's edit.
 *
 * @param atPath The path's edits, oldest first
 */
function latestEdits(atPath: readonly Entry[]): Entry[] {
  const rankOf = ({ failure }: Entry) => RANKS[failure ?? "none"];
  return atPath.filter((edit, index) => {
    const laterEdits = atPath.slice(index + 1);
    return laterEdits.every((later) => rankOf(later) < rankOf(edit));
  });
}

/** Whether a generation is the last of `recent` to leave its tree, apart from rollbacks. */
function isLastDeparture(generation: Generation, recent: readonly Generation[]): boolean {
  return generation === recent.findLast(({ from, isRejected }) => from === generation.from && !isRejected);
}

/**
 * Shortens an entry's `earlier`, which grows by one number with each try of a failing return.
 *
 * A return reads only one of those numbers: the first that is not below the number of its departure. Any generation of
 * the history could be that departure, so one number stays for each. With the generations 1 and 7, the list 2, 6, 8, 10
 * becomes 2, 8.
 */
function withShortEarlier(entry: Entry, history: readonly Generation[]): Entry {
  const { earlier } = entry;
  if (earlier === undefined) return entry;
  const needed = history.flatMap((departure) => earlier.find((number) => number >= departure.number) ?? []);
  return { ...entry, earlier: [...new Set(needed)] };
}
