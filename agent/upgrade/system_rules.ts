/**
 * The pure rules of a system upgrade, in the order in which they apply: read the intent, decide about it, interpret the
 * updater's response, and work out the status to publish.
 *
 * @module
 */
import type { DeferReason } from "../../contracts/devices/device_blockers.ts";
import { splitSystemUpgradeKey } from "../../contracts/buckets.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { accepts, parseJson } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { bounded, uuid } from "../../contracts/core/formats.ts";
import {
  SYSTEM_ATTEMPT_MAX_BYTES,
  SYSTEM_STATUS_MAX_AGE_S,
  UPGRADE_ROOT_RESERVE_BYTES,
  UPGRADE_VAR_RESERVE_BYTES,
} from "../../contracts/core/limits.ts";
import { type TaskAttempt, taskAttempt } from "../../contracts/updater/reboot.ts";
import {
  APT_FULL_UPGRADE_V1,
  type FirstHeartbeat,
  isPartialUpgrade,
  isTerminalSystemPhase,
  SYSTEM_UPGRADE_SCHEMA,
  type SystemUpgradeReason,
  type SystemUpgradeStatus,
} from "../../contracts/updater/system_upgrade.ts";
import type { UpdaterErrorCode, UpdaterResponse, UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Decision, Intent, Rejection, ValidIntent } from "./intent_loop.ts";
import { clockDeferral, defer, type Deferral, DEFERRALS, type DeviceTime } from "./updater_client.ts";

/** An intent for a system upgrade or a reboot. Its identity is the run's UID, which is the last token of its key. */
export type SystemIntent = Intent<TaskAttempt, SystemUpgradeReason>;
export type ValidSystemIntent = ValidIntent<TaskAttempt>;
export type SystemRejection = Rejection<SystemUpgradeReason>;
export type SystemIntentDecision = Decision<TaskAttempt, SystemUpgradeReason>;

/**
 * Decodes an intent for a system upgrade or a reboot. Never throws: an unreadable value becomes an invalid intent.
 * Returns null if the key names no run, because there is then no status key to answer at.
 */
export function readSystemIntent({ key, value, revision }: BusEntry): SystemIntent | null {
  const runId = splitSystemUpgradeKey(key)?.runId;
  if (!accepts(uuid, runId)) return null;
  const header = { identity: runId, attemptId: runId, revision };
  let digest: string | undefined;
  const invalid = (reason: SystemUpgradeReason, error: string): SystemIntent => {
    return { kind: "invalid", ...header, digest, reason, error: bounded(error) };
  };
  try {
    const document = parseJson(value, { maxBytes: SYSTEM_ATTEMPT_MAX_BYTES });
    digest = canonicalDigest(document);
    const attempt = taskAttempt(document, "");
    if (attempt.schema > SYSTEM_UPGRADE_SCHEMA) {
      return invalid(
        "SchemaUnsupported",
        `schema: is ${attempt.schema}, this agent reads up to ${SYSTEM_UPGRADE_SCHEMA}`,
      );
    }
    if (attempt.runId !== runId) return invalid("InvalidAttempt", `runId: is ${attempt.runId}, the key names ${runId}`);
    return { kind: "attempt", ...header, digest, attempt, document };
  } catch (error) {
    return invalid("InvalidAttempt", errorText(error));
  }
}

export interface SystemIntentFacts extends DeviceTime {
  readonly deviceId: string;
  /** The updater's state. Null while the updater is unreachable. */
  readonly updater: UpdaterState | null;
  /** The run's status in NATS; null if it is missing or unreadable. */
  readonly published: SystemUpgradeStatus | null;
  /** The free space in `/usr` and `/var`; null if unknown, which leaves the check to the updater. */
  readonly freeBytes: { readonly usr: number | null; readonly var: number | null };
  readonly lastDeferral: Deferral | undefined;
}

function reject(rejection: SystemRejection): SystemIntentDecision {
  return { kind: "reject", rejection };
}

/**
 * Whether the updater accepted this attempt but has since lost its ledger, so that sending it again could run it twice.
 * A ledger that shows a later attempt is intact.
 */
function isLost(published: SystemUpgradeStatus | null, updater: UpdaterState): boolean {
  if (published === null) return false;
  const { systemUpgrade } = updater;
  return systemUpgrade === undefined || Date.parse(systemUpgrade.startedAt) < Date.parse(published.startedAt);
}

/**
 * Decides whether to forward, defer or reject an intent. The first check that applies decides. An intent that cannot
 * run yet is deferred until it expires.
 */
export function decideSystemIntent(intent: SystemIntent, facts: SystemIntentFacts): SystemIntentDecision {
  const { deviceId, published, updater } = facts;
  if (updater?.systemUpgrade?.attemptId === intent.identity) return { kind: "known" };
  if (published !== null && isTerminalSystemPhase(published.phase)) return { kind: "answered" };
  if (intent.kind === "invalid") {
    return reject({ reason: intent.reason, failureClass: "policy", error: intent.error });
  }
  const { attempt } = intent;
  if (attempt.deviceId !== deviceId) {
    const error = `deviceId: is ${attempt.deviceId}, this device is ${deviceId}`;
    return reject({ reason: "WrongDevice", failureClass: "policy", error });
  }
  if (updater !== null && updater.ledgerProblem === undefined && isLost(published, updater)) {
    const error = `the updater no longer knows this attempt, which was ${published?.phase ?? "accepted"}`;
    return reject({ reason: "LedgerLost", failureClass: "internal", error });
  }
  // An accepted attempt does not expire: its outcome is up to the updater.
  const expired = published === null ? expiry(intent, facts) : undefined;
  return expired ?? decideByUpdater(intent, facts);
}

function expiry(
  { attempt: { expiresAt } }: ValidSystemIntent,
  facts: SystemIntentFacts,
): SystemIntentDecision | undefined {
  const { nowMs, clockSkewMs, lastDeferral } = facts;
  // Go by the server's clock if it is known, and never by a clock that is obviously wrong.
  if (clockSkewMs === null && clockDeferral(nowMs) !== undefined) return undefined;
  if (Date.parse(expiresAt) > nowMs - (clockSkewMs ?? 0)) return undefined;
  return reject({
    reason: "Expired",
    failureClass: "policy",
    error: `the attempt expired at ${expiresAt}, before the updater accepted it`,
    detail: lastDeferral && `${lastDeferral.reason}: ${lastDeferral.detail}`,
  });
}

function decideByUpdater(intent: ValidSystemIntent, facts: SystemIntentFacts): SystemIntentDecision {
  const { updater, freeBytes } = facts;
  if (updater === null) return DEFERRALS.unavailable;
  if (updater.ledgerProblem !== undefined) return defer("UpdaterRefused", updater.ledgerProblem);
  if (!updater.capabilities.includes(APT_FULL_UPGRADE_V1)) {
    const error = `updater ${updater.updaterVersion} does not support system upgrades on this device`;
    return reject({ reason: "UnsupportedOperation", failureClass: "policy", error });
  }
  if (updater.busy) return DEFERRALS.busy;
  if (updater.quarantined) return DEFERRALS.quarantined;
  if (updater.hold !== undefined) return DEFERRALS.onHold;
  // Only a clock that was never set defers the upgrade here. A clock that has drifted does not, because `expiry` uses
  // the server's time, and the updater checks the clock itself before it accepts an upgrade.
  const clock = clockDeferral(facts.nowMs);
  if (clock !== undefined) return clock;
  const low = ([
    ["/usr", freeBytes.usr, UPGRADE_ROOT_RESERVE_BYTES],
    ["/var", freeBytes.var, UPGRADE_VAR_RESERVE_BYTES],
  ] as const).find(([, free, needed]) => free !== null && free < needed);
  if (low !== undefined) return defer("DiskLow", `${low[0]}: an upgrade needs ${low[2]} bytes of free space`);
  return { kind: "forward", intent };
}

export type SystemAnswer =
  /** The attempt's status, as recorded in the updater's ledger. */
  | { readonly kind: "status"; readonly status: SystemUpgradeStatus }
  | { readonly kind: "reject"; readonly rejection: SystemRejection }
  | Deferral;

const REJECTION_REASONS: Readonly<Partial<Record<UpdaterErrorCode, SystemUpgradeReason>>> = {
  E_UUID_REUSED: "AttemptReused",
  E_WRONG_DEVICE: "WrongDevice",
  E_UNSUPPORTED_OPERATION: "UnsupportedOperation",
  E_EXPIRED: "Expired",
  E_LEDGER_LOST: "LedgerLost",
  E_REQUEST_INVALID: "InvalidAttempt",
  E_REQUEST_TOO_LARGE: "InvalidAttempt",
};

const DEFER_REASONS: Readonly<Partial<Record<UpdaterErrorCode, DeferReason>>> = {
  E_BUSY: "UpdaterBusy",
  E_QUARANTINED: "UpdaterQuarantined",
  E_ON_HOLD: "OnHold",
  E_CLOCK_INSANE: "ClockInsane",
  E_EXPIRED: "ClockInsane",
  E_NO_RESERVE: "DiskLow",
};

/**
 * Interprets the updater's response to a forwarded attempt.
 *
 * @param isValid Whether the attempt is known not to have expired by the server's clock
 */
export function judgeSystemAnswer(runId: string, response: UpdaterResponse, isValid: boolean): SystemAnswer {
  if (response.ok) {
    const { systemUpgrade } = response;
    if (systemUpgrade?.attemptId === runId) return { kind: "status", status: systemUpgrade };
    return DEFERRALS.wrongAnswer;
  }
  const { code, message, failureClass, retryable } = response.error;
  // The updater calls the attempt expired by the device's clock, but the server's clock says that it is valid. So it is
  // deferred.
  const isEarly = code === "E_EXPIRED" && isValid;
  if (retryable || isEarly) return defer(DEFER_REASONS[code] ?? "UpdaterRefused", message);
  return {
    kind: "reject",
    rejection: { reason: REJECTION_REASONS[code] ?? "UpdaterRefused", failureClass, error: message },
  };
}

/** The status of an intent that the updater never accepted. */
export function rejectedSystemStatus(
  intent: SystemIntent,
  { reason, failureClass, error, detail }: SystemRejection,
  { deviceId, nowMs }: { readonly deviceId: string; readonly nowMs: number },
): SystemUpgradeStatus {
  const at = new Date(nowMs).toISOString();
  return {
    schema: SYSTEM_UPGRADE_SCHEMA,
    attemptId: intent.identity,
    runId: intent.identity,
    deviceId,
    phase: "failed",
    reason,
    failureClass,
    error: bounded(error),
    startedAt: at,
    updatedAt: at,
    completedAt: at,
    transitions: [{ phase: "failed", at, code: reason }],
    ...defined({
      detail: detail && bounded(detail),
      attemptDigest: intent.digest,
      operation: intent.kind === "attempt" ? intent.attempt.operation : undefined,
    }),
  };
}

interface SystemMirrorFacts {
  /** The updater's status. */
  readonly status: SystemUpgradeStatus;
  readonly published: SystemUpgradeStatus | null;
  /** A heartbeat that the broker acknowledged after the agent saw the success. */
  readonly heartbeat: FirstHeartbeat | null;
  readonly nowMs: number;
}

function isSameAttempt(one: SystemUpgradeStatus, other: SystemUpgradeStatus): boolean {
  return one.attemptId === other.attemptId && one.attemptDigest === other.attemptDigest;
}

/** Whether the other devices of a run may start once a heartbeat has confirmed this status. */
export function needsHeartbeat(status: SystemUpgradeStatus): boolean {
  return status.phase === "succeeded" || isPartialUpgrade(status);
}

/** The status to publish, or null if there is nothing to publish now. */
export function mirroredSystemStatus(
  { status, published, heartbeat, nowMs }: SystemMirrorFacts,
): SystemUpgradeStatus | null {
  if (published === null && isTerminalSystemPhase(status.phase)) {
    // The bucket expires old statuses; do not keep restoring them.
    const ageMs = nowMs - Date.parse(status.completedAt ?? status.updatedAt);
    if (ageMs > SYSTEM_STATUS_MAX_AGE_S * 1_000) return null;
  }
  const kept = published !== null && isSameAttempt(published, status) ? published.firstHeartbeat : undefined;
  const first = needsHeartbeat(status) ? kept ?? heartbeat ?? undefined : undefined;
  // The operator takes the first failure that it sees as final, so a partial upgrade is published only together with
  // its heartbeat.
  if (first === undefined && isPartialUpgrade(status)) return null;
  const wanted = first === undefined ? status : { ...status, firstHeartbeat: first };
  return published !== null && canonicalJson(published) === canonicalJson(wanted) ? null : wanted;
}
