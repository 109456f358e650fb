/**
 * Judges one device's attempt to install a change, including the *soak*: the time for which the device must then run
 * the change without a restart.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Canary } from "../../contracts/rollouts/rollout_record.ts";
import { hasFailedByChange, isOffAsUsual, type Process, type Target } from "./target.ts";

/** Default length of the soak, in heartbeats. A single heartbeat could have been sent right after the change. */
const SOAK_DEFAULT_HEARTBEATS = 2;
/** How long an attempt may stand still before the rollout stops counting on it, in ms: longer than a slow download. */
export const LATE_AFTER_MS = 3_600_000;

/**
 * The default soak, in ms: two heartbeat intervals less half an interval, so that jitter does not add a heartbeat. A
 * heartbeat also counts as overdue after this time.
 */
export function defaultSoakMs(heartbeatIntervalMs: number): number {
  return (SOAK_DEFAULT_HEARTBEATS - 0.5) * heartbeatIntervalMs;
}

type Soak = NonNullable<Canary["soak"]>;

/**
 * The result of an attempt so far.
 *
 * * `underWay`, `paused`: no result yet. An attempt is paused while its device is offline, or fails in an outage.
 * * `failed`, `restarted`: the attempt has failed. `restarted` means that the process restarted during the soak.
 * * `rebooted`: the device keeps rebooting. That counts as a failure until it has stayed up for a whole soak.
 * * `inconclusive`, `withdrawn`: the attempt says nothing about the change. A withdrawn device is on hold, or no longer
 *   a target.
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
  /** The state of the soak, which the rollout's record stores for the next step. */
  readonly soak?: Soak | undefined;
}

export interface SoakFacts {
  readonly nowMs: number;
  readonly soakMs: number;
  /** Whether devices crash with and without the change alike. */
  readonly isOutage: boolean;
}

/**
 * Works out the result of a device's attempt so far, and the new state of its soak.
 *
 * @param stored The soak, if it has begun
 */
export function judgeAttempt(target: Target | undefined, stored: Soak | undefined, facts: SoakFacts): Attempt {
  // A device that is no target any more loses its containers, so its soak starts over if it becomes one again.
  if (target === undefined) return { result: "withdrawn", soak: stored && { ...stored, order: "withdrawn" } };
  const { fault, heartbeatAtMs, prior, process, stage } = target;
  if (stage === "failed") {
    if (facts.isOutage && hasFailedByChange(target)) return { result: "paused" };
    return fault === "device" || prior === "failing" ? { result: "inconclusive" } : { result: "failed", soak: stored };
  }
  // Whoever puts a device on hold may restart it or switch it off, so its soak starts over.
  if (target.isOnHold) return { result: "withdrawn" };

  const runs = stage === "done" && process !== undefined;
  let soak = runs ? continueSoak(stored, process, facts.nowMs) : undefined;
  if (runs && soak === undefined) {
    // A restart remains the attempt's result, even if the device goes offline afterwards.
    if (prior !== "failing") return { result: "restarted", soak: stored };
    soak = continueSoak(undefined, process, facts.nowMs);
  }
  if (!target.isOnline) return { result: "paused", soak: stored && pauseSoak(stored, heartbeatAtMs ?? facts.nowMs) };
  if (soak === undefined) return { result: "underWay", soak: stored };
  // Time alone proves nothing: the process must have been heard from after the soak.
  const hasPassed = facts.soakMs === 0 || (heartbeatAtMs ?? 0) >= Date.parse(soak.since) + facts.soakMs;
  if (hasPassed) return { result: "passed", soak };
  // A power cut or a system upgrade may reboot any device, but a change that crashes the machine does so again.
  return { result: (soak.reboots ?? 0) > 1 ? "rebooted" : "underWay", soak };
}

/**
 * Whether an attempt has made no progress for an hour. A device is not late while it soaks, however long the soak is,
 * or while it is switched off at its usual hours.
 */
export function isLate(target: Target, nowMs: number): boolean {
  const { isOnline, silentSinceMs, stage, toldAtMs } = target;
  if ((isOnline && stage === "done") || isOffAsUsual(target, nowMs)) return false;
  // A device that installed the change before a retry was not sent it again, and so has no `toldAtMs`.
  return nowMs - (toldAtMs ?? silentSinceMs ?? nowMs) >= LATE_AFTER_MS;
}

function pauseSoak(soak: Soak, atMs: number): Soak {
  return { pausedAt: new Date(Math.max(atMs, Date.parse(soak.since))).toISOString(), ...soak };
}

/**
 * Starts, continues or resumes the soak of a process. Returns undefined if the process has restarted, except after a
 * reboot: containers come back some time after a boot, so the soak only starts over.
 *
 * A restart is missed if no operator saw the earlier process, but the new process must still last the whole soak.
 */
function continueSoak(soak: Soak | undefined, process: Process, nowMs: number): Soak | undefined {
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
