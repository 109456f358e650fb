/**
 * The agent's decisions about a system upgrade request (an "intent"), as pure functions. In order, they decode the
 * request, decide whether to pass it to the updater, interpret the updater's response, and build the status to publish.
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
  isSafeFailure,
  isTerminalSystemPhase,
  SYSTEM_UPGRADE_SCHEMA,
  type SystemUpgradeReason,
  type SystemUpgradeStatus,
} from "../../contracts/updater/system_upgrade.ts";
import type { UpdaterErrorCode, UpdaterResponse, UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Decision, Intent, Rejection, ValidIntent } from "./intent_loop.ts";
import { clockDeferral, defer, type Deferral, DEFERRALS, type DeviceTime } from "./updater_client.ts";

/**
 * A request for a system upgrade or a reboot. It is identified by the task run's UID, the last part of its NATS key.
 */
export type SystemIntent = Intent<TaskAttempt, SystemUpgradeReason>;
export type ValidSystemIntent = ValidIntent<TaskAttempt>;
export type SystemRejection = Rejection<SystemUpgradeReason>;
export type SystemIntentDecision = Decision<TaskAttempt, SystemUpgradeReason>;

/**
 * Decodes a request for a system upgrade or a reboot. A malformed request is returned with `kind: "invalid"` instead of
 * throwing. Returns null if the NATS key has no run id, because the agent needs that id to publish a reply.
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
 * Whether the updater has lost its record of an upgrade that it had accepted. Sending the request again could then run
 * the upgrade twice.
 *
 * The updater reports only its latest upgrade. So the record counts as lost if the updater reports no upgrade, or one
 * that started before the accepted upgrade (`published`).
 */
function isLost(published: SystemUpgradeStatus | null, updater: UpdaterState): boolean {
  if (published === null) return false;
  const { systemUpgrade } = updater;
  return systemUpgrade === undefined || Date.parse(systemUpgrade.startedAt) < Date.parse(published.startedAt);
}

/**
 * Decides whether to pass an upgrade or reboot request to the updater, postpone it or reject it. The first matching
 * check wins. A request that cannot run yet is postponed, and is rejected once it expires.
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
  // A published status means that the updater has already accepted the request, so it can no longer expire.
  const expired = published === null ? expiry(intent, facts) : undefined;
  return expired ?? decideByUpdater(intent, facts);
}

function expiry(
  { attempt: { expiresAt } }: ValidSystemIntent,
  facts: SystemIntentFacts,
): SystemIntentDecision | undefined {
  const { nowMs, clockSkewMs, lastDeferral } = facts;
  // Expiry is judged by the server's time. If that is unknown and the device's clock is obviously wrong, skip the
  // check.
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
  // Postpone the upgrade if the device's clock was never set. A clock that has merely drifted needs no check here. The
  // agent uses the NATS server's time to decide whether the request has expired, and the updater checks the clock again
  // before it upgrades.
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
  /** The updater has accepted the request, and returned the status that it has recorded for it. */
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
 * Interprets the updater's response to an upgrade or reboot request.
 *
 * @param isValid True if the server's clock confirms that the request has not expired
 */
export function judgeSystemAnswer(runId: string, response: UpdaterResponse, isValid: boolean): SystemAnswer {
  if (response.ok) {
    const { systemUpgrade } = response;
    if (systemUpgrade?.attemptId === runId) return { kind: "status", status: systemUpgrade };
    return DEFERRALS.wrongAnswer;
  }
  const { code, message, failureClass, retryable } = response.error;
  // The updater judges expiry by the device's clock, which can be fast. If the NATS server's clock says that the
  // request has not expired (`isValid`), retry later instead of rejecting it.
  const isEarly = code === "E_EXPIRED" && isValid;
  if (retryable || isEarly) return defer(DEFER_REASONS[code] ?? "UpdaterRefused", message);
  return {
    kind: "reject",
    rejection: { reason: REJECTION_REASONS[code] ?? "UpdaterRefused", failureClass, error: message },
  };
}

/** Builds the `failed` status for an upgrade or reboot request that was rejected. */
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
  /** The system upgrade's status according to the updater. */
  readonly status: SystemUpgradeStatus;
  readonly published: SystemUpgradeStatus | null;
  /** A heartbeat that NATS acknowledged after the upgrade, which proves that the device is online. Null until then. */
  readonly heartbeat: FirstHeartbeat | null;
  readonly nowMs: number;
}

function isSameAttempt(one: SystemUpgradeStatus, other: SystemUpgradeStatus): boolean {
  return one.attemptId === other.attemptId && one.attemptDigest === other.attemptDigest;
}

/**
 * Whether the upgrade has left a whole system, and the operator must learn whether the device still works. The device
 * proves that with a heartbeat, before the upgrade spreads to other devices or the schedule goes on.
 */
export function needsHeartbeat(status: SystemUpgradeStatus): boolean {
  return status.phase === "succeeded" || isPartialUpgrade(status) || isSafeFailure(status);
}

/** Returns the system upgrade status to publish to NATS, or null if there is nothing to publish now. */
export function mirroredSystemStatus(
  { status, published, heartbeat, nowMs }: SystemMirrorFacts,
): SystemUpgradeStatus | null {
  if (published === null && isTerminalSystemPhase(status.phase)) {
    // NATS deletes statuses after a maximum age. Do not publish a status that old again just because it is missing.
    const ageMs = nowMs - Date.parse(status.completedAt ?? status.updatedAt);
    if (ageMs > SYSTEM_STATUS_MAX_AGE_S * 1_000) return null;
  }
  const kept = published !== null && isSameAttempt(published, status) ? published.firstHeartbeat : undefined;
  const first = needsHeartbeat(status) ? kept ?? heartbeat ?? undefined : undefined;
  // Do not publish a failure that needs a heartbeat until there is one to include. fleet-operator tolerates such a
  // failure only with a heartbeat. Adding the heartbeat later would not help, because fleet-operator never reconsiders
  // a failure.
  if (first === undefined && status.phase === "failed" && needsHeartbeat(status)) return null;
  const wanted = first === undefined ? status : { ...status, firstHeartbeat: first };
  return published !== null && canonicalJson(published) === canonicalJson(wanted) ? null : wanted;
}
