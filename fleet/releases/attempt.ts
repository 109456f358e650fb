/**
 * Decides whether to send a device a request to upgrade its agent. The code calls this request an "intent". The
 * operator and fleetctl's preview share these pure checks, and the first check that applies decides.
 *
 * A request for a superseded release is replaced, so that a device that comes online later cannot install it. For
 * example, after v2 is undone, a device that still runs v1 has its request for v2 replaced by one for v1. A request is
 * replaced during an upgrade too, because the agent reads the newest request when it finishes.
 *
 * Sometimes there is no replacement: no release applies, or the release is paused or has no suitable binary. The old
 * request is then deleted, unless the device has started on it or a person wrote it by hand.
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
  /** No agent release targets the device. */
  "NoRelease",
  /** Several releases tie for the highest priority. */
  "Conflict",
  /** The device's release cannot be read. No other release takes over until it is fixed or deleted. */
  "ReleaseUnreadable",
  /** The device takes no upgrades until an administrator repairs it. */
  "Quarantined",
  /** Two machines use the same device ID. Upgrades wait until a person resolves that. */
  "SharedId",
  /** The device runs the release's version. */
  "UpToDate",
  /** The device has not started the requested upgrade yet. */
  "Pending",
  /** The device is upgrading its agent. */
  "Upgrading",
  /** The upgrade failed before the old agent was replaced. It is not retried. */
  "Failed",
  /** The new agent was started and then rolled back. The upgrade is not retried. */
  "RolledBack",
  /** The device's report of its agent version and architecture is missing or malformed. */
  "NoDeviceInfo",
  /** The agent runs from source, which cannot be upgraded. */
  "SourceForm",
  /** The device's list of failed upgrades is full, so it gets no further release. Deleted releases do not count. */
  "TooManyFailures",
  /** No artifact for the device's architecture and build type. */
  "NoArtifact",
  /** The device cannot reach its updater. */
  "UpdaterUnavailable",
  /** The updater cannot fetch from the artifact's kind of URL. */
  "UpdaterTooOld",
  /** Agents of the release's version cannot read one of the device's deployments. */
  "ReleaseTooOld",
  /** The release is paused. */
  "Paused",
  /** The release's canaries have not passed yet. */
  "WaitingForCanaries",
  /** The device waits for a place in one of the release's waves. */
  "WaitingForWave",
  /** The release's rollout has stopped automatically because of a problem. */
  "ReleaseHeld",
  /** The device waits for one of the release's `maxInFlight` slots, which limit how many devices upgrade at once. */
  "Queued",
  /** The device would upgrade, but a person has put it on hold. */
  "OnHold",
  /** A person has taken the device out of the fleet. */
  "Retired",
] as const;
/** Why a device is or is not upgrading to its desired agent release. */
export type DesiredReason = (typeof DESIRED_REASONS)[number];

/** What a device reports about its agent and updater, as far as it matters for deciding on an upgrade. */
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
  /** The upgrade that the device is asked to perform. Null if the stored request is malformed. */
  readonly attempt: {
    readonly attemptId: string;
    readonly targetVersion: string;
    readonly artifactSha256: string;
    readonly releaseIdentity?: string;
    readonly releaseRevision?: number;
  } | null;
}

/** The parts of a device's upgrade report that are needed to decide whether to request an upgrade. */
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

/** Everything needed to decide whether a device should upgrade its agent. Times use the NATS server's clock. */
export interface AttemptFacts {
  readonly deviceId: string;
  readonly nowMs: number;
  readonly info: InfoFacts | null;
  readonly intent: IntentFacts | null;
  readonly upgrade: UpgradeFacts | null;
  /** Identifies the releases that have failed on this device and are therefore not tried again. */
  readonly notRetried: readonly string[];
  /**
   * The device's earlier failed upgrades, and then its latest attempt. They are kept even when the agent no longer
   * reports them.
   */
  readonly past?: readonly PastAttempt[];
  /** Digests of the agent binaries that the device has run successfully. */
  readonly goodBinaries?: readonly string[] | undefined;
  readonly quarantined: boolean;
  readonly hasSharedId: boolean;
  readonly leftAlone?: "OnHold" | "Retired" | undefined;
  /** The id of the upgrade attempt that the agent is postponing. The agent may already report it as `preparing`. */
  readonly deferredId?: string | undefined;
  readonly desired: DesiredRelease;
  /** Whether agents of the desired release's version are known to be too old for the device's deployments. */
  readonly isReleaseTooOld?: boolean;
}

/** The content of a new upgrade request. Its UUID is added when the request is stored. */
export interface AttemptContent {
  readonly deviceId: string;
  readonly targetVersion: string;
  readonly arch: InfoFacts["arch"];
  readonly artifact: { readonly url: string; readonly maxBytes: number; readonly sha256: string };
  readonly releaseIdentity: string;
  readonly releaseRevision: number;
}

/** Whether to write, delete or keep a device's upgrade request, and why. */
export interface AttemptDecision {
  readonly reason: DesiredReason;
  /** The new upgrade request, which replaces the stored one. Null if nothing is to be written. */
  readonly write: AttemptContent | null;
  /** Whether to delete an obsolete upgrade request that the device has not started. */
  readonly withdraw: boolean;
  /** When to repeat this decision even if nothing changes, by the NATS server's clock. */
  readonly recheckAtMs: number | null;
}

/**
 * Overrides a decision to upgrade when the rollout does not allow it yet; `gate` gives the reason. If the device has an
 * upgrade request that it has not started, the request is withdrawn.
 */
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
  // A device on hold shows `OnHold` if it would otherwise be waiting. It still shows results such as `Failed`.
  // `UpdaterUnavailable` counts as waiting, because whoever works on the device might have stopped the updater.
  const isWaiting = isStalled(facts) || decision.reason === "Pending" || decision.reason === "UpdaterUnavailable";
  const reason = isWaiting || leftAlone === "Retired" ? leftAlone : decision.reason;
  return { ...decision, reason, write: null, withdraw: isStalled(facts) || isIntentPending(facts) };
}

/** Whether the agent is postponing the operator's upgrade request, even though its status already says `preparing`. */
function isStalled({ deferredId, intent, upgrade }: AttemptFacts): boolean {
  return upgrade?.phase === "preparing" && intent?.attempt?.releaseIdentity !== undefined &&
    intent.attempt.attemptId === deferredId;
}

function decideByRelease(facts: AttemptFacts): AttemptDecision {
  const { desired, info } = facts;
  if (desired.kind === "none") return { ...noWrite(desired.reason), withdraw: isIntentPending(facts) };
  // If releases tie for priority or one is unreadable, leave the device as it is until a person fixes that.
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

/** Whether the device's upgrade status is its response to the upgrade request `intent`. */
function answersIntent(upgrade: UpgradeFacts | null, intent: IntentFacts): boolean {
  if (upgrade === null) return false;
  return upgrade.attemptId === undefined
    ? upgrade.rejectedRevision === intent.revision
    : upgrade.attemptId === intent.attempt?.attemptId;
}

/**
 * Whether an upgrade request is for the desired release. Hand-written requests may lack `releaseIdentity`, and are then
 * compared by version and checksum.
 */
function carriesRelease(attempt: NonNullable<IntentFacts["attempt"]>, { spec, artifact, identity }: Target): boolean {
  if (attempt.releaseIdentity !== undefined) return attempt.releaseIdentity === identity;
  return attempt.targetVersion === spec.version && attempt.artifactSha256 === artifact?.sha256;
}

/** Whether a reported upgrade has the same version and checksum as the desired release. The URL is ignored. */
function isOfSameBytes(upgrade: PastAttempt, { spec, artifact }: Target): boolean {
  return upgrade.targetVersion === spec.version && artifact !== undefined && upgrade.artifactSha256 === artifact.sha256;
}

/**
 * Whether a failed upgrade counts against the release. It does not if the upgrade was withdrawn before it ran, or if
 * the disk damaged the agent's file.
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
 * Whether the device's last upgrade to this binary was rolled back. Records from older operator versions do not say, so
 * for those the answer is inferred from the failure reason.
 */
function wasRolledBack({ past }: AttemptFacts, target: Target): boolean {
  const attempt = past?.findLast((attempt) => isOfSameBytes(attempt, target));
  return attempt?.rolledBack ?? SWITCH_FAILURES.has(attempt?.reason);
}

/**
 * Whether the release's binary has run successfully on the device since it last failed there. A success deletes that
 * binary's failures from `past`. So a failure that is still listed happened after the last success.
 */
function hasRunSince({ goodBinaries = [], past = [] }: AttemptFacts, target: Target): boolean {
  const isFailure = ({ phase = "failed", reason }: PastAttempt) => phase === "failed" && countsAsFailure(reason);
  return goodBinaries.includes(target.artifact?.sha256 ?? "") &&
    !past.some((attempt) => isOfSameBytes(attempt, target) && isFailure(attempt));
}

/**
 * Whether an administrator has repaired the device by hand, and so replaced the agent that this release installed.
 * False once someone retries the release.
 */
function isReplacedByRoot({ notRetried, upgrade }: AttemptFacts, target: Target): boolean {
  return upgrade?.reason === "RepairRequested" && isOfSameBytes(upgrade, target) &&
    notRetried.includes(target.candidate ?? "");
}

function hasIntentFor({ intent }: AttemptFacts, target: Target): boolean {
  return intent !== null && intent.attempt !== null && carriesRelease(intent.attempt, target);
}

/**
 * Whether the device has yet to respond to an upgrade request from the operator. False for hand-written requests, which
 * have no `releaseIdentity`.
 */
function isIntentPending({ intent, upgrade }: AttemptFacts): boolean {
  return intent !== null && intent.attempt?.releaseIdentity !== undefined && !answersIntent(upgrade, intent);
}

/**
 * Decides what to do with a device whose upgrade to the desired release is pending or running. Returns null for other
 * devices, so that the caller goes on to its next check.
 */
function decideUnderWay(facts: AttemptFacts, info: InfoFacts, target: Target): AttemptDecision | null {
  const { intent, upgrade } = facts;
  const running = upgrade !== null && !isTerminalPhase(upgrade.phase);
  if (intent !== null && hasIntentFor(facts, target)) {
    if (answersIntent(upgrade, intent)) return running ? noWrite("Upgrading") : null;
    // The device has not started the requested upgrade. If no other upgrade is running either, the reported version is
    // final, and can be compared with the desired one.
    if (!running && info.agentVersion === target.spec.version) return noWrite("UpToDate");
    // Withdraw a request that would undo a manual repair. Such a request comes from a race. An administrator replaces
    // the agent, and the device reports the changed version before it reports the repair. In between, fleet-operator
    // can assume that the device was reflashed, and request the upgrade again.
    if (isIntentPending(facts) && isReplacedByRoot(facts, target)) return { ...noWrite("RolledBack"), withdraw: true };
    if (isIntentPending(facts) && facts.isReleaseTooOld) return { ...noWrite("ReleaseTooOld"), withdraw: true };
    // Pausing stops only attempts that have not started.
    return target.spec.paused && isIntentPending(facts) ? { ...noWrite("Paused"), withdraw: true } : noWrite("Pending");
  }
  // If the device is already installing the same binary and revision from another URL, let that upgrade finish.
  const sameRevision = intent !== null && intent.attempt?.releaseRevision === target.spec.revision;
  if (running && sameRevision && answersIntent(upgrade, intent) && isOfSameBytes(upgrade, target)) {
    return noWrite("Upgrading");
  }
  // Someone can delete an upgrade request after the device has started on it. That upgrade will finish anyway, so the
  // device still counts as upgrading.
  const orphan = running && intent === null && upgrade.releaseIdentity === target.identity;
  return orphan && target.identity !== undefined ? noWrite("Upgrading") : null;
}

/**
 * Checks whether an idle device already runs the desired version, or has just finished upgrading to it. Returns null
 * otherwise, so that the caller goes on to its next check.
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
  // If the NATS server's clock was set back, the `complete` report seems to come from the future. Without `abs`, it
  // would count as recent until the clock had caught up.
  const isRecent = Math.abs(facts.nowMs - upgrade.receivedAtMs) < DEVICE_INFO_SETTLE_MS;
  const late = info.receivedAtMs < upgrade.receivedAtMs && isRecent;
  return late ? noWrite("Upgrading", settlesAtMs) : null;
}

/** For a device that needs an upgrade, returns either the request to send or the reason why it cannot upgrade. */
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
  if (facts.isReleaseTooOld) return noWrite("ReleaseTooOld");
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
