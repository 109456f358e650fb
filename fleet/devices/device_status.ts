/**
 * Computes a device's next status from the device's reports and the operator's decisions.
 *
 * @module
 */
import type { UpgradePhase } from "../../contracts/releases/agent_upgrade.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceInfo } from "../../contracts/devices/device.ts";
import type { DeviceStatus, DeviceUpgrade } from "../../contracts/membership/device_resource.ts";
import { type ConditionInput, nextConditions } from "../resources/conditions.ts";
import type { DesiredReason } from "../releases/attempt.ts";
import type { FailureMemory } from "./failures.ts";
import type { LivenessJudgement } from "../liveness/liveness.ts";
import type { VitalsStatus } from "./vitals.ts";

/** What a device has reported about an agent upgrade, reduced to the fields that its Device resource shows. */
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
  /** Identifies the version, revision and binary that the device should run. Absent if no binary suits the device. */
  readonly releaseIdentity?: string | undefined;
  readonly tiedReleases?: readonly string[];
}

/** The fields that the operator caches from a `DeviceInfo`, the document in which an agent describes its device. */
export type InfoMembers = Pick<
  DeviceInfo,
  | "agentVersion"
  | "releaseNumber"
  | "form"
  | "arch"
  | "os"
  | "inventory"
  | "updater"
  | "support"
  | "workloads"
  | "step"
  | "binarySha256"
  | "blocked"
  | "hold"
>;

/** The inputs from which a device's status is computed. For a null input, the previous status's values are kept. */
export interface DeviceStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly info: InfoMembers | null;
  /** What blocks the agent, according to its heartbeat. */
  readonly blocked?: string | undefined;
  readonly blockedBy?: readonly string[] | undefined;
  readonly vitals?: VitalsStatus;
  readonly joined?: DeviceStatus["joined"];
  readonly systemUpgradedAtMs?: number | undefined;
  /** How many packages apt kept back in the system upgrade that succeeded at the time `systemUpgradedAtMs`. */
  readonly keptPackages?: number | undefined;
  readonly systemChangedAtMs?: number | undefined;
  readonly rebootOrderedAtMs?: number | undefined;
  readonly liveness: LivenessJudgement;
  readonly upgrade: UpgradeReport | null;
  readonly desired: DesiredReport | null;
  readonly failures: FailureMemory;
  readonly sharedIdSince?: string | undefined;
  readonly conditions: readonly ConditionInput[];
}

/** Computes a device's next status. Only meaningful events change the status, and a routine heartbeat never does. */
export function nextDeviceStatus(previous: DeviceStatus | undefined, facts: DeviceStatusFacts): DeviceStatus {
  const { desired, failures, info, liveness, vitals } = facts;
  const conditions = nextConditions(previous?.conditions, facts.conditions, facts.nowMs, facts.generation);
  const installed = info ?? previous;
  const reported = info === null ? previous : reportedBy(info, facts, previous);
  const tiedReleases = (desired ?? previous)?.tiedReleases;
  return defined({
    agentVersion: installed?.agentVersion,
    agentReleaseNumber: reported?.agentReleaseNumber,
    form: installed?.form,
    arch: installed?.arch,
    os: installed?.os,
    inventory: installed?.inventory,
    joined: facts.joined ?? previous?.joined,
    systemUpgradedAt: laterInstant(previous?.systemUpgradedAt, facts.systemUpgradedAtMs),
    keptPackages: nextKeptPackages(previous, facts),
    systemChangedAt: laterInstant(previous?.systemChangedAt, facts.systemChangedAtMs),
    rebootOrderedAt: laterInstant(previous?.rebootOrderedAt, facts.rebootOrderedAtMs),
    updaterVersion: reported?.updaterVersion,
    updaterReleaseNumber: reported?.updaterReleaseNumber,
    packageProblem: reported?.packageProblem,
    undoneSettings: reported?.undoneSettings,
    settingsProblem: reported?.settingsProblem,
    upgradeTrial: reported?.upgradeTrial,
    supportProblem: reported?.supportProblem,
    capabilities: reported?.capabilities,
    workloads: installed?.workloads,
    binarySha256: installed?.binarySha256,
    step: reported?.step,
    blocked: reported?.blocked,
    blockedBy: reported?.blockedBy,
    liveness: liveness.liveness,
    livenessSince: instantOr(previous?.livenessSince, liveness.sinceMs),
    // The fields of `vitals` are copied one by one. This object is built each time a device is reconciled, and
    // `...vitals` would make that several times slower.
    credentialsExpireAt: vitals?.credentialsExpireAt,
    fullDisks: vitals?.fullDisks,
    diskNearlyFull: vitals?.diskNearlyFull,
    diskUse: vitals?.diskUse,
    memoryLow: vitals?.memoryLow,
    tooHot: vitals?.tooHot,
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

/**
 * Formats `atMs` as an ISO date, or returns `stored` if it is the same time. This runs very often, and parsing a date
 * is much cheaper than formatting one.
 */
function instantOr(stored: string | undefined, atMs: number): string {
  return stored !== undefined && Date.parse(stored) === atMs ? stored : new Date(atMs).toISOString();
}

/**
 * How many packages apt kept back in the last successful system upgrade. The count comes from `facts` or from the
 * previous status, whichever describes the later upgrade.
 */
function nextKeptPackages(previous: DeviceStatus | undefined, facts: DeviceStatusFacts): number | undefined {
  const { keptPackages, systemUpgradedAtMs: seenMs } = facts;
  const isStoredLater = seenMs === undefined || Date.parse(previous?.systemUpgradedAt ?? "") > seenMs;
  return isStoredLater ? previous?.keptPackages : keptPackages;
}

function laterInstant(stored: string | undefined, seenMs: number | undefined): string | undefined {
  return seenMs === undefined || Date.parse(stored ?? "") >= seenMs ? stored : new Date(seenMs).toISOString();
}

export function localHoldOf(info: InfoMembers | null, previous: DeviceStatus | undefined): DeviceStatus["localHold"] {
  return info === null ? previous?.localHold : info.hold;
}

function reportedBy(
  info: InfoMembers,
  heartbeat: Pick<DeviceStatusFacts, "blocked" | "blockedBy">,
  previous: DeviceStatus | undefined,
) {
  const { updater, step } = info;
  // An agent that is starting might not have tried to contact its updater yet. Until the agent has tried, keep the
  // updater's details from the previous status. Otherwise the updater would be shown as missing.
  const hasAsked = step === "ready" || (step === "updater" && info.blocked !== undefined);
  const fallback = hasAsked ? undefined : previous;
  return {
    agentReleaseNumber: info.releaseNumber,
    updaterVersion: updater?.version ?? fallback?.updaterVersion,
    updaterReleaseNumber: updater === undefined ? fallback?.updaterReleaseNumber : updater.releaseNumber,
    packageProblem: (updater ?? fallback)?.packageProblem,
    undoneSettings: (updater ?? fallback)?.undoneSettings,
    settingsProblem: (updater ?? fallback)?.settingsProblem,
    upgradeTrial: (updater ?? fallback)?.upgradeTrial,
    supportProblem: info.support?.problem,
    capabilities: updater?.capabilities ?? fallback?.capabilities,
    step: step === "ready" ? undefined : step,
    // A starting agent says why it is stuck in its `DeviceInfo` document. Once ready, it says so only in heartbeats.
    blocked: step === "ready" ? heartbeat.blocked : info.blocked ?? heartbeat.blocked,
    blockedBy: step === "ready" ? heartbeat.blockedBy : undefined,
  };
}

/**
 * Whether the device is quarantined: a rollback has failed, and an administrator must repair it. If the device's
 * upgrade report is missing, for example after data loss, the previous answer is kept.
 */
export function nextQuarantined(
  previous: Pick<DeviceStatus, "quarantined"> | undefined,
  upgrade: Pick<UpgradeReport, "phase"> | null,
): boolean {
  // A quarantined device starts no upgrades. So if it reports a phase other than `rollback-failed`, it was repaired.
  return upgrade === null ? previous?.quarantined ?? false : upgrade.phase === "rollback-failed";
}

function nextUpgrade(previous: DeviceUpgrade | undefined, facts: DeviceStatusFacts): DeviceUpgrade | undefined {
  const { upgrade, desired } = facts;
  if (upgrade === null) return previous;
  const sameAttempt = previous !== undefined && previous.attemptId === upgrade.attemptId;
  const decided = upgrade.releaseIdentity !== undefined && upgrade.releaseIdentity === desired?.releaseIdentity;
  const knownName = sameAttempt ? previous.releaseName : undefined;
  const releaseName = knownName ?? (decided ? desired?.releaseName : undefined);
  // If the device has only sent the same report again, keep the stored one, so that the status is not rewritten.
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
    // Cap the start time at the time when NATS received the report, because the device's clock can be fast.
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
