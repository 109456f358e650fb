/**
 * Decides what a volume's history forgets. This module does no I/O.
 *
 * @module
 */
import type { Entry, Generation } from "./record.ts";

/** For how many releases all displaced files are kept. */
const RELEASES_KEPT = 5;
/** The more likely it is that a person has made an edit, the higher it ranks. */
const RANKS = { trial: 0, crashes: 1, none: 2 };

/** Keeps what the last {@link RELEASES_KEPT} releases have displaced, and the older entries that must not expire. */
export function retained(history: readonly Generation[]): Generation[] {
  const retries = middleTries(history);
  const isUseful = (entry: Entry) => entry.failure === undefined || entry.kind === "edit" && !retries.has(entry);
  const useful = history.map((one) => ({ ...one, entries: one.entries.filter(isUseful) }));
  const firstRecent = firstRecentIndex(useful);
  const lasting = lastingEdits(useful);
  const older = useful.slice(0, firstRecent)
    .map((one) => ({ ...one, entries: one.entries.filter((entry) => lasting.has(entry)) }));
  const recent = useful.slice(firstRecent);
  // Even without entries, such a generation tells a return since when to look for the tree's edits.
  const isLastDeparture = (one: Generation) =>
    one === recent.findLast(({ from, isRejected }) => from === one.from && !isRejected);
  const kept = [...older, ...recent].filter((one) => one.entries.length > 0 || isLastDeparture(one));
  return kept.map((one) => ({ ...one, entries: one.entries.map((entry) => withNeededEarlier(entry, kept)) }));
}

/** A return asks only for the first of `earlier` since some generation. The others would pile up with every retry. */
function withNeededEarlier(entry: Entry, history: readonly Generation[]): Entry {
  const { earlier } = entry;
  if (earlier === undefined) return entry;
  const needed = history.flatMap(({ number }) => earlier.find((one) => one >= number) ?? []);
  return { ...entry, earlier: [...new Set(needed)] };
}

/** A device retries a release that fails its trial for ever. So of a path's edits, only the first and last try's count. */
function middleTries(history: readonly Generation[]): Set<Entry> {
  const tries = history.flatMap(({ entries, from }) =>
    entries.filter(({ failure, kind }) => kind === "edit" && failure === "trial").map((entry) => ({ entry, from }))
  );
  const groups = Map.groupBy(tries, ({ entry, from }) => from + entry.path);
  return new Set([...groups.values()].flatMap((group) => group.slice(1, -1)).map(({ entry }) => entry));
}

/** Where the last {@link RELEASES_KEPT} releases begin. A release counts once, and only if it has displaced something. */
function firstRecentIndex(history: readonly Generation[]): number {
  const releaseOf = ({ from, isRejected, to }: Generation) => isRejected ? from : to;
  const newestFirst = history.filter(({ entries }) => entries.length > 0).map(releaseOf).reverse();
  const recent = [...new Set(newestFirst)].slice(0, RELEASES_KEPT);
  return history.findLastIndex((one) => one.entries.length > 0 && !recent.includes(releaseOf(one))) + 1;
}

/** Each path's latest edit, and the edits that hold files which no release has shipped. */
function lastingEdits(history: readonly Generation[]): Set<Entry> {
  const edits = history.flatMap(({ entries }) => entries).filter(({ kind }) => kind === "edit");
  const isUnshipped = ({ isFolder, version }: Entry) => isFolder || version === undefined;
  const ofShippedFiles = edits.filter((edit) => !isUnshipped(edit));
  const rankOf = ({ failure }: Entry) => RANKS[failure ?? "none"];
  const latest = [...Map.groupBy(ofShippedFiles, ({ path }) => path).values()].flatMap((atPath) =>
    atPath.filter((edit, index) => atPath.slice(index + 1).every((later) => rankOf(later) < rankOf(edit)))
  );
  return new Set([...edits.filter(isUnshipped), ...latest]);
}
