/**
 * What each bucket must keep. See docs/design/control-plane.md#bounded-growth.
 *
 * Some delete markers are proof, and stay for as long as that proof is needed. The marker of a resource or of a
 * device's groups proves that containers may be removed. That of an agent upgrade's intent proves that the attempt was
 * withdrawn, and that of a system upgrade's intent that the device has had its intent already.
 *
 * @module
 */
import { type BucketName, BUCKETS, runKey } from "../../contracts/buckets.ts";
import { isTerminalRun } from "../../contracts/tasks/task_run.ts";
import { LEDGER_PREFIX } from "../../fleet/stores/kubernetes/deletion_ledger.ts";
import { keyPrefix, nameOfKey } from "../../fleet/stores/resource_document.ts";
import { TASK_WORKLOADS } from "../../fleet/tasks/registry.ts";
import { DELETION_KEPT_MS } from "../cache/deletions.ts";
import { type DeploymentCache, splitKey } from "../cache/deployment_cache.ts";
import type { OperatorContext } from "../controller/context.ts";
import { trimHistory } from "./trim_history.ts";

/**
 * Minimum age of a delete marker that is swept, in ms. By then every watch has delivered it or has restarted, and a
 * device that missed its notice has reread the bucket several times.
 */
export const MARKER_MIN_AGE_MS = 15 * 60_000;

/** Whether the entry of a key must stay. */
export type IsNeeded = (key: string) => boolean;

/** The rules of one bucket. Each sweep asks anew what is needed. */
export interface Retention {
  readonly bucket: BucketName;
  /** The keys to sweep. Default all. */
  readonly filter?: string;
  /** How long markers stay while the bucket has room; `Infinity` where they expire. Default the minimum. */
  readonly markerAgeMs?: number;
  /**
   * Never purges the bucket's newest entry. Without that entry, a reader that has seen its revision would conclude that
   * it is reading from a lagging replica.
   */
  readonly keepsNewest?: true;
  /** Tells which delete markers must be kept as evidence of a deletion. By default, none must. */
  readonly neededMarkers?: () => IsNeeded | Promise<IsNeeded>;
  /**
   * Tells which of a device's entries must be kept even if the device uses more than its share of the bucket. Set for
   * buckets in which a device can create keys.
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
      { bucket: statusBucket, markerAgeMs: Infinity, neededOfDevice: (id) => neededResults(context, intentBucket, id) },
      { bucket: intentBucket, markerAgeMs: Infinity, neededMarkers: () => neededIntentMarkers(context) },
    ]),
    // No delete marker must be kept here: a device also learns of a removed deployment from its generation document,
    // which says how many entries it should have.
    { bucket: BUCKETS.desiredState },
    {
      bucket: BUCKETS.resources,
      markerAgeMs: DELETION_KEPT_MS,
      keepsNewest: true,
      neededMarkers: () => neededDeletions(deployments),
    },
    // The marker stays while the device exists, so that a device that was offline for long still finds that its attempt
    // was withdrawn.
    { bucket: BUCKETS.upgradeIntent, neededMarkers: () => (id) => context.fleet.device(id) !== undefined },
    { bucket: BUCKETS.upgradeStatus },
    { bucket: BUCKETS.releaseRollout },
    { bucket: BUCKETS.taskHistory, markerAgeMs: Infinity, makeRoom: () => trimHistory(context) },
    { bucket: BUCKETS.secrets },
    { bucket: BUCKETS.deviceSecrets },
    { bucket: BUCKETS.logins },
    { bucket: BUCKETS.settings },
    { bucket: BUCKETS.devicePackages, makeRoom: () => purgeOrphanedPackageLists(context) },
    { bucket: BUCKETS.deviceInfo },
    { bucket: BUCKETS.deviceHeartbeat },
    {
      bucket: BUCKETS.deviceGroups,
      // `BucketGroupSource` watches with the same filter, so `keepsNewest` keeps the newest entry that it has seen.
      filter: "*",
      keepsNewest: true,
      // Without its marker, a deleted key looks lost, and the device keeps its containers.
      neededMarkers: () => (id) => deployments.hasWorkloads(id),
    },
  ];
}

/** Drops old deletions from the caches, by the same rule that lets a sweep purge their delete markers. */
export function expireDeletions({ fleet }: Pick<Context, "fleet">, deployments: DeploymentCache): void {
  const names = deployments.referencedNames();
  deployments.deletions.expire((name) => names.has(name));
  fleet.deletions.expire((id) => deployments.hasWorkloads(id));
}

/** Purges the package lists of devices that no longer exist, without reading the others. @returns the number purged */
async function purgeOrphanedPackageLists({ bucket, fleet, space }: Context): Promise<number> {
  if (space === undefined) return 0;
  const lists = await bucket(BUCKETS.devicePackages);
  const keys = await space.keys(lists.name);
  let purged = 0;
  // In sorted order, the digest of a package list is purged before the list. If an interruption left only the digest,
  // the agent would believe that its list is still stored.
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
 * Tells which delete markers of resources must stay. Workloads are removed only for a deletion that was seen, so the
 * marker must outlive the workloads.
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
  // A report is needed while its deployment is in the device's desired state, where it has the same key.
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
 * Tells which delete markers of intents must stay. Until a run has ended, the marker keeps the run from sending the
 * device a second intent.
 */
async function neededIntentMarkers(context: Context): Promise<IsNeeded> {
  const { ended } = await listRuns(context);
  return (key) => !ended.has(splitKey(key)[1]);
}

/**
 * Lists the UIDs of the ended and the running task runs. A run has `ended` once its record is old enough for every
 * operator to know. A missing run may be in neither set.
 */
async function listRuns(context: Context): Promise<Record<"ended" | "running", ReadonlySet<string>>> {
  const recorded = await listKeys(context, BUCKETS.taskHistory, "*", context.time.nowMs() - MARKER_MIN_AGE_MS);
  const running = new Set<string>();
  for (const { metadata, status } of await context.store.list("TaskRun")) {
    if (status === undefined || !isTerminalRun(status.phase)) running.add(metadata.uid);
  }
  // A run that was recorded as deleted comes back when its store is restored.
  return { ended: recorded.difference(running), running };
}

/**
 * Lists the keys that were last written no later than `untilMs`. Reads the bucket, because a cache may lag behind the
 * entries that are being judged.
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
