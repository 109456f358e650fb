/**
 * Whether a device gets a new attempt at its release. Pure, and shared by the operator and fleetctl's
 * preview. The checks are ordered; the first that applies gives the reason.
 *
 * What matters is where the device is *heading*, not what it runs. An intent for a superseded release is replaced even
 * if the device still reports the desired version or is busy with the old attempt: the agent reads the newest intent
 * when its transaction ends, and a withdrawn release must not reach devices that come online later. If nothing replaces
 * such an intent (no release applies, it is paused, or it has no artifact), the intent is withdrawn, unless the device
 * has already picked it up or a person wrote it by hand.
 *
 * @module
 */
import type { AgentReleaseSpec, ReleaseArtifact } from "../../contracts/releases/agent_release.ts";
import { isTerminalPhase, type UpgradePhase } from "../../contracts/releases/agent_upgrade.ts";
import { CAPABILITY_HTTPS, CAPABILITY_OCI } from "../../contracts/devices/device.ts";
import { NOT_RETRIED_MAX } from "../../contracts/core/limits.ts";
import type { UpgradeReason } from "../../contracts/releases/upgrade_reasons.ts";
import type { ClosedGate } from "../rollout/gate.ts";
import { type DesiredRelease, releaseTarget } from "./desired_release.ts";

/**
 * How long to wait for a device to report its new agent version after it has reported its upgrade as `complete`, in ms.
 * The agent sends both messages within one second, but on different streams, so they may arrive out of order.
 */
export const DEVICE_INFO_SETTLE_MS = 60_000;

/** The values of `desiredReason` in a device's status. */
export const DESIRED_REASONS = [
  /** The device is in no group. */
  "NoGroups",
  /** No release places the device. */
  "NoRelease",
  /** Several releases tie for the highest priority. */
  "Conflict",
  /** The device's release cannot be read. No other release takes over until it is fixed or deleted. */
  "ReleaseUnreadable",
  /** Root must repair the device first. */
  "Quarantined",
  /** Two machines use this id; a person must confirm the device. */
  "SharedId",
  /** The device runs the release's version. */
  "UpToDate",
  /** The device has not picked up its attempt yet. */
  "Pending",
  /** An attempt is in progress. */
  "Upgrading",
  /** The release failed before the switch and is not retried. */
  "Failed",
  /** The release was started and rolled back, and is not retried. */
  "RolledBack",
  /** The device info is missing or malformed. */
  "NoDeviceInfo",
  /** The agent runs from source, which cannot be upgraded. */
  "SourceForm",
  /** So many existing releases have failed on the device that it gets no new ones. */
  "TooManyFailures",
  /** No artifact for the device's architecture and build type. */
  "NoArtifact",
  /** The device cannot reach its updater. */
  "UpdaterUnavailable",
  /** The updater cannot fetch from the artifact's kind of URL. */
  "UpdaterTooOld",
  /** The release is paused. */
  "Paused",
  /** The release's canaries have not passed yet. */
  "WaitingForCanaries",
  /** The device waits for a place in one of the release's waves. */
  "WaitingForWave",
  /** The release has stopped itself. */
  "ReleaseHeld",
  /** The device waits for one of the release's `maxInFlight` slots. */
  "Queued",
  /** The device would upgrade, but a person has put it on hold. */
  "OnHold",
  /** A person has taken the device out of the fleet. */
  "Retired",
] as const;
/** One of {@link DESIRED_REASONS}. */
export type DesiredReason = (typeof DESIRED_REASONS)[number];

/** The parts of a device info that the decision needs. */
export interface InfoFacts {
  readonly agentVersion: string;
  readonly arch: "x86_64" | "aarch64";
  readonly form: "compiled" | "script" | "source";
  /** Absent while the agent cannot reach its updater. */
  readonly updater?: { readonly version: string; readonly capabilities: readonly string[] };
  readonly receivedAtMs: number;
}

/** A device's stored intent: the request to upgrade its agent. Every write is a compare-and-set on `revision`. */
export interface IntentFacts {
  readonly revision: number;
  /** The attempt that the intent asks for. Null if the intent is malformed. */
  readonly attempt: {
    readonly attemptId: string;
    readonly targetVersion: string;
    readonly artifactSha256: string;
    readonly releaseIdentity?: string;
    readonly releaseRevision?: number;
  } | null;
}

/** The parts of an upgrade status that the decision needs. */
export interface UpgradeFacts {
  readonly attemptId?: string;
  readonly rejectedRevision?: number;
  readonly targetVersion?: string;
  readonly artifactSha256?: string;
  readonly releaseIdentity?: string;
  readonly phase: UpgradePhase;
  readonly reason?: string;
  readonly rolledBack: boolean;
  readonly receivedAtMs: number;
}

type PastAttempt =
  & Pick<UpgradeFacts, "targetVersion" | "artifactSha256" | "reason">
  & Partial<Pick<UpgradeFacts, "phase" | "rolledBack">>;

/** The inputs of a decision. Times are the broker's. */
export interface AttemptFacts {
  readonly deviceId: string;
  readonly nowMs: number;
  readonly info: InfoFacts | null;
  readonly intent: IntentFacts | null;
  readonly upgrade: UpgradeFacts | null;
  /** The identities of the releases that have failed on this device. */
  readonly notRetried: readonly string[];
  /** The attempts that the device's status remembers, newest last. Their reports may be gone. */
  readonly past?: readonly PastAttempt[];
  /** Digests of the agent binaries that the device has run successfully. */
  readonly goodBinaries?: readonly string[] | undefined;
  readonly quarantined: boolean;
  readonly hasSharedId: boolean;
  readonly leftAlone?: "OnHold" | "Retired" | undefined;
  /** The id of the upgrade attempt that the agent is postponing. The agent may already report it as `preparing`. */
  readonly deferredId?: string | undefined;
  readonly desired: DesiredRelease;
}

/** An attempt, before its writer assigns a UUID. */
export interface AttemptContent {
  readonly deviceId: string;
  readonly targetVersion: string;
  readonly arch: InfoFacts["arch"];
  readonly artifact: { readonly url: string; readonly maxBytes: number; readonly sha256: string };
  readonly releaseIdentity: string;
  readonly releaseRevision: number;
}

/** What to do with a device's intent, and why. */
export interface AttemptDecision {
  readonly reason: DesiredReason;
  /** The attempt that replaces the intent, if any. */
  readonly write: AttemptContent | null;
  /** Whether to delete an obsolete intent that the device has not picked up. */
  readonly withdraw: boolean;
  /** When to decide again without an event, in the broker's time. */
  readonly recheckAtMs: number | null;
}

/** Blocks a decision's attempt. Like a pause, it withdraws an intent that the device has not picked up. */
export function blockAtGate(decision: AttemptDecision, facts: AttemptFacts, gate: ClosedGate): AttemptDecision {
  // The device was removed from the wave while it was postponing its upgrade. Withdraw the upgrade request, or the
  // device would start later, outside any wave.
  if (gate === "WaitingForWave" && isStalled(facts)) return { ...noWrite(gate), withdraw: true };
  const withdraw = isIntentPending(facts);
  return decision.write !== null || (decision.reason === "Pending" && withdraw)
    ? { ...noWrite(gate), withdraw }
    : decision;
}

/**
 * Decides whether to ask a device to upgrade its agent. It ignores the limits that the rollout adds: canaries, waves,
 * automatic stops and `maxInFlight`.
 */
export function decideAttempt(facts: AttemptFacts): AttemptDecision {
  const decision = decideByRelease(facts);
  const { leftAlone } = facts;
  if (leftAlone === undefined) return decision;
  // `OnHold` replaces only the reasons that mean waiting, never a result. An unreachable updater counts as waiting,
  // because a person who works on the device may have stopped it.
  const isWaiting = isStalled(facts) || decision.reason === "Pending" || decision.reason === "UpdaterUnavailable";
  const reason = isWaiting || leftAlone === "Retired" ? leftAlone : decision.reason;
  return { ...decision, reason, write: null, withdraw: isStalled(facts) || isIntentPending(facts) };
}

/** Whether the agent has reported `preparing` for an upgrade that the operator requested, but is postponing it. */
function isStalled({ deferredId, intent, upgrade }: AttemptFacts): boolean {
  return upgrade?.phase === "preparing" && intent?.attempt?.releaseIdentity !== undefined &&
    intent.attempt.attemptId === deferredId;
}

function decideByRelease(facts: AttemptFacts): AttemptDecision {
  const { desired, info } = facts;
  if (desired.kind === "none") return { ...noWrite(desired.reason), withdraw: isIntentPending(facts) };
  // A person must resolve a tie or an unreadable release. Until then nothing changes.
  if (desired.kind === "tie") return noWrite("Conflict");
  if (desired.kind === "unreadable") return noWrite("ReleaseUnreadable");
  if (facts.quarantined || facts.upgrade?.phase === "rollback-failed") return noWrite("Quarantined");
  if (facts.hasSharedId) return { ...noWrite("SharedId"), withdraw: isIntentPending(facts) };
  if (info === null) return noWrite("NoDeviceInfo");
  const { artifact, identity, candidate } = releaseTarget(desired.release, info.arch, info.form) ?? {};
  const target: Target = { spec: desired.release.spec, artifact, identity, candidate };
  const kept = decideUnderWay(facts, info, target);
  if (kept !== null) return kept;
  const decision = decideSettled(facts, info, target) ?? decideGates(facts, info, target);
  return decision.write === null
    ? { ...decision, withdraw: isIntentPending(facts) && !hasIntentFor(facts, target) }
    : decision;
}

interface Target {
  readonly spec: AgentReleaseSpec;
  readonly artifact: ReleaseArtifact | undefined;
  readonly identity: string | undefined;
  readonly candidate: string | undefined;
}

function noWrite(reason: DesiredReason, recheckAtMs: number | null = null): AttemptDecision {
  return { reason, write: null, withdraw: false, recheckAtMs };
}

/** Whether the status refers to this intent. */
function answersIntent(upgrade: UpgradeFacts | null, intent: IntentFacts): boolean {
  if (upgrade === null) return false;
  return upgrade.attemptId === undefined
    ? upgrade.rejectedRevision === intent.revision
    : upgrade.attemptId === intent.attempt?.attemptId;
}

/** Whether an intent carries the desired release; one that was written by hand may have no identity. */
function carriesRelease(attempt: NonNullable<IntentFacts["attempt"]>, { spec, artifact, identity }: Target): boolean {
  if (attempt.releaseIdentity !== undefined) return attempt.releaseIdentity === identity;
  return attempt.targetVersion === spec.version && attempt.artifactSha256 === artifact?.sha256;
}

/** Whether a status refers to the target's version and bytes, whatever their URL. */
function isOfSameBytes(upgrade: PastAttempt, { spec, artifact }: Target): boolean {
  return upgrade.targetVersion === spec.version && artifact !== undefined && upgrade.artifactSha256 === artifact.sha256;
}

/**
 * Whether a failure counts against the release. A withdrawn attempt never ran, and a damaged file is the disk's fault.
 */
export function countsAsFailure(reason: string | undefined): boolean {
  return reason !== "Withdrawn" && reason !== "AgentDamaged";
}

/** The failures that occur only once the updater has begun to switch agents. */
const SWITCH_FAILURES: ReadonlySet<string | undefined> = new Set<UpgradeReason>([
  "StopTimedOut",
  "SwitchFailed",
  "RepairRequested",
  "ExitedBeforeReady",
  "KilledBeforeReady",
  "NeverReady",
  "WatchdogExpired",
]);

/**
 * Whether the last attempt at this binary was rolled back. An older operator stored no phase with a failure, so there
 * only the reason tells a rollback from a failure before the switch.
 */
function wasRolledBack({ past }: AttemptFacts, target: Target): boolean {
  const attempt = past?.findLast((attempt) => isOfSameBytes(attempt, target));
  return attempt?.rolledBack ?? SWITCH_FAILURES.has(attempt?.reason);
}

/**
 * Whether the release's binary has run successfully on the device since it last failed there. A success deletes that
 * binary's failures from `past`, so any failure still listed there is more recent.
 */
function hasRunSince({ goodBinaries = [], past = [] }: AttemptFacts, target: Target): boolean {
  const isFailure = ({ phase = "failed", reason }: PastAttempt) => phase === "failed" && countsAsFailure(reason);
  return goodBinaries.includes(target.artifact?.sha256 ?? "") &&
    !past.some((attempt) => isOfSameBytes(attempt, target) && isFailure(attempt));
}

/**
 * Whether an administrator has replaced this release's agent by a repair on the device, and nobody has retried the
 * release since.
 */
function isReplacedByRoot({ notRetried, upgrade }: AttemptFacts, target: Target): boolean {
  return upgrade?.reason === "RepairRequested" && isOfSameBytes(upgrade, target) &&
    notRetried.includes(target.candidate ?? "");
}

function hasIntentFor({ intent }: AttemptFacts, target: Target): boolean {
  return intent !== null && intent.attempt !== null && carriesRelease(intent.attempt, target);
}

/** Whether an operator's intent has not been picked up. An intent without an identity was written by hand. */
function isIntentPending({ intent, upgrade }: AttemptFacts): boolean {
  return intent !== null && intent.attempt?.releaseIdentity !== undefined && !answersIntent(upgrade, intent);
}

/**
 * Decides for a device that has already been asked to install the desired release, or is installing it. Returns null if
 * that is not the case, so that the caller goes on to its next check.
 */
function decideUnderWay(facts: AttemptFacts, info: InfoFacts, target: Target): AttemptDecision | null {
  const { intent, upgrade } = facts;
  const running = upgrade !== null && !isTerminalPhase(upgrade.phase);
  if (intent !== null && hasIntentFor(facts, target)) {
    if (answersIntent(upgrade, intent)) return running ? noWrite("Upgrading") : null;
    // The device has not started the requested upgrade, and no other upgrade is about to change its version. So if it
    // already reports the desired version, there is nothing to do.
    if (!running && info.agentVersion === target.spec.version) return noWrite("UpToDate");
    // An administrator replaced this agent by a repair on the device. The report of that came late, so the operator
    // assumed a reflash and requested the upgrade again. Withdraw that request, which would undo the repair.
    if (isIntentPending(facts) && isReplacedByRoot(facts, target)) return { ...noWrite("RolledBack"), withdraw: true };
    // Pausing stops only attempts that have not started.
    return target.spec.paused && isIntentPending(facts) ? { ...noWrite("Paused"), withdraw: true } : noWrite("Pending");
  }
  // If the device is already installing the same binary and revision from another URL, let that upgrade finish.
  const sameRevision = intent !== null && intent.attempt?.releaseRevision === target.spec.revision;
  if (running && sameRevision && answersIntent(upgrade, intent) && isOfSameBytes(upgrade, target)) {
    return noWrite("Upgrading");
  }
  // Somebody deleted the intent of the running attempt, which will finish anyway.
  const orphan = running && intent === null && upgrade.releaseIdentity === target.identity;
  return orphan && target.identity !== undefined ? noWrite("Upgrading") : null;
}

/**
 * Decides by the reported version, if no attempt is pending or running. Null leaves the decision to the later checks.
 */
function decideSettled(facts: AttemptFacts, info: InfoFacts, { spec }: Target): AttemptDecision | null {
  const { intent, upgrade } = facts;
  const running = upgrade !== null && !isTerminalPhase(upgrade.phase);
  // A malformed upgrade request (`attempt` is null) does not count as waiting. The device refuses it, so it is harmless
  // and can stay until a real request replaces it.
  const waiting = intent !== null && intent.attempt !== null && !answersIntent(upgrade, intent);
  if (running || waiting) return null;
  if (info.agentVersion === spec.version) return noWrite("UpToDate");
  if (upgrade?.phase !== "complete" || upgrade.targetVersion !== spec.version) return null;
  // The upgrade completed, but the device reports a different agent version. Either the device was reflashed, or the
  // new agent's version report has not arrived yet, so wait a while before upgrading again.
  const settlesAtMs = upgrade.receivedAtMs + DEVICE_INFO_SETTLE_MS;
  // The report's time is in the future if the broker's clock has been set back.
  const isRecent = Math.abs(facts.nowMs - upgrade.receivedAtMs) < DEVICE_INFO_SETTLE_MS;
  const late = info.receivedAtMs < upgrade.receivedAtMs && isRecent;
  return late ? noWrite("Upgrading", settlesAtMs) : null;
}

/** The device needs an upgrade: write an attempt unless something prevents it. */
function decideGates(facts: AttemptFacts, info: InfoFacts, target: Target): AttemptDecision {
  const { spec, artifact, identity, candidate } = target;
  if (info.form === "source") return noWrite("SourceForm");
  if (artifact === undefined || identity === undefined || candidate === undefined) return noWrite("NoArtifact");
  const { intent, upgrade } = facts;
  const carried = intent !== null && answersIntent(upgrade, intent) && hasIntentFor(facts, target);
  const isKnown = facts.notRetried.includes(identity) || facts.notRetried.includes(candidate);
  const isLatest = carried || upgrade?.releaseIdentity === identity;
  const hasFailed = upgrade?.phase === "failed" && countsAsFailure(upgrade.reason);
  if (hasFailed && (isLatest || (isKnown && isOfSameBytes(upgrade, target)))) {
    return noWrite(upgrade.rolledBack ? "RolledBack" : "Failed");
  }
  if (isReplacedByRoot(facts, target)) return noWrite("RolledBack");
  if (isKnown && !hasRunSince(facts, target)) return noWrite(wasRolledBack(facts, target) ? "RolledBack" : "Failed");
  if (facts.notRetried.length >= NOT_RETRIED_MAX) return noWrite("TooManyFailures");
  if (info.updater === undefined) return noWrite("UpdaterUnavailable");
  const needed = artifact.url.startsWith("oci:") ? CAPABILITY_OCI : CAPABILITY_HTTPS;
  if (!info.updater.capabilities.includes(needed)) return noWrite("UpdaterTooOld");
  if (spec.paused) return noWrite("Paused");
  const { url, maxBytes, sha256 } = artifact;
  const write: AttemptContent = {
    deviceId: facts.deviceId,
    targetVersion: spec.version,
    arch: info.arch,
    artifact: { url, maxBytes, sha256 },
    releaseIdentity: identity,
    releaseRevision: spec.revision,
  };
  return { reason: "Pending", write, withdraw: false, recheckAtMs: null };
}
