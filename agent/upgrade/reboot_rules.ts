/**
 * Decides how the agent handles a reboot task, without doing any I/O. The agent tracks the task's status itself,
 * because the updater forgets the task when the device reboots.
 *
 * @module
 */
import { bounded } from "../../contracts/core/formats.ts";
import { REBOOT_REQUEST, REBOOT_V1, type RebootAttempt, UNKNOWN_BOOT } from "../../contracts/updater/reboot.ts";
import {
  isTerminalSystemPhase,
  SYSTEM_UPGRADE_SCHEMA,
  type SystemUpgradeStatus,
} from "../../contracts/updater/system_upgrade.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import type { SystemIntentFacts, SystemRejection } from "./system_rules.ts";
import { defer, type Deferral, DEFERRALS } from "./updater_client.ts";

/**
 * The margin of error for the device's boot time, in ms. The boot time is calculated from the NATS server's clock, and
 * a slow link makes that reading imprecise.
 */
const BOOT_TIME_ERROR_MS = 10_000;

export interface RebootFacts extends Omit<SystemIntentFacts, "freeBytes"> {
  readonly bootId: string;
  /** Time since this boot began. Null in a container, which sees only its host's uptime. */
  readonly uptimeMs: number | null;
}

/** The states of a reboot that the agent must not request again, because it is under way, done or rejected. */
type RebootProgress =
  /** The device has booted since the reboot was requested. The agent reports success after it sends a heartbeat. */
  | { readonly kind: "booted" }
  /** The updater has accepted the reboot. */
  | { readonly kind: "rebooting" }
  | { readonly kind: "reject"; readonly rejection: SystemRejection };

export type RebootDecision = RebootProgress | Deferral | { readonly kind: "answered" } | { readonly kind: "forward" };

function reject(
  reason: SystemRejection["reason"],
  error: string,
  more: Partial<SystemRejection> = {},
): RebootProgress {
  return { kind: "reject", rejection: { reason, failureClass: "policy", error, ...more } };
}

/**
 * The device's boot ID before the requested reboot. The ID in the published status is preferred to the one in the
 * request. After a restore from backup, the operator can write the request again with a later boot ID. The device would
 * then seem not to have rebooted yet.
 */
function bootToEnd(attempt: RebootAttempt, published: SystemUpgradeStatus | null): string {
  return published?.summary?.bootIdBefore ?? attempt.bootId;
}

/**
 * Whether the device has booted since the reboot was requested. `bootedAtMs` is only an estimate, so a boot just after
 * the request can seem to precede it. If the boot ID differs from the one in the request, allow a margin for that
 * error, to avoid rebooting twice.
 */
function hasBootedSince(attempt: RebootAttempt, bootId: string, bootedAtMs: number): boolean {
  const doubtMs = attempt.bootId === bootId ? 0 : BOOT_TIME_ERROR_MS;
  return bootedAtMs + doubtMs > Date.parse(attempt.createdAt);
}

/** The progress of a reboot according to the updater. Undefined unless the running updater has accepted this reboot. */
function progressAtUpdater(attemptId: string, updater: UpdaterState | null): RebootProgress | undefined {
  if (updater?.reboot?.attemptId !== attemptId) return undefined;
  const { error } = updater.reboot;
  return error === undefined ? { kind: "rebooting" } : reject("RebootRefused", error, { failureClass: "environment" });
}

/**
 * Decides what to do about a reboot request. The first check that applies wins. It uses the NATS server's time, so it
 * also works on a device whose clock is wrong.
 */
export function decideReboot(attempt: RebootAttempt, facts: RebootFacts): RebootDecision {
  const { bootId, clockSkewMs, deviceId, lastDeferral, nowMs, published, updater, uptimeMs } = facts;
  if (published !== null && isTerminalSystemPhase(published.phase)) return { kind: "answered" };
  if (attempt.deviceId !== deviceId) {
    return reject("WrongDevice", `deviceId: is ${attempt.deviceId}, this device is ${deviceId}`);
  }
  if (attempt.bootId === UNKNOWN_BOOT || bootId === UNKNOWN_BOOT) {
    return reject("InvalidAttempt", "bootId: the device's boot was unknown, so the reboot could have happened twice");
  }
  // Find out whether the device has already rebooted. The uptime is better evidence than the boot ID in the request.
  // That ID is too old if the device booted while it was offline. It is too new if the operator wrote the request after
  // the reboot, for example following a restore from backup.
  const goesByUptime = published === null && uptimeMs !== null;
  if (!goesByUptime && bootToEnd(attempt, published) !== bootId) return { kind: "booted" };
  const accepted = progressAtUpdater(attempt.attemptId, updater);
  if (accepted !== undefined) return accepted;
  // If `rebooting` is already published and the updater is unreachable, the shutdown may have begun. Wait, rather than
  // report the reboot as expired.
  if (updater === null && published !== null) return DEFERRALS.unavailable;
  if (clockSkewMs === null) return defer("ClockInsane", "the server's time is unknown");
  const serverMs = nowMs - clockSkewMs;
  if (goesByUptime && hasBootedSince(attempt, bootId, serverMs - uptimeMs)) return { kind: "booted" };
  if (Date.parse(attempt.expiresAt) <= serverMs) {
    const detail = lastDeferral && `${lastDeferral.reason}: ${lastDeferral.detail}`;
    return reject("Expired", `the attempt expired at ${attempt.expiresAt}, and the device was not rebooted`, {
      detail,
    });
  }
  if (updater === null) return DEFERRALS.unavailable;
  if (!updater.capabilities.includes(REBOOT_REQUEST)) {
    return reject("UnsupportedOperation", `updater ${updater.updaterVersion} does not support reboots on this device`);
  }
  if (updater.busy) return DEFERRALS.busy;
  if (updater.quarantined) return DEFERRALS.quarantined;
  if (updater.hold !== undefined) return DEFERRALS.onHold;
  return { kind: "forward" };
}

/**
 * Decides the state of a reboot whose request ("intent") disappeared after the agent reported `rebooting`. The agent
 * only observes the outcome, and never asks the updater to reboot again.
 */
export function decideWithoutIntent(
  published: SystemUpgradeStatus,
  { bootId, updater }: Pick<RebootFacts, "bootId" | "updater">,
): RebootProgress {
  if (bootId !== UNKNOWN_BOOT && published.summary?.bootIdBefore !== bootId) return { kind: "booted" };
  // An unreachable updater is no sign that the reboot failed. The shutdown can stop the updater while the agent is
  // still running.
  if (updater === null) return { kind: "rebooting" };
  return progressAtUpdater(published.attemptId, updater) ??
    reject("Withdrawn", "the intent was lost or withdrawn, and the device was not rebooted");
}

type AttemptIds = Pick<RebootAttempt, "attemptId" | "runId" | "deviceId">;
type Moment = Pick<RebootFacts, "bootId" | "nowMs">;

/** Builds the `rebooting` status. It records the current boot ID, which may differ from the one in the request. */
export function rebootingStatus(
  { attemptId, deviceId, runId }: AttemptIds,
  { bootId, nowMs }: Moment,
): SystemUpgradeStatus {
  const at = new Date(nowMs).toISOString();
  return {
    schema: SYSTEM_UPGRADE_SCHEMA,
    attemptId,
    runId,
    deviceId,
    operation: REBOOT_V1,
    phase: "rebooting",
    startedAt: at,
    updatedAt: at,
    transitions: [{ phase: "rebooting", at }],
    summary: { bootIdBefore: bootId },
  };
}

/**
 * Builds the status of a successful reboot, which is published only after the device has sent a heartbeat. It omits
 * `firstHeartbeat`, because older operator versions would then mistake the reboot for a system upgrade, and mark the
 * device as patched.
 */
export function rebootedStatus(rebooting: SystemUpgradeStatus, { bootId, nowMs }: Moment): SystemUpgradeStatus {
  const summary = { ...rebooting.summary, bootIdAfter: bootId };
  return { ...endedStatus(rebooting, "succeeded", "Rebooted", nowMs), summary };
}

/** Builds the success status for a device that has booted without first reporting `rebooting`. */
export function bootedSinceStatus(attempt: RebootAttempt, { bootId, nowMs }: Moment): SystemUpgradeStatus {
  const unreported = { ...rebootingStatus(attempt, { bootId, nowMs }), transitions: [] };
  const summary = { bootIdBefore: attempt.bootId, bootIdAfter: bootId };
  return { ...endedStatus(unreported, "succeeded", "BootedSince", nowMs), summary };
}

export function failedRebootStatus(
  rebooting: SystemUpgradeStatus,
  { error, failureClass, reason }: SystemRejection,
  nowMs: number,
): SystemUpgradeStatus {
  return { ...endedStatus(rebooting, "failed", reason, nowMs), failureClass, error: bounded(error) };
}

function endedStatus(
  status: SystemUpgradeStatus,
  phase: "succeeded" | "failed",
  reason: string,
  nowMs: number,
): SystemUpgradeStatus {
  const at = new Date(nowMs).toISOString();
  const transitions = [...status.transitions.slice(0, 1), { phase, at, code: reason }];
  return { ...status, phase, reason, updatedAt: at, completedAt: at, transitions };
}
