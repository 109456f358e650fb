/**
 * The values of `fleetctl wait --for`, which are those of `kubectl wait`.
 *
 * @module
 */
import { InvalidArgumentError } from "commander";
import type { ResourceKind } from "../../contracts/resource.ts";
import { isTerminalRun } from "../../contracts/task_run.ts";
import { CONDITION_REASONS } from "../../fleet/conditions.ts";
import { releaseProgress } from "../../fleet/releases/kind.ts";
import type { ResourceOf } from "../../fleet/resource_store.ts";
import { parsePath, type Path, valueText } from "../render/jsonpath.ts";
import { suggestion } from "../arguments.ts";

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
  /** `blocked`: the goal will not be met unless somebody acts. */
  readonly state: "met" | "waiting" | "blocked";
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

/** @param resource Undefined if it does not exist */
export function judgeGoal(goal: Goal, resource: ResourceOf[ResourceKind] | undefined): Verdict {
  const verdict = (isMet: boolean, text: string, isBlocked = false): Verdict => (
    { state: isMet ? "met" : isBlocked ? "blocked" : "waiting", text }
  );
  if (resource === undefined) return verdict(goal.kind === "delete", "it does not exist");
  if (goal.kind === "create" || goal.kind === "delete") return verdict(goal.kind === "create", "it exists");
  const { metadata: { generation }, status } = resource;
  // Just after an apply, the status still describes the previous spec.
  const isOutdated = status === undefined || (status.observedGeneration ?? generation) < generation;
  const isOfStatus = goal.kind === "condition" || /^\W*status\b|^\W*\.\./.test(goal.path);
  if (isOutdated && isOfStatus) return verdict(false, "the operator has not processed this spec yet");
  const hasEnded = resource.kind === "TaskRun" && resource.status !== undefined && isTerminalRun(resource.status.phase);
  if (goal.kind === "jsonpath") {
    const found = goal.select(resource).map(valueText);
    const isMet = found.length > 0 && found.every((text) => (goal.value ?? text) === text);
    return verdict(isMet, `${goal.path} is ${found.length > 0 ? found.join(" ") : "not set"}`, hasEnded && isOfStatus);
  }
  const found = status?.conditions?.find(({ type }) => type === goal.type);
  const text = found ? `${found.type} is ${found.status}: ${found.message}` : `it has no condition ${goal.type}`;
  const isHeld = resource.kind === "AgentRelease" && goal.type === "Ready" && goal.status === "True" &&
    releaseProgress(resource) === "blocked";
  const stalled = status?.conditions?.find(({ type }) => type === "Stalled");
  if (stalled !== undefined && goal.type === "Ready" && goal.status === "True" && !isHeld) {
    return verdict(false, stalled.message, true);
  }
  // Stalled is there only while it is true.
  const absent = goal.type === "Stalled" ? "False" : undefined;
  return verdict((found?.status ?? absent) === goal.status, text, hasEnded || isHeld);
}
