/**
 * Decides what a checkout does with each path of a volume. This module does no I/O.
 *
 * Only the paths at which the two releases differ are touched. Whatever is at such a path is moved away whole, be it a
 * file, a link or a folder. Nothing is overwritten or merged.
 *
 * @module
 */
import { parentsOf } from "../../../contracts/containers/container_formats.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { type Former, formerContents } from "./history.ts";
import {
  type CheckoutRecord,
  copyOf,
  type Entry,
  hasContentOf,
  inData,
  inStaging,
  isBelow,
  type Step,
  type Tree,
} from "./record.ts";
import type { Location, Survey } from "./storage.ts";

const EMPTY_SHA256 = sha256Hex("");

/** The locations that a checkout must know before it can plan the way from `record` to `wanted`. */
export function locationsToSurvey(record: CheckoutRecord | undefined, wanted: Tree): Location[] {
  const formers = formerContents(record?.history ?? [], wanted);
  const paths = [...Object.keys({ ...record?.tree, ...wanted }), ...formers.keys()];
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
  /** Whether files that were copied from Docker count as local edits. */
  readonly keepsCopiedFiles: boolean;
}

/**
 * Plans a step for each path that changes. A folder's step precedes the steps below it.
 *
 * @param number The number of the generation that receives the displaced files
 * @param isWritable Whether any container may write to the volume
 */
export function planSteps(
  { history, tree: shipped }: CheckoutRecord,
  wanted: Tree,
  survey: Survey,
  number: number,
  isWritable: boolean,
): Step[] {
  // Someone may have deleted a saved copy. The path then gets the release's file.
  const formers = new Map([...formerContents(history, wanted)].filter(([, { entry, number }]) => {
    const copy = copyOf(number, entry);
    return copy === undefined || survey.found.has(copy);
  }));
  const keepsCopiedFiles = isWritable && Object.keys(shipped).length === 0;
  const facts = { shipped, wanted, survey, formers, keepsCopiedFiles };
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
  const differing = known.filter((path) => shipped[path] !== wanted[path]);
  const returning = [...formers.keys()].filter((path) => !known.includes(path) && sourceOf(path, facts) !== undefined);
  const filled = [...differing, ...returning].filter((path) => sourceOf(path, facts) !== undefined);
  // A program may have put a file or a link where the release needs a folder.
  const isObstacle = (path: string) => (survey.found.get(inData(path))?.kind ?? "folder") !== "folder";
  const moved = new Set([...differing, ...returning, ...filled.flatMap(parentsOf).filter(isObstacle)]);
  const below = known.filter((path) => parentsOf(path).some((parent) => moved.has(parent)));
  return [...new Set([...moved, ...below])].sort();
}

/** @param parents The steps of the path's parent folders */
function stepFor(path: string, parents: readonly Step[], number: number, facts: Facts): Step {
  const { formers, shipped, wanted } = facts;
  const parentsCopy = parents.find(({ clearsTo }) => clearsTo !== undefined)?.clearsTo;
  const parentsSource = parents.find(({ fillsFrom }) => fillsFrom !== undefined)?.fillsFrom;
  const kind = parentsCopy === undefined ? kindAt(path, facts) : "covered";
  const entry = defined({ path, version: shipped[path], kind });
  const former = formers.get(path);
  // A parent that comes back takes the path's place, so the path's own copy must stay saved.
  const staysSaved = parentsSource !== undefined && former && copyOf(former.number, former.entry) !== undefined;
  return defined({
    entry,
    version: wanted[path],
    clearsTo: parentsCopy ?? copyOf(number, entry),
    fillsFrom: kind === "left" ? undefined : parentsSource ?? sourceOf(path, facts),
    undoes: staysSaved ? undefined : former?.number,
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
