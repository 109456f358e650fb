/**
 * Decides whether a container's exit is routine, and so is no crash. Queue workers commonly exit with code 0 at a time
 * limit, and rely on their restart policy. This module has no side effects.
 *
 * A routine exit counts in the container's `restarts`, but the deployment stays `ready` while the health check starts
 * again. A soak whose time is up meanwhile waits for that check, and another exit before the check has passed is a
 * crash. So is an exit whose code is missing from Podman's events.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import type { EngineContainer } from "../../podman/port.ts";
import { hasEnded, hasSucceeded } from "./plan_slots.ts";

/** The shortest run that can end in a routine exit, in s. */
export const ROUTINE_RUN_MIN_S = 60;

/** One run of a container, as the agent has seen it. */
interface SeenRun {
  /** The container at a listing during that run. */
  readonly container: EngineContainer;
  readonly hasPassedCheck: boolean;
}

/**
 * Whether a run has ended in a routine exit, and the container has had no other exit since.
 *
 * @param now The container at the latest listing
 * @param containers All containers of its workload
 */
export function isRoutineExit(
  run: SeenRun,
  now: EngineContainer,
  wanted: WorkloadContainer,
  containers: readonly WorkloadContainer[],
): boolean {
  if (hasEnded(now, wanted) || isServer(wanted, containers)) return false;
  if (wanted.healthCheck !== undefined && !run.hasPassedCheck) return false;
  return hasExitedOnceWithZero(run.container, now) && runLengthS(run.container, now) >= ROUTINE_RUN_MIN_S;
}

/**
 * How long the run in `before` has lasted, in s. The result errs upwards, because Podman records a start a little late
 * and rounds its times down. Otherwise `sleep 60` would sometimes seem to last 59 seconds.
 */
export function runLengthS(before: EngineContainer, now: EngineContainer): number {
  return Math.max(now.startedAtS, now.exitedAtS + 1) - before.startedAtS;
}

/** Whether a container may have clients, which each of its exits would interrupt. */
function isServer(wanted: WorkloadContainer, containers: readonly WorkloadContainer[]): boolean {
  const { name, networkMode, ports = [] } = wanted;
  if (ports.length > 0 || networkMode === "host") return true;
  return containers.flatMap(({ dependsOn = [] }) => dependsOn).some((dependency) => dependency.name === name);
}

function hasExitedOnceWithZero(before: EngineContainer, now: EngineContainer): boolean {
  // A listing can fall between the exit and Podman's restart.
  if (now.startedAtS === before.startedAtS) return hasSucceeded(now);
  const isNextRun = now.phase === "running" && now.restarts === (before.restarts ?? 0) + 1;
  return isNextRun && now.previousExitCode === 0;
}
