/**
 * The decisions of an agent upgrade, as pure functions. In order, they read the upgrade request (the *intent*), decide
 * whether to send it to the updater, interpret the updater's response, and work out the status to publish.
 *
 * If a finished upgrade is requested again, the agent publishes its recorded outcome, so that the status matches the
 * current request.
 *
 * @module
 */
import {
  AGENT_UPGRADE_SCHEMA,
  type AgentUpgradeAttempt,
  agentUpgradeAttempt,
  type AgentUpgradeStatus,
  isTerminalPhase,
  type UpgradePhase,
} from "../../contracts/releases/agent_upgrade.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { accepts, type Decoded, integer, object, parseJson } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { type Architecture, bounded, instant, uuid } from "../../contracts/core/formats.ts";
import { ATTEMPT_MAX_BYTES, INSTALL_RESERVE_BYTES, TRANSITIONS_MAX } from "../../contracts/core/limits.ts";
import {
  type AttemptOutcome,
  JOURNAL_CORRUPT,
  type TransactionView,
  type UpdaterErrorCode,
  type UpdaterRefusal,
  type UpdaterResponse,
  type UpdaterState,
} from "../../contracts/updater/updater_protocol.ts";
import type { UpgradeReason } from "../../contracts/releases/upgrade_reasons.ts";
import type { Decision, Intent, Rejection, ValidIntent } from "./intent_loop.ts";
import { clockDeferral, defer, type Deferral, DEFERRALS } from "./updater_client.ts";

/**
 * Returns a string that identifies an upgrade request. It combines the UUID and the content's digest, so two different
 * requests stay distinct even if they share a UUID. Without a valid UUID, the request's revision in NATS is used.
 */
export function identityOf({ attemptId, attemptDigest, rejectedRevision }: {
  readonly attemptId?: string | undefined;
  readonly attemptDigest?: string | undefined;
  readonly rejectedRevision?: number | undefined;
}): string {
  if (attemptId === undefined) return `revision ${rejectedRevision ?? "unknown"}`;
  return `${attemptId} ${attemptDigest ?? "without digest"}`;
}

export type AgentIntent = Intent<AgentUpgradeAttempt, UpgradeReason>;
export type ValidAgentIntent = ValidIntent<AgentUpgradeAttempt>;
export type AgentRejection = Rejection<UpgradeReason>;
export type IntentDecision = Decision<AgentUpgradeAttempt, UpgradeReason>;

function attemptIdOf(document: unknown): string | undefined {
  if (typeof document !== "object" || document === null || !("attemptId" in document)) return undefined;
  return accepts(uuid, document.attemptId) ? document.attemptId : undefined;
}

/** Decodes an agent upgrade request from NATS. Never throws: unreadable input gives a result of kind `invalid`. */
export function readIntent(value: Uint8Array, revision: number): AgentIntent {
  let digest: string | undefined;
  let attemptId: string | undefined;
  const identity = () => identityOf({ attemptId, attemptDigest: digest, rejectedRevision: revision });
  const invalid = (reason: UpgradeReason, error: string): AgentIntent => {
    return { kind: "invalid", identity: identity(), attemptId, revision, digest, reason, error: bounded(error) };
  };
  try {
    const document = parseJson(value, { maxBytes: ATTEMPT_MAX_BYTES });
    digest = canonicalDigest(document);
    attemptId = attemptIdOf(document);
    const attempt = agentUpgradeAttempt(document, "");
    if (attempt.schema > AGENT_UPGRADE_SCHEMA) {
      return invalid(
        "SchemaUnsupported",
        `schema: is ${attempt.schema}, this agent reads up to ${AGENT_UPGRADE_SCHEMA}`,
      );
    }
    return { kind: "attempt", identity: identity(), attemptId, revision, digest, attempt, document };
  } catch (error) {
    const isUuid = digest !== undefined && isFleetError(error) && error.field === "attemptId";
    return invalid(isUuid ? "InvalidUuid" : "InvalidIntent", errorText(error));
  }
}

export interface IntentFacts {
  readonly nowMs: number;
  readonly deviceId: string;
  readonly arch: Architecture;
  /** The updater's state. Null while the updater is unreachable. */
  readonly updater: UpdaterState | null;
  /** The status in NATS; null if it is missing or unreadable. */
  readonly published: AgentUpgradeStatus | null;
  /**
   * Free disk space for the new agent binary. Null skips the agent's check for space: either the binary is already
   * installed, or the space is unknown and the updater will check it.
   */
  readonly freeBytes: number | null;
}

/**
 * Decides whether to send an upgrade request (`intent`) to the updater, postpone it or reject it.
 *
 * Even a rejection waits until the updater is idle. NATS stores one upgrade status per device, so the rejection would
 * overwrite the status of an upgrade that is still running or needs repair.
 */
export function decideIntent(intent: AgentIntent, facts: IntentFacts): IntentDecision {
  const { freeBytes, published, updater } = facts;
  if (updater !== null && updater.transaction !== null && identityOf(updater.transaction) === intent.identity) {
    return { kind: "known" };
  }
  if (published !== null && isTerminalPhase(published.phase) && identityOf(published) === intent.identity) {
    return { kind: "answered" };
  }
  if (updater === null) return DEFERRALS.unavailable;
  if (updater.busy) return DEFERRALS.busy;
  if (updater.quarantined) return DEFERRALS.quarantined;
  if (updater.hold !== undefined) return DEFERRALS.onHold;
  if (updater.journalProblem !== undefined) return defer("UpdaterRefused", updater.journalProblem);
  if (intent.kind === "invalid") return { kind: "reject", rejection: policy(intent.reason, intent.error) };
  const rejection = mismatch(intent, facts) ?? lostTransaction(intent, facts);
  if (rejection !== undefined) return { kind: "reject", rejection };
  const clock = clockDeferral(facts.nowMs);
  if (clock !== undefined) return clock;
  const neededBytes = installBytes(intent.attempt);
  if (freeBytes !== null && freeBytes < neededBytes) {
    return defer("DiskLow", `the binary needs ${neededBytes} bytes of free space`);
  }
  return { kind: "forward", intent };
}

function policy(reason: UpgradeReason, error: string): AgentRejection {
  return { reason, failureClass: "policy", error };
}

function mismatch({ attempt, digest }: ValidAgentIntent, facts: IntentFacts): AgentRejection | undefined {
  if (attempt.deviceId !== facts.deviceId) {
    return policy("WrongDevice", `deviceId: is ${attempt.deviceId}, this device is ${facts.deviceId}`);
  }
  if (attempt.arch !== facts.arch) {
    return policy("WrongArchitecture", `arch: is ${attempt.arch}, this device is ${facts.arch}`);
  }
  const running = facts.updater?.transaction;
  if (running?.attemptId === attempt.attemptId && running.attemptDigest !== digest) {
    return policy("UuidReused", `attemptId: ${attempt.attemptId} was already accepted with different content`);
  }
  return undefined;
}

/**
 * Returns a rejection if the updater accepted this attempt but has since lost its journal (its records on disk).
 * Sending the attempt again could run it twice.
 */
function lostTransaction(
  { identity }: ValidAgentIntent,
  { published, updater }: IntentFacts,
): AgentRejection | undefined {
  const { transaction } = updater ?? {};
  if (transaction === undefined || published === null || identityOf(published) !== identity) return undefined;
  // Do not reject the attempt if the updater remembers any upgrade, because its journal then still exists. A
  // `JOURNAL_CORRUPT` record does not count: it is a placeholder that a repair writes, and says nothing of earlier
  // attempts.
  if (transaction !== null && transaction.status.reason !== JOURNAL_CORRUPT) return undefined;
  if (published.phase === "preparing") return undefined;
  const error = `the updater no longer knows this attempt, which was ${published.phase}`;
  return { reason: "TransactionLost", failureClass: "internal", error };
}

/**
 * Whether the upgrade request in NATS (`intent`) supersedes the updater's upgrade (`transaction`). Only an upgrade from
 * `fleet-operator` can be superseded. The root user can also start an upgrade directly on the device. An older request
 * that is still in NATS must not cancel such a local upgrade.
 */
export function replaces(intent: AgentIntent, transaction: TransactionView): boolean {
  const isOperators = transaction.status.releaseIdentity !== undefined;
  return isOperators && intent.kind === "attempt" && intent.attemptId !== transaction.attemptId;
}

/** The free space that an attempt's binary needs. */
export function installBytes({ artifact }: Pick<AgentUpgradeAttempt, "artifact">): number {
  return artifact.maxBytes + INSTALL_RESERVE_BYTES;
}

export type UpdaterAnswer =
  | { readonly kind: "accepted" }
  /** The updater has already run this upgrade attempt, and returns its outcome instead of running it again. */
  | { readonly kind: "replayed"; readonly outcome: AttemptOutcome }
  | { readonly kind: "reject"; readonly rejection: AgentRejection }
  | Deferral;

const REFUSAL_REASONS: Readonly<Partial<Record<UpdaterErrorCode, UpgradeReason>>> = {
  E_UUID_REUSED: "UuidReused",
  E_WRONG_DEVICE: "WrongDevice",
  E_WRONG_ARCH: "WrongArchitecture",
  E_UNSUPPORTED_SCHEME: "UnsupportedScheme",
  E_VERSION_SELECTED: "VersionSelected",
  E_LINK_UNUSABLE: "LinkUnusable",
  E_REQUEST_INVALID: "InvalidIntent",
  E_REQUEST_TOO_LARGE: "InvalidIntent",
};

export function rejectionOfRefusal({ code, message, failureClass }: UpdaterRefusal): AgentRejection {
  return { reason: REFUSAL_REASONS[code] ?? "UpdaterRefused", failureClass, error: message };
}

/** Interprets the updater's response to a forwarded attempt. */
export function judgeResponse(intent: ValidAgentIntent, response: UpdaterResponse): UpdaterAnswer {
  if (response.ok) {
    const { outcome, state: { transaction } } = response;
    if (transaction !== null && identityOf(transaction) === intent.identity) return { kind: "accepted" };
    if (outcome !== undefined && identityOf(outcome) === intent.identity) return { kind: "replayed", outcome };
    return DEFERRALS.wrongAnswer;
  }
  const { code, message, retryable } = response.error;
  if (!retryable) return { kind: "reject", rejection: rejectionOfRefusal(response.error) };
  if (code === "E_ON_HOLD") return DEFERRALS.onHold;
  const reason = code === "E_BUSY" ? "UpdaterBusy" : code === "E_QUARANTINED" ? "UpdaterQuarantined" : "UpdaterRefused";
  return defer(reason, message);
}

export interface StatusAuthor {
  readonly deviceId: string;
  readonly bootId: string;
  readonly nowMs: number;
}

/** Builds the status of an upgrade that the updater is not running, such as a request that the agent rejects. */
function statusAt(
  phase: UpgradePhase,
  intent: AgentIntent,
  { bootId, deviceId, nowMs }: StatusAuthor,
  more: Partial<AgentUpgradeStatus>,
): AgentUpgradeStatus {
  const at = new Date(nowMs).toISOString();
  const attempt = intent.kind === "attempt" ? intent.attempt : undefined;
  return {
    schema: AGENT_UPGRADE_SCHEMA,
    deviceId,
    phase,
    startedAt: at,
    updatedAt: at,
    bootId,
    transitions: [defined({ phase, at, code: more.reason })],
    ...defined({
      attemptId: intent.attemptId,
      attemptDigest: intent.digest,
      rejectedRevision: intent.attemptId === undefined ? intent.revision : undefined,
      targetVersion: attempt?.targetVersion,
      artifactSha256: attempt?.artifact.sha256,
      releaseIdentity: attempt?.releaseIdentity,
    }),
    ...more,
  };
}

/** Builds the `preparing` status, which the agent publishes before it sends an upgrade request to the updater. */
export function preparingStatus(intent: ValidAgentIntent, author: StatusAuthor): AgentUpgradeStatus {
  return statusAt("preparing", intent, author, {});
}

export function rejectedStatus(
  intent: AgentIntent,
  rejection: AgentRejection,
  author: StatusAuthor,
): AgentUpgradeStatus {
  const { reason, failureClass, error } = rejection;
  return statusAt("failed", intent, author, { reason, failureClass, error: bounded(error) });
}

/** Builds the status for a repeated request whose upgrade has already ended. It reports the recorded outcome. */
export function replayedStatus(
  intent: ValidAgentIntent,
  outcome: AttemptOutcome,
  author: StatusAuthor,
): AgentUpgradeStatus {
  const detail = `this attempt ended at ${outcome.at} and is not run again`;
  return statusAt(outcome.phase, intent, author, defined({ detail, reason: outcome.reason }));
}

/** The status that an agent publishes when the updater stops it to switch to another version. */
export function stoppingStatus(status: AgentUpgradeStatus, nowMs: number): AgentUpgradeStatus {
  const reason: UpgradeReason = "Updater";
  return { ...status, phase: "stopping", reason, updatedAt: new Date(nowMs).toISOString() };
}

export const LAST_DRAIN_SCHEMA = 1;

/**
 * `last-drain.json`: how long the previous agent took to shut down. The next agent adds this to the upgrade's status.
 */
export const lastDrain = object({
  schema: integer(1, LAST_DRAIN_SCHEMA),
  /** The upgrade for which the agent was stopped. */
  attemptId: uuid,
  /** How long the agent took after SIGTERM to finish its container operations and try to publish `stopping`. */
  drainMs: integer(0),
  at: instant,
});
export type LastDrain = Decoded<typeof lastDrain>;

function withDrainTime(status: AgentUpgradeStatus, drain: LastDrain | null): AgentUpgradeStatus {
  if (drain === null || drain.attemptId !== status.attemptId || status.drainMs !== undefined) return status;
  return { ...status, drainMs: drain.drainMs };
}

export interface MirrorFacts {
  readonly deviceId: string;
  readonly transaction: TransactionView | null;
  readonly published: AgentUpgradeStatus | null;
  /** Identifies the upgrade that is currently requested in NATS (see {@link identityOf}). Null if there is none. */
  readonly intent: string | null;
  /** Identifies the upgrade request that is being sent to the updater. Null if there is none. */
  readonly forwarding: string | null;
  readonly lastDrain: LastDrain | null;
  readonly nowMs: number;
}

type MirrorDecision =
  | { readonly kind: "nothing"; readonly why: "no-transaction" | "same" | "newer" }
  /** The updater's records name another device, because the disk was cloned or the device was renamed. */
  | { readonly kind: "foreign"; readonly error: string }
  | { readonly kind: "write"; readonly status: AgentUpgradeStatus };

/**
 * Whether to keep the upgrade status in NATS (`published`) rather than overwrite it with the updater's `status`. NATS
 * stores only one status per device. If the two describe different upgrades, the first matching rule decides:
 *
 * 1. Overwrite if the updater's upgrade is still running.
 * 2. Prefer the upgrade that is currently requested, or is being sent to the updater.
 * 3. Overwrite if the published upgrade is unfinished, because it was abandoned.
 * 4. Prefer the upgrade that started later. Both times come from this device's clock.
 */
function publishedIsNewer(published: AgentUpgradeStatus, status: AgentUpgradeStatus, facts: MirrorFacts): boolean {
  const theirs = identityOf(published);
  const ours = identityOf(status);
  if (theirs === ours || !isTerminalPhase(status.phase)) return false;
  if (theirs === facts.forwarding || theirs === facts.intent) return true;
  if (ours === facts.intent || !isTerminalPhase(published.phase)) return false;
  return Date.parse(published.startedAt) > Date.parse(status.startedAt);
}

/**
 * Marks an unfinished status in NATS as failed if its attempt is neither running nor requested any more. Otherwise the
 * upgrade would appear to be in progress for ever.
 */
function endLeftover({ forwarding, intent, nowMs, published }: MirrorFacts): MirrorDecision {
  const identity = published === null ? null : identityOf(published);
  if (published === null || isTerminalPhase(published.phase) || identity === forwarding || identity === intent) {
    return { kind: "nothing", why: "no-transaction" };
  }
  const at = new Date(nowMs).toISOString();
  const end: Omit<AgentRejection, "detail"> = published.phase === "preparing"
    ? policy("Withdrawn", "the intent was withdrawn before it reached the updater")
    : { reason: "TransactionLost", failureClass: "internal", error: "the updater no longer knows this attempt" };
  const transitions = [...published.transitions, { phase: "failed", at, code: end.reason } as const];
  return {
    kind: "write",
    status: { ...published, ...end, phase: "failed", updatedAt: at, transitions: transitions.slice(-TRANSITIONS_MAX) },
  };
}

/** Decides whether to publish the status of the updater's latest upgrade to NATS. */
export function decideMirror(facts: MirrorFacts): MirrorDecision {
  const { deviceId, lastDrain, published, transaction } = facts;
  if (transaction === null) return endLeftover(facts);
  if (transaction.status.deviceId !== deviceId) {
    const error =
      `the updater's transaction belongs to device ${transaction.status.deviceId}, this device is ${deviceId}`;
    return { kind: "foreign", error };
  }
  const status = withDrainTime(transaction.status, lastDrain);
  if (published === null) return { kind: "write", status };
  if (canonicalJson(published) === canonicalJson(status)) return { kind: "nothing", why: "same" };
  return publishedIsNewer(published, status, facts) ? { kind: "nothing", why: "newer" } : { kind: "write", status };
}
