/**
 * Plans the operations of a checkout, in an order that survives a power cut anywhere. This module does no I/O.
 *
 * 1. The new files are staged. Only this needs much space, and a return to earlier files does not need it at all.
 * 2. The record announces the steps.
 * 3. Renames clear the changed paths.
 * 4. Renames fill them.
 * 5. The record says that the steps are done.
 * 6. Expired copies are deleted.
 *
 * Each rename leaves evidence: its source is gone, and its destination exists. `afterInterruption()` reads from that
 * how far each step has come.
 *
 * @module
 */
import { parentsOf } from "../../../contracts/containers/container_formats.ts";
import { FILE_MODE_DEFAULT } from "../../../contracts/containers/container_settings.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { bytesOf, type ContainerFile } from "../../../lib/packed_files.ts";
import type { CheckoutRequest } from "../port.ts";
import { afterCompletion } from "./history.ts";
import { planSteps } from "./plan_steps.ts";
import {
  type CheckoutRecord,
  hasContentOf,
  inData,
  inSaved,
  inStaging,
  MOUNTED_FILE,
  ORIGINALS,
  type Release,
  ROOT_OWNER,
  STAGING,
  stampOf,
  type Step,
  type Tree,
} from "./record.ts";
import type { Location, Operation, Survey } from "./storage.ts";

/** A request with its files unpacked. */
export interface Goal extends CheckoutRequest, Release {
  readonly files: readonly ContainerFile[];
}

function declaredOwnerOf({ volume: { gid, uid } }: CheckoutRequest): string | undefined {
  return (uid ?? gid) === undefined ? undefined : `${uid ?? 0}:${gid ?? 0}`;
}

/** Whether the volume gets its owner from the image of the container that asks. */
export function needsImageOwner({ lacksOwner }: CheckoutRecord, goal: CheckoutRequest): boolean {
  const { checkout, readOnly } = goal.volume;
  return lacksOwner && checkout !== undefined && !readOnly && declaredOwnerOf(goal) === undefined;
}

/** Whether a checkout would change nothing. */
export function isReached(record: CheckoutRecord | undefined, goal: Goal): boolean {
  const isOurs = record?.deploymentId === goal.deploymentId;
  const hasTree = isOurs && record.pending === undefined && record.treeId === goal.treeId;
  // A deployment that drops its checkout takes its files out again. Others may mount the volume as it is.
  if (goal.volume.checkout === undefined) return !isOurs || hasTree;
  return hasTree && record.declaredOwner === declaredOwnerOf(goal) && !needsImageOwner(record, goal);
}

interface Observed {
  /** A survey of `locationsToSurvey()`. */
  readonly survey: Survey;
  /** Set if {@link needsImageOwner}. */
  readonly imageOwner: string | undefined;
  readonly now: string;
}

/**
 * Plans the operations that bring a volume to its goal, in the order above.
 *
 * @param record The volume's record, without a pending checkout
 */
export function planCheckout(record: CheckoutRecord, goal: Goal, observed: Observed): Operation[] {
  const ownership = ownershipAfter(record, goal, observed);
  const { owner } = ownership;
  const pending = planPending(record, goal, observed);
  const { steps } = pending;
  const during = recordDuring(record, goal, pending, owner);
  const after = recordAfter(during, ownership);
  // A volume with data keeps the owner of its root. `PodmanVolumes` changes that one, and can change it back.
  const root: Location[] = record.lacksOwner && !ownership.lacksOwner ? ["data"] : [];
  const owned = [...root, ...formerlyOwned(record, goal.tree, steps, observed.survey, owner)];
  return [
    ...deletions(record.expired),
    ...staging(goal.files, steps, owner),
    recording(during),
    ...owned.map((at): Operation => ({ kind: "chown", at, owner })),
    ...unlinking(goal, steps),
    ...clearing(steps),
    { kind: "sync" },
    ...filling(steps, owner),
    ...emptiedFolders(steps).map((at): Operation => ({ kind: "remove-if-empty", at })),
    recording(after),
    ...deletions(after.expired),
  ];
}

/**
 * Plans how {@link MOUNTED_FILE} becomes a saved edit, after another mount of the volume has replaced or deleted `file`.
 * The link is then the only copy of what the containers have written, before the replacement and since.
 *
 * The generation counts as a rollback within one tree, so that no return restores that copy.
 *
 * @param record The volume's record, without a pending checkout
 */
export function planSavingReplaced(
  record: CheckoutRecord,
  file: string,
  { now, survey }: Omit<Observed, "imageOwner">,
): Operation[] {
  const version = record.tree[file];
  const mounted = survey.found.get(MOUNTED_FILE);
  if (hasContentOf(mounted, version) || stampOf(mounted) === stampOf(survey.found.get(inData(file)))) return [];
  const number = nextNumber(record, survey);
  const copy = inSaved(number, file);
  const entry = defined({ path: file, version, kind: "edit" as const, failure: "crashes" as const });
  const generation = { number, from: record.treeId, to: record.treeId, at: now, isRejected: true, entries: [] };
  const pending = { generation, steps: [defined({ entry, version, clearsTo: copy })] };
  const during = { ...record, lastNumber: number, expired: [], pending };
  const after = afterCompletion(during);
  return [
    ...deletions(record.expired),
    recording(during),
    ...making(foldersOf([copy]), ROOT_OWNER),
    { kind: "move", at: MOUNTED_FILE, to: copy },
    recording(after),
    ...deletions(after.expired),
  ];
}

interface Ownership {
  /** The owner of the shipped files. */
  readonly owner: string;
  readonly declaredOwner: string | undefined;
  readonly lacksOwner: boolean;
}

/** Decides who owns the shipped files: the declared owner, or else the image's, or else that of the volume's root. */
function ownershipAfter(record: CheckoutRecord, goal: Goal, { imageOwner, survey }: Observed): Ownership {
  const declaredOwner = declaredOwnerOf(goal);
  const chosenOwner = declaredOwner ?? imageOwner;
  const owner = chosenOwner ?? survey.found.get("data")?.owner ?? ROOT_OWNER;
  return { owner, declaredOwner, lacksOwner: record.lacksOwner && chosenOwner === undefined };
}

type Pending = NonNullable<CheckoutRecord["pending"]>;

/** Plans the checkout's steps, and the generation that will receive their entries. */
function planPending(record: CheckoutRecord, goal: Goal, { now, survey }: Observed): Pending {
  const number = nextNumber(record, survey);
  // The files of another deployment have no part in this one's failure.
  const failure = record.deploymentId === goal.deploymentId ? goal.failure : undefined;
  const isRejected = failure !== undefined;
  const generation = { number, from: record.treeId, to: goal.treeId, at: now, isRejected, entries: [] };
  const steps = planSteps(record, { ...goal, failure }, survey, number);
  return { generation, steps };
}

/** The number of the next generation. After the loss of a record, `saved` can have higher numbers than the record knows. */
function nextNumber(record: CheckoutRecord, survey: Survey): number {
  return Math.max(record.lastNumber, survey.lastNumber) + 1;
}

/** The record that announces the steps. */
function recordDuring(record: CheckoutRecord, { deploymentId }: Goal, pending: Pending, owner: string): CheckoutRecord {
  return {
    ...record,
    deploymentId,
    owners: [...new Set([...record.owners, owner])],
    lastNumber: pending.steps.length === 0 ? record.lastNumber : pending.generation.number,
    expired: [],
    pending,
  };
}

/** The record that says that the steps are done. */
function recordAfter(during: CheckoutRecord, { declaredOwner, lacksOwner, owner }: Ownership): CheckoutRecord {
  const completed = defined({ ...afterCompletion(during), declaredOwner });
  return { ...completed, owners: [owner], lacksOwner };
}

export function recording(record: CheckoutRecord): Operation {
  return { kind: "record", text: JSON.stringify(record) };
}

function staging(files: readonly ContainerFile[], steps: readonly Step[], owner: string): Operation[] {
  const sources = new Set(steps.map(({ fillsFrom }) => fillsFrom));
  const writes = files.filter(({ target }) => sources.has(inStaging(target))).map((file): Operation => {
    const { mode = FILE_MODE_DEFAULT, target } = file;
    return { kind: "write", at: inStaging(target), bytes: bytesOf(file), mode, owner };
  });
  return [{ kind: "remove", at: STAGING }, ...making([STAGING, ORIGINALS], ROOT_OWNER), ...writes];
}

/** Keeps a container that starts after a power cut from writing to the displaced copy of its single file. */
function unlinking({ volume: { file } }: Goal, steps: readonly Step[]): Operation[] {
  return steps.some(({ entry }) => entry.path === file) ? [{ kind: "remove", at: MOUNTED_FILE }] : [];
}

function clearing(steps: readonly Step[]): Operation[] {
  const moves = firstOfEach(steps, ({ clearsTo }) => clearsTo);
  return [
    ...making(foldersOf([...moves.keys()]), ROOT_OWNER),
    ...[...moves].map(([to, path]): Operation => ({ kind: "move", at: inData(path), to })),
  ];
}

function filling(steps: readonly Step[], owner: string): Operation[] {
  const moves = firstOfEach(steps, ({ fillsFrom }) => fillsFrom);
  return [
    ...making(foldersOf([...moves.values()].map(inData)), owner),
    ...[...moves].map(([at, path]): Operation => ({ kind: "move", at, to: inData(path) })),
  ];
}

/** Maps each location to the path of the first step that has it. Later steps only go along with that one. */
function firstOfEach(steps: readonly Step[], locationOf: (step: Step) => Location | undefined): Map<Location, string> {
  const paths = new Map<Location, string>();
  for (const step of steps) {
    const location = locationOf(step);
    if (location !== undefined && !paths.has(location)) paths.set(location, step.entry.path);
  }
  return paths;
}

/** The shipped files and their folders that follow the volume to a new owner. Restored files do too. */
function formerlyOwned(
  { owners }: CheckoutRecord,
  tree: Tree,
  steps: readonly Step[],
  { found }: Survey,
  owner: string,
): Location[] {
  const changing = new Set(steps.map(({ entry }) => inData(entry.path)));
  const files = Object.keys(tree).map(inData);
  const staying = [...foldersOf(files), ...files].filter((at) => !changing.has(at));
  const restored = steps.flatMap(({ fillsFrom, version }) => version === undefined ? [] : fillsFrom ?? []);
  const formerOwners = owners.filter((former) => former !== owner);
  return [...staying, ...restored].filter((at) => formerOwners.includes(found.get(at)?.owner ?? ""));
}

/** The folders from which the checkout has taken a file, deepest first. */
function emptiedFolders(steps: readonly Step[]): Location[] {
  const removed = steps.filter(({ entry, fillsFrom }) => entry.kind !== "absent" && fillsFrom === undefined);
  return foldersOf(removed.map(({ entry }) => inData(entry.path))).reverse();
}

function deletions(copies: readonly Location[]): Operation[] {
  return [
    ...copies.map((at): Operation => ({ kind: "remove", at })),
    ...foldersOf(copies).reverse().map((at): Operation => ({ kind: "remove-if-empty", at })),
  ];
}

export function making(folders: readonly Location[], owner: string): Operation[] {
  return folders.map((at) => ({ kind: "make-folder", at, owner }));
}

/** The folders between the areas' roots and these locations, each before those inside it. */
export function foldersOf(locations: readonly Location[]): Location[] {
  const folders = locations.flatMap(parentsOf).filter((parent) => parent.includes("/"));
  return [...new Set(folders as Location[])].sort();
}
