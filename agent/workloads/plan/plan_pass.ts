/**
 * Decides what one iteration (a *pass*) of the workload loop changes, downloads, cancels and prunes. It has no side
 * effects.
 *
 * `plan_containers.ts` finds the steps that each container needs, and this file adds two restrictions. Containers of an
 * update in its startup check are left alone, and so is a deployment that waits for a slow stop. And nothing is pruned
 * while a desired deployment is missing or unusable, because it could need any image or volume.
 *
 * @module
 */
import type { EngineContainer } from "../../podman/port.ts";
import type { DesiredState } from "../desired_state.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import { awaitsContainer, type ChangePlan, pullKeyOf } from "./plan_change.ts";
import { type ContainerPlan, isRemoved, planContainers, type Problem } from "./plan_containers.ts";
import { type DamageFacts, type SlotPlan, withoutRepairs } from "./plan_slots.ts";

/** A change whose new containers are being verified in the background. */
export interface StartupCheck {
  readonly change: ChangePlan;
  /**
   * Why each container was rolled back the last time this update was tried. The status keeps showing these failures
   * until the retry has succeeded or been rolled back.
   */
  readonly failures: ReadonlyMap<string, Problem | null>;
}

/** The desired and actual state of the device, as read by one iteration of the workload loop. */
export interface Observed {
  readonly desired: DesiredState;
  /** The containers that Podman lists and that might belong to this agent. */
  readonly containers: readonly EngineContainer[];
  /**
   * The updates that were in their startup check when `containers` was read, by deployment ID. They run in the
   * background, so their containers could have changed since.
   */
  readonly startupChecks: ReadonlyMap<string, StartupCheck>;
  /** The IDs of the deployments for which a restart, a transfer or the upkeep is waiting for a slow stop. */
  readonly stopping: ReadonlySet<string>;
  /** The deployments' records, keyed by deployment ID. */
  readonly records: ReadonlyMap<string, DeploymentRecord>;
  readonly damage: DamageFacts;
  /** Whether the volumes of all `containers` are recorded in the agent's state file, `workloads.json`. */
  readonly isSaved: boolean;
}

export interface PassPlan
  extends ContainerPlan, Pick<Observed, "containers" | "desired" | "stopping" | "startupChecks"> {
  /** The per-container plans (`slots`) that are safe to execute now, because they disturb no startup check. */
  readonly upkeep: readonly SlotPlan[];
  /** The plans of the `stopping` deployments. Their work is half done, so nothing is concluded from them. */
  readonly frozen: readonly SlotPlan[];
  /** The deployment updates that are either in their startup check or waiting to start. */
  readonly changes: readonly ChangePlan[];
  /** The items of `changes` whose startup check has not started yet. */
  readonly pendingChanges: readonly ChangePlan[];
  /**
   * The IDs of the deployments whose startup check must be cancelled, because the deployment was removed or has a newer
   * workload.
   */
  readonly cancelledStartupChecks: readonly string[];
  /** Identifies the image pulls that must keep running, because planned containers need their images. */
  readonly pullKeys: readonly string[];
  /** Maps each image that a current or planned container needs to the generation of its deployment. */
  readonly wantedImages: ReadonlyMap<string, number>;
  /**
   * Whether the list of desired deployments is complete, and each of them is usable. If not, the agent cannot tell
   * which images or volumes are unused.
   */
  readonly isAllKnown: boolean;
  /**
   * Whether it is safe to remove unused images, networks and volumes. False during a startup check, which might need
   * them for a rollback, or use them in containers that it created after `containers` was read.
   */
  readonly mayPrune: boolean;
  /** Whether a container waits for something that Podman will soon finish by itself, such as a first health check. */
  readonly isSettling: boolean;
}

export function planPass(deviceId: string, observed: Observed): PassPlan {
  const { containers, damage, desired, isSaved, records, stopping, startupChecks } = observed;
  // Repair damaged containers only once `workloads.json` lists their volumes (`isSaved`). A repair removes a container
  // before it creates the replacement, and in between only that file records the container's anonymous volumes.
  const plan = planContainers(deviceId, desired, containers, records, isSaved ? damage : withoutRepairs(damage));
  const isFrozen = ({ owner }: SlotPlan) => stopping.has(owner.deploymentId);
  const frozen = plan.slots.filter(isFrozen);
  const upkeep = slotsOutside(startupChecks, plan.slots).filter((slot) => !isFrozen(slot));
  const changes = changesOf(plan, startupChecks);
  const pendingChanges = changes.filter(({ deploymentId }) =>
    !startupChecks.has(deploymentId) && !stopping.has(deploymentId)
  );
  const incoming = changes.flatMap((change) => change.incoming);
  const isAllKnown = desired.whole && plan.leftAlone.size === 0;
  return {
    ...plan,
    containers,
    desired,
    startupChecks,
    stopping,
    upkeep,
    frozen,
    changes,
    pendingChanges,
    cancelledStartupChecks: [...startupChecks].filter(([, { change }]) => isUnwanted(change, desired, plan)).map((
      [id],
    ) => id),
    pullKeys: [...upkeep.map(({ key }) => key), ...incoming.map(pullKeyOf)],
    wantedImages: imagesOf([...upkeep, ...frozen, ...incoming]),
    isAllKnown,
    mayPrune: isAllKnown && startupChecks.size === 0 && stopping.size === 0,
    isSettling: upkeep.some((slot) => slot.awaitsOthers || awaitsHealth(slot)) ||
      pendingChanges.some(awaitsContainer) ||
      [...startupChecks.values()].some(({ change }) => mayOutlastChecks(change)),
  };
}

/** Lists each deployment's update: the one already in its startup check, or else the planned one. */
export function changesOf(plan: ContainerPlan, startupChecks: ReadonlyMap<string, StartupCheck>): ChangePlan[] {
  return [...plan.deployments].flatMap(([id, { change }]) => startupChecks.get(id)?.change ?? change ?? []);
}

/**
 * Whether a change's startup check may go on although a health check has failed. The loop must then poll to report that
 * failure, because only the end of a startup check wakes the loop.
 */
function mayOutlastChecks({ incoming, workload }: ChangePlan): boolean {
  return !workload.rollBack && incoming.some(({ wanted }) => wanted.healthCheck !== undefined);
}

/**
 * The container plans that are safe to execute while startup checks run. Leaves out the containers that a startup check
 * is changing. Also postpones the removal of a container while its deployment is in its startup check.
 */
function slotsOutside(startupChecks: ReadonlyMap<string, StartupCheck>, slots: readonly SlotPlan[]): SlotPlan[] {
  const owned = new Set([...startupChecks.values()].flatMap(({ change }) => change.slots.map(({ key }) => key)));
  return slots.filter(({ key, owner, wanted }) => {
    const isLeaving = wanted === undefined && startupChecks.has(owner.deploymentId);
    return !owned.has(key) && !isLeaving;
  });
}

/**
 * Whether an update in its startup check must be cancelled, because its deployment was removed or a newer version has
 * arrived. An update that might be migrating data continues despite a newer version. The plan marks such an update by
 * leaving `record.switching.next` set.
 */
function isUnwanted(checked: ChangePlan, desired: DesiredState, plan: ContainerPlan): boolean {
  if (isRemoved(desired, checked)) return true;
  const { record, revision } = plan.deployments.get(checked.deploymentId) ?? {};
  const isSuperseded = revision !== undefined && revision !== checked.revision;
  return isSuperseded && record?.switching?.next === undefined;
}

function imagesOf(slots: readonly SlotPlan[]): Map<string, number> {
  return new Map(slots.flatMap(({ owner, wanted }) => wanted ? [[wanted.image, owner.generation] as const] : []));
}

/** Whether the container has a health check and is running, but the check has no result yet. */
function awaitsHealth({ state, wanted }: SlotPlan): boolean {
  if (wanted?.healthCheck === undefined || state.kind !== "present") return false;
  const { health, phase } = state.container;
  return phase === "running" && health !== "healthy" && health !== "unhealthy";
}
