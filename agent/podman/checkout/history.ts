/**
 * Decides what a volume's history restores, what it gains from a checkout, and what it forgets. This module does no
 * I/O.
 *
 * @module
 */
import { savedEditsFolder } from "../../../contracts/containers/checkout.ts";
import { parentsOf } from "../../../contracts/containers/container_formats.ts";
import { defined } from "../../../contracts/core/defined.ts";
import type { SavedEdit } from "../port.ts";
import {
  type CheckoutRecord,
  CLEARED,
  copyOf,
  type Entry,
  type Generation,
  idOf,
  isBelow,
  type Step,
  type Tree,
} from "./record.ts";
import type { Location, Survey } from "./storage.ts";

/** For how many releases all displaced files are kept. */
const RELEASES_KEPT = 5;

/** What an earlier checkout has found at a path. */
export interface Former {
  readonly number: number;
  readonly entry: Entry;
}

/**
 * What to bring back at each path if the volume returns to a tree that it has had. Empty for any other tree, even if
 * some of its files are old ones: the release then wins.
 */
export function formerContents(history: readonly Generation[], tree: Tree): Map<string, Former> {
  const proven = history.filter(({ isRejected }) => !isRejected);
  const id = idOf(tree);
  const departure = proven.findLastIndex(({ from }) => from === id);
  const formers = new Map<string, Former>();
  for (const { entries, number } of departure < 0 ? [] : proven.slice(departure)) {
    const matching = entries.filter(({ path, version }) => version === tree[path] && !formers.has(path));
    for (const entry of matching) formers.set(entry.path, { number, entry });
  }
  return new Map([...formers].filter(([path]) => path in tree || !isInTheWay(path, tree, formers)));
}

/** Whether restoring something at a path that `tree` does not ship would keep one of the tree's files out. */
function isInTheWay(path: string, tree: Tree, formers: ReadonlyMap<string, Former>): boolean {
  if (parentsOf(path).some((parent) => parent in tree)) return true;
  const wentAlong = (file: string) =>
    formers.get(file)?.entry.kind === "covered" && formers.get(file)?.number === formers.get(path)?.number;
  return Object.keys(tree).some((file) => isBelow(file, path) && !wentAlong(file));
}

/** The locations that tell how far an interrupted checkout has come. */
export function evidenceOf({ pending }: CheckoutRecord): Location[] {
  return (pending?.steps ?? []).flatMap(({ clearsTo, fillsFrom }) => [clearsTo ?? [], fillsFrom ?? []].flat());
}

type Progress = "untouched" | "cleared" | "done";

/**
 * Returns the record of a volume whose pending checkout was interrupted. The record describes each path as it now is,
 * so the next checkout can lead to any tree.
 *
 * @param evidence A survey of {@link evidenceOf}
 */
export function afterInterruption(record: CheckoutRecord, { found }: Survey): CheckoutRecord {
  return advance(record, ({ clearsTo, fillsFrom }) => {
    if (clearsTo !== undefined && !found.has(clearsTo)) return "untouched";
    if (fillsFrom === undefined || !found.has(fillsFrom)) return "done";
    return clearsTo === undefined ? "untouched" : "cleared";
  });
}

/** Returns the record of a volume whose pending checkout is complete, without the copies that are too old. */
export function afterCompletion(record: CheckoutRecord): CheckoutRecord {
  const advanced = advance(record, () => "done");
  const history = retained(advanced.history);
  const kept = new Set(history.flatMap(copiesOf));
  const undone = record.history.flatMap(copiesOf);
  const expired = new Set([...undone, ...advanced.history.flatMap(copiesOf)]).difference(kept);
  return { ...advanced, history, expired: [...expired] };
}

function advance({ pending, ...record }: CheckoutRecord, progressOf: (step: Step) => Progress): CheckoutRecord {
  const begun = (pending?.steps ?? []).filter((step) => progressOf(step) !== "untouched");
  if (pending === undefined || begun.length === 0) return record;
  const done = begun.filter((step) => progressOf(step) === "done");
  const versions = begun.map((step) => [step.entry.path, done.includes(step) ? step.version : CLEARED]);
  const isUndone = (number: number, { path }: Entry) =>
    done.some(({ entry, undoes }) => undoes === number && entry.path === path);
  // A generation without entries stays, because the rest of an interrupted return must still recognize its tree.
  const earlier = record.history.map((one) => withEntries(one, (entry) => !isUndone(one.number, entry)));
  return {
    ...record,
    tree: defined({ ...record.tree, ...Object.fromEntries(versions) }),
    isRestored: done.some(({ undoes }) => undoes !== undefined),
    history: [...earlier, { ...pending.generation, entries: begun.map(({ entry }) => entry) }],
  };
}

/** Keeps the generations of the last {@link RELEASES_KEPT} releases, and each path's latest edit. */
function retained(history: readonly Generation[]): Generation[] {
  const useful = history.map((one) => withEntries(one, ({ kind }) => !one.isRejected || kind === "edit"))
    .filter(({ entries }) => entries.length > 0);
  const releaseOf = ({ from, isRejected, to }: Generation) => isRejected ? from : to;
  const releases = new Set<string>();
  const failures = new Set<string>();
  const edited = new Set<string>();
  const editedInService = new Set<string>();
  const newestFirst = useful.toReversed().map((one) => {
    releases.add(releaseOf(one));
    // A device retries a failed release for ever, so only the last try counts.
    const isRetried = one.isRejected && failures.has(one.from);
    const isRecent = releases.size <= RELEASES_KEPT && !isRetried;
    // What a failed release has written must not push out the edit that a person made before.
    const later = one.isRejected ? edited : editedInService;
    const kept = withEntries(one, ({ kind, path }) => isRecent || kind === "edit" && !later.has(path));
    if (one.isRejected) failures.add(one.from);
    for (const { path } of editsOf(one)) for (const paths of [edited, later]) paths.add(path);
    return kept;
  });
  return newestFirst.filter(({ entries }) => entries.length > 0).reverse();
}

/** The edits that are saved for a volume, newest first. */
export function savedEditsOf(volume: string, { history }: CheckoutRecord): SavedEdit[] {
  return history.toReversed().flatMap((one) =>
    editsOf(one).map(({ path }) => {
      return { volume, path, copy: `${savedEditsFolder(volume)}/${one.number}${path}`, savedAt: one.at };
    })
  );
}

function editsOf({ entries }: Generation): Entry[] {
  return entries.filter(({ kind }) => kind === "edit");
}

function copiesOf({ entries, number }: Generation): Location[] {
  return entries.flatMap((entry) => copyOf(number, entry) ?? []);
}

function withEntries(generation: Generation, isKept: (entry: Entry) => boolean): Generation {
  return { ...generation, entries: generation.entries.filter(isKept) };
}
