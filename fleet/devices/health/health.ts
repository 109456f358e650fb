/**
 * Detects a device's problems, for both `fleetctl status` and `fleetctl describe device`. Their texts are in
 * `fleet/devices/advice/problems.ts`.
 *
 * The tables below map each known state to a problem or to none. Their types force whoever adds a state to classify it.
 * An unknown state, written by a newer program, counts as a problem.
 *
 * The result does not depend on the time, so counts of unhealthy devices need updating only when a device changes.
 *
 * @module
 */
import { isTerminalPhase, type UpgradePhase } from "../../../contracts/releases/agent_upgrade.ts";
import { type DeferReason, isBlockedBy } from "../../../contracts/devices/device_blockers.ts";
import type { Device, DeviceStatus, Liveness } from "../../../contracts/membership/device_resource.ts";
import type { Condition } from "../../../contracts/resources/resource.ts";
import { conditionOf, type ConditionType } from "../../resources/conditions.ts";
import { joined } from "../../display/format.ts";
import type { DesiredReason } from "../../releases/attempt.ts";
import { diskUseText } from "./machine_health.ts";
import { outdatedPrograms } from "./outdated.ts";
import { settingsProblems } from "./settings.ts";
import { upgradeTrialProblems } from "./upgrade_trial.ts";

/**
 * The problems that can keep an agent from working. One fault tends to cause several of them, so only the first that
 * applies is reported.
 */
const SYMPTOMS = [
  "DevicesSilent",
  "ReportsUnreadable",
  "DevicesNeverSeen",
  "DisksFull",
  "AgentsNotReady",
  "UpdatersUnreachable",
  "AgentsRestarting",
  "AgentsBlocked",
  "ClocksWrong",
] as const;

/** The codes of all device problems. Those in `SYMPTOMS` often share one cause; each of the rest needs its own fix. */
export const DEVICE_PROBLEMS = [
  ...SYMPTOMS,
  "ServerWentBack",
  "DevicesQuarantined",
  "ReleaseFailing",
  "DevicesIneligible",
  "Conflict",
  "Unreadable",
  "UpdaterPackageFailed",
  "CanarySettingsUndone",
  "SettingsUndone",
  "SettingsNotApplied",
  "CanaryPackagesUndone",
  "PackagesUndone",
  "UpgradeTrialUnavailable",
  "AgentsDamaged",
  "DisksNearlyFull",
  "MemoryLow",
  "DevicesHot",
  "SharedId",
  "GroupsUnknown",
  "DevicesUngrouped",
  "LoginInClear",
  "DevicesOutdated",
  "UnknownState",
] as const;
export type DeviceProblemCode = (typeof DEVICE_PROBLEMS)[number];

export interface DeviceProblem {
  readonly code: DeviceProblemCode;
  /** More about the problem. The text may come from the device. */
  readonly detail?: string | undefined;
  readonly since?: string | undefined;
}

/** Something in a device's status that points to a problem. */
interface ProblemSign extends DeviceProblem {
  /** Set if the sign does not make the device unhealthy. `fleetctl describe device` still shows it. */
  readonly isExcused?: true;
}

/** Maps each state to the problem that it indicates, or to null if the state is healthy. */
type Verdicts<State extends string> = Readonly<Record<State, DeviceProblemCode | null>>;

const LIVENESS_VERDICTS: Verdicts<Liveness> = {
  Online: null,
  Stale: "DevicesSilent",
  Lost: "DevicesSilent",
  Unknown: "DevicesNeverSeen",
};

const REASON_VERDICTS: Verdicts<DesiredReason> = {
  UpToDate: null,
  NoRelease: null,
  OnHold: null,
  Retired: null,
  // In these states, the device waits for an agent release. A long wait is reported as a problem of the release.
  Pending: null,
  Upgrading: null,
  Queued: null,
  WaitingForCanaries: null,
  WaitingForWave: null,
  Paused: null,
  ReleaseHeld: null,

  NoGroups: "DevicesUngrouped",
  Conflict: "Conflict",
  ReleaseUnreadable: "Unreadable",
  Quarantined: "DevicesQuarantined",
  SharedId: "SharedId",
  Failed: "ReleaseFailing",
  RolledBack: "ReleaseFailing",
  TooManyFailures: "ReleaseFailing",
  NoDeviceInfo: "DevicesNeverSeen",
  SourceForm: "DevicesIneligible",
  NoArtifact: "DevicesIneligible",
  UpdaterTooOld: "DevicesIneligible",
  ReleaseTooOld: "DevicesIneligible",
  UpdaterUnavailable: "UpdatersUnreachable",
};

const DEFERRAL_VERDICTS: Verdicts<DeferReason> = {
  UpdaterBusy: null,
  OnHold: null,
  UpdaterUnavailable: "UpdatersUnreachable",
  UpdaterQuarantined: "AgentsBlocked",
  UpdaterRefused: "AgentsBlocked",
  AgentNotReady: "AgentsNotReady",
  ClockInsane: "ClocksWrong",
  DiskLow: "DisksFull",
};

/**
 * Maps the types in a device's `status.conditions` to problems. A condition is present only while it applies, so its
 * type alone decides. An unknown type is reported as `UnknownState`.
 */
const CONDITION_VERDICTS: Partial<Verdicts<ConditionType>> = {
  OnHold: null,
  // `AgentReplaced` is no problem: it only means that an agent is starting. If the start gets stuck, `status.step`
  // reveals the problem.
  AgentReplaced: null,
  AgentDamaged: "AgentsDamaged",
  Accepted: "Unreadable",
  Stalled: "Unreadable",
  Conflict: "Conflict",
  DocumentsReadable: "ReportsUnreadable",
  GroupsKnown: "GroupsUnknown",
  UniqueId: "SharedId",
  LoginInClear: "LoginInClear",
};

/**
 * Whether a device has stopped reporting. A restart of NATS erases the stored heartbeats, so a silent device's liveness
 * can become `Unknown`. Such a device has an `agentVersion`, unlike one that has never reported.
 */
export function isSilent({ agentVersion, liveness }: DeviceStatus): boolean {
  return liveness === "Unknown" ? agentVersion !== undefined : liveness !== "Online";
}

/** Lists a device's problems. Empty if the device is known to be healthy, or is retired. Each code appears once. */
export function deviceProblems(device: Device): DeviceProblem[] {
  const { metadata, spec, status } = device;
  if (spec.retired !== undefined) return [];
  if (status === undefined) return [{ code: "DevicesNeverSeen", since: metadata.creationTimestamp }];
  const found = listProblemSigns(device, status).filter(({ code, isExcused }) =>
    !isExcused && !isExplained(code, device)
  );
  if (found.length === 0) return found;
  const symptom = SYMPTOMS.find((code) => found.some((sign) => sign.code === code));
  return firstOfEachCode(found).filter(({ code }) => code === symptom || !isSymptom(code));
}

/**
 * Lists all problems of one device: those of {@link deviceProblems}, and those which that function leaves out because
 * they are excused or have the same cause as another. Each code appears once.
 */
export function allDeviceProblems(device: Device, status: DeviceStatus): DeviceProblem[] {
  return firstOfEachCode(listProblemSigns(device, status));
}

function firstOfEachCode(signs: readonly ProblemSign[]): DeviceProblem[] {
  return signs.filter(({ code }, index) => signs.findIndex((sign) => sign.code === code) === index);
}

/** Whether the problem can keep an agent from doing its work. */
export function isSymptom(code: DeviceProblemCode): boolean {
  return SYMPTOMS.some((symptom) => symptom === code);
}

/**
 * Lists every sign of a problem in a status. The caller keeps only the first sign with each code, so the more
 * informative signs come first.
 */
function listProblemSigns(device: Device, status: DeviceStatus): ProblemSign[] {
  const { blocked, desiredReason, fullDisks, liveness, packageProblem, restartingSince, sharedIdSince, step } = status;
  const isReady = step === undefined || step === "ready";
  const problemIf = (applies: unknown, code: DeviceProblemCode | null, detail?: string, since?: string) =>
    applies && code !== null ? { code, detail, since } : undefined;
  const namesNoUpdater = status.agentVersion !== undefined && status.updaterVersion === undefined;
  const hasNoUpdater = isReady ? namesNoUpdater : step === "updater" && blocked !== undefined;
  const taken = status.diskUse && diskUseText(status.diskUse);
  // An offline device's warnings about its disk, memory or heat may be long out of date.
  const isOffline = isSilent(status);
  // Every upgrade starts an agent, so an agent that is not ready yet is normal during an upgrade.
  const isStarting = blocked === undefined && isOpen(status.upgrade?.phase);
  const outdated = outdatedPrograms(status);
  const onlyAwaitsResume = status.blockedBy?.length === 1 && isBlockedBy(status, "server-went-back");
  return [
    problemIf(true, isOffline ? "DevicesSilent" : LIVENESS_VERDICTS[liveness], undefined, status.livenessSince),
    problemIf(status.agentVersion === undefined, "DevicesNeverSeen"),
    problemIf(fullDisks?.length, "DisksFull", joined([fullDisks?.join(", "), taken], ": ")),
    problemIf(hasNoUpdater, "UpdatersUnreachable", blocked),
    excusedIf(
      isStarting,
      problemIf(!isReady && !hasNoUpdater, "AgentsNotReady", joined([`waiting at step ${step}`, blocked], ": ")),
    ),
    problemIf(restartingSince, "AgentsRestarting", undefined, restartingSince),
    excusedIf(hasNoUpdater, problemIf(isReady && blocked !== undefined && !onlyAwaitsResume, "AgentsBlocked", blocked)),
    problemIf(isBlockedBy(status, "server-went-back"), "ServerWentBack"),
    problemIf(status.clockWrong, "ClocksWrong"),
    excusedIf(isOffline, problemIf(status.diskNearlyFull && !fullDisks?.length, "DisksNearlyFull", taken)),
    excusedIf(isOffline, problemIf(status.memoryLow, "MemoryLow")),
    excusedIf(isOffline, problemIf(status.tooHot, "DevicesHot")),
    problemIf(status.quarantined, "DevicesQuarantined"),
    problemIf(packageProblem !== undefined, "UpdaterPackageFailed", packageProblem),
    ...status.conditions?.map(judgeCondition) ?? [],
    problemIf(sharedIdSince, "SharedId", undefined, sharedIdSince),
    desiredReason === undefined
      ? undefined
      : judgeState(REASON_VERDICTS, desiredReason, `its state is ${desiredReason}`),
    outdated.length === 0 ? undefined : { code: "DevicesOutdated" as const, detail: `its ${outdated.join(" and ")}` },
    ...settingsProblems(device),
    ...upgradeTrialProblems(device),
  ].filter((sign) => sign !== undefined);
}

function excusedIf(isExcused: boolean, sign: DeviceProblem | undefined): ProblemSign | undefined {
  return sign !== undefined && isExcused ? { ...sign, isExcused } : sign;
}

function judgeCondition({ lastTransitionTime, message, reason, type }: Condition): DeviceProblem | undefined {
  const isKnown = Object.hasOwn(CONDITION_VERDICTS, type);
  const sign = type === "UpgradeDeferred"
    ? judgeState(DEFERRAL_VERDICTS, reason, `an upgrade is deferred (${reason})`)
    : judgeState(CONDITION_VERDICTS, type, isKnown ? message : `condition ${type} (${reason}): ${message}`);
  return sign && { ...sign, since: lastTransitionTime };
}

function judgeState(verdicts: Partial<Verdicts<string>>, state: string, detail: string): DeviceProblem | undefined {
  const code = Object.hasOwn(verdicts, state) ? verdicts[state] : "UnknownState";
  return code ? { code, detail } : undefined;
}

/** Whether a problem is only a side effect of something else that is known about the device. */
function isExplained(code: DeviceProblemCode, device: Device): boolean {
  if (code === "AgentsBlocked") return device.status?.quarantined === true;
  // Two machines that report under one id look like one machine whose agent restarts.
  if (code === "AgentsRestarting") return device.status?.sharedIdSince !== undefined;
  // A device is put on hold for maintenance, during which its updater may be stopped on purpose.
  return code === "UpdatersUnreachable" && hasDeviceHoldCondition(device);
}

/** Whether the device was on hold when the operator last wrote its status. */
export function hasDeviceHoldCondition(device: Device): boolean {
  return conditionOf(device, "OnHold") !== undefined;
}

function isOpen(phase: UpgradePhase | undefined): boolean {
  return phase !== undefined && !isTerminalPhase(phase);
}

/**
 * An online device's upgrade counts as stalled after this many ms in one phase. That is several times the longest
 * timeout of any phase.
 */
export const UPGRADE_STALLED_AFTER_MS = 3_600_000;

/**
 * When the device's upgrade last advanced or its liveness last changed, whichever is later. Used to detect stalled
 * upgrades. Undefined if no upgrade is running, or if a delay has a known cause, such as maintenance.
 */
export function upgradingSinceMs(device: Device, problems: readonly DeviceProblem[]): number | undefined {
  const { spec, status } = device;
  if (status?.upgrade === undefined || !isOpen(status.upgrade.phase) || spec.retired !== undefined) return undefined;
  if (hasDeviceHoldCondition(device) || problems.some(({ code }) => isSymptom(code))) return undefined;
  return Math.max(Date.parse(status.upgrade.updatedAt), Date.parse(status.livenessSince));
}
