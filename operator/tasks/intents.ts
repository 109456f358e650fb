/**
 * Writes and removes intents. An intent is a request in NATS for one device to run a task.
 *
 * Before a wave starts, all of its devices must be authorized for the task. Each device is checked again just before
 * its request is written.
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
import { CachedVersion } from "../cache/cached_version.ts";
import { documentBytes } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";
import { RECONCILE_SLICE_MS } from "../runtime/work_queue.ts";
import type { TaskContext } from "./context.ts";
import { isAuthorizedNow, RELEASE_BATCH, seemsAuthorized } from "./placement.ts";
import type { RunProgress } from "./progress.ts";

export interface ReleasedRun {
  readonly plan: TaskPlan;
  readonly progress: RunProgress;
  /** The last wave whose devices were all found authorized for the task. Saves repeating the check for each batch. */
  checkedWave: Wave | null;
}

type ReleaseOutcome =
  /** The task was sent to a batch of devices. Others might still be waiting for it. */
  | { readonly kind: "released" }
  | { readonly kind: "revoked"; readonly deviceId: string }
  /** All remaining devices of the wave are on hold (`fleetctl device hold`), so the task cannot be sent to them yet. */
  | { readonly kind: "deviceHold"; readonly waitMs: number; readonly why: string }
  /** Nothing more can be sent, because the TaskRun has finished, was deleted or has passed its deadline. */
  | { readonly kind: "over" }
  | { readonly kind: "observed" };

type ReleaseContext = Pick<
  TaskContext,
  "bucket" | "clock" | "fleet" | "groups" | "intents" | "runs" | "store" | "time"
>;

/**
 * Sends the task to the next batch of devices in a wave.
 *
 * @throws {FleetError} if a device's authorization cannot be checked or a write fails. Retrying is safe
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
  const cached = new CachedVersion(() => runs.run(run.metadata.uid));
  // Bypass the cache: another operator may have ended the run.
  const newest = await store.get("TaskRun", run.metadata.name);
  if (newest !== null && cached.isUnchanged) runs.refresh(newest);
  // The read above can come from a lagging replica and return a deleted run, so check the known deletions too.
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
  const slice = new EventLoopSlice(RECONCILE_SLICE_MS, context.clock);
  for (const id of ids) {
    if (slice.isOver) await slice.renew();
    // An unauthorized device ends the run for good. So if the cache says "unauthorized", confirm with a fresh lookup.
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
  // Send nothing to a device that was put on hold after this batch was chosen. Return `released` (sent) anyway, so that
  // the run goes on to its next batch. That batch skips the device.
  if (isOnHold(context.fleet.device(deviceId)?.device, time.nowMs())) return { kind: "released" };
  const attempt = documentBytes(workload.attempt(manifest, deviceId, bootId));
  // With an expected revision of 0, the write fails if the key exists or has been deleted. A conflict therefore means
  // that the device has already been sent the task.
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

/**
 * Deletes a device's task request from NATS, unless the request has changed since it was cached. A conflict needs no
 * retry, because the watch will report the newer value.
 */
export async function removeIntent({ bucket, intents }: ReleaseContext, attempt: AttemptKey): Promise<WriteResult> {
  const { deviceId, runId } = attempt;
  const workload = intents.workloadOf(runId);
  const intent = intents.of(runId).get(deviceId);
  if (workload === undefined || intent === undefined) return { ok: false };
  const removed = await (await bucket(workload.intentBucket)).delete(attemptKey(deviceId, runId), intent.revision);
  if (removed.ok) intents.remove(attempt);
  return removed;
}
