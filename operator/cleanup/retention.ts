/**
 * Defines what the cleanup must keep in each NATS bucket.
 *
 * Deleting a key leaves a delete marker. Some markers are kept for as long as they are needed as proof:
 *
 * - The marker of a resource, or of a device's groups, proves that it is right to remove the containers.
 * - The marker of an agent upgrade's intent (request) proves that the upgrade was withdrawn.
 * - The marker of a system upgrade's intent proves that the device has already been told to start.
 *
 * A marker is also all that hides the key's earlier values when NATS rebuilds its index, as it may after a crash. So a
 * bucket keeps its other markers too while it has room, unless a value that returns is removed again or does no harm.
 *
 * Expiry could not replace the cleanup. An age limit would remove live values too, and a TTL for each message needs
 * nats-server 2.11.
 *
 * A marker takes about 150 bytes. A daily schedule leaves half a megabyte of them in ten years, and an hourly one 13
 * MiB.
 *
 * @module
 */
import { type BucketName, BUCKETS, runKey } from "../../contracts/buckets.ts";
import { GOOD_WORKLOADS_PREFIX } from "../../contracts/deployments/deployment_rollout.ts";
import { isTerminalRun } from "../../contracts/tasks/task_run.ts";
import { LEDGER_PREFIX } from "../../fleet/stores/kubernetes/deletion_ledger.ts";
import { keyPrefix, nameOfKey } from "../../fleet/stores/resource_document.ts";
import { TASK_WORKLOADS } from "../../fleet/tasks/registry.ts";
import { type DeploymentCache, splitKey } from "../cache/deployment_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import { trimHistory } from "./trim_history.ts";

/**
 * How long a delete marker (the trace of a deleted NATS key) is kept at least, in ms. This gives every reader time to
 * see the deletion. Even a device that missed the notification rereads the bucket several times in this period.
 */
export const MARKER_MIN_AGE_MS = 15 * 60_000;

/**
 * How many delete markers of its desired state a device keeps. It downloads them, at about 150 bytes each, whenever it
 * lists its entries.
 */
const DESIRED_MARKERS_KEPT = 200;

/** Tells whether the cleanup must keep a key's entry. */
export type IsNeeded = (key: string) => boolean;

/** What the periodic cleanup must keep in one NATS bucket. The callbacks are called again for each cleanup. */
export interface Retention {
  readonly bucket: BucketName;
  /** A pattern for the keys to clean up. Defaults to all keys. */
  readonly filter?: string;
  /**
   * If set, the bucket has no routine sweep. It loses delete markers only when it is crowded, and only as many of the
   * oldest as make room. Set it if a deleted value that returns would be acted on, or if NATS expires the entries.
   */
  readonly keepsMarkers?: true;
  /**
   * How many of each device's newest delete markers a routine sweep keeps. A crowded bucket loses these too, but only as
   * many of the oldest as make room.
   */
  readonly markersPerDevice?: number;
  /**
   * If set, the bucket's newest entry is never purged. Purging it would make the bucket appear to go back to an older
   * revision, which readers would mistake for a lagging replica.
   */
  readonly keepsNewest?: true;
  /** Tells which delete markers are still needed as proof of a deletion. If omitted, no marker is needed. */
  readonly neededMarkers?: () => IsNeeded | Promise<IsNeeded>;
  /**
   * Tells which of a device's entries must be kept even if the device uses more than its share of the bucket. Only the
   * buckets in which devices can create keys have this callback.
   */
  readonly neededOfDevice?: (deviceId: string) => Promise<IsNeeded>;
  /**
   * Frees space in a way that is specific to the bucket, instead of the usual sweep.
   *
   * @returns the number of entries purged
   */
  readonly makeRoom?: () => Promise<number>;
}

type Context = Pick<OperatorContext, "bucket" | "fleet" | "space" | "store" | "time">;

/** The retention rules of the buckets. `task-plan` has no rules: nothing deletes from it, and its entries expire. */
export function retentions(context: Context, deployments: DeploymentCache): Retention[] {
  const taskBuckets = new Map(TASK_WORKLOADS.map(({ intentBucket, statusBucket }) => [intentBucket, statusBucket]));
  return [
    { bucket: BUCKETS.deploymentStatus, neededOfDevice: (id) => neededReports(context, deployments, id) },
    ...[...taskBuckets].flatMap(([intentBucket, statusBucket]): Retention[] => [
      { bucket: statusBucket, keepsMarkers: true, neededOfDevice: (id) => neededResults(context, intentBucket, id) },
      { bucket: intentBucket, keepsMarkers: true, neededMarkers: () => neededIntentMarkers(context) },
    ]),
    // A device would start an entry that returns, and the operator deletes nothing for a device on hold.
    { bucket: BUCKETS.desiredState, markersPerDevice: DESIRED_MARKERS_KEPT },
    {
      bucket: BUCKETS.resources,
      keepsMarkers: true,
      keepsNewest: true,
      neededMarkers: () => neededDeletions(deployments),
    },
    // Here, a delete marker tells a device that its agent upgrade was withdrawn. Keep the marker for as long as the
    // device exists, since the device could be offline for a long time.
    { bucket: BUCKETS.upgradeIntent, neededMarkers: () => (id) => context.fleet.device(id) !== undefined },
    { bucket: BUCKETS.upgradeStatus },
    // The operator deletes a returned record of a deleted resource. But it would convert a returned record of an
    // earlier release again, and so overwrite the deployment's stable versions.
    { bucket: BUCKETS.releaseRollout, neededMarkers: () => (key) => key.startsWith(GOOD_WORKLOADS_PREFIX) },
    { bucket: BUCKETS.taskHistory, keepsMarkers: true, makeRoom: () => trimHistory(context) },
    { bucket: BUCKETS.secrets, keepsMarkers: true },
    // The operator deletes a device's copy of a secret again if none of the device's deployments uses that copy.
    { bucket: BUCKETS.deviceSecrets },
    { bucket: BUCKETS.logins, keepsMarkers: true },
    { bucket: BUCKETS.settings, keepsMarkers: true },
    { bucket: BUCKETS.accessRules, keepsMarkers: true },
    { bucket: BUCKETS.devicePackages, makeRoom: () => purgeOrphanedPackageLists(context) },
    // The operator would create a Device for a returned document.
    { bucket: BUCKETS.deviceInfo, keepsMarkers: true },
    { bucket: BUCKETS.deviceHeartbeat },
    {
      bucket: BUCKETS.deviceGroups,
      keepsMarkers: true,
      // `BucketGroupSource` reads this bucket with the filter `*`, and must not see its newest revision go backwards.
      // Use the same filter, so that `keepsNewest` protects the newest entry among the keys that it reads.
      filter: "*",
      keepsNewest: true,
      // Keep the delete marker while the device has containers. It proves that the device's groups were deleted on
      // purpose. Without it, the operator would assume data loss, and would never remove the containers.
      neededMarkers: () => (id) => deployments.hasWorkloads(id),
    },
  ];
}

/**
 * Makes the operator's caches forget old deletions of deployments and devices. A deletion is remembered while a
 * workload still refers to the deleted resource, just as even a crowded bucket keeps its delete marker.
 */
export function expireDeletions({ fleet }: Pick<Context, "fleet">, deployments: DeploymentCache): void {
  const names = deployments.referencedNames();
  deployments.deletions.expire((name) => names.has(name));
  fleet.deletions.expire((id) => deployments.hasWorkloads(id));
}

/**
 * Purges the package lists of devices that no longer exist. The lists of existing devices are not read.
 *
 * @returns the number of entries purged
 */
async function purgeOrphanedPackageLists({ bucket, fleet, space }: Context): Promise<number> {
  if (space === undefined) return 0;
  const lists = await bucket(BUCKETS.devicePackages);
  const keys = await space.keys(lists.name);
  let purged = 0;
  // Each package list has a second key that holds its digest. Sorting purges the digest first. In the opposite order,
  // an interrupted cleanup could leave only the digest, and the agent would believe that its list is still stored.
  for (const key of keys.sort()) {
    const [id = ""] = key.split(".");
    const record = fleet.device(id);
    if (record?.device || record?.documents[BUCKETS.deviceInfo]) continue;
    const entry = await lists.get(key);
    if (entry !== null && await space.purge(lists.name, entry)) purged++;
  }
  return purged;
}

/**
 * Keeps the delete marker of a deleted deployment or device until its containers are gone. The operator removes
 * containers only if a marker proves that the resource was deleted rather than lost.
 */
function neededDeletions(deployments: DeploymentCache): IsNeeded {
  const names = deployments.referencedNames();
  return (marker) => {
    const key = marker.startsWith(LEDGER_PREFIX) ? marker.slice(LEDGER_PREFIX.length) : marker;
    if (key.startsWith(keyPrefix("Device"))) return deployments.hasWorkloads(nameOfKey("Device", key));
    return key.startsWith(keyPrefix("FleetDeployment")) && names.has(nameOfKey("FleetDeployment", key));
  };
}

async function neededReports(context: Context, deployments: DeploymentCache, id: string): Promise<IsNeeded> {
  // Keep a report while its deployment is in the device's desired state. The report has the same key as the
  // deployment's entry in `desired-state`.
  const desired = await listKeys(context, BUCKETS.desiredState, `${id}.*`);
  return (key) => {
    const [, uid] = splitKey(key);
    if (desired.has(key)) return true;
    // If the device's desired state was lost, keep its reports: only they show which deployments it must go on running.
    return deployments.desiredState(id).generation === null && deployments.reports(id).get(uid)?.name !== undefined;
  };
}

async function neededResults(context: Context, intentBucket: BucketName, id: string): Promise<IsNeeded> {
  const intents = await listKeys(context, intentBucket, `${id}.*`);
  const plans = await listKeys(context, BUCKETS.taskPlan, "*");
  const { ended, running } = await listRuns(context);
  return (key) => {
    const [, runId] = splitKey(key);
    return intents.has(key) || running.has(runId) || (plans.has(runKey(runId)) && !ended.has(runId));
  };
}

/**
 * Keeps the delete marker of each intent (a task run's request to a device to start) until the run has ended. Without
 * the marker, the run would tell the device to start a second time.
 */
async function neededIntentMarkers(context: Context): Promise<IsNeeded> {
  const { ended } = await listRuns(context);
  return (key) => !ended.has(splitKey(key)[1]);
}

/**
 * Lists the UIDs of the ended and the running task runs. A run counts as `ended` only when its history record is
 * {@link MARKER_MIN_AGE_MS} old, so that every operator process has seen it end. Until then, a finished or deleted run
 * is in neither set.
 */
async function listRuns(context: Context): Promise<Record<"ended" | "running", ReadonlySet<string>>> {
  const recorded = await listKeys(context, BUCKETS.taskHistory, "*", context.time.nowMs() - MARKER_MIN_AGE_MS);
  const running = new Set<string>();
  for (const { metadata, status } of await context.store.list("TaskRun")) {
    if (status === undefined || !isTerminalRun(status.phase)) running.add(metadata.uid);
  }
  // A run can be in the history and yet be running, if it was deleted and then restored from a backup.
  return { ended: recorded.difference(running), running };
}

/**
 * Lists the keys that were last written at or before `untilMs`. It reads NATS directly, because an outdated cache could
 * make the cleanup purge something that is still needed.
 */
async function listKeys(
  { bucket }: Context,
  name: BucketName,
  filter: string,
  untilMs = Infinity,
): Promise<Set<string>> {
  const keys = new Set<string>();
  await (await bucket(name)).snapshot(filter, ({ key, receivedAtMs }) => {
    if (receivedAtMs <= untilMs) keys.add(key);
  });
  return keys;
}
