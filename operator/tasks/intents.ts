/**
 * Writes and removes intents. Authorization is checked for a whole wave before its first intent, and again for each device
 * just before its own.
 *
 * @module
 */
import { BUCKETS, deviceKey, documentMaxBytes } from "../../contracts/buckets.ts";
import { deviceInfo } from "../../contracts/devices/device.ts";
import { isTerminalRun, type TaskRun } from "../../contracts/tasks/task_run.ts";
import { activeHolds, holdText, holdWaitMs, isOnHold } from "../../fleet/devices/holds.ts";
import { decodeEntry, reportedValue, type TaskPlan } from "../../fleet/ports/fleet_access.ts";
import { workloadOf } from "../../fleet/tasks/registry.ts";
import type { Wave } from "../../fleet/tasks/run_state.ts";
import { type AttemptKey, attemptKey } from "../../fleet/tasks/workload.ts";
import { EventLoopSlice } from "../../lib/async.ts";
import type { WriteResult } from "../../lib/bus/port.ts";
import { documentBytes } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";
import { RECONCILE_SLICE_MS } from "../runtime/work_queue.ts";
import type { TaskContext } from "./context.ts";
import { isAuthorizedNow, RELEASE_BATCH, seemsAuthorized } from "./placement.ts";
import type { RunProgress } from "./progress.ts";

export interface ReleasedRun {
  readonly plan: TaskPlan;
  readonly progress: RunProgress;
  /** The wave whose authorization has been checked as a whole. */
  checkedWave: Wave | null;
}

type ReleaseOutcome =
  /** Intents were written; more may remain. */
  | { readonly kind: "released" }
  | { readonly kind: "revoked"; readonly deviceId: string }
  /** Only devices on hold remain. */
  | { readonly kind: "deviceHold"; readonly waitMs: number; readonly why: string }
  /** The run has ended, is gone or has reached its deadline. */
  | { readonly kind: "over" }
  | { readonly kind: "observed" };

type ReleaseContext = Pick<TaskContext, "bucket" | "fleet" | "groups" | "intents" | "runs" | "store" | "time">;

/**
 * Writes the next batch of a wave's intents.
 *
 * @throws {FleetError} when authorization is unknown or a write fails; it is safe to retry
 */
export async function releaseWave(
  context: ReleaseContext,
  run: TaskRun,
  released: ReleasedRun,
  wave: Wave,
): Promise<ReleaseOutcome> {
  const { runs, store } = context;
  if (released.checkedWave !== wave) {
    const revoked = await findFirstRevoked(context, run, released.progress.unreleased(wave));
    if (revoked !== null) return { kind: "revoked", deviceId: revoked };
    released.checkedWave = wave;
  }
  // Bypass the cache: another operator may have ended the run.
  const newest = await store.get("TaskRun", run.metadata.name);
  if (newest !== null) runs.refresh(newest);
  // A lagging replica may still have a run whose deletion the informer has reported.
  if (runs.isDeleted(run.metadata.uid)) return { kind: "over" };
  const phase = newest?.metadata.uid === run.metadata.uid ? newest.status?.phase : undefined;
  if (phase === undefined || isTerminalRun(phase)) return { kind: "over" };
  const nowMs = context.time.nowMs();
  const batch: string[] = [];
  let deviceHold: Extract<ReleaseOutcome, { kind: "deviceHold" }> | undefined;
  for (const id of released.progress.unreleased(wave)) {
    const device = context.fleet.device(id)?.device;
    const [hold] = device ? activeHolds(device, nowMs) : [];
    if (hold === undefined) batch.push(id);
    else if (holdWaitMs(hold, nowMs) < (deviceHold?.waitMs ?? Infinity)) {
      deviceHold = { kind: "deviceHold", waitMs: holdWaitMs(hold, nowMs), why: `${id}: on hold ${holdText(hold)}` };
    }
    if (batch.length === RELEASE_BATCH) break;
  }
  if (batch.length === 0 && deviceHold !== undefined) return deviceHold;
  const results = await Promise.all(batch.map((id) => releaseOne(context, run, released, id)));
  return results.find(({ kind }) => kind === "revoked") ?? results.find(({ kind }) => kind !== "released") ??
    { kind: "released" };
}

async function findFirstRevoked(context: ReleaseContext, run: TaskRun, ids: Iterable<string>): Promise<string | null> {
  const slice = new EventLoopSlice(RECONCILE_SLICE_MS);
  for (const id of ids) {
    if (slice.isOver) await slice.renew();
    // Ending a run is irreversible, so a cached "no" is confirmed first.
    if (!await seemsAuthorized(context, run, id) && !await isAuthorizedNow(context, run, id)) return id;
  }
  return null;
}

async function releaseOne(
  context: ReleaseContext,
  run: TaskRun,
  { plan: { manifest }, progress }: ReleasedRun,
  deviceId: string,
): Promise<ReleaseOutcome> {
  const { bucket, intents, time } = context;
  const { expiresAt, runId } = manifest;
  const workload = workloadOf(run.spec);
  const bootId = workload.needsBootId ? await readBootId(context, deviceId) : undefined;
  if (!await isAuthorizedNow(context, run, deviceId)) return { kind: "revoked", deviceId };
  if (time.nowMs() >= Date.parse(expiresAt)) return { kind: "over" };
  // The device was put on hold after this batch was chosen. The next batch skips the device.
  if (isOnHold(context.fleet.device(deviceId)?.device, time.nowMs())) return { kind: "released" };
  const attempt = documentBytes(workload.attempt(manifest, deviceId, bootId));
  // Expecting revision 0 makes the write fail if this intent was ever written, even if it has been removed since. A
  // conflict therefore means that the device has already been sent the task.
  const written = await (await bucket(workload.intentBucket)).update(attemptKey(deviceId, runId), attempt, 0);
  if (wasObserved(written)) return { kind: "observed" };
  if (written.ok) {
    intents.put(workload, { deviceId, runId }, { revision: written.revision, receivedAtMs: time.nowMs() });
  }
  progress.release(deviceId);
  return { kind: "released" };
}

/**
 * Reads a device's current boot id, of which the cache keeps only a hash. Undefined if the device info is missing or
 * malformed.
 */
async function readBootId({ bucket }: ReleaseContext, deviceId: string): Promise<string | undefined> {
  const entry = await (await bucket(BUCKETS.deviceInfo)).get(deviceKey(deviceId));
  return reportedValue(decodeEntry(entry, deviceInfo, documentMaxBytes(BUCKETS.deviceInfo)))?.bootId;
}

/** Deletes the cached revision of an intent. A conflict needs no retry: the informer reports what replaced it. */
export async function removeIntent({ bucket, intents }: ReleaseContext, attempt: AttemptKey): Promise<WriteResult> {
  const { deviceId, runId } = attempt;
  const workload = intents.workloadOf(runId);
  const intent = intents.of(runId).get(deviceId);
  if (workload === undefined || intent === undefined) return { ok: false };
  const removed = await (await bucket(workload.intentBucket)).delete(attemptKey(deviceId, runId), intent.revision);
  if (removed.ok) intents.remove(attempt);
  return removed;
}
