/**
 * Decides what a checkout does with each path of a volume. This module does no I/O.
 *
 * Only the paths at which the two releases differ are touched, and those to which a return brings something back.
 * Whatever is at such a path is moved away whole, be it a
 * file, a link or a folder. Nothing is overwritten or merged.
 *
 * @module
 */
import { parentsOf } from "../../../contracts/containers/container_formats.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import type { CheckoutRequest } from "../port.ts";
import { type Former, formerContents } from "./history.ts";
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
import type { Location, Survey } from "./storage.ts";

const EMPTY_SHA256 = sha256Hex("");

/** The locations that a checkout must know before it can plan the way from `record` to `wanted`. */
export function locationsToSurvey(record: CheckoutRecord | undefined, wanted: Release): Location[] {
  const formers = record === undefined ? new Map<string, Former>() : formerContents(record, wanted);
  const paths = [...Object.keys({ ...record?.tree, ...wanted.tree }), ...formers.keys()];
  const inVolume = paths.flatMap((path) => [path, ...parentsOf(path)]).map(inData);
  const copies = [...formers.values()].flatMap(({ entry, number }) => copyOf(number, entry) ?? []);
  return [...new Set<Location>(["data", ...inVolume, ...copies])];
}

interface Facts {
  readonly shipped: Tree;
  readonly wanted: Tree;
  readonly survey: Survey;
  /** What the checkout brings back, by path. */
  readonly formers: ReadonlyMap<string, Former>;
  readonly restored: CheckoutRecord["restored"];
  /** Whether files that were copied from Docker count as local edits. */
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
  // Someone may have deleted a saved copy. The path then gets the release's file.
  const formers = new Map([...formerContents(record, goal)].filter(([, { entry, number }]) => {
    const copy = copyOf(number, entry);
    return copy === undefined || survey.found.has(copy);
  }));
  const { restored, tree: shipped, treeId } = record;
  const keepsCopiedFiles = goal.isWritable && treeId === NO_CHECKOUT;
  const facts = { shipped, wanted: goal.tree, survey, formers, restored, keepsCopiedFiles, failure: goal.failure };
  const steps = new Map<string, Step>();
  for (const path of changedPaths(facts)) {
    const parents = parentsOf(path).flatMap((parent) => steps.get(parent) ?? []);
    steps.set(path, stepFor(path, parents, number, facts));
  }
  return [...steps.values()];
}

function changedPaths(facts: Facts): string[] {
  const { formers, shipped, survey, wanted } = facts;
  const known = Object.keys({ ...shipped, ...wanted });
  const differing = known.filter((path) => shipped[path] !== wanted[path] || returnsToSameVersion(path, facts));
  const returning = [...formers.keys()].filter((path) => !known.includes(path) && sourceOf(path, facts) !== undefined);
  const filled = [...differing, ...returning].filter((path) => sourceOf(path, facts) !== undefined);
  // A program may have put a file or a link where the release needs a folder.
  const isObstacle = (path: string) => (survey.found.get(inData(path))?.kind ?? "folder") !== "folder";
  const moved = new Set([...differing, ...returning, ...filled.flatMap(parentsOf).filter(isObstacle)]);
  const below = known.filter((path) => parentsOf(path).some((parent) => moved.has(parent)));
  return [...new Set([...moved, ...below])].sort();
}

/**
 * Whether a return changes a file that both releases ship alike, because a release between them did not. An edit that
 * was made since the file's last change stays, as it does in any release that leaves the file alone.
 */
function returnsToSameVersion(path: string, facts: Facts): boolean {
  const kind = facts.formers.get(path)?.entry.kind;
  const isUnedited = hasContentOf(facts.survey.found.get(inData(path)), facts.shipped[path]);
  if (kind === "original") return !isUnedited && isAsRestored(path, facts);
  return (kind === "edit" || kind === "absent") && (isUnedited || isAsRestored(path, facts));
}

/** Whether a path still holds what a return has brought back. */
function isAsRestored(path: string, { restored, survey }: Facts): boolean {
  return restored[path]?.stamp === stampOf(survey.found.get(inData(path)));
}

/** @param parents The steps of the path's parent folders */
function stepFor(path: string, parents: readonly Step[], number: number, facts: Facts): Step {
  const { formers, survey, wanted } = facts;
  const clearingParent = parents.find(({ clearsTo }) => clearsTo !== undefined);
  const parentsSource = parents.find(({ fillsFrom }) => fillsFrom !== undefined)?.fillsFrom;
  const entry = entryFor(path, clearingParent?.entry, facts);
  const former = formers.get(path);
  const copy = former && copyOf(former.number, former.entry);
  // A parent that comes back takes the path's place, so the path's own copy must stay saved.
  const staysSaved = parentsSource !== undefined && copy !== undefined;
  const comesBackAlone = parentsSource === undefined && (copy !== undefined || former?.entry.kind === "absent");
  const restores = former && {
    stamp: stampOf(copy && survey.found.get(copy)),
    earlier: [...former.entry.earlier ?? [], former.number],
  };
  return defined({
    entry,
    version: wanted[path],
    clearsTo: clearingParent?.clearsTo ?? copyOf(number, entry),
    fillsFrom: entry.kind === "left" ? undefined : parentsSource ?? sourceOf(path, facts),
    undoes: staysSaved ? undefined : former?.number,
    restores: comesBackAlone ? restores : undefined,
  });
}

/** @param parent The entry of the folder that takes the path along, if any */
function entryFor(path: string, parent: Entry | undefined, facts: Facts): Entry {
  const { failure, restored, shipped, survey, wanted } = facts;
  const version = shipped[path];
  if (parent !== undefined) return defined({ path, version, kind: "covered" as const, failure: parent.failure });
  const kind = kindAt(path, facts);
  const isFolder = kind === "edit" && survey.found.get(inData(path))?.kind === "folder";
  return defined({
    path,
    version,
    kind,
    leftAs: kind === "left" ? wanted[path] : undefined,
    isFolder: isFolder || undefined,
    // What a release was given back, and has not changed, is not the work of its failure.
    failure: isAsRestored(path, facts) ? undefined : failure,
    earlier: restored[path]?.earlier,
  });
}

/** From where a changed path is filled. Undefined if it stays empty. */
function sourceOf(path: string, { formers, wanted }: Facts): Location | undefined {
  const former = formers.get(path);
  if (former?.entry.kind === "absent") return undefined;
  const copy = former && copyOf(former.number, former.entry);
  return copy ?? (path in wanted ? inStaging(path) : undefined);
}

/** Judges what is at a changed path. */
function kindAt(path: string, facts: Facts): Entry["kind"] {
  const { formers, keepsCopiedFiles, shipped, survey, wanted } = facts;
  const found = survey.found.get(inData(path));
  if (found === undefined) return "absent";
  if (found.kind === "folder") return found.files === uneditedFilesBelow(path, facts) ? "original" : "edit";
  const former = formers.get(path);
  const isCopied = keepsCopiedFiles && path in wanted && survey.copied.has(inData(path));
  if (former === undefined ? isCopied : former.entry.kind === "left") return "left";
  if (hasContentOf(found, shipped[path]) || hasContentOf(found, wanted[path])) return "original";
  // The runtime leaves an empty file wherever it has mounted one.
  const isMountPoint = !(path in shipped) && found.kind === "file" && found.sha256 === EMPTY_SHA256;
  return isMountPoint ? "original" : "edit";
}

function uneditedFilesBelow(folder: string, { shipped, survey }: Facts): number {
  return Object.entries(shipped)
    .filter(([path, version]) => isBelow(path, folder) && hasContentOf(survey.found.get(inData(path)), version)).length;
}
