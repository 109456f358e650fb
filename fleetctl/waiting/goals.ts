/**
 * The goals of a wait, and whether a resource meets one, judged by that resource alone.
 *
 * @module
 */
import { InvalidArgumentError } from "commander";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { isTerminalRun } from "../../contracts/tasks/task_run.ts";
import { CONDITION_REASONS } from "../../fleet/resources/conditions.ts";
import { deploymentState } from "../../fleet/deployments/kind.ts";
import { isStaged, offlineTargetsText } from "../../fleet/kinds/staged.ts";
import { releaseProgress } from "../../fleet/releases/kind.ts";
import type { ResourceOf } from "../../fleet/ports/resource_store.ts";
import { suggestion } from "../arguments.ts";
import { parsePath, type Path, valueText } from "../render/jsonpath.ts";

export type Resource = ResourceOf[ResourceKind];

/** A value of `fleetctl wait --for`. They are those of `kubectl wait`. */
export type Goal =
  | { readonly kind: "create" }
  | { readonly kind: "delete" }
  | { readonly kind: "condition"; readonly type: string; readonly status: string }
  | {
    readonly kind: "jsonpath";
    readonly path: string;
    readonly select: Path;
    readonly value: string | undefined;
  };

export interface Verdict {
  /**
   * Whether the goal of `fleetctl wait` is met. `blocked` means that it will not be met unless somebody acts, `outdated`
   * that the status does not cover the awaited change yet, and `replaced` that this change is gone. `stale` is like
   * `outdated`, but can end without a new status.
   */
  readonly state: "met" | "waiting" | "outdated" | "stale" | "blocked" | "replaced";
  readonly text: string;
}

export function parseGoal(text: string): Goal {
  const kind = text.toLowerCase();
  if (kind === "create" || kind === "delete") return { kind };
  const [, type, status = "True"] = /^condition=([^=]+)(?:=(.*))?$/.exec(text) ?? [];
  if (type !== undefined) {
    return {
      kind: "condition",
      type: among(Object.keys(CONDITION_REASONS), type),
      status: among(["True", "False", "Unknown"], status),
    };
  }
  const [, braced, bare, value] = /^jsonpath=(?:'?\{(.+?)\}'?|(\.[^=]+))(?:=["']?(.+?)["']?)?$/.exec(text) ?? [];
  const path = braced ?? bare;
  if (path !== undefined) return { kind: "jsonpath", path, select: parsePath(path), value };
  throw new InvalidArgumentError("Expected condition=TYPE[=STATUS], jsonpath={PATH}[=VALUE], create or delete.");
}

function among(names: readonly string[], given: string): string {
  const name = names.find((known) => known.toLowerCase() === given.toLowerCase());
  if (name !== undefined) return name;
  throw new InvalidArgumentError(`Expected one of ${names.join(", ")}${suggestion(given, names) || "."}`);
}

export function isStatusGoal(goal: Goal): boolean {
  return goal.kind === "condition" || (goal.kind === "jsonpath" && /^\W*status\b|^\W*\.\./.test(goal.path));
}

export function isReadyGoal(goal: Goal): boolean {
  return goal.kind === "condition" && goal.type === "Ready" && goal.status === "True";
}

/** Whether a resource's status is missing or describes a previous spec, as it does just after an apply. */
export function isOutdated({ metadata: { generation }, status }: Resource): boolean {
  return status === undefined || (status.observedGeneration ?? generation) < generation;
}

/**
 * Whether a release or deployment cannot become ready unless somebody acts. Devices retry a deployment, so failures
 * alone do not block one.
 */
function isBlocked(resource: Resource): boolean {
  if (resource.kind === "AgentRelease") return releaseProgress(resource) === "blocked";
  return resource.kind === "FleetDeployment" &&
    ["Held", "Paused", "RemovalPending"].includes(deploymentState(resource));
}

/**
 * Decides whether a resource meets a goal, may still meet it, or is blocked.
 *
 * @param resource Undefined if it does not exist
 */
export function judgeGoal(goal: Goal, resource: Resource | undefined): Verdict {
  const verdict = (isMet: boolean, text: string, isFinal = false): Verdict => (
    { state: isMet ? "met" : isFinal ? "blocked" : "waiting", text }
  );
  if (resource === undefined) return verdict(goal.kind === "delete", "it does not exist");
  if (goal.kind === "create" || goal.kind === "delete") return verdict(goal.kind === "create", "it exists");
  const { status } = resource;
  const isOfStatus = isStatusGoal(goal);
  if (isOutdated(resource) && isOfStatus) return verdict(false, "the operator has not processed this spec yet");
  const hasEnded = resource.kind === "TaskRun" && resource.status !== undefined && isTerminalRun(resource.status.phase);
  if (goal.kind === "jsonpath") {
    const found = goal.select(resource).map(valueText);
    const isMet = found.length > 0 && found.every((text) => (goal.value ?? text) === text);
    return verdict(isMet, `${goal.path} is ${found.length > 0 ? found.join(" ") : "not set"}`, hasEnded && isOfStatus);
  }
  const left = isReadyGoal(goal) ? unawaitedText(resource) : undefined;
  if (left !== undefined) return verdict(true, left);
  const found = status?.conditions?.find(({ type }) => type === goal.type);
  const text = found ? `${found.type} is ${found.status}: ${found.message}` : `it has no condition ${goal.type}`;
  const isRolloutBlocked = isReadyGoal(goal) && isBlocked(resource);
  const stalled = status?.conditions?.find(({ type }) => type === "Stalled");
  if (stalled !== undefined && isReadyGoal(goal) && !isRolloutBlocked) {
    return verdict(false, stalled.message, true);
  }
  // The `Stalled` condition exists only while it is true, so its absence counts as `False`.
  const absent = goal.type === "Stalled" ? "False" : undefined;
  return verdict((found?.status ?? absent) === goal.status, text, hasEnded || isRolloutBlocked);
}

export function unawaitedText(resource: Resource | undefined): string | undefined {
  return resource && isStaged(resource) ? offlineTargetsText(resource) : undefined;
}
