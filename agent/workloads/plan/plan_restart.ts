/**
 * Decides which containers a requested restart stops, and which of them it starts again at once. Has no side effects.
 *
 * A restart keeps each container unless the request asks for a new one, because users may rely on files outside
 * volumes.
 *
 * @module
 */
import { bounded } from "../../../contracts/core/formats.ts";
import { RESTART_SCHEMA, type RestartAnswer, type RestartTarget } from "../../../contracts/history/restart.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { matchesSpec, specDigests } from "../container_labels.ts";
import type { DeploymentRecord } from "../kept_workloads.ts";
import { withMemoryNote } from "../out_of_memory.ts";
import { runOf } from "./deployment_record.ts";
import { hasEnded, isAwaitedJob, isUnstoppable, type SlotPlan } from "./plan_slots.ts";

export interface Restarted {
  readonly name: string;
  readonly container: EngineContainer;
  /** The container's spec and state. It pins the current image by ID, because the tag might now point elsewhere. */
  readonly slot: SlotPlan;
  /**
   * Whether to kill the container instead of stopping it gracefully. Set for a job that other containers wait for: if
   * it exited with 0 on the stop signal, it would look complete, and they would start too early.
   */
  readonly isKilled: boolean;
  /** True if a dependency of this container is restarted too. The agent then starts this one later, in order. */
  readonly waits: boolean;
}

export interface RestartPlan {
  readonly deploymentId: string;
  readonly containers: readonly Restarted[];
  /** Whether the containers are created again, so that only their volumes stay. */
  readonly recreates: boolean;
}

/** Builds the answer to a restart request that was refused, or whose outcome is unknown. */
export function refusal(reason: NonNullable<RestartAnswer["problem"]>["reason"], message: string): RestartAnswer {
  return { schema: RESTART_SCHEMA, restarted: [], waiting: [], problem: { reason, message: bounded(message) } };
}

/** Refuses a restart during the deployment's update, because the new containers would then fail their startup check. */
export function switchRefusal(deployment: string, records: Iterable<DeploymentRecord>): RestartAnswer | undefined {
  const isSwitching = [...records].some(({ name, switching }) => name === deployment && switching?.next !== undefined);
  return isSwitching
    ? refusal("Busy", `${deployment} is switching to another workload; try again afterwards`)
    : undefined;
}

/**
 * Plans a requested restart, or returns a refusal if no container can be restarted.
 *
 * @param slots The spec and current state of each container of the active deployments
 */
export function planRestart(
  target: RestartTarget,
  slots: readonly SlotPlan[],
): RestartPlan | RestartAnswer {
  const { container, deployment, recreate = false } = target;
  const own = slots.filter(({ owner, wanted }) => owner.deployment === deployment && wanted !== undefined);
  const [first] = own;
  if (first === undefined) {
    const paths = slots.flatMap(({ owner, wanted }) => wanted ? [`${owner.deployment}/${owner.container}`] : []);
    return refusal("NotFound", `it runs no deployment ${deployment}; it has ${paths.join(", ") || "no containers"}`);
  }
  const named = own.filter(({ owner }) => container === undefined || owner.container === container);
  if (named.length === 0) {
    const names = own.map(({ owner }) => owner.container).join(", ");
    return refusal("NotFound", `${deployment} has no container ${container} there, only ${names}`);
  }
  const judged = named.map((slot) => ({ slot, obstacle: obstacleOf(slot, target) }));
  const chosen = judged.filter(({ obstacle }) => obstacle === undefined).map(({ slot }) => slot);
  if (chosen.length === 0) {
    return refusal("Busy", judged.map(({ obstacle, slot }) => `${slot.owner.container} ${obstacle}`).join("; "));
  }
  const names = new Set(chosen.map(({ owner }) => owner.container));
  const workload = own.flatMap(({ wanted }) => wanted ?? []);
  const containers = chosen.flatMap((slot): Restarted[] => {
    const { owner: { container: name }, state, wanted } = slot;
    if (state.kind !== "present") return [];
    const { container } = state;
    const waits = wanted?.dependsOn?.some((dependency) => names.has(dependency.name)) ?? false;
    const isKilled = isAwaitedJob(name, workload);
    return [{ name, container, slot: { ...slot, imageId: container.imageId }, isKilled, waits }];
  });
  return { deploymentId: first.owner.deploymentId, containers, recreates: recreate };
}

/** Returns why a container cannot be restarted now, or undefined if it can be. */
function obstacleOf({ awaitsOthers, owner, state, wanted }: SlotPlan, target: RestartTarget): string | undefined {
  // An empty ID stands for a run-once container (a job) that the agent removed during a repair.
  if (state.kind !== "present" || wanted === undefined || state.container.id === "") {
    return "is missing or under repair";
  }
  const { container } = state;
  if (awaitsOthers) return "is waiting for its dependencies";
  if (isUnstoppable(container) && container.state !== "paused") return `is ${container.state}`;
  // A finished job, such as a database migration, runs again only if the request names it. Restarting the whole
  // application must not repeat it.
  const isNamed = target.container !== undefined;
  if (!isNamed && hasEnded(container, wanted)) return "is a job that has ended; name it to run it again";
  // Recreating a container needs its exact spec. If an earlier agent did not save that spec, `wanted` is only a guess.
  const isRecorded = matchesSpec(owner, specDigests(wanted), owner.generation);
  return target.recreate && !isRecorded ? "cannot be created again, because its workload was not recorded" : undefined;
}

/**
 * Describes how a container has failed since its restart, if it has. A job that finished with code 0 has not failed.
 */
export function exitOf(restarted: Restarted, container: EngineContainer): string | undefined {
  const { name, slot: { wanted }, waits } = restarted;
  const { exitCode, phase, restarts = 0, startedAtS, state } = container;
  const isStillWaiting = waits && (startedAtS === 0 || runOf(container) === runOf(restarted.container));
  if (isStillWaiting) return undefined;
  // A restart count of 0 is not enough: the container must also be up. While the agent stops a crash-looping container,
  // Podman may reset the count, and report the state `initialized` or `stopping`.
  const isUp = phase === "running" || state === "paused";
  if (isUp && restarts === 0) return undefined;
  if (wanted !== undefined && hasEnded(container, wanted) && exitCode === 0) return undefined;
  // Mention the exit code only while the container is stopped, because Podman resets it on a restart.
  const code = exitCode > 0 && phase === "exited" ? ` with code ${exitCode}` : "";
  return withMemoryNote(`${name} does not stay up: it exited${code} right after starting`, container, wanted);
}
