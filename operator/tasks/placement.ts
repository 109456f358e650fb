/**
 * Decides which devices a task run is allowed to use. Targets are chosen when the run is planned, and each target's
 * authorization is checked again when it is sent the task.
 *
 * Both steps also read fresh data, because the caches can lag. For example, a user might label a canary just before
 * starting the run. If the run missed that label, it would have no canary, and would upgrade every device at once.
 *
 * A malformed Device blocks planning. Skipping it is unsafe: it might be a canary, and another version of the operator
 * might be able to decode it. The exception is a run that selects a different device by `device-id`.
 *
 * @module
 */
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { type Device, DEVICE_ID_LABEL } from "../../contracts/membership/device_resource.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { labelsMatch, place } from "../../contracts/resources/placement.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { workloadOf } from "../../fleet/tasks/registry.ts";
import { isAuthorized } from "../../fleet/tasks/run_state.ts";
import {
  isCapable,
  knownCapabilities,
  type RunTargets,
  type TargetCandidate,
  TargetCollector,
} from "../../fleet/tasks/targets.ts";
import { EventLoopSlice } from "../../lib/async.ts";
import { decodeDeviceDocument } from "../cache/device_documents.ts";
import type { DeviceRecord } from "../cache/fleet_cache.ts";
import type { GroupAnswers } from "../cache/group_source.ts";
import { Interner } from "../runtime/documents.ts";
import { RECONCILE_SLICE_MS } from "../runtime/work_queue.ts";
import type { TaskContext } from "./context.ts";

/**
 * The operator sends a task to this many devices, then checks that the run is still active. Another operator might have
 * ended the run meanwhile. In that case at most one batch gets the task by mistake, and the operator withdraws it.
 */
export const RELEASE_BATCH = 64;

/**
 * The error code for a device whose groups cannot be determined. The operator then tries again to plan the run, or to
 * send the task to that device.
 */
export const GROUPS_UNKNOWN = "E_TASK_GROUPS_UNKNOWN";

type PlacementContext = Pick<TaskContext, "clock" | "fleet" | "groups" | "store" | "bucket" | "time">;

/**
 * Finds the devices that a task run targets. Every device edit made before the run was created is taken into account.
 *
 * @throws {FleetError} {@link GROUPS_UNKNOWN} if a possible target's groups cannot be read, or the store's error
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
    throw groupsUnknownError("the fleet", error);
  }
  const unsure: TargetCandidate[] = [];
  const slice = new EventLoopSlice(RECONCILE_SLICE_MS, context.clock);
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
      found = {
        id,
        labels,
        capabilities,
        hasSharedId,
        isOnHold: isOnHold(device, context.time.nowMs()),
        groups: await answers.groupsOf(device),
      };
    } catch (error) {
      throw groupsUnknownError(id, error);
    }
    // Do not leave a target out just because the cache says that it cannot run this task. The cache can be stale, so
    // the loop below reads the capabilities of each `unsure` target again.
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

async function withCurrentInfo(
  { bucket }: PlacementContext,
  found: TargetCandidate,
  selected: ReadonlyMap<string, Device>,
): Promise<TargetCandidate> {
  const entry = await (await bucket(BUCKETS.deviceInfo)).get(deviceKey(found.id));
  const info = entry === null ? null : decodeDeviceDocument(BUCKETS.deviceInfo, entry, new Interner()).value;
  const kept = selected.get(found.id)?.status?.capabilities;
  return { ...found, capabilities: knownCapabilities(info?.updater?.capabilities, kept, info !== null) };
}

/** Finds the devices that match the run's selector. The cache can lag, so newer changes are read from the store. */
async function selectedDevices(
  { fleet, store }: PlacementContext,
  { metadata: { resourceVersion }, spec: { targetSelector } }: TaskRun,
): Promise<ReadonlyMap<string, Device>> {
  const selected = new Map<string, Device>();
  // `matchExpressions` is not supported. Select no device, because ignoring it could select too many.
  if (targetSelector.matchExpressions !== undefined) return selected;
  const since = fleet.watchedVersion;
  const changed = new Map<string, Pick<DeviceRecord, "device" | "deviceProblem">>();
  const cachedVersions = () => fleet.deviceVersions();
  await store.changes("Device", { since, notOlderThan: resourceVersion, cachedVersions }, (event) => {
    if (event.kind === "put") {
      changed.set(event.resource.metadata.name, { device: event.resource, deviceProblem: null });
    } else changed.set(event.name, { device: null, deviceProblem: event.kind === "malformed" ? event.problem : null });
  });
  const onlyId = targetSelector.matchLabels?.[DEVICE_ID_LABEL];
  const addIfSelected = (
    id: string,
    { device, deviceProblem }: Pick<DeviceRecord, "device" | "deviceProblem">,
  ): void => {
    // Fail rather than skip a malformed Device: its labels are unknown, so it may be one of the run's canaries.
    if (deviceProblem !== null && (onlyId ?? id) === id) throw groupsUnknownError(id, new Error(deviceProblem));
    // Filter by labels first, so that a group lookup that fails for an unrelated device cannot block the run.
    if (device !== null && labelsMatch(targetSelector, device.metadata.labels ?? {})) selected.set(id, device);
  };
  for (const id of since === null ? [] : fleet.deviceIds) {
    const record = fleet.device(id);
    if (record !== undefined && !changed.has(id)) addIfSelected(id, record);
  }
  for (const [id, device] of changed) addIfSelected(id, device);
  return selected;
}

/** Whether the cache knows the capabilities of a device's updater. */
export function hasReportedCapabilities({ fleet }: PlacementContext, deviceId: string): boolean {
  const { device, documents } = fleet.device(deviceId) ?? {};
  return (documents?.[BUCKETS.deviceInfo]?.value?.updater?.capabilities ?? device?.status?.capabilities) !== undefined;
}

/**
 * Whether the device is in one of the run's allowed groups. It uses cached data, which can be out of date.
 *
 * @throws {FleetError} {@link GROUPS_UNKNOWN} if the Device is malformed, or its groups cannot be determined
 */
export async function seemsAuthorized(
  { fleet, groups }: PlacementContext,
  { spec: { allowedGroups } }: TaskRun,
  deviceId: string,
): Promise<boolean> {
  const record = fleet.device(deviceId);
  const problem = record?.deviceProblem ?? null;
  if (problem !== null) throw groupsUnknownError(deviceId, new Error(problem));
  return isAuthorized(allowedGroups, await groupsOf(groups, record?.device ?? null, deviceId));
}

/**
 * Checks against fresh data that a run is allowed to use a device. Call this before sending a task or ending a run.
 *
 * @throws {FleetError} {@link GROUPS_UNKNOWN} if the device's groups cannot be read. Also thrown while the cache is out
 * of date about those groups, or about whether the device is on hold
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
    throw groupsUnknownError(deviceId, error);
  }
  const isGranted = isAuthorized(run.spec.allowedGroups, await groupsOf(answers, device, deviceId));
  const knowsDeviceHold = device?.spec.hold?.until === context.fleet.device(deviceId)?.device?.spec.hold?.until;
  if (isGranted === seems && knowsDeviceHold) return seems;
  throw groupsUnknownError(deviceId, new Error("a recent change is still propagating"));
}

/** A device's groups, or null for a deleted device. */
async function groupsOf(
  answers: GroupAnswers,
  device: Device | null,
  deviceId: string,
): Promise<readonly string[] | null> {
  try {
    return device === null ? null : await answers.groupsOf(device);
  } catch (error) {
    throw groupsUnknownError(deviceId, error);
  }
}

function groupsUnknownError(whose: string, cause: unknown): FleetError {
  return new FleetError(`Cannot determine the groups of ${whose}`, {
    code: GROUPS_UNKNOWN,
    retry: "transient",
    failureClass: "environment",
    cause,
  });
}
