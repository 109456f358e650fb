/**
 * The history of a checked-out volume, and what each checkout adds to it. This module does no I/O.
 *
 * The files of this folder use these terms:
 *
 * - A *release* is one version of an application, and *ships* files into a volume. Its *tree* lists each file's
 *   *version*, which is a digest and a mode. Releases with the same files have the same tree. The manual calls such a
 *   release a version, and keeps the word for the agent.
 * - A *checkout* brings a volume from one tree to another.
 * - To change a path, a checkout first *displaces* what is there: it moves that content out of the containers' sight.
 *   Displaced content is an *original* if one of the two trees ships it, and otherwise an *edit*.
 * - A *generation* is the numbered account of one checkout, with an *entry* for each path that the checkout changed.
 *   The *history* is the list of generations, and is part of the volume's *record*.
 * - A tree's *departure* is a generation in which the volume left that tree.
 * - A *return* is a checkout of a tree whose departure is in the history, as after `fleetctl deployment undo`. It
 *   *restores* what was displaced since: it moves that content back, in place of the release's own files.
 * - A *rollback* is the checkout with which the agent itself leaves a release that has failed. Usually it is a return
 *   too. What the failed release wrote is saved, but never restored.
 *
 * In this story, which `history_test.ts` plays, v1 and v2 each ship their own `/app.conf` and `/index.html`.
 *
 * 1. **v1 arrives** in an empty volume. The checkout finds nothing at either path.
 *
 *        tree      v1
 *        history   1: none to v1   /app.conf absent, /index.html absent
 *
 * 2. **Someone edits `/app.conf`.** The record stays as it is, because only a checkout looks at the files.
 *
 * 3. **v2 arrives**, and displaces both files. The edit moves to `saved/2/app.conf`, and the original into
 *    `state/originals`. Generation 2 is the departure of v1.
 *
 *        tree      v2
 *        history   1: none to v1   /app.conf absent, /index.html absent
 *                  2: v1 to v2     /app.conf edit, /index.html original
 *
 * 4. **An undo asks for v1 again**, which is a return. It displaces the files of v2, and restores those of generation
 *    2, so the volume has the edit again. Generation 2 loses its entries, because their content has moved back.
 *
 *        tree      v1
 *        history   1: none to v1   /app.conf absent, /index.html absent
 *                  2: v1 to v2
 *                  3: v2 to v1     /app.conf original, /index.html original
 *        restored  /app.conf from 2, /index.html from 2
 *
 * Read on in this order: `record.ts` has the stored fields, `returns.ts` chooses what a return restores,
 * `plan_steps.ts` decides each path, and `plan_checkout.ts` orders the renames. Only `retention.ts` ever gives up a
 * saved edit.
 *
 * @module
 */
import { savedEditsFolder } from "../../../contracts/containers/checkout.ts";
import { defined } from "../../../contracts/core/defined.ts";
import type { SavedEdit } from "../port.ts";
import {
  type CheckoutRecord,
  CLEARED,
  copyOf,
  type Entry,
  type Generation,
  MIXED,
  type Step,
  type Tree,
} from "./record.ts";
import { retained } from "./retention.ts";
import type { Location, Survey } from "./storage.ts";

/** The locations that tell how far an interrupted checkout has come. */
export function evidenceOf({ pending }: CheckoutRecord): Location[] {
  return (pending?.steps ?? []).flatMap(({ clearsTo, fillsFrom }) => [clearsTo ?? [], fillsFrom ?? []].flat());
}

/** How far a step has come. A path is `cleared` if its old content has left, and its new content has not arrived. */
type Progress = "untouched" | "cleared" | "done";

/**
 * Returns the record of a volume whose pending checkout was interrupted. The record describes each path as it now is,
 * so the next checkout can lead to any tree.
 *
 * @param evidence A survey of {@link evidenceOf}
 */
export function afterInterruption(record: CheckoutRecord, evidence: Survey): CheckoutRecord {
  return advance(record, (step) => progressShownBy(evidence, step));
}

/** Tells from the traces of a step's two renames how far the step has come. A step may need only one, or neither. */
function progressShownBy({ found }: Survey, { clearsTo, fillsFrom }: Step): Progress {
  const awaitsClearing = clearsTo !== undefined && !found.has(clearsTo);
  if (awaitsClearing) return "untouched";
  const awaitsFilling = fillsFrom !== undefined && found.has(fillsFrom);
  if (!awaitsFilling) return "done";
  return clearsTo === undefined ? "untouched" : "cleared";
}

/** Returns the record of a volume whose pending checkout is complete, without the copies that are too old. */
export function afterCompletion(record: CheckoutRecord): CheckoutRecord {
  const advanced = advance(record, () => "done");
  const history = retained(advanced.history);
  // The copies that have just been restored expire too, so that the folders which held them are deleted.
  const known = new Set([...record.history, ...advanced.history].flatMap(copiesOf));
  const kept = new Set(history.flatMap(copiesOf));
  return { ...advanced, history, expired: [...known.difference(kept)] };
}

/** Ends the pending checkout, and enters into the record as much of it as has happened. */
function advance({ pending, ...record }: CheckoutRecord, progressOf: (step: Step) => Progress): CheckoutRecord {
  if (pending === undefined) return record;
  const { generation, steps } = pending;
  const begun = steps.filter((step) => progressOf(step) !== "untouched");
  const done = begun.filter((step) => progressOf(step) === "done");
  const isComplete = done.length === steps.length;
  if (begun.length === 0 && !isComplete) return record;
  const older = record.history.map((one) => withoutRestoredEntries(one, done));
  const newest = { ...generation, entries: begun.map(({ entry }) => entry) };
  return {
    ...record,
    tree: treeAfter(record.tree, begun, done),
    treeId: isComplete ? generation.to : MIXED,
    restored: restoredAfter(record.restored, begun, done),
    history: [...older, newest],
  };
}

/** Drops the entries of a generation that the finished steps have restored. */
function withoutRestoredEntries(generation: Generation, done: readonly Step[]): Generation {
  const restoring = done.filter(({ undoes }) => undoes === generation.number);
  const paths = new Set(restoring.map(({ entry }) => entry.path));
  return { ...generation, entries: generation.entries.filter(({ path }) => !paths.has(path)) };
}

/** Gives the path of each begun step its new version. A path that is no longer shipped leaves the tree. */
function treeAfter(before: Tree, begun: readonly Step[], done: readonly Step[]): Tree {
  const tree: Record<string, string | undefined> = { ...before };
  for (const step of begun) tree[step.entry.path] = done.includes(step) ? step.version : CLEARED;
  return defined(tree) as Tree;
}

type Restored = CheckoutRecord["restored"];

/** Notes what the finished steps have restored, and forgets what was restored before at the path of any begun step. */
function restoredAfter(before: Restored, begun: readonly Step[], done: readonly Step[]): Restored {
  const restored: Record<string, Step["restores"]> = { ...before };
  for (const step of begun) restored[step.entry.path] = done.includes(step) ? step.restores : undefined;
  return defined(restored) as Restored;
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
