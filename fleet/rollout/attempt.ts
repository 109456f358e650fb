/**
 * Judges one device's attempt to install a change. The attempt includes a period, the *soak*, during which the device
 * must run the change without a restart.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Canary } from "../../contracts/rollouts/rollout_record.ts";
import { isExcusedByOutage } from "./crashes.ts";
import { isExpectedBack, type Process, type Target } from "./target.ts";

/** How long a device can go without progress before it counts as late, in ms. This allows for a slow download. */
export const LATE_AFTER_MS = 3_600_000;

/** How long a device can go without a heartbeat before it is overdue, in ms. */
export function overdueAfterMs(heartbeatIntervalMs: number): number {
  return 1.5 * heartbeatIntervalMs;
}

type Soak = NonNullable<Canary["soak"]>;

/**
 * The result so far of one device's attempt to install a change and run it through its soak.
 *
 * * `underWay`: there is no result yet.
 * * `paused`: the device is offline, or is failing during a general outage.
 * * `failed`: the change failed on the device.
 * * `restarted`: the process restarted during the soak, which is a failure.
 * * `rebooted`: the device keeps rebooting. This is a failure until it stays up for a whole soak.
 * * `inconclusive`: the device failed, but that says nothing about the change.
 * * `withdrawn`: the device was put on hold, or is no longer a target.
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
  /** The device's progress through its soak. The rollout saves it for the next evaluation. */
  readonly soak?: Soak | undefined;
}

export interface SoakFacts {
  readonly nowMs: number;
  readonly soakMs: number;
  /** The start of a present, general outage, in which devices crash whether or not they have the change. */
  readonly outageSinceMs?: number | undefined;
}

/**
 * Judges a device's attempt to install a change, and updates its progress through the soak that follows.
 *
 * @param stored The saved progress. Undefined if the soak has not begun
 */
export function judgeAttempt(target: Target | undefined, stored: Soak | undefined, facts: SoakFacts): Attempt {
  // A device loses its containers when it stops being a target. If it is targeted again, its soak must start over.
  if (target === undefined) return { result: "withdrawn", soak: stored && { ...stored, order: "withdrawn" } };
  const { fault, heartbeatAtMs, prior, process, stage } = target;
  if (stage === "failed") {
    if (isExcusedByOutage(target, facts.outageSinceMs)) return { result: "paused" };
    return fault === "device" || prior === "failing" ? { result: "inconclusive" } : { result: "failed", soak: stored };
  }
  // A person who puts a device on hold might restart it or switch it off. So discard its progress in the soak.
  if (target.isOnHold) return { result: "withdrawn" };

  const runs = stage === "done" && process !== undefined;
  let soak = runs ? continueSoak(stored, process, facts.nowMs) : undefined;
  if (runs && soak === undefined) {
    // The agent or a container has restarted during the soak. Report that before checking whether the device is
    // offline, which would hide the failure.
    if (prior !== "failing") return { result: "restarted", soak: stored };
    soak = continueSoak(undefined, process, facts.nowMs);
  }
  if (!target.isOnline) return { result: "paused", soak: stored && pauseSoak(stored, heartbeatAtMs ?? facts.nowMs) };
  if (soak === undefined) return { result: "underWay", soak: stored };
  if (facts.soakMs === 0) return { result: "passed", soak };
  // To pass, the device must send a heartbeat after its soak ends. Elapsed time alone does not show that it is
  // still alive.
  const hasLasted = (heartbeatAtMs ?? 0) >= Date.parse(soak.since) + facts.soakMs;
  if (hasLasted) return finishSoak(soak, process?.comingBack ?? []);
  // Tolerate one reboot, because a power cut or a system upgrade can reboot any device. A change that crashes the
  // machine will cause a second one.
  return { result: (soak.reboots ?? 0) > 1 ? "rebooted" : "underWay", soak };
}

/**
 * Ends a soak whose time is up, once each container that was then starting again has been seen up.
 *
 * A soak waits only once, and a later exit adds no container to the wait. With several workers or several canaries,
 * there might never be a moment at which all containers are up.
 */
function finishSoak(soak: Soak, comingBack: readonly string[]): Attempt {
  if (soak.awaited === undefined && comingBack.length === 0) return { result: "passed", soak };
  const awaited = (soak.awaited ?? comingBack).filter((name) => comingBack.includes(name));
  return { result: awaited.length === 0 ? "passed" : "underWay", soak: { ...soak, awaited } };
}

/**
 * Whether a device has made no progress with a change for an hour. Two cases never count as late: the device is online
 * and already runs the change, or it is offline but expected back.
 */
export function isLate(target: Target, nowMs: number): boolean {
  const { isOnline, silentSinceMs, stage, toldAtMs } = target;
  if ((isOnline && stage === "done") || isExpectedBack(target, nowMs)) return false;
  // Count from when the device was sent the change, or last made progress with it (`toldAtMs`). That time can be
  // missing, because a retry of the rollout skips devices that already have the change. Then count from when the device
  // fell silent.
  return nowMs - (toldAtMs ?? silentSinceMs ?? nowMs) >= LATE_AFTER_MS;
}

function pauseSoak(soak: Soak, atMs: number): Soak {
  return { pausedAt: new Date(Math.max(atMs, Date.parse(soak.since))).toISOString(), ...soak };
}

/**
 * Updates a device's soak, the time during which the new process must run without restarting. Returns undefined if the
 * process has restarted.
 *
 * A reboot makes the soak start over instead. So does a restart after a reboot, because containers take a while to come
 * back. An excused exit also makes it start over, but forgives no reboot or restart.
 *
 * A restart goes unnoticed if it happens before the operator first sees the process. The restarted process must still
 * last a full soak.
 */
function continueSoak(soak: Soak | undefined, process: Process, nowMs: number): Soak | undefined {
  const { boot, excusedExit, id, order, sinceMs } = process;
  const fresh = defined({ process: id, since: new Date(sinceMs).toISOString(), boot, order, excusedExit });
  if (soak === undefined || (soak.order ?? order) !== order) return fresh;
  const { reboots = 0 } = soak;
  if (soak.boot !== undefined && boot !== undefined && boot !== soak.boot) return { ...fresh, reboots: reboots + 1 };
  if (id !== soak.process) return reboots > 0 ? { ...fresh, reboots } : undefined;
  // A new agent process reports no excused exit until it has seen one.
  const hasExited = excusedExit !== undefined && excusedExit !== soak.excusedExit;
  if (!hasExited) return resumeSoak(soak, nowMs);
  return resumeSoak(defined({ ...soak, since: fresh.since, excusedExit, awaited: undefined }), nowMs);
}

/** Lets a soak go on, without counting the time for which it was paused. */
function resumeSoak(soak: Soak, nowMs: number): Soak {
  const { pausedAt, ...running } = soak;
  if (pausedAt === undefined) return soak;
  const soakedMs = Math.max(0, Date.parse(pausedAt) - Date.parse(soak.since));
  return { ...running, since: new Date(nowMs - soakedMs).toISOString() };
}
