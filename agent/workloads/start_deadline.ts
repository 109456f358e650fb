/**
 * Keeps a change from starting after its window has closed. The operator writes the window's end into the entry, so the
 * agent needs no calendar. Pure.
 *
 * @module
 */
import type { DeploymentView } from "./deployment_view.ts";
import type { HeldEntry } from "./desired_state.ts";
import type { DeploymentRecord } from "./kept_workloads.ts";
import type { ChangePlan } from "./plan_change.ts";

/** The device's own rollback, a switch that has begun, and a fix for containers that fail are never too late. */
export function hasMissedWindow(
  change: ChangePlan,
  entry: HeldEntry | undefined,
  record: DeploymentRecord | undefined,
  serverNowMs: number,
): boolean {
  if (entry?.startBy === undefined || change.isGoingBack || change.isResumed) return false;
  return record?.current?.wasHealthy !== false && serverNowMs >= Date.parse(entry.startBy);
}

/** The status of a change that is too late. A failure of an earlier try stays in view. */
export function missedView(view: DeploymentView, missed: string | undefined): DeploymentView {
  if (missed === undefined || view.phase === "failed") return view;
  // The old containers serve until the next window, which may be a week away.
  const containers = view.containers.map((one) =>
    one.state === "pending" && one.startedAt !== undefined ? { ...one, state: "running" as const } : one
  );
  return { ...view, phase: "pending", reason: "WaitingForWindow", missed, containers };
}
