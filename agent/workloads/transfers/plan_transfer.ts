/**
 * Decides which volumes a transfer covers, which containers stop for it, and when to refuse it. A *transfer* is an
 * export, an import or an undo. The last two *swap* the content of volumes. This module has no side effects.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { ARCHIVE_VOLUMES_MAX } from "../../../contracts/support/volume_archive.ts";
import type { ExportRequest } from "../../../contracts/support/volume_transfers.ts";
import type { DeploymentRecord, Workload } from "../kept_workloads.ts";
import { isGoingBack, MIGRATION_WAIT_MS, namedVolumesOf } from "../plan/deployment_record.ts";
import { writesOnlyOwnVolumes } from "../plan/plan_reruns.ts";
import type { Restarted } from "../plan/plan_restart.ts";
import { hasEnded, hasSucceeded, isAwaitedJob, type SlotPlan } from "../plan/plan_slots.ts";
import { awaitedBy, dependenciesOf, presentIn } from "../plan/start_order.ts";

/** Why the device does not make a transfer. Nothing has changed. The message completes "Cannot …: ". */
export class TransferRefusal extends FleetError {
  readonly reason: "Busy" | "NotFound" | "Failed";

  constructor(reason: TransferRefusal["reason"], message: string) {
    super(message, { code: "E_STATE", failureClass: "policy" });
    this.reason = reason;
  }
}

/** The device's deployments, as one pass has found them. */
export interface DeviceState {
  readonly records: readonly DeploymentRecord[];
  readonly slots: readonly SlotPlan[];
  /** The IDs of the deployments whose startup check runs. */
  readonly checking: ReadonlySet<string>;
  /** The IDs of the deployments for which other work is waiting for a slow stop. */
  readonly stopping: ReadonlySet<string>;
  /** Whether a container has crashed since it was last stable. */
  readonly hasCrashed: (slot: SlotPlan) => boolean;
  readonly monotonicMs: number;
  /** The device's own time, by which Podman dates a container's start. */
  readonly nowMs: number;
}

export interface TransferPlan {
  readonly volumes: readonly string[];
  /** The deployment that stops. Undefined if the device runs none with these volumes. */
  readonly record: DeploymentRecord | undefined;
  /** The containers to stop and start again. */
  readonly stopped: readonly Restarted[];
  /**
   * The containers to remove before a swap. The upkeep creates them again, even after a power cut. So a job runs again,
   * and a boot cannot start a container on the files of an archive's older checkout.
   */
  readonly removed: readonly Restarted[];
  /** The names of the jobs among them. */
  readonly jobs: readonly string[];
}

/** @throws {TransferRefusal} */
export function planExport({ declared, deployment, only }: ExportRequest, state: DeviceState): TransferPlan {
  const record = state.records.find(({ name }) => name === deployment);
  const known = record?.current === undefined ? declared : namedVolumesOf(record);
  if (record === undefined && known.length === 0) {
    const names = state.records.map(({ name }) => name).join(", ");
    throw new TransferRefusal("NotFound", `it runs no deployment ${deployment}${names && `, only ${names}`}`);
  }
  const volumes = [...new Set(only ?? known)];
  requireExportable(deployment, volumes, known);
  requireNoOtherSwitch(volumes, record, state);
  if (record === undefined) return { volumes, record, stopped: [], removed: [], jobs: [] };
  const present = settledContainers(record, state);
  requireNoJob(present, () => false);
  requireProven(record, state);
  const stopped = present.filter(({ container, slot }) => !hasEnded(container, slot.wanted))
    .map((one) => runsWithoutDependency(one, present, record) ? { ...one, waits: false } : one);
  return { volumes, record, stopped, removed: [], jobs: [] };
}

/**
 * Plans an import or an undo.
 *
 * @param deployment The deployment whose data this is. If it was renamed, the one that mounts the volumes stops
 * @throws {TransferRefusal}
 */
export function planSwap(deployment: string, volumes: readonly string[], state: DeviceState): TransferPlan {
  const mounting = state.records.filter(({ current }) => mountsAny(current, volumes));
  const record = mounting.find(({ name }) => name === deployment) ?? mounting[0];
  requireNoOtherSwitch(volumes, record, state);
  if (record?.current === undefined) return { volumes, record, stopped: [], removed: [], jobs: [] };
  const present = settledContainers(record, state);
  // A job that fails or hangs on imported data must not keep anyone from undoing the import.
  const isHopeless = ({ container, slot }: Present) =>
    state.hasCrashed(slot) || state.nowMs - container.startedAtS * 1_000 >= MIGRATION_WAIT_MS;
  requireNoJob(present, isHopeless);
  const jobs = jobsToRerun(record, record.current, volumes, state.records);
  // A container that has failed for good starts again too, because the new data may be its cure.
  const isDone = ({ container, slot }: Present) => hasEnded(container, slot.wanted) && hasSucceeded(container);
  const stopped = present.filter((one) => jobs.includes(one.name) || !isDone(one));
  const removed = stopped.filter(({ name, slot }) => jobs.includes(name) || hasCheckoutOf(slot.wanted, volumes));
  return { volumes, record, stopped, removed, jobs };
}

function requireExportable(deployment: string, volumes: readonly string[], known: readonly string[]): void {
  if (known.length === 0) throw new TransferRefusal("NotFound", `${deployment} has no named volume on that device`);
  const unknown = volumes.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    throw new TransferRefusal("NotFound", `${deployment} has no volume ${unknown} there, only ${known.join(", ")}`);
  }
  if (volumes.length <= ARCHIVE_VOLUMES_MAX) return;
  const problem = `${deployment} has ${volumes.length} volumes, and an archive holds ${ARCHIVE_VOLUMES_MAX}`;
  throw new TransferRefusal("Failed", `${problem}; choose some with --volume`);
}

/** A startup check runs beside the loop, and could start a container with one of the volumes at any moment. */
function requireNoOtherSwitch(volumes: readonly string[], own: DeploymentRecord | undefined, state: DeviceState): void {
  const switching = state.records.find((record) => {
    const { current, switching } = record;
    const mounts = mountsAny(current, volumes) || mountsAny(switching?.next, volumes);
    return record !== own && mounts && isChanging(record, state);
  });
  if (switching !== undefined) throw changingRefusal(switching);
}

function isChanging(record: DeploymentRecord, { checking }: DeviceState): boolean {
  const { deploymentId, reruns, switching } = record;
  return checking.has(deploymentId) || switching?.next !== undefined || reruns !== undefined || isGoingBack(record);
}

function changingRefusal({ name }: DeploymentRecord): TransferRefusal {
  return new TransferRefusal("Busy", `${name} is switching to another workload or rolling back; try again afterwards`);
}

type Present = Restarted & { readonly isJob: boolean; readonly slot: { readonly wanted: WorkloadContainer } };

/** Lists a deployment's containers. @throws {TransferRefusal} while some are being replaced */
function settledContainers(record: DeploymentRecord, state: DeviceState): Present[] {
  const slots = state.slots.filter(({ owner }) => owner.deploymentId === record.deploymentId);
  if (state.stopping.has(record.deploymentId)) {
    throw new TransferRefusal("Busy", `${record.name} is still stopping; try again afterwards`);
  }
  if (isChanging(record, state) || slots.some((slot) => slot.state.kind === "stale")) throw changingRefusal(record);
  const workload = slots.flatMap(({ wanted }) => wanted ?? []);
  return slots.flatMap((slot): Present[] => {
    const { state: found, wanted } = slot;
    // An empty ID stands for a finished job whose damaged container the agent has removed.
    if (found.kind !== "present" || wanted === undefined || found.container.id === "") return [];
    const { container } = found;
    const isJob = isAwaitedJob(wanted.name, workload);
    return [{
      name: wanted.name,
      container,
      slot: { ...slot, wanted, imageId: container.imageId },
      isJob,
      isKilled: isJob,
      waits: (wanted.dependsOn ?? []).length > 0,
    }];
  });
}

function requireNoJob(present: readonly Present[], mayInterrupt: (job: Present) => boolean): void {
  const unfinished = present.filter(({ container, isJob, slot }) =>
    isJob && !slot.awaitsOthers && !hasEnded(container, slot.wanted)
  );
  const job = unfinished.find((one) => one.container.phase === "created" || !mayInterrupt(one));
  if (job !== undefined) {
    throw new TransferRefusal("Busy", `the job ${job.name} is running; try again when it has ended`);
  }
}

/**
 * Whether a container runs although one of its dependencies is no longer met, for example because a job has failed since.
 * The upkeep would never start such a container again, so the export must.
 */
function runsWithoutDependency(one: Present, present: readonly Present[], { current }: DeploymentRecord): boolean {
  if (current === undefined || one.container.phase !== "running") return false;
  return awaitedBy(one.slot.wanted, current, presentIn(present.map(({ slot }) => slot))).length > 0;
}

/** A stop would hide the crashes for which the agent still watches a new workload. */
function requireProven({ closeLookEndsMs = 0, name, watch }: DeploymentRecord, { monotonicMs }: DeviceState): void {
  const leftMs = Math.max(closeLookEndsMs, watch?.endsMs ?? 0) - monotonicMs;
  if (leftMs <= 0) return;
  const minutes = Math.ceil(leftMs / 60_000);
  throw new TransferRefusal(
    "Busy",
    `${name} has just changed, and is watched for crashes; try again in ${minutes} min`,
  );
}

/**
 * The awaited jobs that may have to migrate new data. Such a job writes to one of the volumes, or depends on a container
 * that does, as a migration depends on its database. A job that a rollback skips would only overwrite its dump.
 */
function jobsToRerun(
  record: DeploymentRecord,
  { containers }: Workload,
  volumes: readonly string[],
  records: readonly DeploymentRecord[],
): string[] {
  const writers = containers.filter((one) => writesTo(one, volumes));
  const reachesData = (job: string) => {
    const reached = dependenciesOf(job, containers).add(job);
    return writers.some(({ name }) => reached.has(name));
  };
  return containers.filter(({ name }) => isAwaitedJob(name, containers) && reachesData(name))
    .filter((job) => !writesOnlyOwnVolumes(job, containers, record, records))
    .map(({ name }) => name);
}

function namedMounts({ volumes = [] }: WorkloadContainer, names: readonly string[]) {
  return volumes.filter(({ source, type }) => type === "named" && names.includes(source));
}

/** Whether a container mounts one of the volumes writable. */
export function writesTo(container: WorkloadContainer | undefined, volumes: readonly string[]): boolean {
  return container !== undefined && namedMounts(container, volumes).some(({ readOnly }) => !readOnly);
}

function mountsAny(workload: Workload | undefined, volumes: readonly string[]): boolean {
  return workload?.containers.some((container) => namedMounts(container, volumes).length > 0) ?? false;
}

function hasCheckoutOf(container: WorkloadContainer, volumes: readonly string[]): boolean {
  return namedMounts(container, volumes).some(({ checkout }) => checkout !== undefined);
}
