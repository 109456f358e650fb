/**
 * Reads and joins the documents that the operator and the devices keep in NATS. {@link FleetAccess} documents the
 * results; errors from the bus are passed on.
 *
 * @module
 */
import {
  type BucketName,
  BUCKETS,
  deploymentStatusFilter,
  deviceKey,
  documentMaxBytes,
  generationKey,
  meteringKey,
  runFilter,
  splitSystemUpgradeKey,
  systemUpgradeFilter,
} from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder, integer, object, optional } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import { deviceInfo } from "../../contracts/devices/device.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { deploymentStatus, desiredEntry, GENERATION_TOKEN } from "../../contracts/deployments/fleet_deployment.ts";
import {
  deploymentChangeRecord,
  deploymentRolloutRecord,
  historyFilter,
  type RolloutHistoryRecord,
  rolloutHistoryRecord,
} from "../../contracts/history/history_records.ts";
import { type StoredDeploymentChange, storedDeploymentChange } from "../../contracts/history/history_workloads.ts";
import {
  DEPLOYMENT_STATUS_MAX_BYTES,
  DESIRED_STATE_MAX_BYTES,
  DEVICE_DOCUMENT_MAX_BYTES,
  HEARTBEAT_INTERVAL_MAX_MS,
  SYSTEM_ATTEMPT_MAX_BYTES,
  SYSTEM_STATUS_MAX_BYTES,
} from "../../contracts/core/limits.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { deviceRecord, deviceRecordFilter } from "../../contracts/history/device_history.ts";
import { entriesOf } from "../history/device_events.ts";
import { restartFilter, restartRecord, type RestartScope } from "../../contracts/history/restart.ts";
import { STABLE_VERSIONS_PREFIX, stableVersions } from "../../contracts/history/stable_versions.ts";
import { isReboot, taskAttempt } from "../../contracts/updater/reboot.ts";
import { systemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import { taskHistoryRecord } from "../../contracts/tasks/task_run.ts";
import { forEachConcurrently } from "../../lib/async.ts";
import { SNAPSHOT_STALL_TIMEOUT_MS } from "../../lib/bus/nats_settings.ts";
import type { Buckets, BucketSpace, BucketUsage, BusEntry, KvBucket } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { CLOCK_STEP_KEY, steppedAtMs } from "../liveness/clock_step.ts";
import { readEntryContent } from "../deployments/entries.ts";
import { getHeartbeat, listHeartbeats } from "./heartbeat_copies.ts";
import { type DeviceRead, isCheaperOneByOne, KEY_READS_AT_ONCE } from "./one_by_one.ts";
import type { HeartbeatTime } from "../liveness/liveness.ts";
import {
  decodeEntry,
  type DeploymentListing,
  type DeploymentOnDevice,
  type DeploymentScope,
  type DeviceReport,
  type History,
  type LeftOutDevice,
  type Listing,
  reportedValue,
  type SystemUpgradeOnDevice,
  type TaskHistory,
  type TaskOnDevices,
  type TaskPlan,
  type TaskTargetDocuments,
} from "../ports/fleet_access.ts";
import type { StagedKind } from "../ports/resource_store.ts";
import { loadLeftOut, loadManifest, loadPlan } from "../tasks/plan.ts";

/** What reading one device's heartbeat costs. A request takes about as long as 4 KiB of a listing. */
const ONE_HEARTBEAT: DeviceRead = { bucket: BUCKETS.deviceHeartbeat, alwaysUpTo: 16, costBytes: 4 * 1_024 };

/** Decodes only the interval of a heartbeat. Decoding a fleet's heartbeats in full would take several times as long. */
const announcedInterval = object({ intervalMs: optional(integer(1, HEARTBEAT_INTERVAL_MAX_MS)) });

/**
 * Extracts when a device was last heard from, and how often it reports. Even a malformed heartbeat shows that the
 * device is alive.
 *
 * @param mark The entry at {@link CLOCK_STEP_KEY}, which records the last jump of the broker's clock
 */
export function decodeHeartbeatTime(heartbeat: BusEntry, mark: BusEntry | null): HeartbeatTime {
  const heard = defined({ atMs: heartbeat.receivedAtMs, steppedAtMs: steppedAtMs(heartbeat, mark) });
  try {
    const { intervalMs } = decodeBytes(announcedInterval, heartbeat.value, DEVICE_DOCUMENT_MAX_BYTES);
    return { heartbeatIntervalMs: intervalMs, ...heard };
  } catch {
    return heard;
  }
}

export async function readHeartbeatTimes(
  bus: Buckets,
  ids: readonly string[],
  space?: BucketSpace,
): Promise<Listing<Map<string, HeartbeatTime>>> {
  const bucket = await bus.bucket(BUCKETS.deviceHeartbeat);
  const mark = await getHeartbeat(bucket, CLOCK_STEP_KEY);
  const found = new Map<string, HeartbeatTime>();
  if (!await isCheaperOneByOne(space, ONE_HEARTBEAT, ids.length)) {
    await listHeartbeats(bucket, (entry) => {
      if (entry.key === CLOCK_STEP_KEY) return;
      if (entry.deleted) found.delete(entry.key);
      else found.set(entry.key, decodeHeartbeatTime(entry, mark));
    });
  } else {
    await forEachConcurrently(ids, KEY_READS_AT_ONCE, async (id) => {
      const entry = await getHeartbeat(bucket, deviceKey(id));
      if (entry !== null) found.set(id, decodeHeartbeatTime(entry, mark));
    });
  }
  return { found };
}

export async function readDeployments(bus: Buckets, scope: DeploymentScope): Promise<DeploymentListing> {
  const filter = "deviceId" in scope ? deploymentStatusFilter(scope.deviceId) : `*.${scope.deploymentId}`;
  const desired = await readDesiredEntries(await bus.bucket(BUCKETS.desiredState), filter);
  const statuses = await snapshotMap(await bus.bucket(BUCKETS.deploymentStatus), filter);
  const found = allKeys(desired, statuses).filter((key) => !key.endsWith(`.${GENERATION_TOKEN}`)).sort().map((key) => ({
    deviceId: key.slice(0, key.indexOf(".")),
    deploymentId: key.slice(key.indexOf(".") + 1),
    ...desired.get(key) ?? { desired: { kind: "absent" as const }, entry: undefined },
    status: decodeEntry(statuses.get(key), deploymentStatus, DEPLOYMENT_STATUS_MAX_BYTES),
  }));
  const isUncounted = "deviceId" in scope && !desired.has(generationKey(scope.deviceId));
  return isUncounted ? { found, isUncounted } : { found };
}

/**
 * Reads the desired-state entries that match a filter. Most devices have identical entries, which can be large. So
 * identical entries are decoded once and share the result, and the raw bytes are not kept.
 */
async function readDesiredEntries(bucket: KvBucket, filter: string) {
  const found = new Map<string, Pick<DeploymentOnDevice, "desired" | "entry">>();
  const decoded = new Map<string, { desired: DeploymentOnDevice["desired"]; content: EntryContent | undefined }>();
  const workloads = new Map<string, PodmanV0>();
  const internWorkload = (version: string, own: PodmanV0) =>
    workloads.get(version) ?? (workloads.set(version, own), own);
  await bucket.snapshot(filter, (stored) => {
    const { deleted, key, receivedAtMs, value } = stored;
    if (deleted) return void found.delete(key);
    const digest = sha256Hex(value);
    const known = decoded.get(digest) ??
      {
        desired: decodeEntry(stored, desiredEntry, DESIRED_STATE_MAX_BYTES),
        content: readEntryContent(value, internWorkload),
      };
    decoded.set(digest, known);
    const desired = { ...known.desired, receivedAtMs };
    found.set(key, { desired, entry: known.content && { ...known.content, receivedAtMs } });
  });
  return found;
}

export async function readSystemUpgrades(bus: Buckets, deviceId: string): Promise<Listing<SystemUpgradeOnDevice[]>> {
  const filter = systemUpgradeFilter(deviceId);
  const intents = await snapshotMap(await bus.bucket(BUCKETS.systemUpgradeIntent), filter);
  const statuses = await snapshotMap(await bus.bucket(BUCKETS.systemUpgradeStatus), filter);
  const plans = await bus.bucket(BUCKETS.taskPlan);
  const keys = allKeys(intents, statuses).filter((key) => key !== meteringKey(deviceId));
  const found = await Promise.all(keys.map(async (key) => {
    const runId = splitSystemUpgradeKey(key)?.runId ?? key;
    const manifest = await readableManifest(plans, runId);
    const intent = decodeEntry(intents.get(key), taskAttempt, SYSTEM_ATTEMPT_MAX_BYTES);
    const status = decodeEntry(statuses.get(key), systemUpgradeStatus, SYSTEM_STATUS_MAX_BYTES);
    const documents = [manifest, ...[intent, status].map((one) => one.kind === "value" ? one.value : null)];
    return { runId, runName: manifest?.name, isReboot: documents.some(isReboot), intent, status };
  }));
  return { found: found.sort((a, b) => startedMs(b) - startedMs(a) || (a.runId < b.runId ? -1 : 1)) };
}

/**
 * Reads the manifest (the summary document) of a task run's plan. It remains stored after the `TaskRun` is deleted.
 * Returns null if it is missing or unreadable.
 */
async function readableManifest(plans: KvBucket, runId: string): Promise<TaskPlan["manifest"] | null> {
  try {
    return await loadManifest(plans, runId);
  } catch (error) {
    if (isFleetError(error, "E_TASK_PLAN_LOST")) return null;
    throw error;
  }
}

function startedMs({ status }: SystemUpgradeOnDevice): number {
  if (status.kind === "value") return Date.parse(status.value.startedAt);
  return status.kind === "unreadable" ? status.receivedAtMs : Number.MAX_SAFE_INTEGER;
}

export async function readTask(bus: Buckets, runId: string): Promise<TaskOnDevices> {
  const plans = await bus.bucket(BUCKETS.taskPlan);
  let plan: TaskPlan | null = null;
  let leftOut: readonly LeftOutDevice[] | null = null;
  let problem: string | undefined;
  try {
    plan = await loadPlan(plans, runId);
    leftOut = await loadLeftOut(plans, runId, plan?.manifest ?? null);
  } catch (error) {
    if (!isFleetError(error, "E_TASK_PLAN_LOST")) throw error;
    problem = errorText(error);
  }
  // Read the intents (the documents that tell devices to start) before the statuses. In the other order, a device could
  // report its result and have its intent removed between the two reads. It would then seem to have neither.
  const intents = await readIntents(await bus.bucket(BUCKETS.systemUpgradeIntent), runId);
  const statuses = await snapshotMap(await bus.bucket(BUCKETS.systemUpgradeStatus), runFilter(runId));
  const found = new Map<string, TaskTargetDocuments>();
  for (const key of allKeys(intents, statuses)) {
    const deviceId = splitSystemUpgradeKey(key)?.deviceId;
    if (deviceId === undefined) continue;
    found.set(deviceId, {
      hasIntent: intents.get(key) === "present",
      hadIntent: intents.get(key) === "removed",
      status: decodeEntry(statuses.get(key), systemUpgradeStatus, SYSTEM_STATUS_MAX_BYTES),
    });
  }
  return { plan, leftOut, found, problem };
}

/**
 * Reads a task run's intents: the documents that tell each device to start. Deleted intents are included, because they
 * show that the device was told earlier. This takes a watch, since a snapshot omits deleted keys.
 *
 * @throws {FleetError} `E_BUS_SNAPSHOT_INCOMPLETE` if nothing arrives for `stallMs`
 */
export async function readIntents(
  bucket: Pick<KvBucket, "name" | "watch">,
  runId: string,
  stallMs: number = SNAPSHOT_STALL_TIMEOUT_MS,
): Promise<ReadonlyMap<string, "present" | "removed">> {
  const intents = new Map<string, "present" | "removed">();
  const stalled = new AbortController();
  let hasProgressed = true;
  // Abort the watch if it stops delivering entries. Otherwise it would wait forever for an unreachable server.
  const watchdog = setInterval(() => {
    if (!hasProgressed) stalled.abort();
    hasProgressed = false;
  }, stallMs);
  try {
    for await (const event of bucket.watch(runFilter(runId), stalled.signal)) {
      hasProgressed = true;
      if (event.kind === "current") return intents;
      if (event.kind === "restarted") intents.clear();
      else intents.set(event.entry.key, event.entry.deleted ? "removed" : "present");
    }
  } finally {
    clearInterval(watchdog);
  }
  throw new FleetError(`Cannot read ${bucket.name}: no progress within ${stallMs} ms`, {
    code: "E_BUS_SNAPSHOT_INCOMPLETE",
    retry: "transient",
    failureClass: "environment",
  });
}

export async function readTaskHistory(bus: Buckets): Promise<TaskHistory> {
  const { found, unreadable } = await readHistory(bus, "*", taskHistoryRecord);
  found.sort((a, b) => Date.parse(b.completedAt) - Date.parse(a.completedAt) || (a.runId < b.runId ? -1 : 1));
  return { found, unreadable };
}

export async function readRollouts(
  bus: Buckets,
  name: string | undefined,
  type: "rollout" | "deployment-rollout" = "rollout",
): Promise<History<RolloutHistoryRecord>> {
  const decoder = type === "rollout" ? rolloutHistoryRecord : deploymentRolloutRecord;
  const { found, unreadable } = await readHistory(bus, historyFilter(type, name), decoder);
  found.sort((a, b) => Date.parse(b.startedAt) - Date.parse(a.startedAt) || b.generation - a.generation);
  return { found, unreadable };
}

export async function readStoredChanges(bus: Buckets, name: string): Promise<History<StoredDeploymentChange>> {
  const specs = await readHistory(bus, historyFilter("deployment-change", name), storedDeploymentChange);
  const values = await readHistory(bus, historyFilter("deployment-values", name), deploymentChangeRecord);
  return { found: [...specs.found, ...values.found], unreadable: [...specs.unreadable, ...values.unreadable] };
}

export async function readDeviceHistory(bus: Buckets, deviceId: string) {
  const { found, unreadable } = await readHistory(bus, deviceRecordFilter(deviceId), deviceRecord);
  return { found: entriesOf(deviceId, found), unreadable };
}

export async function readRestarts(bus: Buckets, scope: RestartScope) {
  const { found, unreadable } = await readHistory(bus, restartFilter(scope), restartRecord);
  return { found: found.sort((a, b) => Date.parse(b.at) - Date.parse(a.at)), unreadable };
}

export async function readStableVersions(bus: Buckets, kind: StagedKind, name: string, uid: string) {
  const entry = await (await bus.bucket(BUCKETS.releaseRollout)).get(STABLE_VERSIONS_PREFIX[kind] + name);
  const stored = decodeEntry(entry, stableVersions, documentMaxBytes(BUCKETS.releaseRollout));
  if (stored.kind === "unreadable") {
    return { found: undefined, problem: `its list of stable versions is unreadable: ${stored.problem}` };
  }
  const list = reportedValue(stored);
  return { found: list?.uid === uid ? list.versions : undefined };
}

export async function readHistory<T>(bus: Buckets, filter: string, decoder: Decoder<T>) {
  const found: T[] = [];
  const unreadable: string[] = [];
  for (const [key, entry] of await snapshotMap(await bus.bucket(BUCKETS.taskHistory), filter)) {
    const record = decodeEntry(entry, decoder, documentMaxBytes(BUCKETS.taskHistory));
    if (record.kind === "value") found.push(record.value);
    else unreadable.push(key);
  }
  return { found, unreadable: unreadable.sort() };
}

export async function readBucketUsage(
  space: BucketSpace | undefined,
  buckets: readonly BucketName[] = Object.values(BUCKETS),
): Promise<Listing<Map<BucketName, BucketUsage>>> {
  const found = new Map<BucketName, BucketUsage>();
  if (space === undefined) return { found };
  for (const name of buckets) {
    try {
      found.set(name, await space.usage(name));
    } catch (error) {
      // A server that an earlier version has configured denies the bucket of the access rules.
      const isNew = name === BUCKETS.accessRules && isFleetError(error, "E_BUS_AUTH");
      if (!isNew && !isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
    }
  }
  return { found };
}

function allKeys(first: ReadonlyMap<string, unknown>, second: ReadonlyMap<string, unknown>): string[] {
  return [...new Set([...first.keys(), ...second.keys()])];
}

type Deployments = DeviceReport["deployments"];

/**
 * Reads what every device last reported about itself and its deployments. Only a few facts of each document are kept,
 * because a large fleet has hundreds of thousands of documents.
 */
export async function readDeviceReports(bus: Buckets): Promise<Listing<Map<string, DeviceReport>>> {
  const found = new Map<string, DeviceReport & { deployments: Deployments }>();
  await (await bus.bucket(BUCKETS.deviceInfo)).snapshot("*", (entry) => {
    const info = reportedValue(decodeEntry(entry, deviceInfo, documentMaxBytes(BUCKETS.deviceInfo)));
    if (entry.deleted || info === undefined) return void found.delete(entry.key);
    const { agentVersion, arch, form, hold, serverWentBack, updater, workloads } = info;
    const { capabilities, version: updaterVersion } = updater ?? {};
    const status = defined({ agentVersion, arch, form, updaterVersion, capabilities, workloads, localHold: hold });
    found.set(entry.key, { status, deployments: [], receivedAtMs: entry.receivedAtMs, ...defined({ serverWentBack }) });
  });
  await (await bus.bucket(BUCKETS.deploymentStatus)).snapshot("*.*", (entry) => {
    const [deviceId = "", uid = ""] = entry.key.split(".");
    const report = found.get(deviceId);
    if (report === undefined) return;
    const status = decodeEntry(entry, deploymentStatus, documentMaxBytes(BUCKETS.deploymentStatus));
    const { containers = [], generation, name, values, version } = reportedValue(status) ?? {};
    const images = containers.flatMap(({ image }) => image ?? []);
    const facts = defined({ uid, generation, version, values, images, receivedAtMs: entry.receivedAtMs });
    const others = report.deployments.filter((one) => one.uid !== uid);
    report.deployments = entry.deleted || name === undefined ? others : [...others, { ...facts, name }];
  });
  return { found };
}
