/**
 * Gathers the targets of a run from what the stores hold once the run is there. A watch may lag, and a canary that was
 * named before the run must be one: without it everybody goes at once.
 *
 * @module
 */
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { type Device, DEVICE_ID_LABEL } from "../../contracts/device_resource.ts";
import { FleetError } from "../../contracts/errors.ts";
import { RECONCILE_SLICE_MS, RELEASE_BATCH } from "../../contracts/limits.ts";
import { labelsMatch, place } from "../../contracts/placement.ts";
import type { TaskRun } from "../../contracts/task_run.ts";
import { workloadOf } from "../../fleet/tasks/registry.ts";
import { isAuthorized } from "../../fleet/tasks/run_state.ts";
import {
  isCapable,
  knownCapabilities,
  type RunTargets,
  type TargetCandidate,
  TargetCollector,
} from "../../fleet/tasks/targets.ts";
import { EventLoopSlice } from "../../lib/event_loop_slice.ts";
import { type DeviceRecord, holdDocument } from "../devices/fleet_cache.ts";
import { Interner } from "../runtime/documents.ts";
import type { GroupAnswers } from "../devices/group_source.ts";
import type { TaskContext } from "./context.ts";

/** The error code for "authorization cannot be determined". Planning and release are retried. */
export const GROUPS_UNKNOWN = "E_TASK_GROUPS_UNKNOWN";

type PlacementContext = Pick<TaskContext, "fleet" | "groups" | "store" | "bucket">;

/**
 * Gathers the targets of a run.
 *
 * @param context What it reads
 * @param run The run
 * @throws {FleetError} when the groups of a device that the selector takes, or may take, cannot be known; as the stores do
 */
export async function gatherTargets(context: PlacementContext, run: TaskRun): Promise<RunTargets> {
  const { fleet, groups } = context;
  const { spec } = run;
  const workload = workloadOf(spec);
  const collector = new TargetCollector(spec);
  const selected = await selectedDevices(context, run);
  if (selected.size === 0) return collector.targets();
  let answers;
  try {
    answers = await groups.read();
  } catch (error) {
    throw groupsUnknown("the fleet", error);
  }
  const unsure: TargetCandidate[] = [];
  const slice = new EventLoopSlice(RECONCILE_SLICE_MS);
  for (const device of selected.values()) {
    if (slice.isOver) await slice.renew();
    const { metadata: { labels = {}, name }, status } = device;
    const record = fleet.device(name);
    const id = record?.id ?? name;
    const info = record?.documents[BUCKETS.deviceInfo]?.value ?? null;
    const capabilities = knownCapabilities(info?.updater?.capabilities, status?.capabilities, info !== null);
    let found: TargetCandidate;
    try {
      const hasSharedId = status?.sharedIdSince !== undefined;
      found = { id, labels, capabilities, hasSharedId, groups: await answers.groupsOf(device) };
    } catch (error) {
      throw groupsUnknown(id, error);
    }
    // Whom its updater would leave out is asked for once more: what it can do may be news that this operator has not got.
    if (isCapable(workload, capabilities) || !place(spec, found).placed) collector.add(found);
    else unsure.push(found);
  }
  for (let from = 0; from < unsure.length; from += RELEASE_BATCH) {
    const some = unsure.slice(from, from + RELEASE_BATCH);
    for (const found of await Promise.all(some.map((one) => withCurrentInfo(context, one, selected)))) {
      collector.add(found);
    }
  }
  return collector.targets();
}

/** A device with what its info says now. */
async function withCurrentInfo(
  { bucket }: PlacementContext,
  found: TargetCandidate,
  selected: ReadonlyMap<string, Device>,
): Promise<TargetCandidate> {
  const entry = await (await bucket(BUCKETS.deviceInfo)).get(deviceKey(found.id));
  const info = entry === null ? null : holdDocument(BUCKETS.deviceInfo, entry, new Interner()).value;
  const kept = selected.get(found.id)?.status?.capabilities;
  return { ...found, capabilities: knownCapabilities(info?.updater?.capabilities, kept, info !== null) };
}

/** The devices that the labels of a run take, as the store holds them: what the watch has told, and what it has not yet. */
async function selectedDevices(
  { fleet, store }: PlacementContext,
  { metadata: { resourceVersion }, spec: { targetSelector } }: TaskRun,
): Promise<ReadonlyMap<string, Device>> {
  const selected = new Map<string, Device>();
  // It fails closed: nobody is selected.
  if (targetSelector.matchExpressions !== undefined) return selected;
  const since = fleet.watchedVersion;
  const changed = new Map<string, Pick<DeviceRecord, "device" | "deviceProblem">>();
  await store.changes("Device", { since, notOlderThan: resourceVersion }, (event) => {
    if (event.kind === "put") {
      changed.set(event.resource.metadata.name, { device: event.resource, deviceProblem: null });
    } else changed.set(event.name, { device: null, deviceProblem: event.kind === "malformed" ? event.problem : null });
  });
  const onlyId = targetSelector.matchLabels?.[DEVICE_ID_LABEL];
  const take = (id: string, { device, deviceProblem }: Pick<DeviceRecord, "device" | "deviceProblem">): void => {
    // Only the id is known of it. It may be the canary without which everybody goes at once.
    if (deviceProblem !== null && (onlyId ?? id) === id) throw groupsUnknown(id, new Error(deviceProblem));
    // Devices that the labels leave out need not be asked for: a source that fails for them must not stop the run.
    if (device !== null && labelsMatch(targetSelector, device.metadata.labels ?? {})) selected.set(id, device);
  };
  for (const id of since === null ? [] : fleet.deviceIds) {
    const record = fleet.device(id);
    if (record !== undefined && !changed.has(id)) take(id, record);
  }
  for (const [id, device] of changed) take(id, device);
  return selected;
}

/** Whether the cache knows the capabilities of a device's updater. */
export function hasReportedCapabilities({ fleet }: PlacementContext, deviceId: string): boolean {
  const { device, documents } = fleet.device(deviceId) ?? {};
  return (documents?.[BUCKETS.deviceInfo]?.value?.updater?.capabilities ?? device?.status?.capabilities) !== undefined;
}

/**
 * Whether a run may be released to a device, as far as the watches have told: that costs no request.
 *
 * @throws {FleetError} {@link GROUPS_UNKNOWN} when that cannot be known, whatever the cause
 */
export async function seemsAuthorized(
  { fleet, groups }: PlacementContext,
  { spec: { allowedGroups } }: TaskRun,
  deviceId: string,
): Promise<boolean> {
  const record = fleet.device(deviceId);
  const problem = record?.deviceProblem ?? null;
  if (problem !== null) throw groupsUnknown(deviceId, new Error(problem));
  return isAuthorized(allowedGroups, await groupsOf(groups, record?.device ?? null, deviceId));
}

/**
 * As {@link seemsAuthorized}, for the moment before an intent or the end of a run: store and source of groups are read,
 * since a watch that lags or was lost goes on telling of what was before.
 *
 * @throws {FleetError} {@link GROUPS_UNKNOWN} also while watch and store do not agree: either may be the one that lags
 */
export async function isAuthorizedNow(
  context: PlacementContext,
  run: TaskRun,
  deviceId: string,
): Promise<boolean> {
  const seems = await seemsAuthorized(context, run, deviceId);
  let device;
  let answers;
  try {
    [device, answers] = await Promise.all([context.store.get("Device", deviceId), context.groups.read([deviceId])]);
  } catch (error) {
    throw groupsUnknown(deviceId, error);
  }
  if (isAuthorized(run.spec.allowedGroups, await groupsOf(answers, device, deviceId)) === seems) return seems;
  throw groupsUnknown(deviceId, new Error("they have changed, and not everybody knows it yet"));
}

/** Groups of a device; null for one that is not there any more. */
async function groupsOf(
  answers: GroupAnswers,
  device: Device | null,
  deviceId: string,
): Promise<readonly string[] | null> {
  try {
    return device === null ? null : await answers.groupsOf(device);
  } catch (error) {
    throw groupsUnknown(deviceId, error);
  }
}

/** The error of {@link GROUPS_UNKNOWN}. */
function groupsUnknown(whose: string, cause: unknown): FleetError {
  return new FleetError(`Cannot know the groups of ${whose}`, {
    code: GROUPS_UNKNOWN,
    retry: "transient",
    failureClass: "environment",
    cause,
  });
}
