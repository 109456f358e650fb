/**
 * Decides what a volume's history restores, and what it gains from a checkout. This module does no I/O.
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
  isBelow,
  MIXED,
  type Release,
  type Step,
  type Tree,
} from "./record.ts";
import { retained } from "./retention.ts";
import type { Location, Survey } from "./storage.ts";

/** What an earlier checkout has found at a path. */
export interface Former {
  readonly number: number;
  readonly entry: Entry;
}

/**
 * What to bring back at each path if the volume returns to a tree that it has had. Empty for any other tree, even if
 * some of its files are old ones: the release then wins.
 */
export function formerContents(record: CheckoutRecord, { tree, treeId }: Release): Map<string, Former> {
  if (record.treeId === treeId) return new Map();
  const generations = sinceDeparture(record.history, treeId);
  const departure = generations[0]?.number ?? 0;
  // What another return has brought back meanwhile keeps its place in the order.
  const firstOf = (numbers: readonly number[] = []) => numbers.find((number) => number >= departure);
  const displacedIn = ({ entry, number }: Former) => firstOf(entry.earlier) ?? number;
  const candidates = generations
    .flatMap(({ entries, number }) => entries.filter(isRestorable).map((entry) => ({ number, entry })))
    .sort((one, other) => displacedIn(one) - displacedIn(other));
  const formers = new Map<string, Former>();
  for (const [path, atPath] of Map.groupBy(candidates, ({ entry }) => entry.path)) {
    const former = formerAmong(atPath, tree[path], record.tree[path]);
    if (former === undefined) continue;
    const inPlace = record.tree[path] === tree[path] ? firstOf(record.restored[path]?.earlier) : undefined;
    const isBackAlready = inPlace !== undefined && inPlace < displacedIn(former);
    if (!isBackAlready) formers.set(path, former);
  }
  return new Map([...formers].filter(([path]) => path in tree || !isInTheWay(path, tree, formers)));
}

function isRestorable({ failure }: Entry): boolean {
  return failure === undefined;
}

/** The generations since a tree was last in service. If that is forgotten, those since a return to it has failed. */
function sinceDeparture(history: readonly Generation[], treeId: string): Generation[] {
  const departures = history.filter(({ from }) => from === treeId);
  const departure = departures.findLast(({ isRejected }) => !isRejected) ??
    departures.find(({ entries }) => entries.some(isRestorable));
  return departure === undefined ? [] : history.slice(history.indexOf(departure));
}

/**
 * Finds what a path held while it had the `wanted` version. A file that was left in place went on under another version,
 * and a later checkout may have displaced it.
 *
 * @param atPath The path's entries, oldest first
 */
function formerAmong(
  atPath: readonly Former[],
  wanted: string | undefined,
  shipped: string | undefined,
): Former | undefined {
  const first = atPath.find(({ entry }) => entry.version === wanted);
  if (first?.entry.kind !== "left") return first;
  const { leftAs } = first.entry;
  const displaced = atPath.slice(atPath.indexOf(first))
    .find(({ entry }) => entry.kind !== "left" && [wanted, leftAs].includes(entry.version));
  return displaced ?? (shipped === leftAs ? first : undefined);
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
  if (pending === undefined) return record;
  const { generation, steps } = pending;
  const begun = steps.filter((step) => progressOf(step) !== "untouched");
  const done = begun.filter((step) => progressOf(step) === "done");
  const isComplete = done.length === steps.length;
  if (begun.length === 0 && !isComplete) return record;
  const versions = begun.map((step) => [step.entry.path, done.includes(step) ? step.version : CLEARED]);
  const restored = begun.map((step) => [step.entry.path, done.includes(step) ? step.restores : undefined]);
  const isUndone = (number: number, { path }: Entry) =>
    done.some(({ entry, undoes }) => undoes === number && entry.path === path);
  const earlier = record.history.map((one) => {
    return { ...one, entries: one.entries.filter((entry) => !isUndone(one.number, entry)) };
  });
  return {
    ...record,
    tree: defined({ ...record.tree, ...Object.fromEntries(versions) }),
    treeId: isComplete ? generation.to : MIXED,
    restored: defined({ ...record.restored, ...Object.fromEntries(restored) }),
    history: [...earlier, { ...generation, entries: begun.map(({ entry }) => entry) }],
  };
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
