/**
 * Decides what a checkout does with each path of a volume. `history.ts` defines the terms. This module does no I/O.
 *
 * A checkout touches only the paths at which the two trees differ, and those at which a return restores something.
 * Whatever is at such a path is moved away whole, be it a file, a link or a folder. Nothing is overwritten or merged.
 *
 * @module
 */
import { parentsOf } from "../../../contracts/containers/container_formats.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import type { CheckoutRequest } from "../port.ts";
import {
  type CheckoutRecord,
  copyOf,
  type Entry,
  hasContentOf,
  inData,
  inStaging,
  isBelow,
  NO_CHECKOUT,
  type Release,
  stampOf,
  type Step,
  type Tree,
} from "./record.ts";
import { contentsToRestore, type Displaced, keptAt } from "./returns.ts";
import type { Found, Location, Survey } from "./storage.ts";

const EMPTY_SHA256 = sha256Hex("");

/** The locations that a checkout must know before it can plan the way from `record` to `wanted`. */
export function locationsToSurvey(record: CheckoutRecord | undefined, wanted: Release): Location[] {
  const toRestore = record === undefined ? new Map<string, Displaced>() : contentsToRestore(record, wanted);
  const paths = [...Object.keys({ ...record?.tree, ...wanted.tree }), ...toRestore.keys()];
  const inVolume = paths.flatMap((path) => [path, ...parentsOf(path)]).map(inData);
  const copies = [...toRestore.values()].flatMap((displaced) => keptAt(displaced) ?? []);
  return [...new Set<Location>(["data", ...inVolume, ...copies])];
}

/** What the decisions about each path are based on. */
interface Facts {
  /** The tree that the volume has. */
  readonly shipped: Tree;
  /** The tree that the volume is to have. */
  readonly wanted: Tree;
  readonly survey: Survey;
  /** What this checkout restores, by path. Empty unless it is a return. */
  readonly toRestore: ReadonlyMap<string, Displaced>;
  /** What earlier returns have restored, by path. */
  readonly restored: CheckoutRecord["restored"];
  /** Whether files that were copied from Docker stay in place of the release's files. */
  readonly keepsCopiedFiles: boolean;
  readonly failure: CheckoutRequest["failure"];
}

/**
 * Plans a step for each path that changes. A folder's step precedes the steps below it.
 *
 * @param number The number of the generation that receives the displaced files
 */
export function planSteps(
  record: CheckoutRecord,
  goal: Release & Pick<CheckoutRequest, "failure" | "isWritable">,
  survey: Survey,
  number: number,
): Step[] {
  const facts: Facts = {
    shipped: record.tree,
    wanted: goal.tree,
    survey,
    toRestore: withoutLostCopies(contentsToRestore(record, goal), survey),
    restored: record.restored,
    keepsCopiedFiles: goal.isWritable && record.treeId === NO_CHECKOUT,
    failure: goal.failure,
  };
  const steps = new Map<string, Step>();
  for (const path of changedPaths(facts)) {
    const parents = parentsOf(path).flatMap((parent) => steps.get(parent) ?? []);
    steps.set(path, stepFor(path, parents, number, facts));
  }
  return [...steps.values()];
}

/** Leaves out the content whose copy someone has deleted. Such a path gets the release's file instead. */
function withoutLostCopies(toRestore: Facts["toRestore"], survey: Survey): Facts["toRestore"] {
  const isAvailable = (displaced: Displaced) => {
    const copy = keptAt(displaced);
    return copy === undefined || survey.found.has(copy);
  };
  return new Map([...toRestore].filter(([, displaced]) => isAvailable(displaced)));
}

/** What is at a path of the volume now. */
function foundAt(path: string, { survey }: Facts): Found | undefined {
  return survey.found.get(inData(path));
}

/** The paths that the checkout changes, each folder before its contents. */
function changedPaths(facts: Facts): string[] {
  const { shipped, toRestore, wanted } = facts;
  const getsContent = (path: string) => sourceOf(path, facts) !== undefined;
  const inTrees = Object.keys({ ...shipped, ...wanted });
  const differing = inTrees.filter((path) => shipped[path] !== wanted[path] || returnsToSameVersion(path, facts));
  const outsideTrees = [...toRestore.keys()].filter((path) => !inTrees.includes(path) && getsContent(path));
  const filled = [...differing, ...outsideTrees].filter(getsContent);
  const obstacles = filled.flatMap(parentsOf).filter((parent) => isObstacle(parent, facts));
  const moved = new Set([...differing, ...outsideTrees, ...obstacles]);
  const belowMoved = inTrees.filter((path) => parentsOf(path).some((parent) => moved.has(parent)));
  return [...new Set([...moved, ...belowMoved])].sort();
}

/** Whether a file or a link is at a path where the checkout needs a folder. */
function isObstacle(path: string, facts: Facts): boolean {
  const found = foundAt(path, facts);
  return found !== undefined && found.kind !== "folder";
}

/**
 * Whether a return changes a file that both trees ship alike. For example, v2 displaces an edit of the file, and v3
 * ships the file as v1 did. A return from v3 to v1 then restores the edit.
 *
 * An edit that was made since the file's last change stays, as it does in any release that leaves the file alone.
 */
function returnsToSameVersion(path: string, facts: Facts): boolean {
  const kind = facts.toRestore.get(path)?.entry.kind;
  const isUnedited = hasContentOf(foundAt(path, facts), facts.shipped[path]);
  // The wanted tree had the plain file, so an edit that another return has restored must leave again.
  if (kind === "original") return !isUnedited && isAsRestored(path, facts);
  if (kind === "edit" || kind === "absent") return isUnedited || isAsRestored(path, facts);
  return false;
}

/** Whether a path still holds what an earlier return has restored. */
function isAsRestored(path: string, facts: Facts): boolean {
  return facts.restored[path]?.stamp === stampOf(foundAt(path, facts));
}

/**
 * Plans how one path is cleared and filled. If a parent folder moves, the path moves along with that rename.
 *
 * @param parents The steps of the path's parent folders
 */
function stepFor(path: string, parents: readonly Step[], number: number, facts: Facts): Step {
  const leavingParent = parents.find(({ clearsTo }) => clearsTo !== undefined);
  const arrivingParent = parents.find(({ fillsFrom }) => fillsFrom !== undefined);
  const entry = leavingParent === undefined ? entryFor(path, facts) : coveredEntry(path, leavingParent.entry, facts);
  const source = arrivingParent?.fillsFrom ?? sourceOf(path, facts);
  return defined({
    entry,
    version: facts.wanted[path],
    clearsTo: leavingParent?.clearsTo ?? copyOf(number, entry),
    fillsFrom: entry.kind === "left" ? undefined : source,
    ...restorationAt(path, arrivingParent !== undefined, facts),
  });
}

/** The part of a step that says which entry of the history it uses up, and what the record then notes as restored. */
function restorationAt(path: string, hasArrivingParent: boolean, facts: Facts): Pick<Step, "restores" | "undoes"> {
  const displaced = facts.toRestore.get(path);
  if (displaced === undefined) return {};
  const { entry, number } = displaced;
  const copy = keptAt(displaced);
  // A restored parent takes the path's place. If the path has a copy of its own, that copy must stay in the history.
  if (hasArrivingParent) return copy === undefined ? { undoes: number } : {};
  // The kinds `covered` and `left` have no content of their own, whereas `absent` restores the lack of a file.
  if (copy === undefined && entry.kind !== "absent") return { undoes: number };
  const stamp = stampOf(copy && facts.survey.found.get(copy));
  const earlier = [...entry.earlier ?? [], number];
  return { undoes: number, restores: { stamp, earlier } };
}

/** The entry of a path that is displaced as a part of a parent. */
function coveredEntry(path: string, parent: Entry, { shipped }: Facts): Entry {
  return defined({ path, version: shipped[path], kind: "covered" as const, failure: parent.failure });
}

/** The entry of a path whose parents stay in place. */
function entryFor(path: string, facts: Facts): Entry {
  const { failure, restored, shipped, wanted } = facts;
  const kind = kindAt(path, facts);
  const isFolder = kind === "edit" && foundAt(path, facts)?.kind === "folder";
  return defined({
    path,
    version: shipped[path],
    kind,
    leftAs: kind === "left" ? wanted[path] : undefined,
    isFolder: isFolder || undefined,
    // If a return restored this content and the failed release did not change it, the next try must get it again.
    failure: isAsRestored(path, facts) ? undefined : failure,
    earlier: restored[path]?.earlier,
  });
}

/** From where a changed path is filled: a copy to restore, or else the release's file. Undefined if it stays empty. */
function sourceOf(path: string, { toRestore, wanted }: Facts): Location | undefined {
  const displaced = toRestore.get(path);
  if (displaced?.entry.kind === "absent") return undefined;
  const releasesFile = path in wanted ? inStaging(path) : undefined;
  return keptAt(displaced) ?? releasesFile;
}

/** Judges what is at a changed path. */
function kindAt(path: string, facts: Facts): Entry["kind"] {
  const { shipped, wanted } = facts;
  const found = foundAt(path, facts);
  if (found === undefined) return "absent";
  if (found.kind === "folder") return found.files === uneditedFilesBelow(path, facts) ? "original" : "edit";
  if (staysInPlace(path, facts)) return "left";
  if (hasContentOf(found, shipped[path]) || hasContentOf(found, wanted[path])) return "original";
  // The runtime leaves an empty file wherever it has mounted one.
  const isMountPoint = !(path in shipped) && found.kind === "file" && found.sha256 === EMPTY_SHA256;
  return isMountPoint ? "original" : "edit";
}

/** Whether a path holds a file from Docker that stays. A first checkout leaves it there, and so does its undoing. */
function staysInPlace(path: string, { keepsCopiedFiles, survey, toRestore, wanted }: Facts): boolean {
  const displaced = toRestore.get(path);
  if (displaced !== undefined) return displaced.entry.kind === "left";
  return keepsCopiedFiles && path in wanted && survey.copied.has(inData(path));
}

/** Counts the shipped files below a folder that nobody has edited. */
function uneditedFilesBelow(folder: string, facts: Facts): number {
  const below = Object.entries(facts.shipped).filter(([path]) => isBelow(path, folder));
  return below.filter(([path, version]) => hasContentOf(foundAt(path, facts), version)).length;
}
