/**
 * Plans the *reruns* of jobs. A job may write files that other containers serve, such as a web application's front end.
 * If a change runs a new version of that job and is then abandoned, the old job runs once more to restore its files.
 *
 * A copy of the old job's container does the rerun. The original keeps its exit code 0, so its dependants can start
 * even if the copy fails, as a migration tool does that finds a newer schema. That also holds under an older agent,
 * which just removes the copy. This module has no side effects.
 *
 * @module
 */
import { sameContainers } from "../../../contracts/containers/container_content.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { isRerun } from "../container_labels.ts";
import type { DeploymentRecord, Workload } from "../kept_workloads.ts";
import { belongsTo, type Owned, runOf } from "./deployment_record.ts";
import type { ChangePlan, Outgoing } from "./plan_change.ts";
import { hasSucceeded, isAwaitedJob, slotOf, type SlotPlan, wasInterrupted } from "./plan_slots.ts";
import { awaitedBy, awaitsRerun } from "./start_order.ts";

/** The least time that a rerun gets, in ms. A job of a few seconds can take much longer on a busy device. */
const RERUN_MIN_MS = 2 * 60_000;
/** A rerun gets this many times as long as the job took before. The application is down meanwhile. */
const RERUN_TIME_FACTOR = 2;
/** How long a rerun waits for an obstacle to go away, such as an unhealthy database, in ms. */
const OBSTACLE_WAIT_MS = 2 * 60_000;

/** A job that has to run once more. */
export interface Rerun {
  /** The job's slot, with the image of its successful run. */
  readonly slot: SlotPlan & { readonly wanted: WorkloadContainer };
  /** The container of the job's successful run. */
  readonly original: EngineContainer;
  /** The container that does the rerun, once it exists. */
  readonly copy: EngineContainer | undefined;
  /** When to stop the copy, or to give up waiting for its start, on the monotonic clock. */
  readonly endsMs: number | undefined;
  /** Why the copy cannot start yet. */
  readonly delay: Delay | undefined;
}

type Delay =
  /** An earlier job runs again, or a dependency is starting. Both have time limits of their own. */
  | { readonly kind: "start-order" }
  /** Something that may never go away, such as an unhealthy database. */
  | { readonly kind: "obstacle"; readonly text: string };

export type RerunStep =
  /** Begins to wait for the copy's start. */
  | { readonly kind: "wait"; readonly limitMs: number }
  /** Creates and starts the copy, in place of one that never ran to its end. */
  | { readonly kind: "run"; readonly limitMs: number }
  /** Starts the copy again after an excused exit. */
  | { readonly kind: "retry"; readonly id: string }
  /** Kills a copy that has used up its time. */
  | { readonly kind: "stop"; readonly id: string; readonly error: string }
  | { readonly kind: "end"; readonly error?: string };

/**
 * Notes that a change has started its version of the container `name`, if that makes the old version run again.
 *
 * @param records The records of all deployments on the device
 */
export function withSuccessorRun(
  record: DeploymentRecord,
  name: string,
  records: readonly DeploymentRecord[],
): DeploymentRecord {
  const { current, deploymentId, reruns, switching } = record;
  if (current === undefined || forbidsReruns(switching?.next)) return record;
  const old = current.containers.find((container) => container.name === name);
  if (old === undefined || !isAwaitedJob(name, current.containers)) return record;
  const siblings = current.containers.filter((container) => container !== old);
  const neighbours = neighboursOf(deploymentId, records);
  if (!hasSharedOutput(old, [...siblings, ...neighbours])) return record;
  return { ...record, reruns: { ...reruns, [name]: {} } };
}

/**
 * Notes the jobs that a rollback after crashes must skip, because they write only to volumes of their own. The crashing
 * release has removed their containers, so the rollback would otherwise create and run them like any other container.
 *
 * @param records The records of all deployments on the device
 */
export function withSkippedJobs(record: DeploymentRecord, records: readonly DeploymentRecord[]): DeploymentRecord {
  const { current, previous } = record;
  if (current === undefined || previous === undefined) return record;
  const skipped = previous.containers.filter((old) => {
    const isUnchanged = current.containers.some((one) => sameContainers({ containers: [one] }, { containers: [old] }));
    if (isUnchanged || !isAwaitedJob(old.name, previous.containers)) return false;
    return writesOnlyOwnVolumes(old, previous.containers, record, records);
  });
  const skippedJobs = skipped.length === 0 ? undefined : skipped.map(({ name }) => name);
  return { ...record, previous: defined({ ...previous, skippedJobs }) };
}

/**
 * Whether a job writes to volumes, and nothing else on the device mounts any of them.
 *
 * @param containers All containers of the job's workload
 */
export function writesOnlyOwnVolumes(
  job: WorkloadContainer,
  containers: readonly WorkloadContainer[],
  { deploymentId }: DeploymentRecord,
  records: readonly DeploymentRecord[],
): boolean {
  const siblings = containers.filter((container) => container !== job);
  const writes = job.volumes?.some(({ readOnly }) => !readOnly) ?? false;
  return writes && !hasSharedOutput(job, [...siblings, ...neighboursOf(deploymentId, records)]);
}

/** The containers of the device's other deployments. */
function neighboursOf(deploymentId: string, records: readonly DeploymentRecord[]): WorkloadContainer[] {
  return records.filter((other) => other.deploymentId !== deploymentId).flatMap(containersOf);
}

/** The containers that a deployment has in service, and those to which it is switching. */
function containersOf({ current, switching }: DeploymentRecord): WorkloadContainer[] {
  return [current, switching?.next].flatMap((workload) => workload?.containers ?? []);
}

/**
 * Whether anything else may read what a job writes. Any program on the host may read a bind mount. A volume that only
 * the job mounts has nothing to restore, and may hold a dump from before a migration, which a rerun would overwrite.
 */
function hasSharedOutput({ volumes = [] }: WorkloadContainer, others: readonly WorkloadContainer[]): boolean {
  const mounted = others.flatMap((other) => other.volumes ?? []).map(({ source }) => source);
  return volumes.some(({ readOnly, source, type }) => !readOnly && (type !== "named" || mounted.includes(source)));
}

/** A manifest that itself says `rollBack: false` declares that the old programs must not touch the new data. */
function forbidsReruns(workload: Workload | undefined): boolean {
  return workload?.awaitsMigration === true;
}

/**
 * Forgets the reruns that the desired workload forbids, and those of jobs that will run anyway. Also forgets why a rerun
 * failed, once its job has been replaced or has run again.
 */
export function withoutObsoleteReruns(
  record: DeploymentRecord,
  desired: Workload | undefined,
  own: readonly Owned[],
): DeploymentRecord {
  const { current, failedReruns, reruns } = record;
  if (reruns === undefined && failedReruns === undefined) return record;
  const originalRunOf = (name: string) => {
    const original = findOriginal(current, name, own);
    return original && runOf(original.container);
  };
  return defined({
    ...record,
    reruns: filtered(reruns, (name) => !forbidsReruns(desired) && originalRunOf(name) !== undefined),
    failedReruns: filtered(failedReruns, (name, { run }) => originalRunOf(name) === run),
  });
}

/** Returns the records as they would be if no job had to run again. */
export function withoutReruns(records: ReadonlyMap<string, DeploymentRecord>): Map<string, DeploymentRecord> {
  return new Map([...records].map(([id, { reruns: _, ...record }]) => [id, record]));
}

/** Lists the reruns that are due or under way. There are none during a change, which may still succeed. */
export function planReruns(deviceId: string, record: DeploymentRecord, own: readonly Owned[]): Rerun[] {
  const { current, reruns = {}, switching } = record;
  if (current === undefined || switching?.next !== undefined) return [];
  const rerunning = Object.keys(reruns);
  return current.containers.flatMap((wanted): Rerun[] => {
    const original = rerunning.includes(wanted.name) ? findOriginal(current, wanted.name, own) : undefined;
    if (original === undefined) return [];
    const { container } = original;
    const other = own.find((one) => one.owner.container === wanted.name && one !== original);
    const isCopy = other !== undefined && isRerun(other.owner);
    const slot = slotOf(deviceId, record, current, wanted);
    return [{
      slot: { ...slot, imageId: container.imageId, state: { kind: "stale" }, steps: [] },
      original: container,
      copy: isCopy ? other.container : undefined,
      endsMs: reruns[wanted.name]?.endsMs,
      delay: other === undefined || isCopy ? delayOf(wanted, current, own, rerunning) : NAME_TAKEN,
    }];
  });
}

const NAME_TAKEN: Delay = { kind: "obstacle", text: "the failed version's container could not be removed" };

function delayOf(
  job: WorkloadContainer,
  current: Workload,
  own: readonly Owned[],
  rerunning: readonly string[],
): Delay | undefined {
  if (awaitsRerun(job, current, rerunning)) return { kind: "start-order" };
  const awaited = awaitedBy(job, current, own);
  if (awaited.length === 0) return undefined;
  const starting = own.filter(({ container }) => container.phase === "running" && container.health === "starting");
  const missing = awaited.filter((name) => starting.every(({ owner }) => owner.container !== name));
  if (missing.length === 0) return { kind: "start-order" };
  return { kind: "obstacle", text: `it waited in vain for ${missing.join(", ")}` };
}

/**
 * Fits a change to the reruns that are due or under way. A change that keeps such a job needs the job's files, and so
 * waits for the rerun. A change that replaces the job stops its copy, so that a hung rerun delays no fix.
 */
export function afterReruns(change: ChangePlan, reruns: readonly Rerun[]): ChangePlan {
  if (reruns.length === 0) return change;
  const keepsJob = reruns.some(({ slot }) => change.slots.every(({ key }) => key !== slot.key));
  if (keepsJob) return { ...change, isBlocked: true };
  const copies = reruns.flatMap(({ copy, slot }): Outgoing[] =>
    copy === undefined ? [] : [{ key: slot.key, container: copy, removal: "first" }]
  );
  return { ...change, outgoing: [...copies, ...change.outgoing] };
}

/**
 * Returns what to do about a rerun now, or undefined if there is nothing to do yet.
 *
 * @param isExcused Whether the job's restart policy lets it fail for now, because its server has only just started
 */
export function nextRerunStep(rerun: Rerun, isExcused: boolean, nowMs: number): RerunStep | undefined {
  const { copy, delay, endsMs, original } = rerun;
  const limitMs = Math.max(RERUN_MIN_MS, RERUN_TIME_FACTOR * (original.exitedAtS - original.startedAtS) * 1_000);
  const isOverdue = nowMs >= (endsMs ?? 0);
  if (copy === undefined || copy.phase === "created" || wasInterrupted(copy)) {
    if (delay === undefined) return { kind: "run", limitMs };
    if (endsMs === undefined) return { kind: "wait", limitMs: OBSTACLE_WAIT_MS };
    return delay.kind === "obstacle" && isOverdue ? { kind: "end", error: delay.text } : undefined;
  }
  if (hasSucceeded(copy)) return { kind: "end" };
  if (copy.phase !== "exited") {
    return isOverdue ? { kind: "stop", id: copy.id, error: `it was stopped after ${limitMs / 1_000} s` } : undefined;
  }
  if (isExcused && !isOverdue) return { kind: "retry", id: copy.id };
  return { kind: "end", error: `it exited with code ${copy.exitCode}` };
}

/** Notes when a rerun's wait or run must have ended. */
export function withRerunDeadline(record: DeploymentRecord, { slot }: Rerun, endsMs: number): DeploymentRecord {
  return { ...record, reruns: { ...record.reruns, [slot.wanted.name]: { endsMs } } };
}

/** Notes that a rerun is over, which lets the job's dependants start. */
export function endRerun(record: DeploymentRecord, { original, slot }: Rerun, error?: string): DeploymentRecord {
  const isOther = (name: string) => name !== slot.wanted.name;
  const reruns = filtered(record.reruns, isOther);
  const failedReruns = filtered(record.failedReruns, isOther);
  if (error === undefined) return defined({ ...record, reruns, failedReruns });
  const failure = { run: runOf(original), error: bounded(error) };
  return defined({ ...record, reruns, failedReruns: { ...failedReruns, [slot.wanted.name]: failure } });
}

function findOriginal(current: Workload | undefined, name: string, own: readonly Owned[]): Owned | undefined {
  if (current === undefined) return undefined;
  return own.find((one) => one.owner.container === name && belongsTo(current, one) && hasSucceeded(one.container));
}

/** The entries that pass a test. Undefined if there are none, so that the saved record omits the field. */
function filtered<T>(
  entries: Readonly<Record<string, T>> = {},
  isKept: (name: string, value: T) => boolean,
): Record<string, T> | undefined {
  const kept = Object.entries(entries).filter(([name, value]) => isKept(name, value));
  return kept.length === 0 ? undefined : Object.fromEntries(kept);
}
