/**
 * The result of one device's attempt, and its soak.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Canary } from "../../contracts/rollouts/rollout_record.ts";
import { hasFailedByChange, isOffAsUsual, type Process, type Target } from "./target.ts";

/** Default soak, in heartbeats after the change: one could have been sent at the very start. */
const SOAK_DEFAULT_HEARTBEATS = 2;
/** How long an attempt may stand still before the rollout stops counting on it, in ms: longer than a slow download. */
export const LATE_AFTER_MS = 3_600_000;

/** Half an interval less, so that jitter does not add a heartbeat. It is also how late a heartbeat may be. */
export function defaultSoakMs(heartbeatIntervalMs: number): number {
  return (SOAK_DEFAULT_HEARTBEATS - 0.5) * heartbeatIntervalMs;
}

type Soak = NonNullable<Canary["soak"]>;

/**
 * * `underWay`, `paused`: no result yet. An attempt is paused while its device is offline, or fails in an outage.
 * * `failed`, `restarted`: the attempt has failed, the second during the soak.
 * * `rebooted`: the device keeps rebooting. That counts as a failure until it has stayed up for a whole soak.
 * * `inconclusive`, `withdrawn`: it says nothing about the change. A withdrawn device is on hold, or no target any more.
 */
export type Result =
  | "underWay"
  | "paused"
  | "passed"
  | "failed"
  | "restarted"
  | "rebooted"
  | "inconclusive"
  | "withdrawn";

export interface Attempt {
  readonly result: Result;
  /** What the record keeps of it for the next step. */
  readonly soak?: Soak | undefined;
}

export interface SoakFacts {
  readonly nowMs: number;
  readonly soakMs: number;
  /** Whether devices crash with and without the change alike. */
  readonly isOutage: boolean;
}

/** @param stored The soak, if it has begun */
export function judgeAttempt(target: Target | undefined, stored: Soak | undefined, facts: SoakFacts): Attempt {
  // A device that is no target any more loses its containers, so its soak starts over if it becomes one again.
  if (target === undefined) return { result: "withdrawn", soak: stored && { ...stored, order: "withdrawn" } };
  const { fault, heartbeatAtMs, prior, process, stage } = target;
  if (stage === "failed") {
    if (facts.isOutage && hasFailedByChange(target)) return { result: "paused" };
    return fault === "device" || prior === "failing" ? { result: "inconclusive" } : { result: "failed", soak: stored };
  }
  // Whoever holds a device may restart it or switch it off, so its soak starts over.
  if (target.isOnHold) return { result: "withdrawn" };

  const runs = stage === "done" && process !== undefined;
  let soak = runs ? continuedSoak(stored, process, facts.nowMs) : undefined;
  if (runs && soak === undefined) {
    // A restart remains the attempt's result, even if the device goes offline afterwards.
    if (prior !== "failing") return { result: "restarted", soak: stored };
    soak = continuedSoak(undefined, process, facts.nowMs);
  }
  if (!target.isOnline) return { result: "paused", soak: stored && pausedAt(stored, heartbeatAtMs ?? facts.nowMs) };
  if (soak === undefined) return { result: "underWay", soak: stored };
  // Time alone proves nothing: the process must have been heard from after the soak.
  const hasPassed = facts.soakMs === 0 || (heartbeatAtMs ?? 0) >= Date.parse(soak.since) + facts.soakMs;
  if (hasPassed) return { result: "passed", soak };
  // A power cut or a system upgrade may reboot any device, but a change that crashes the machine does so again.
  return { result: (soak.reboots ?? 0) > 1 ? "rebooted" : "underWay", soak };
}

/**
 * Whether nothing has happened to an attempt for an hour. A soak may be as long as the spec says, and a device may be off
 * for as long as it usually is.
 */
export function isLate(target: Target, nowMs: number): boolean {
  const { isOnline, silentSinceMs, stage, toldAtMs } = target;
  if ((isOnline && stage === "done") || isOffAsUsual(target, nowMs)) return false;
  // A device that took the change before a retry has not been told again.
  return nowMs - (toldAtMs ?? silentSinceMs ?? nowMs) >= LATE_AFTER_MS;
}

function pausedAt(soak: Soak, atMs: number): Soak {
  return { pausedAt: new Date(Math.max(atMs, Date.parse(soak.since))).toISOString(), ...soak };
}

/**
 * Undefined if the process has restarted. After a reboot that only starts the soak over: containers come back later.
 * A restart is missed if no operator saw the process before it, but the restarted process must still last the whole soak.
 */
function continuedSoak(soak: Soak | undefined, process: Process, nowMs: number): Soak | undefined {
  const { boot, id, order, sinceMs } = process;
  const fresh = defined({ process: id, since: new Date(sinceMs).toISOString(), boot, order });
  if (soak === undefined || (soak.order ?? order) !== order) return fresh;
  const { reboots = 0 } = soak;
  if (soak.boot !== undefined && boot !== undefined && boot !== soak.boot) return { ...fresh, reboots: reboots + 1 };
  if (id !== soak.process) return reboots > 0 ? { ...fresh, reboots } : undefined;
  const { pausedAt, ...running } = soak;
  if (pausedAt === undefined) return soak;
  const soakedMs = Date.parse(pausedAt) - Date.parse(soak.since);
  return { ...running, since: new Date(nowMs - soakedMs).toISOString() };
}
