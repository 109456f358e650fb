/**
 * Plans the *reruns* of jobs. A job may write files that other containers serve, such as a web application's front end.
 * If a change runs a new version of that job and is then abandoned, the old job runs once more to restore its files.
 *
 * A copy of the old job's container does the rerun. The original keeps its exit code 0, so its dependants can start even
 * if the copy fails, as a migration tool does that finds a newer schema. That also holds under an older agent, which
 * just removes the copy. This module has no side effects.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { isRerun } from "../container_labels.ts";
import type { DeploymentRecord, Workload } from "../kept_workloads.ts";
import { belongsTo, type Owned, runOf } from "./deployment_record.ts";
import { hasSucceeded, isAwaitedJob, slotOf, type SlotPlan, wasInterrupted } from "./plan_slots.ts";
import { awaitedBy, awaitsRerun } from "./start_order.ts";

/** The least time that a rerun gets, in ms. A job of a few seconds can take much longer on a busy device. */
const RERUN_MIN_MS = 2 * 60_000;
/** A rerun gets this many times as long as the job took before. The application is down meanwhile. */
const RERUN_TIME_FACTOR = 2;

/** A job that has to run once more. */
export interface Rerun {
  /** The job's slot, with the image of its successful run. */
  readonly slot: SlotPlan & { readonly wanted: WorkloadContainer };
  /** The container of the job's successful run. */
  readonly original: EngineContainer;
  /** The container that does the rerun, once it exists. */
  readonly copy: EngineContainer | undefined;
  /** When to stop the copy, on the monotonic clock. Zero until the copy starts. */
  readonly endsMs: number;
  /** Whether the job's dependencies are ready, and the failed version's container is gone. */
  readonly mayStart: boolean;
}

export type RerunStep =
  /** Creates and starts the copy, in place of one that never ran to its end. */
  | { readonly kind: "run"; readonly limitMs: number }
  /** Kills a copy that has used up its time. */
  | { readonly kind: "stop"; readonly id: string; readonly error: string }
  | { readonly kind: "end"; readonly error?: string };

/** Notes that a change has started its version of the container `name`, if that makes the old version run again. */
export function withSuccessorRun(record: DeploymentRecord, name: string): DeploymentRecord {
  const { current, reruns, switching } = record;
  // A manifest that says `rollBack: false` declares that the old programs must not touch the new data.
  if (current === undefined || switching?.next?.awaitsMigration) return record;
  const old = current.containers.find((container) => container.name === name);
  const hasOutput = old?.volumes?.some(({ readOnly }) => !readOnly) ?? false;
  if (!hasOutput || !isAwaitedJob(name, current.containers)) return record;
  return { ...record, reruns: { ...reruns, [name]: {} } };
}

/**
 * Forgets the reruns of jobs that a change has replaced, or that will run anyway. Also forgets why a rerun failed, once
 * its job has run again.
 */
export function withoutObsoleteReruns(record: DeploymentRecord, own: readonly Owned[]): DeploymentRecord {
  const { current, failedReruns, reruns } = record;
  if (reruns === undefined && failedReruns === undefined) return record;
  const originalRunOf = (name: string) => {
    const original = findOriginal(current, name, own);
    return original && runOf(original.container);
  };
  return defined({
    ...record,
    reruns: filtered(reruns, (name) => originalRunOf(name) !== undefined),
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
    const copy = other !== undefined && isRerun(other.owner) ? other.container : undefined;
    const isNameFree = other === undefined || copy !== undefined;
    const mustWait = awaitedBy(wanted, current, own).length > 0 || awaitsRerun(wanted, current, rerunning);
    const slot = slotOf(deviceId, record, current, wanted);
    return [{
      slot: { ...slot, imageId: container.imageId, state: { kind: "stale" }, steps: [] },
      original: container,
      copy,
      endsMs: reruns[wanted.name]?.endsMs ?? 0,
      mayStart: isNameFree && !mustWait,
    }];
  });
}

/** Returns what to do about a rerun now, or undefined if it has to wait. */
export function nextRerunStep({ copy, endsMs, mayStart, original }: Rerun, nowMs: number): RerunStep | undefined {
  const limitMs = Math.max(RERUN_MIN_MS, RERUN_TIME_FACTOR * (original.exitedAtS - original.startedAtS) * 1_000);
  if (copy === undefined || copy.phase === "created" || wasInterrupted(copy)) {
    return mayStart ? { kind: "run", limitMs } : undefined;
  }
  if (hasSucceeded(copy)) return { kind: "end" };
  if (copy.phase === "exited") return { kind: "end", error: `it exited with code ${copy.exitCode}` };
  if (nowMs < endsMs) return undefined;
  return { kind: "stop", id: copy.id, error: `it was stopped after ${limitMs / 1_000} s` };
}

/** Notes when the copy that is about to start must have ended. */
export function beginRerun(record: DeploymentRecord, { slot }: Rerun, endsMs: number): DeploymentRecord {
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
