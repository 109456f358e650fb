/**
 * Computes the record that a device keeps for each deployment. The record holds the workload (set of containers) in
 * service, the previous workload, and any *switch* to another workload that is under way. This module does no I/O.
 *
 * A workload that is not in service is kept as its spec and image IDs. Keeping its stopped containers would not work:
 * at boot, Podman starts every container that has the restart policy `always`.
 *
 * @module
 */
import { containerContent, rollsBack, sameContainers } from "../../../contracts/containers/container_content.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { canonicalDigest } from "../../../contracts/core/digest.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { memoize } from "../../../lib/memoize.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { isRehearsal, matchesSpec, type Ownership, podmanName, specDigests } from "../container_labels.ts";
import { hasFormerSecret } from "../desired/plain_workload.ts";
import type { DesiredStateEntry } from "../desired_state.ts";
import { type DeploymentRecord, STOPPED_MAX, type Workload } from "../kept_workloads.ts";
import { withMemoryNote } from "../out_of_memory.ts";

/**
 * For this long after a change, the agent looks closely at the containers, and repeated crashes cause a rollback, in
 * ms. It is measured in the agent's running time, because the wall clock can be wrong after a boot.
 */
export const WATCH_MS = 10 * 60_000;
/** How long the agent waits for a job or a migration, in ms. A hung job must not keep the service down for ever. */
export const MIGRATION_WAIT_MS = 60 * 60_000;
/** The number of crashes of one container within {@link WATCH_MS} that causes a rollback. */
const WATCH_CRASHES_MAX = 3;

/** One of the agent's containers. */
export interface Owned {
  readonly owner: Ownership;
  readonly container: EngineContainer;
}

/** Extracts the containers and rollback settings from a desired deployment. Undefined if its spec is unusable. */
export function workloadOf(entry: DesiredStateEntry): Workload | undefined {
  return cachedWorkloadOf(entry).workload;
}

/** Each pass gets the same workload for the same entry, so that the workload's digests are computed only once. */
const cachedWorkloadOf = memoize((entry: DesiredStateEntry): { readonly workload?: Workload } => {
  const { generation, revision = 1, rollBack, schema, workload } = entry;
  if (workload.kind !== "containers") return {};
  const containers = [...workload.containers];
  const migration = rollBack === false && { awaitsMigration: true };
  return {
    workload: { schema, generation, revision, rollBack: rollsBack(workload, rollBack), ...migration, containers },
  };
});

/** Hashes a workload's container specs together with its revision number. */
export const revisionOf = memoize(({ containers, revision }: Workload): string => {
  const contents = Object.fromEntries(containers.map((container) => [container.name, containerContent(container)]));
  return canonicalDigest({ contents, revision });
});

/** The containers that must exist while a workload is in service. */
export function requiredContainers({ containers, skippedJobs = [] }: Workload): WorkloadContainer[] {
  return containers.filter(({ name }) => !skippedJobs.includes(name));
}

/** Whether a container was created from a workload. */
export function belongsTo(workload: Workload, { owner }: Pick<Owned, "owner">): boolean {
  const wanted = containerOf(workload, owner);
  return wanted !== undefined && matchesSpec(owner, specDigests(wanted), workload.generation);
}

/** Whether a container has its final name, and not the temporary name of a replacement. */
export function isNamed({ container, owner }: Owned): boolean {
  return container.name === podmanName(owner);
}

/**
 * Guesses from a container's name whether it is in service. A container with its final name counts as in service. One
 * with a temporary name can count too, because an older agent might have stopped just before renaming it. It must then
 * be the only container on the device for its entry in the spec's list of containers.
 */
export function seemsInService(one: Owned, { switching }: DeploymentRecord, own: readonly Owned[]): boolean {
  if (isNamed(one)) return true;
  if (switching !== undefined || isRehearsal(one.owner)) return false;
  return own.every((other) => other === one || other.owner.container !== one.owner.container);
}

/** Whether the device has decided to roll its workload back, and has not done so yet. */
export function isGoingBack({ takenBack, watch }: DeploymentRecord): boolean {
  return takenBack !== undefined && watch !== undefined;
}

/**
 * The workload that a deployment should change to, if any.
 *
 * @param desired Undefined while the desired state is unknown. The device then only finishes an update or rollback that
 * it has already begun.
 */
export function targetWorkloadOf(record: DeploymentRecord, desired: Workload | undefined): Workload | undefined {
  const { current, previous, switching, takenBack } = record;
  if (takenBack !== undefined) return isGoingBack(record) ? previous : undefined;
  const next = switching?.next;
  if (desired === undefined) return next;
  if (current === undefined) return desired;
  if (sameContainers(current, desired)) return undefined;
  // The workload in its startup check (`next`) might be migrating data, and an interruption would start the old program
  // on half-migrated data. So a newer workload waits for the startup check to end.
  return next?.rollBack === false && !sameContainers(next, desired) ? next : desired;
}

/** Abandons a switch that a user has undone, even if it might be migrating data. */
export function withoutUndoneSwitch(record: DeploymentRecord, entry: DesiredStateEntry | undefined): DeploymentRecord {
  const { previous, switching, takenBack } = record;
  const [next, desired] = [switching?.next, entry && workloadOf(entry)];
  if (next === undefined || desired === undefined || takenBack !== undefined) return record;
  if (next.generation === desired.generation || sameContainers(next, desired)) return record;
  const isUndone = entry?.isUndo || previous !== undefined && sameContainers(previous, desired);
  return isUndone ? abandonSwitch(record) : record;
}

/**
 * Updates the agent's saved record of a deployment to match the desired spec and the containers that exist. The record
 * can be stale, because an older agent version may have changed the containers without updating it.
 */
export function reconcileRecord(
  kept: DeploymentRecord,
  desired: Workload | undefined,
  own: readonly Owned[],
): DeploymentRecord {
  let record = isOutdated(kept, desired, own) ? { deploymentId: kept.deploymentId, name: kept.name } : kept;
  if (desired !== undefined) record = withDesired(record, desired, own);
  const { current, switching } = record;
  const aim = targetWorkloadOf(record, desired);
  if (switching?.next !== undefined && (aim === undefined || !sameContainers(aim, switching.next))) {
    record = abandonSwitch(record);
  }
  if (current === undefined) return record;
  const found = own.filter((one) => one.container.imageId !== "" && belongsTo(current, one))
    .map(({ container, owner }) => [owner.container, container.imageId] as const);
  return { ...record, current: { ...current, imageIds: { ...current.imageIds, ...Object.fromEntries(found) } } };
}

function isOutdated({ current, switching }: DeploymentRecord, desired: Workload | undefined, own: readonly Owned[]) {
  if (current === undefined) return false;
  const right = new Set(own.filter((one) => belongsTo(current, one)).map(({ owner }) => owner.container));
  const strangers = own.filter((one) => isNamed(one) && !right.has(one.owner.container));
  // A container that does not match the record (a stranger) normally proves that the record is outdated. But during a
  // switch, a container that the new spec no longer lists is expected, because the switch removes such containers last.
  if (strangers.some(({ owner }) => switching === undefined || containerOf(current, owner) !== undefined)) return true;
  if (desired === undefined || switching?.next !== undefined || sameContainers(current, desired)) return false;
  return own.length === desired.containers.length && own.every((one) => isNamed(one) && belongsTo(desired, one));
}

export function containerOf(workload: Workload | undefined, { container }: Ownership): WorkloadContainer | undefined {
  return workload && requiredContainers(workload).find(({ name }) => name === container);
}

function withDesired(kept: DeploymentRecord, desired: Workload, own: readonly Owned[]): DeploymentRecord {
  const { current, switching, takenBack } = kept;
  const isSame = current !== undefined && sameContainers(current, desired);
  const isWithdrawn = isSame && !desired.rollBack;
  const known = [takenBack?.revision, isGoingBack(kept) ? takenBack?.pending : undefined];
  if (!isWithdrawn && known.includes(revisionOf(desired))) return kept;
  const record = defined({ ...kept, takenBack: undefined, watch: isWithdrawn ? undefined : kept.watch });
  if (isSame) return { ...record, current: { ...current, ...desired } };
  // Record `desired` as the current workload if there is nothing to replace. Either no containers exist, or an older
  // agent, which kept no record, has created containers that match `desired`.
  //
  // If the older agent's containers do not match, their spec is unknown and `current` stays unset. The device then has
  // nothing to roll back to if their replacements crash after the startup check.
  const isFirst = own.length === 0 ||
    current === undefined && own.every((one) => belongsTo(desired, one) || !seemsInService(one, kept, own));
  if (!isFirst || switching !== undefined) return record;
  return defined({ ...record, current: desired, watch: undefined });
}

/**
 * Forgets the previous workload if it uses a secret that this device received under a former device ID. The device can
 * then no longer roll back to that workload, so any pending rollback is cancelled too.
 */
export function withoutFormerSecrets(record: DeploymentRecord, deviceId: string): DeploymentRecord {
  if (!record.previous?.containers.some((container) => hasFormerSecret(container, deviceId))) return record;
  return defined({ ...record, previous: undefined, watch: undefined, takenBack: undefined });
}

/** The named volumes of the workload that a deployment has in service. */
export function namedVolumesOf(record: DeploymentRecord | undefined): string[] {
  const mounts = record?.current?.containers.flatMap(({ volumes = [] }) => volumes) ?? [];
  return [...new Set(mounts.filter(({ type }) => type === "named").map(({ source }) => source))];
}

/** Identifies one run of a container. */
export function runOf({ id, startedAtS }: EngineContainer): string {
  return `${id}@${startedAtS}`;
}

function stoppedRuns({ switching }: DeploymentRecord, stopped: readonly EngineContainer[]): string[] {
  return [...new Set([...switching?.stopped ?? [], ...stopped.map(runOf)])].slice(-STOPPED_MAX);
}

/** Returns the deployment's record with a note that a switch to workload `next` is about to stop these containers. */
export function beginSwitch(
  record: DeploymentRecord,
  next: Workload,
  stopped: readonly EngineContainer[],
): DeploymentRecord {
  return { ...record, switching: { next, stopped: stoppedRuns(record, stopped) } };
}

/**
 * Returns the deployment's record with a note that a restart is about to stop these containers. The note makes the
 * agent start them again, whatever their restart policy.
 */
export function beginRestart(record: DeploymentRecord, stopped: readonly EngineContainer[]): DeploymentRecord {
  return { ...record, switching: { stopped: stoppedRuns(record, stopped) } };
}

/**
 * Returns the deployment's record with the switch to a new workload cancelled. The record still lists the containers
 * that the switch stopped, so that the agent starts them again.
 */
export function abandonSwitch(record: DeploymentRecord): DeploymentRecord {
  return { ...record, switching: { stopped: record.switching?.stopped ?? [] } };
}

/**
 * Updates a deployment's record after a failed rollback. If a newer change is waiting, the rollback is abandoned.
 * Otherwise it is retried, and until then the crashing containers run again, since they may work between crashes.
 */
export function recordFailedRollback(record: DeploymentRecord, desired: string | undefined): DeploymentRecord {
  const isInTheWay = desired !== undefined && record.takenBack?.pending === desired;
  return isInTheWay ? defined({ ...record, takenBack: undefined, watch: undefined }) : record;
}

/** Returns the deployment's record with `next` as the current workload, once `next` has passed its startup check. */
export function commitSwitch(record: DeploymentRecord, next: Workload, nowMs: number): DeploymentRecord {
  const { current, deploymentId, failedReruns, name, takenBack } = record;
  const done = { deploymentId, name, current: next, switching: { stopped: [] }, ...defined({ failedReruns }) };
  if (takenBack !== undefined) return { ...done, takenBack };
  const hasCrashed = Object.values(record.watch?.containers ?? {}).some(({ restarts }) => restarts > 0);
  // Choose the workload to roll back to if `next` crashes. Normally that is `current`, which `next` replaces. If
  // `current` is unhealthy or has crashed, use the workload before it, provided that `current` is recent enough to
  // still be watched for crashes (`record.watch`). Otherwise there is nothing to roll back to.
  const previous = current?.wasHealthy && !hasCrashed ? current : record.watch && record.previous;
  if (previous === undefined || sameContainers(previous, next)) return done;
  return { ...done, previous, ...next.rollBack && { watch: { endsMs: nowMs + WATCH_MS, containers: {} } } };
}

/**
 * Begins or ends the period in which the agent lists a deployment's containers often. It begins when a listing first
 * shows containers of the workload in service. It begins again at the first verdict on that workload's health, because a
 * long job can delay the soak of a first workload.
 *
 * @param before The record before the latest listing
 */
export function withCloseLook(
  record: DeploymentRecord,
  before: DeploymentRecord | undefined,
  nowMs: number,
): DeploymentRecord {
  const { closeLookEndsMs = Infinity, ...expired } = record;
  const isFirstListing = hasBeenListed(record) && !hasBeenListed(before);
  const isFirstVerdict = record.current?.wasHealthy !== undefined && before?.current?.wasHealthy === undefined;
  if (isFirstListing || isFirstVerdict) return { ...record, closeLookEndsMs: nowMs + WATCH_MS };
  return nowMs < closeLookEndsMs ? record : expired;
}

function hasBeenListed(record: DeploymentRecord | undefined): boolean {
  return Object.keys(record?.current?.imageIds ?? {}).length > 0;
}

/** The observed state of a deployment's current containers. */
export interface SeenInService {
  /**
   * The workload's containers. `failedRunS` is set for a container that has failed and that Podman has not restarted.
   * It is the start time of the failed run. `isExcused` means that its exits since the last listing are no crashes.
   */
  readonly containers: readonly (Owned & { readonly failedRunS: number | undefined; readonly isExcused: boolean })[];
  /** Whether the workload is healthy. Undefined while that is not clear yet, such as just after a boot. */
  readonly isHealthy: boolean | undefined;
  /** Whether the workload's containers, and no others, are in place. */
  readonly isSettled: boolean;
}

/**
 * Records the health and crashes of a deployment's containers, and decides whether to roll them back.
 *
 * @param desired The hash of the desired workload from {@link revisionOf}, if it is known
 */
export function afterListing(
  kept: DeploymentRecord,
  desired: string | undefined,
  seen: SeenInService,
  nowMs: number,
): DeploymentRecord {
  if (kept.switching?.next !== undefined) return kept;
  const record = seen.isSettled ? defined({ ...kept, switching: undefined }) : kept;
  if (record.current === undefined) return record;
  const current = defined({ ...record.current, wasHealthy: seen.isHealthy ?? record.current.wasHealthy });
  const { takenBack, watch } = record;
  if (watch === undefined) return { ...record, current };
  if (nowMs >= watch.endsMs) return defined({ ...record, current, watch: undefined, takenBack: undefined });
  const containers = { ...watch.containers };
  let crashing: Owned | undefined;
  for (const one of seen.containers) {
    const { container, failedRunS, isExcused, owner: { container: name } } = one;
    const { id, startedAtS } = container;
    if (startedAtS === 0) continue;
    const last = Object.hasOwn(containers, name) ? containers[name] : undefined;
    // A new start time counts as a crash only if Podman's restart count is above zero, or the previous run failed. A
    // reboot or a manual start also changes the start time, but resets that count to zero.
    //
    // We deliberately do not blame the container for a reboot: power cuts are common, and a rootless container can
    // rarely bring a device down.
    const hasCrashed = !isExcused && last?.id === id && last.startedAtS !== startedAtS &&
      ((container.restarts ?? 0) > 0 || last.startedAtS === failedRunS);
    const restarts = (last?.restarts ?? 0) + Number(hasCrashed);
    containers[name] = { id, startedAtS, restarts };
    if (hasCrashed && restarts >= WATCH_CRASHES_MAX) crashing ??= one;
  }
  if (crashing === undefined) return { ...record, current, watch: { ...watch, containers } };
  const { container } = crashing.owner;
  const crashed = `${container}: kept crashing after the change`;
  const error = bounded(withMemoryNote(crashed, crashing.container, containerOf(current, crashing.owner)));
  const revision = revisionOf(current);
  // Crashes cause a rollback only until `watch.endsMs`. Extend that deadline, so that a failed rollback is retried for
  // as long as the crashes continue.
  return {
    ...record,
    current,
    watch: { endsMs: nowMs + WATCH_MS, containers },
    takenBack: takenBack ??
      defined({ revision, error, container, pending: desired === revision ? undefined : desired }),
  };
}

/** The IDs of the images of current and previous workloads, including images that no container uses now. */
export interface KeptImages {
  /** Images that must stay: the images in service, and the rollback target of a recent change. */
  readonly needed: ReadonlySet<string>;
  /** Images of earlier workloads. Removing them is safe: an undo would just have to download them again. */
  readonly spare: ReadonlySet<string>;
}

export function keptImages(records: readonly DeploymentRecord[]): KeptImages {
  const idsOf = (workload: Workload | undefined) => Object.values(workload?.imageIds ?? {});
  return {
    needed: new Set(records.flatMap((one) => [...idsOf(one.current), ...idsOf(one.watch && one.previous)])),
    spare: new Set(records.flatMap(({ previous }) => idsOf(previous))),
  };
}
