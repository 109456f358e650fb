/**
 * Compares desired and existing containers and plans what to do, without side effects. It never touches containers that
 * belong to someone else or to an unknown deployment.
 *
 * A plan has two parts. *Upkeep* keeps each named container (a *slot*) at the version that is recorded as current. A
 * *change* moves a whole deployment to another version.
 *
 * Upkeep also finishes or undoes a change. It finishes the change if the new version is already recorded as current,
 * and otherwise restores the old version. It needs only the device's own records, so it works even while the desired
 * state is unknown.
 *
 * @module
 */
import { DEVICE_CONTAINERS_MAX } from "../../../contracts/core/limits.ts";
import type { DeploymentReason } from "../../../contracts/deployments/fleet_deployment.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { ownershipOf } from "../container_labels.ts";
import { claimsName, type DesiredState } from "../desired_state.ts";
import type { DeploymentRecord, Workload } from "../kept_workloads.ts";
import {
  reconcileRecord,
  revisionOf,
  targetWorkloadOf,
  withoutFormerSecrets,
  withoutUndoneSwitch,
  workloadOf,
} from "./deployment_record.ts";
import { type ChangePlan, planChange } from "./plan_change.ts";
import { afterReruns, planReruns, type Rerun, withoutObsoleteReruns } from "./plan_reruns.ts";
import {
  type DamageFacts,
  leavingSlots,
  mustRunAgain,
  onlyRemoves,
  type Own,
  planUpkeep,
  type SlotPlan,
} from "./plan_slots.ts";
import { inStartOrder } from "./start_order.ts";

/** Why a container or a deployment is not in its desired state. */
export interface Problem {
  readonly reason: DeploymentReason;
  readonly error: string;
  /** Set if the disk is full: the minimum number of bytes to free, or 0 if that is unknown. */
  readonly missingBytes?: number;
  /** Set if the failure caused a rollback: `none` if the old container also failed to start, otherwise `restored`. */
  readonly serving?: "restored" | "none";
  /** Set if the agent does not try the change again by itself. */
  readonly isFinal?: true;
}

interface DeploymentPlan {
  /** The deployment's updated record, to be remembered for the next plan. */
  readonly record: DeploymentRecord;
  /** A hash of the desired containers and revision number. Undefined while they are unknown. */
  readonly revision: string | undefined;
  /**
   * Whether the deployment has no container yet. Its containers are then created only once all its images are there.
   */
  readonly isNew: boolean;
  readonly change: ChangePlan | undefined;
  readonly reruns: readonly Rerun[];
}

export interface ContainerPlan {
  /** What to do with each container. Removals come first, because they free names and ports. */
  readonly slots: readonly SlotPlan[];
  /** The plan of each deployment that is not being removed, keyed by deployment ID. */
  readonly deployments: ReadonlyMap<string, DeploymentPlan>;
  /** The deployments whose desired state the agent does not apply, each with the reason. */
  readonly leftAlone: ReadonlyMap<string, Problem>;
}

export const NO_DAMAGE: DamageFacts = {
  inspectionOf: () => undefined,
  endedJobOf: () => undefined,
  lacksImage: () => false,
  resistsRemoval: () => false,
};

/**
 * Plans how to keep each deployment's current containers running, and which deployments to update.
 *
 * @param containers Every container that might belong to the agent
 * @param records What the agent remembers about each deployment, keyed by deployment ID
 */
export function planContainers(
  deviceId: string,
  desiredState: DesiredState,
  containers: readonly EngineContainer[],
  records: ReadonlyMap<string, DeploymentRecord> = new Map(),
  facts: DamageFacts = NO_DAMAGE,
): ContainerPlan {
  const own = Map.groupBy(ownContainers(deviceId, containers, facts), ({ owner }) => owner.deploymentId);
  const leftAlone = unusableDeployments(desiredState);
  const deployments = new Map<string, DeploymentPlan>();
  const slots: SlotPlan[] = [];
  for (const deploymentId of new Set([...desiredState.entries.keys(), ...records.keys(), ...own.keys()])) {
    const found = own.get(deploymentId) ?? [];
    const deployment = records.get(deploymentId)?.name ?? found[0]?.owner.deployment;
    if (deployment !== undefined && isRemoved(desiredState, { deployment, deploymentId })) {
      slots.push(...leavingSlots(found));
      continue;
    }
    const entry = leftAlone.has(deploymentId) ? undefined : desiredState.entries.get(deploymentId);
    const kept = records.get(deploymentId) ?? (entry && { deploymentId, name: entry.name });
    if (kept === undefined) continue;
    const planned = planDeployment(
      deviceId,
      withoutUndoneSwitch(kept, entry),
      entry && workloadOf(entry),
      found,
      facts,
    );
    deployments.set(deploymentId, planned.deployment);
    slots.push(...planned.slots);
  }
  const isPulling = [...slots, ...[...deployments.values()].flatMap(({ change }) => change?.slots ?? [])]
    .some(({ steps }) => steps.some(({ kind }) => kind === "pull"));
  const ordered = slots.map((slot) => isPulling && isDamagedJob(slot, facts) ? releaseJob(slot) : slot)
    .sort((a, b) => Number(onlyRemoves(b)) - Number(onlyRemoves(a)));
  return { slots: ordered, deployments, leftAlone };
}

function planDeployment(
  deviceId: string,
  kept: DeploymentRecord,
  desired: Workload | undefined,
  found: readonly Own[],
  facts: DamageFacts,
): { deployment: DeploymentPlan; slots: SlotPlan[] } {
  const reconciled = reconcileRecord(withoutFormerSecrets(kept, deviceId), desired, found);
  const record = withoutObsoleteReruns(reconciled, desired, found);
  const reruns = planReruns(deviceId, record, found);
  const own = found.filter(({ container }) => reruns.every(({ copy }) => copy !== container))
    .map((one) => mustRunAgain(one, record.current) ? asUnstarted(one) : one);
  const aim = targetWorkloadOf(record, desired);
  const planned = planUpkeep(deviceId, record, aim, own, facts);
  const ordering = record.switching?.next ?? record.current;
  const rerunning = reruns.map(({ slot }) => slot.wanted.name);
  const slots = ordering === undefined ? planned : inStartOrder(planned, ordering, own, rerunning);
  const change = aim && afterReruns(planChange(deviceId, record, aim, own, slots), reruns);
  const isNew = own.length === 0 && record.switching === undefined;
  const deployment = { record, revision: desired && revisionOf(desired), isNew, change, reruns };
  if (!change?.isResumed) return { deployment, slots };
  // The agent is resuming an interrupted change. That change has its own steps for the containers that it adds,
  // replaces or removes, so return only the plans of the other containers.
  const switched = new Set(change.slots.map(({ key }) => key));
  return { deployment, slots: slots.filter(({ key, wanted }) => wanted !== undefined && !switched.has(key)) };
}

function asUnstarted(job: Own): Own {
  return { ...job, container: { ...job.container, phase: "created" } };
}

/**
 * Whether a deployment was removed from the device. A missing entry proves that only if the snapshot is complete, or if
 * another deployment has taken the name.
 */
export function isRemoved(
  { entries, unreadable, whole }: DesiredState,
  { deployment, deploymentId }: { readonly deployment: string; readonly deploymentId: string },
): boolean {
  return !entries.has(deploymentId) && !unreadable.has(deploymentId) && (whole || claimsName(entries, deployment));
}

/**
 * Whether this is a finished one-off container (a job) with damaged image layers. Such a container keeps those layers
 * on the disk, and Podman would reuse them for another image that has the same layers.
 */
function isDamagedJob({ key, state, steps }: SlotPlan, facts: DamageFacts): boolean {
  if (state.kind !== "present" || steps.length > 0 || facts.endedJobOf(key) === undefined) return false;
  return Boolean(facts.inspectionOf(state.container.id)?.damage);
}

function releaseJob(slot: SlotPlan): SlotPlan {
  return slot.state.kind === "present" ? { ...slot, steps: [{ kind: "remove", id: slot.state.container.id }] } : slot;
}

function ownContainers(deviceId: string, containers: readonly EngineContainer[], facts: DamageFacts): Own[] {
  return containers.flatMap((container) => {
    const owner = ownershipOf(deviceId, container);
    return owner === null ? [] : [{ owner, container, inspection: facts.inspectionOf(container.id) }];
  });
}

function unusableDeployments(desiredState: DesiredState): Map<string, Problem> {
  const found = new Map<string, Problem>();
  for (const [token, error] of desiredState.unreadable) found.set(token, { reason: "EntryUnreadable", error });
  let containers = 0;
  for (const [token, { workload }] of [...desiredState.entries].sort(([a], [b]) => a < b ? -1 : 1)) {
    if (found.has(token)) continue;
    if (workload.kind === "unusable") {
      found.set(token, { reason: workload.reason, error: workload.error });
      continue;
    }
    containers += workload.containers.length;
    if (containers <= DEVICE_CONTAINERS_MAX) continue;
    containers -= workload.containers.length;
    found.set(token, {
      reason: "TooManyContainers",
      error: `it would bring the device to more than ${DEVICE_CONTAINERS_MAX} containers`,
    });
  }
  return found;
}
