/**
 * The next status of a `Device`, from what is known of it now and what was written last. It differs from the last one
 * only when something happened that a person would call a change (DESIGN 3): heartbeats as such never show.
 *
 * @module
 */
import type { UpgradePhase } from "../../contracts/agent_upgrade.ts";
import type { DeviceInfo } from "../../contracts/device.ts";
import type { DeviceStatus, DeviceUpgrade } from "../../contracts/device_resource.ts";
import type { DesiredReason } from "../../fleet/releases/attempt.ts";
import { type ConditionInput, nextConditions } from "../../fleet/conditions.ts";
import type { FailureMemory } from "./failures.ts";
import type { LivenessJudgement } from "../../fleet/liveness.ts";

/** What of an upgrade status a device's status shows. */
export interface UpgradeReport extends Omit<DeviceUpgrade, "releaseName" | "updatedAt" | "startedAt"> {
  readonly phase: UpgradePhase;
  /** When the attempt began by the device's clock, in ms since the epoch. */
  readonly startedAtMs: number;
  /** Receipt at the broker, in ms since the epoch. */
  readonly receivedAtMs: number;
}

/** Where the device stands with its desired release. */
export interface DesiredReport {
  readonly reason: DesiredReason;
  /** The release that decides, if one does. */
  readonly releaseName?: string;
  /** Its identity on this device, if the device has an artifact. */
  readonly releaseIdentity?: string;
  readonly tiedReleases?: readonly string[];
}

/** What of a device info counts. */
export type InfoMembers = Pick<
  DeviceInfo,
  "agentVersion" | "form" | "arch" | "os" | "updater" | "workloads" | "step" | "binarySha256" | "blocked"
>;

/** What a device's status is made of. */
export interface DeviceStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  /** Null while nothing readable is known; then what was written last stays. */
  readonly info: InfoMembers | null;
  /** What keeps the running agent from its work, as its heartbeat says. */
  readonly blocked?: string;
  readonly liveness: LivenessJudgement;
  /** Null when the status bucket has none. */
  readonly upgrade: UpgradeReport | null;
  /** Null while it could not be planned; then what was written last stays. */
  readonly desired: DesiredReport | null;
  readonly failures: FailureMemory;
  readonly sharedIdSince?: string;
  readonly conditions: readonly ConditionInput[];
}

/**
 * Makes the next status.
 *
 * @param previous What was written last
 * @param facts What is known now
 */
export function nextDeviceStatus(previous: DeviceStatus | undefined, facts: DeviceStatusFacts): DeviceStatus {
  const { info, liveness } = facts;
  const upgrade = nextUpgrade(previous?.upgrade, facts);
  const conditions = nextConditions(previous?.conditions, facts.conditions, facts.nowMs, facts.generation);
  return {
    ...(info === null ? kept(previous, REPORTED) : reportedBy(info, facts.blocked, previous)),
    liveness: liveness.liveness,
    livenessSince: new Date(liveness.sinceMs).toISOString(),
    ...(upgrade === undefined ? {} : { upgrade }),
    quarantined: nextQuarantined(previous, facts.upgrade),
    ...nextDesired(previous, facts.desired),
    failedIdentities: [...facts.failures.failedIdentities],
    ...(facts.failures.notRetried.length === 0 ? {} : { notRetried: [...facts.failures.notRetried] }),
    ...(facts.sharedIdSince === undefined ? {} : { sharedIdSince: facts.sharedIdSince }),
    ...(conditions.length === 0 ? {} : { conditions }),
    observedGeneration: facts.generation,
  };
}

/** Members that the updater says. */
const OF_UPDATER = ["updaterVersion", "capabilities"] as const;
/** Members that a device info says. */
const REPORTED = [
  "agentVersion",
  "form",
  "arch",
  "os",
  ...OF_UPDATER,
  "workloads",
  "binarySha256",
  "step",
  "blocked",
] as const;

type Reported = Partial<Pick<DeviceStatus, (typeof REPORTED)[number]>>;

function reportedBy(
  info: NonNullable<DeviceStatusFacts["info"]>,
  heartbeatBlocked: string | undefined,
  previous: DeviceStatus | undefined,
): Reported {
  const { agentVersion, binarySha256, form, arch, os, updater, workloads, step } = info;
  // An agent that starts has not asked its updater yet, which is no word of it.
  const isAway = step === "ready" || (step === "updater" && info.blocked !== undefined);
  const unsaid = isAway ? {} : kept(previous, OF_UPDATER);
  // Before READY the info says what blocks the start; after it only heartbeats do.
  const blocked = step === "ready" ? heartbeatBlocked : info.blocked ?? heartbeatBlocked;
  return {
    agentVersion,
    form,
    arch,
    os,
    ...(updater === undefined ? unsaid : { updaterVersion: updater.version, capabilities: updater.capabilities }),
    ...(workloads === undefined ? {} : { workloads }),
    ...(binarySha256 === undefined ? {} : { binarySha256 }),
    ...(step === "ready" ? {} : { step }),
    ...(blocked === undefined ? {} : { blocked }),
  };
}

function kept(previous: DeviceStatus | undefined, names: readonly (keyof Reported)[]): Reported {
  return Object.fromEntries(names.flatMap((name) => previous?.[name] === undefined ? [] : [[name, previous[name]]]));
}

/**
 * Whether root must repair the device: set by `rollback-failed`, lifted when the device reports anything else, which it
 * does once the updater has been repaired. A status bucket that was lost lifts nothing.
 *
 * @param previous What was written last
 * @param upgrade What the device reports
 */
export function nextQuarantined(
  previous: Pick<DeviceStatus, "quarantined"> | undefined,
  upgrade: Pick<UpgradeReport, "phase"> | null,
): boolean {
  // A quarantined device puts every intent off: it reports nothing else until it has been repaired.
  return upgrade === null ? previous?.quarantined ?? false : upgrade.phase === "rollback-failed";
}

function nextDesired(
  previous: DeviceStatus | undefined,
  desired: DesiredReport | null,
): Partial<Pick<DeviceStatus, "desiredRelease" | "desiredReason" | "tiedReleases">> {
  const release = desired === null ? previous?.desiredRelease : desired.releaseName;
  const reason = desired === null ? previous?.desiredReason : desired.reason;
  const tied = desired === null ? previous?.tiedReleases : desired.tiedReleases;
  return {
    ...(release === undefined ? {} : { desiredRelease: release }),
    ...(reason === undefined ? {} : { desiredReason: reason }),
    ...(tied === undefined ? {} : { tiedReleases: [...tied] }),
  };
}

function nextUpgrade(previous: DeviceUpgrade | undefined, facts: DeviceStatusFacts): DeviceUpgrade | undefined {
  const { upgrade, desired } = facts;
  if (upgrade === null) return previous;
  const { startedAtMs, receivedAtMs, ...said } = upgrade;
  const sameAttempt = previous !== undefined && previous.attemptId === upgrade.attemptId;
  const decided = upgrade.releaseIdentity !== undefined && upgrade.releaseIdentity === desired?.releaseIdentity;
  const releaseName = sameAttempt && previous.releaseName !== undefined
    ? previous.releaseName
    : decided
    ? desired?.releaseName
    : undefined;
  const next: DeviceUpgrade = {
    ...said,
    ...(releaseName === undefined ? {} : { releaseName }),
    // A device's clock may run ahead; an attempt has not begun after the broker heard of it.
    startedAt: sameAttempt ? previous.startedAt : new Date(Math.min(startedAtMs, receivedAtMs)).toISOString(),
    updatedAt: new Date(receivedAtMs).toISOString(),
  };
  // A status that was only written again says nothing new.
  return previous !== undefined && sameUpgrade(previous, next) ? previous : next;
}

function sameUpgrade(a: DeviceUpgrade, b: DeviceUpgrade): boolean {
  const names = ["attemptId", "releaseName", "releaseIdentity", "targetVersion", "phase", "reason", "failureClass"];
  return [...names, "error"].every((name) => Reflect.get(a, name) === Reflect.get(b, name));
}
