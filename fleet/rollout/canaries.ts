/**
 * Chooses a release's canaries, and judges whether each has passed. Pure; times are the broker's.
 *
 * @module
 */
import type { DeviceSpec, DeviceStatus } from "../../contracts/device_resource.ts";
import { ROLLOUT_CANARIES_MAX } from "../../contracts/limits.ts";
import type { Canary, HoldReason } from "../../contracts/rollout.ts";
import { joined } from "../display/format.ts";
import type { DesiredReason } from "../releases/attempt.ts";
import { failureOf } from "../releases/release_counts.ts";

/** How long a canary may defer its upgrade before the release is held, in ms. A busy updater is usually free by then. */
export const CANARY_DEFERRAL_MAX_MS = 600_000;

/** A device as a rollout sees it. */
export interface DeviceView {
  /** The status that it would have if no rollout held it back: `Pending` means that it needs an attempt. */
  readonly status: DeviceStatus;
  readonly hasCanaryLabel: boolean;
  /** Identifies the running agent process, which has been up at least since `sinceMs`. */
  readonly process: { readonly id: number; readonly sinceMs: number } | undefined;
  readonly heartbeatAtMs: number | undefined;
  /** Why the agent is putting off its attempt, such as a full disk. */
  readonly deferral: string | undefined;
  /** Revision of its upgrade status. */
  readonly reportRevision: number | undefined;
}

/** Whether a target can start an upgrade now. A canary that cannot is not chosen, so it blocks nothing. */
export function isAvailable(status: Pick<DeviceStatus, "liveness" | "desiredReason"> | undefined): boolean {
  return status?.liveness === "Online" && status.desiredReason !== "OnHold";
}

/** Also true of a device that is up to date, whose reason does not show its hold. */
function hasHold(status: DeviceStatus | undefined): boolean {
  return status?.conditions?.some(({ type }) => type === "OnHold") ?? false;
}

/** @param candidates The targets that have the canary label; undefined for one that cannot be read */
export function chooseCanaries(candidates: ReadonlyMap<string, DeviceView | undefined>): Canary[] {
  const ids = [...candidates].filter(([, view]) => isAvailable(view?.status) && !hasHold(view?.status)).map(([id]) =>
    id
  );
  return ids.sort().slice(0, ROLLOUT_CANARIES_MAX).map((id) => ({ id }));
}

export interface CanaryVerdict {
  /** With its soak, once that has begun. */
  readonly canary: Canary;
  readonly state: "passed" | "waiting" | HoldReason;
  /** Completes "canary NAME …". */
  readonly problem?: string;
}

/** The verdict on a canary that is no longer a target. */
export function withdrawnCanary(canary: Canary, retired: DeviceSpec["retired"]): CanaryVerdict {
  const how = retired?.replacedBy === undefined ? "was retired" : `was replaced by ${retired.replacedBy}`;
  return { canary, state: "CanaryWithdrawn", problem: retired ? how : "is no longer a target of this release" };
}

export function judgeCanary(canary: Canary, view: DeviceView, soakMs: number): CanaryVerdict {
  const held = (state: HoldReason, problem: string) => ({ canary, state, problem });
  const { status, status: { desiredReason, liveness }, process, heartbeatAtMs = 0 } = view;
  if (desiredReason === "Failed" || desiredReason === "RolledBack" || desiredReason === "Quarantined") {
    const what = { Failed: "failed", RolledBack: "rolled back", Quarantined: "is quarantined" }[desiredReason];
    const { error, reason } = failureOf(status) ?? {};
    return held("CanaryFailed", joined([what, error ?? reason], ": ") ?? what);
  }
  // Whoever holds a device may restart it or switch it off. That says nothing about the version, so its soak starts over.
  if (hasHold(status)) return { canary: { id: canary.id }, state: "CanaryWithdrawn", problem: "is on hold" };
  if (canary.soak !== undefined && process !== undefined && process.id !== canary.soak.process) {
    return held("CanaryRestarted", "restarted its agent after the upgrade");
  }
  if (liveness !== "Online") return held("CanarySilent", "has stopped sending heartbeats");
  if (desiredReason === "UpToDate" && process !== undefined) {
    const { soak = { process: process.id, since: new Date(process.sinceMs).toISOString() } } = canary;
    // Time alone proves nothing: the process must have been heard from after the soak.
    const hasPassed = soakMs === 0 || heartbeatAtMs >= Date.parse(soak.since) + soakMs;
    return { canary: { ...canary, soak }, state: hasPassed ? "passed" : "waiting" };
  }
  const deferred = status.conditions?.find(({ type }) => type === "UpgradeDeferred");
  const isDue = desiredReason === "Pending" || desiredReason === "Upgrading";
  if (isDue && deferred && heartbeatAtMs - Date.parse(deferred.lastTransitionTime) >= CANARY_DEFERRAL_MAX_MS) {
    return held("CanaryDeferred", `keeps deferring its upgrade: ${deferred.reason}`);
  }
  // A starting agent has not asked its updater yet, and only looks incapable.
  const isOnItsWay = status.step !== undefined || ON_ITS_WAY.has(desiredReason);
  return isOnItsWay ? { canary, state: "waiting" } : held("CanaryIncapable", `cannot be upgraded: ${desiredReason}`);
}

const ON_ITS_WAY: ReadonlySet<string | undefined> = new Set<DesiredReason>(["Pending", "Upgrading", "Paused"]);
