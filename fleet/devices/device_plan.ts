/**
 * Pure decisions about one device: its release, whether it gets an attempt, and its next status.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import { isTerminalPhase, type UpgradePhase } from "../../contracts/agent_upgrade.ts";
import { defined } from "../../contracts/defined.ts";
import type { DeviceInfo } from "../../contracts/device.ts";
import type { Device, DeviceStatus, DeviceUpgrade } from "../../contracts/device_resource.ts";
import { soonest } from "../../lib/async.ts";
import { CLEAR_LOGIN } from "../../lib/bus/clear_login.ts";
import { type ConditionInput, nextConditions } from "../conditions.ts";
import {
  type AttemptContent,
  type AttemptDecision,
  type AttemptFacts,
  decideAttempt,
  type DesiredReason,
  holdBack,
  type IntentFacts,
  type UpgradeFacts,
} from "../releases/attempt.ts";
import { type DesiredRelease, releaseTarget, selectRelease } from "../releases/desired_release.ts";
import { entrantOf } from "../releases/rollout.ts";
import type { Entrant, Gate } from "../rollout/gate.ts";
import { sameJson } from "../same_json.ts";
import {
  type FailureMemory,
  nextFailures,
  repairReportDueMs,
  withEarlierFailures,
  withReplacedAgent,
} from "./failures.ts";
import { withGoodBinaries } from "./good_binaries.ts";
import { type ActiveHold, activeHolds, holdText, holdWaitMs, whyLeftAlone } from "./holds.ts";
import { judgeLiveness, type LivenessBounds, type LivenessJudgement } from "../liveness.ts";
import { withMetered } from "./metering.ts";
import { nextSharedIdSince } from "./shared_id.ts";
import { type HeartbeatReport, nextVitals, type VitalsStatus } from "./vitals.ts";

/** A device info, and when the broker received it. */
export type InfoReport = InfoMembers & Pick<DeviceInfo, "metered"> & {
  readonly receivedAtMs: number;
  /** Differs for each agent process. */
  readonly process?: number;
  /** Differs for each boot. */
  readonly boot?: number;
};

/** The parts of an upgrade status that the decision and the device's status need. */
export type UpgradeStatusReport = UpgradeReport & UpgradeFacts;

/** The inputs of a plan. Times are the broker's. */
export interface DeviceFacts {
  readonly nowMs: number;
  readonly watchedSinceMs: number | null;
  readonly device: Device;
  readonly info: InfoReport | null;
  readonly heartbeat: HeartbeatReport | null;
  readonly intent: (IntentFacts & { readonly receivedAtMs?: number }) | null;
  readonly upgrade: UpgradeStatusReport | null;
  /** When it was last sent an entry of its desired state that it has not answered. */
  readonly entryAtMs?: number | undefined;
  /** Whether its newest heartbeats come from two machines. */
  readonly idIsShared: boolean;
  /** See {@link nextVitals}. */
  readonly restarts?: number | undefined;
  /** Problems of documents that cannot be read, each with its bucket's name. */
  readonly malformed: readonly string[];
  /** Null while the group source fails; no release is then selected. */
  readonly groups: readonly string[] | null;
  readonly groupsProblem?: string | undefined;
}

/** All known releases. */
export interface ReleaseFacts {
  readonly releases: Iterable<AgentRelease>;
  /** Names of releases that cannot be read. */
  readonly unreadable: ReadonlySet<string>;
  /** What a release's rollout allows this device. Default `open`. */
  readonly gate?: (release: AgentRelease, entrant: Entrant) => Gate;
}

/** The writes that a device needs. */
export interface DevicePlan {
  readonly status: DeviceStatus;
  readonly statusChanged: boolean;
  /** The status records a failure whose report the attempt will overwrite, so it must be stored first. */
  readonly statusFirst: boolean;
  /** The attempt to write over the intent; null when there is nothing to write. */
  readonly attempt: AttemptContent | null;
  /** Whether to delete an obsolete intent that the device has not picked up. */
  readonly withdraw: boolean;
  readonly releaseName: string | undefined;
  readonly gate: Gate;
  /** When to plan again without an event, in the broker's time. */
  readonly recheckAtMs: number | null;
}

/** Plans one device. */
export function planDevice(facts: DeviceFacts, releases: ReleaseFacts, bounds: LivenessBounds): DevicePlan {
  const { device, upgrade, nowMs } = facts;
  const previous = device.status;
  const quarantined = nextQuarantined(previous, upgrade);
  const desired = desiredRelease(facts, releases);
  const attempted = nextFailures(previous, upgrade, attemptedRevision(facts, desired), releases.releases);
  const failures = withReplacedAgent(attempted, facts, desired, releases.releases);
  const sharedIdSince = nextSharedIdSince(previous?.sharedIdSince, device.spec.confirmedAt, facts.idIsShared, nowMs);
  const holdable = { spec: device.spec, status: { localHold: localHoldOf(facts.info, previous) } };
  const [hold] = activeHolds(holdable, nowMs);
  const release = desired?.kind === "release" ? desired.release : undefined;
  const { arch, form } = facts.info ?? previous ?? {};
  const gate = (release &&
    releases.gate?.(release, entrantOf(release, defined({ arch, form, goodBinaries: previous?.goodBinaries })))) ??
    "open";
  const atGate = desired === null ? null : decideAtGate(gate, facts.heartbeat, {
    deviceId: device.metadata.name,
    nowMs,
    info: facts.info,
    intent: facts.intent,
    upgrade,
    notRetried: failures.notRetried,
    past: [...previous?.earlierFailures ?? [], ...previous?.upgrade ? [previous.upgrade] : []],
    goodBinaries: previous?.goodBinaries,
    quarantined,
    hasSharedId: sharedIdSince !== undefined,
    leftAlone: whyLeftAlone(holdable, nowMs),
    deferredId: facts.heartbeat?.deferred?.attemptId,
    desired,
  });
  const waitUntilMs = atGate?.write ? repairReportDueMs(facts) : null;
  const decision = waitUntilMs === null ? atGate : null;
  const vitals = nextVitals(previous, facts);
  const intentAtMs = facts.intent?.attempt?.attemptId === upgrade?.attemptId ? undefined : facts.intent?.receivedAtMs;
  const liveness = judgeLiveness({
    nowMs,
    watchedSinceMs: facts.watchedSinceMs,
    heartbeatAtMs: facts.heartbeat?.receivedAtMs ?? null,
    heartbeatIntervalMs: vitals.heartbeatIntervalMs,
    toldAtMs: Math.max(intentAtMs ?? 0, facts.entryAtMs ?? 0),
    openPhaseAtMs: upgrade === null || isTerminalPhase(upgrade.phase) ? null : upgrade.receivedAtMs,
    previous: previous === undefined
      ? null
      : { liveness: previous.liveness, sinceMs: Date.parse(previous.livenessSince) },
  }, bounds);
  const reported = nextDeviceStatus(previous, {
    nowMs,
    generation: device.metadata.generation,
    info: facts.info,
    blocked: facts.heartbeat?.blocked,
    vitals,
    liveness,
    upgrade,
    desired: desired === null || decision === null ? null : desiredReport(facts, desired, decision),
    failures,
    sharedIdSince,
    conditions: deviceConditions(facts, desired, sharedIdSince, hold),
  });
  const status = withMetered(withGoodBinaries(withEarlierFailures(reported, previous, release), previous), facts);
  return {
    status,
    statusChanged: previous === undefined || !sameJson(previous, status),
    statusFirst: quarantined !== (previous?.quarantined ?? false) ||
      failures.notRetried.join() !== (previous?.notRetried ?? previous?.failedIdentities ?? []).join(),
    attempt: decision?.write ?? null,
    withdraw: decision?.withdraw ?? false,
    releaseName: release?.metadata.name,
    recheckAtMs: soonest(
      liveness.recheckAtMs,
      decision?.recheckAtMs ?? waitUntilMs,
      hold ? nowMs + holdWaitMs(hold, nowMs) : null,
    ),
    gate,
  };
}

/** Whether the next status says nothing new except that the device has been sent an attempt. */
export function onlyAnnouncesAttempt(previous: DeviceStatus | undefined, { attempt, status }: DevicePlan): boolean {
  if (attempt !== null || status.desiredReason !== "Pending") return false;
  return sameJson({ ...previous, desiredReason: "Pending", desiredRelease: status.desiredRelease }, status);
}

/** Null if the attempt must wait for the rollout's rule. That takes a moment, which is not worth a status write. */
function decideAtGate(gate: Gate, heartbeat: HeartbeatReport | null, facts: AttemptFacts): AttemptDecision | null {
  const decision = decideAttempt(facts);
  if (gate === "undecided") return decision.write === null ? decision : null;
  // A device that defers its attempt gives up its slot but keeps the intent, or it would ask for a slot again.
  const isDeferring = gate === "Queued" && decision.write === null && heartbeat?.deferred !== undefined;
  return gate === "open" || isDeferring ? decision : holdBack(decision, facts, gate);
}

/** Null while the device's groups are unknown. */
function desiredRelease(facts: DeviceFacts, { releases, unreadable }: ReleaseFacts): DesiredRelease | null {
  const { device, groups } = facts;
  if (groups === null) return null;
  const held = device.status?.desiredRelease;
  // No other release takes over from an unreadable one until it is fixed or deleted.
  if (held !== undefined && unreadable.has(held)) return { kind: "unreadable", name: held };
  return selectRelease(releases, { groups, labels: device.metadata.labels ?? {} });
}

/** The release revision of the attempt that the device reports, if it is still known. */
function attemptedRevision({ info, intent, upgrade }: DeviceFacts, desired: DesiredRelease | null): number | undefined {
  if (upgrade === null || upgrade.attemptId === undefined) return undefined;
  if (intent?.attempt?.attemptId === upgrade.attemptId && intent.attempt.releaseRevision !== undefined) {
    return intent.attempt.releaseRevision;
  }
  // Older operators wrote no revision.
  if (desired?.kind !== "release" || info === null) return undefined;
  const target = releaseTarget(desired.release, info.arch, info.form);
  return target?.identity === upgrade.releaseIdentity ? desired.release.spec.revision : undefined;
}

function desiredReport(facts: DeviceFacts, desired: DesiredRelease, { reason }: AttemptDecision): DesiredReport {
  switch (desired.kind) {
    case "none":
      return { reason };
    case "tie":
      return { reason, tiedReleases: desired.names };
    case "unreadable":
      return { reason, releaseName: desired.name };
    case "release": {
      const { info } = facts;
      const identity = info === null ? undefined : releaseTarget(desired.release, info.arch, info.form)?.identity;
      return { reason, releaseName: desired.release.metadata.name, releaseIdentity: identity };
    }
  }
}

/** Problems that no other field shows. Each condition is present only while it applies. */
function deviceConditions(
  facts: DeviceFacts,
  desired: DesiredRelease | null,
  sharedIdSince: string | undefined,
  hold: ActiveHold | undefined,
): ConditionInput[] {
  const { heartbeat, malformed } = facts;
  const conditions: ConditionInput[] = [];
  if (sharedIdSince !== undefined) {
    const message = `two machines are reporting as ${facts.device.metadata.name}: no attempt is written for it`;
    conditions.push({ type: "UniqueId", status: "False", reason: "SharedId", message });
  }
  if (malformed.length > 0) {
    const message = malformed.join("; ");
    conditions.push({ type: "DocumentsReadable", status: "False", reason: "Malformed", message });
  }
  if (desired?.kind === "tie") {
    const message = `releases ${desired.names.join(", ")} all have priority ${desired.priority}: none of them decides`;
    conditions.push({ type: "Conflict", status: "True", reason: "PriorityTie", message });
  }
  if (facts.groupsProblem !== undefined) {
    const message = facts.groupsProblem;
    conditions.push({ type: "GroupsKnown", status: "False", reason: "GroupSourceFailed", message });
  }
  if (heartbeat?.deferred !== undefined) {
    const { attemptId, reason } = heartbeat.deferred;
    conditions.push({ type: "UpgradeDeferred", status: "True", reason, message: `attempt ${attemptId} waits` });
  }
  if (heartbeat?.loginInClear === true) {
    const message = `the device's ${CLEAR_LOGIN}`;
    conditions.push({ type: "LoginInClear", status: "True", reason: "NoTls", message });
  }
  if (hold !== undefined) {
    conditions.push({
      type: "OnHold",
      status: "True",
      reason: hold.isLocal ? "OnDevice" : "InSpec",
      message: holdText(hold),
    });
  }
  return conditions;
}

/** The parts of an upgrade status that the device's status shows. */
export interface UpgradeReport extends Omit<DeviceUpgrade, "releaseName" | "updatedAt" | "startedAt"> {
  readonly phase: UpgradePhase;
  /** When the attempt began by the device's clock, in ms since the epoch. */
  readonly startedAtMs: number;
  readonly receivedAtMs: number;
}

/** The device's progress towards its desired release. */
export interface DesiredReport {
  readonly reason: DesiredReason;
  readonly releaseName?: string;
  /** Its identity on this device, if the device has an artifact. */
  readonly releaseIdentity?: string | undefined;
  readonly tiedReleases?: readonly string[];
}

/** The cached members of a device info. */
export type InfoMembers = Pick<
  DeviceInfo,
  "agentVersion" | "form" | "arch" | "os" | "updater" | "workloads" | "step" | "binarySha256" | "blocked" | "hold"
>;

/** The inputs of a device's status. Where one is null, the previous status keeps its value. */
export interface DeviceStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly info: InfoMembers | null;
  /** From the heartbeat. */
  readonly blocked?: string | undefined;
  readonly vitals?: VitalsStatus;
  readonly liveness: LivenessJudgement;
  readonly upgrade: UpgradeReport | null;
  readonly desired: DesiredReport | null;
  readonly failures: FailureMemory;
  readonly sharedIdSince?: string | undefined;
  readonly conditions: readonly ConditionInput[];
}

/** The next status. It changes only when something meaningful has happened, never for a routine heartbeat. */
export function nextDeviceStatus(previous: DeviceStatus | undefined, facts: DeviceStatusFacts): DeviceStatus {
  const { desired, failures, info, liveness, vitals } = facts;
  const conditions = nextConditions(previous?.conditions, facts.conditions, facts.nowMs, facts.generation);
  const installed = info ?? previous;
  const reported = info === null ? previous : reportedBy(info, facts.blocked, previous);
  const tiedReleases = (desired ?? previous)?.tiedReleases;
  return defined({
    agentVersion: installed?.agentVersion,
    form: installed?.form,
    arch: installed?.arch,
    os: installed?.os,
    updaterVersion: reported?.updaterVersion,
    packageProblem: reported?.packageProblem,
    capabilities: reported?.capabilities,
    workloads: installed?.workloads,
    binarySha256: installed?.binarySha256,
    step: reported?.step,
    blocked: reported?.blocked,
    liveness: liveness.liveness,
    livenessSince: new Date(liveness.sinceMs).toISOString(),
    // Not spread: that would make this literal, which every plan builds, several times slower.
    credentialsExpireAt: vitals?.credentialsExpireAt,
    fullDisks: vitals?.fullDisks,
    clockWrong: vitals?.clockWrong,
    heartbeatIntervalMs: vitals?.heartbeatIntervalMs,
    restartingSince: vitals?.restartingSince,
    upgrade: nextUpgrade(previous?.upgrade, facts),
    quarantined: nextQuarantined(previous, facts.upgrade),
    desiredRelease: desired === null ? previous?.desiredRelease : desired.releaseName,
    desiredReason: desired === null ? previous?.desiredReason : desired.reason,
    tiedReleases: tiedReleases && [...tiedReleases],
    failedIdentities: failures.failedIdentities.slice(),
    notRetried: failures.notRetried.length === 0 ? undefined : failures.notRetried.slice(),
    localHold: localHoldOf(info, previous),
    sharedIdSince: facts.sharedIdSince,
    conditions: conditions.length === 0 ? undefined : conditions,
    observedGeneration: facts.generation,
  });
}

function localHoldOf(info: InfoMembers | null, previous: DeviceStatus | undefined): DeviceStatus["localHold"] {
  return info === null ? previous?.localHold : info.hold;
}

function reportedBy(info: InfoMembers, heartbeatBlocked: string | undefined, previous: DeviceStatus | undefined) {
  const { updater, step } = info;
  // A starting agent has not asked its updater yet, so a missing updater means nothing until it has.
  const hasAsked = step === "ready" || (step === "updater" && info.blocked !== undefined);
  const fallback = hasAsked ? undefined : previous;
  return {
    updaterVersion: updater?.version ?? fallback?.updaterVersion,
    packageProblem: (updater ?? fallback)?.packageProblem,
    capabilities: updater?.capabilities ?? fallback?.capabilities,
    step: step === "ready" ? undefined : step,
    // Before READY the info says what blocks the start; after it only heartbeats do.
    blocked: step === "ready" ? heartbeatBlocked : info.blocked ?? heartbeatBlocked,
  };
}

/**
 * Whether root must repair the device. Set by `rollback-failed` and cleared by any other report, but not by the loss of
 * the status bucket.
 */
export function nextQuarantined(
  previous: Pick<DeviceStatus, "quarantined"> | undefined,
  upgrade: Pick<UpgradeReport, "phase"> | null,
): boolean {
  // A quarantined device defers every intent, so it reports nothing else until it is repaired.
  return upgrade === null ? previous?.quarantined ?? false : upgrade.phase === "rollback-failed";
}

function nextUpgrade(previous: DeviceUpgrade | undefined, facts: DeviceStatusFacts): DeviceUpgrade | undefined {
  const { upgrade, desired } = facts;
  if (upgrade === null) return previous;
  const sameAttempt = previous !== undefined && previous.attemptId === upgrade.attemptId;
  const decided = upgrade.releaseIdentity !== undefined && upgrade.releaseIdentity === desired?.releaseIdentity;
  const knownName = sameAttempt ? previous.releaseName : undefined;
  const releaseName = knownName ?? (decided ? desired?.releaseName : undefined);
  // A republished status is not a change.
  if (previous !== undefined && previous.releaseName === releaseName && isSameReport(previous, upgrade)) {
    return previous;
  }
  const { receivedAtMs, startedAtMs } = upgrade;
  return defined({
    attemptId: upgrade.attemptId,
    releaseName,
    releaseIdentity: upgrade.releaseIdentity,
    targetVersion: upgrade.targetVersion,
    artifactSha256: upgrade.artifactSha256,
    phase: upgrade.phase,
    reason: upgrade.reason,
    failureClass: upgrade.failureClass,
    error: upgrade.error,
    rolledBack: upgrade.rolledBack || undefined,
    downloadedBytes: upgrade.downloadedBytes,
    // The device's clock may be fast, but an attempt cannot start after the broker heard of it.
    startedAt: sameAttempt ? previous.startedAt : new Date(Math.min(startedAtMs, receivedAtMs)).toISOString(),
    updatedAt: new Date(receivedAtMs).toISOString(),
  });
}

function isSameReport(a: DeviceUpgrade, b: UpgradeReport): boolean {
  return a.attemptId === b.attemptId && a.releaseIdentity === b.releaseIdentity &&
    a.targetVersion === b.targetVersion &&
    a.phase === b.phase && a.reason === b.reason && a.failureClass === b.failureClass && a.error === b.error &&
    a.downloadedBytes === b.downloadedBytes;
}
