/**
 * Decides what one pass of the loop may touch, download, cancel and prune. Pure.
 *
 * `plan_containers.ts` finds the steps that each container needs. This file adds the two things that limit a pass: a
 * trial in the background owns its containers, and nothing is pruned unless everything that could need it is known.
 *
 * @module
 */
import type { ContainerHealth, EngineContainer } from "../../podman/port.ts";
import { successorName } from "../container_labels.ts";
import type { DesiredState } from "../desired_state.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import { awaitsContainer, type ChangePlan, pullKeyOf } from "./plan_change.ts";
import { type ContainerPlan, isRemoved, planContainers, type Problem } from "./plan_containers.ts";
import { type DamageFacts, type SlotPlan, withoutRepairs } from "./plan_slots.ts";

/** A change whose new containers are being verified in the background. */
export interface Trial {
  readonly change: ChangePlan;
  /**
   * Why each container failed in the previous try of this change, by slot key. The status keeps showing these failures
   * until this try has ended with the new or the old workload running.
   */
  readonly failures: ReadonlyMap<string, Problem | null>;
}

/** What a pass has observed. */
export interface Observed {
  readonly desired: DesiredState;
  /** Every container that may be the agent's. */
  readonly containers: readonly EngineContainer[];
  /** By deployment ID: the trials that ran when the listing began. The listing may be stale for their containers. */
  readonly trials: ReadonlyMap<string, Trial>;
  /** The deployments' records, keyed by deployment ID. */
  readonly records: ReadonlyMap<string, DeploymentRecord>;
  readonly damage: DamageFacts;
  /** Whether `workloads.json` names the volumes of all these containers. */
  readonly isSaved: boolean;
}

export interface PassPlan extends ContainerPlan, Pick<Observed, "containers" | "desired" | "trials"> {
  /** The container plans in `slots` that this pass may execute: those that no running trial affects. */
  readonly upkeep: readonly SlotPlan[];
  /** The changes that are on trial or still to come. */
  readonly changes: readonly ChangePlan[];
  /** The `changes` that are still to come. */
  readonly pendingChanges: readonly ChangePlan[];
  /** The IDs of the deployments whose trial is no longer desired. */
  readonly cancelledTrials: readonly string[];
  /** The keys of the image pulls that the planned containers still need, and that must not be cancelled. */
  readonly pullKeys: readonly string[];
  /** The images of the upkeep and of the changes, each with its deployment's generation. */
  readonly wantedImages: ReadonlyMap<string, number>;
  /** Whether every desired workload is known. An entry that is missing or unusable may want any image or volume. */
  readonly isAllKnown: boolean;
  /**
   * Whether unused images, networks and volumes may be removed. False during a trial, which may need them for a
   * rollback, or use them in containers that the listing lacks.
   */
  readonly mayPrune: boolean;
  /** Whether a container waits for something that Podman will soon finish by itself, such as a first health check. */
  readonly isSettling: boolean;
}

export function planPass(deviceId: string, observed: Observed): PassPlan {
  const { containers, damage, desired, isSaved, records, trials } = observed;
  // Damaged containers are repaired only if `workloads.json` is saved. A repair removes a container before it creates
  // the replacement, and in between only that file records the container's anonymous volumes.
  const plan = planContainers(deviceId, desired, containers, records, isSaved ? damage : withoutRepairs(damage));
  const upkeep = slotsOutside(trials, plan.slots);
  const changes = changesOf(plan, trials);
  const pendingChanges = changes.filter(({ deploymentId }) => !trials.has(deploymentId));
  const incoming = changes.flatMap((change) => change.incoming);
  const isAllKnown = desired.whole && plan.leftAlone.size === 0;
  return {
    ...plan,
    containers,
    desired,
    trials,
    upkeep,
    changes,
    pendingChanges,
    cancelledTrials: [...trials].filter(([, { change }]) => isUnwanted(change, desired, plan)).map(([id]) => id),
    pullKeys: [...upkeep.map(({ key }) => key), ...incoming.map(pullKeyOf)],
    wantedImages: imagesOf([...upkeep, ...incoming]),
    isAllKnown,
    mayPrune: isAllKnown && trials.size === 0,
    isSettling: upkeep.some((slot) => slot.awaitsOthers || awaitsHealth(slot)) ||
      pendingChanges.some(awaitsContainer) ||
      changes.some((change) => awaitsFirstChecks(change, containers)),
  };
}

/** The changes that are on trial or still to come. */
export function changesOf(plan: ContainerPlan, trials: ReadonlyMap<string, Trial>): ChangePlan[] {
  return [...plan.deployments].flatMap(([id, { change }]) => trials.get(id)?.change ?? change ?? []);
}

/** The names of the new containers of a change that are running with this result of their health check. */
export function successorsWith(
  health: ContainerHealth,
  { incoming }: ChangePlan,
  listed: readonly EngineContainer[],
): string[] {
  const found = new Set(
    listed.filter((one) => one.phase === "running" && one.health === health).map(({ name }) => name),
  );
  return incoming.filter(({ owner, wanted }) => wanted.healthCheck && found.has(successorName(owner)))
    .map(({ wanted }) => wanted.name);
}

/**
 * Whether a change that may be migrating data has new containers without a health check result yet. A failed check does
 * not end such a trial or wake the loop, so the loop must poll to report the result.
 */
function awaitsFirstChecks(change: ChangePlan, listed: readonly EngineContainer[]): boolean {
  return change.workload.awaitsMigration === true && successorsWith("starting", change, listed).length > 0;
}

/**
 * The container plans that are safe to execute while trials run. It leaves out the containers that a trial is changing,
 * and those that are to be removed from a deployment on trial.
 */
function slotsOutside(trials: ReadonlyMap<string, Trial>, slots: readonly SlotPlan[]): SlotPlan[] {
  const owned = new Set([...trials.values()].flatMap(({ change }) => change.slots.map(({ key }) => key)));
  return slots.filter(({ key, owner, wanted }) => {
    const isLeaving = wanted === undefined && trials.has(owner.deploymentId);
    return !owned.has(key) && !isLeaving;
  });
}

/**
 * Whether a trial must be cancelled, because its deployment was removed or a newer workload has arrived. A trial that
 * may be migrating data keeps `switching.next` in its record, and is not cancelled for a newer workload.
 */
function isUnwanted(onTrial: ChangePlan, desired: DesiredState, plan: ContainerPlan): boolean {
  if (isRemoved(desired, onTrial.deploymentId)) return true;
  const { record, revision } = plan.deployments.get(onTrial.deploymentId) ?? {};
  const isSuperseded = revision !== undefined && revision !== onTrial.revision;
  return isSuperseded && record?.switching?.next === undefined;
}

function imagesOf(slots: readonly SlotPlan[]): Map<string, number> {
  return new Map(slots.flatMap(({ owner, wanted }) => wanted ? [[wanted.image, owner.generation] as const] : []));
}

/** Whether a slot is only waiting for its container's first health check result. */
function awaitsHealth({ state, wanted }: SlotPlan): boolean {
  if (wanted?.healthCheck === undefined || state.kind !== "present") return false;
  const { health, phase } = state.container;
  return phase === "running" && health !== "healthy" && health !== "unhealthy";
}
