/**
 * Decides which agent release a device should run, whether to tell it to upgrade, and its next status. Does no I/O.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import { isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceInfo } from "../../contracts/devices/device.ts";
import { isBlockedBy, withoutCause } from "../../contracts/devices/device_blockers.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { soonest } from "../../lib/async.ts";
import { CLEAR_LOGIN } from "../../lib/bus/transport/clear_login.ts";
import { type ConditionInput, conditionOf } from "../resources/conditions.ts";
import { type AgentSchemas, isTooOldFor, withEarlierAgents } from "../releases/agent_schemas.ts";
import {
  type AttemptContent,
  type AttemptDecision,
  type AttemptFacts,
  blockAtGate,
  decideAttempt,
  DEVICE_INFO_SETTLE_MS,
  type IntentFacts,
  type UpgradeFacts,
} from "../releases/attempt.ts";
import { type DesiredRelease, releaseTarget, selectRelease } from "../releases/desired_release.ts";
import { candidateOf } from "../releases/staged_release.ts";
import type { Candidate, Gate } from "../rollout/gate.ts";
import { sameJson } from "../resources/same_json.ts";
import { withAbsences } from "../liveness/absences.ts";
import type { WorkloadHealth } from "../deployments/health.ts";
import { installDeadlineMs, withApplications } from "./applications.ts";
import { type Damage, recentDamage } from "./damage.ts";
import {
  type DesiredReport,
  type InfoMembers,
  localHoldOf,
  nextDeviceStatus,
  nextQuarantined,
  type UpgradeReport,
} from "./device_status.ts";
import { nextFailures, replacedSinceMs, withEarlierFailures, withReplacedAgent } from "./failures.ts";
import { withGoodBinaries } from "./good_binaries.ts";
import { type ActiveHold, activeHolds, holdText, holdWaitMs, whyLeftAlone } from "./holds.ts";
import { judgeLiveness, type LivenessBounds } from "../liveness/liveness.ts";
import { withMetered } from "./metering.ts";
import { nextSharedIdSince } from "./shared_id.ts";
import { type HeartbeatReport, nextVitals } from "./vitals.ts";

/** What an agent has published about its device (`DeviceInfo`), and when the NATS server received it. */
export type InfoReport = InfoMembers & Pick<DeviceInfo, "metered"> & {
  readonly receivedAtMs: number;
  /** A hash that identifies the agent process. */
  readonly process?: number;
  /** A hash that identifies the machine's current boot. */
  readonly boot?: number;
};

/** The parts of a device's upgrade report that `decideAttempt` and `nextDeviceStatus` need. */
export type UpgradeStatusReport = UpgradeReport & UpgradeFacts;

/** Everything that `planDevice` needs to know about a device. All times are by the NATS server's clock. */
export interface DeviceFacts {
  readonly nowMs: number;
  readonly watchedSinceMs: number | null;
  /** When the NATS server's clock jumped, if it has done so since the last heartbeat. */
  readonly steppedAtMs?: number | undefined;
  /** When `fleetctl nats resume` last ran. */
  readonly resumedAtMs?: number | undefined;
  readonly device: Device;
  readonly info: InfoReport | null;
  readonly heartbeat: HeartbeatReport | null;
  readonly intent: (IntentFacts & { readonly receivedAtMs?: number }) | null;
  readonly upgrade: UpgradeStatusReport | null;
  /** When the device was last sent a deployment change that it has not reported on yet. */
  readonly entryAtMs?: number | undefined;
  /** Whether the device has no generation document yet, and reports no deployment that the operator lacks. */
  readonly awaitsGeneration?: boolean | undefined;
  /** The highest schema among the entries of the device's desired state. */
  readonly desiredSchema?: number | undefined;
  /** The health of the device's deployments, if it has any. */
  readonly workloadHealth?: WorkloadHealth | undefined;
  /** When the device's system upgrade succeeded. Undefined if this operator process has seen no report of a success. */
  readonly systemUpgradedAtMs?: number | undefined;
  /** How many packages apt kept back (did not upgrade) in the device's last successful system upgrade. */
  readonly keptPackages?: number | undefined;
  readonly systemChangedAtMs?: number | undefined;
  /**
   * When the device accepted a reboot task. Undefined if this operator process has seen no report of the acceptance.
   */
  readonly rebootOrderedAtMs?: number | undefined;
  /** When and with which token the device joined. Absent until the record of its key has been read. */
  readonly joined?: DeviceStatus["joined"];
  /** Whether the device's newest heartbeats come from several machines. */
  readonly idIsShared: boolean;
  /**
   * How many restarts of the agent this operator has seen in a row. {@link nextVitals} uses the count to detect a
   * restart loop.
   */
  readonly restarts?: number | undefined;
  /** An error message for each of the device's NATS documents that cannot be decoded. Each names the bucket. */
  readonly malformed: readonly string[];
  /** The device's groups, or null if looking them up failed. In that case, no release is selected. */
  readonly groups: readonly string[] | null;
  readonly groupsProblem?: string | undefined;
}

/** All known releases. */
export interface ReleaseFacts {
  readonly releases: readonly AgentRelease[];
  /** Names of releases that cannot be read. */
  readonly unreadable: ReadonlySet<string>;
  readonly agentSchemas?: Pick<AgentSchemas, "of">;
  /** Tells whether the release's rollout lets this device upgrade now. If omitted, the device is free to upgrade. */
  readonly gate?: (release: AgentRelease, candidate: Candidate) => Gate;
}

/** What the operator must write for one device: its next status, and any change to its upgrade request. */
export interface DevicePlan {
  readonly status: DeviceStatus;
  /**
   * Whether `status` must be written before `attempt`. That is so if the status records a failed upgrade, because the
   * device overwrites its own report of that failure when it starts the new attempt.
   */
  readonly statusFirst: boolean;
  /** The upgrade attempt to send to the device, replacing any previous one. Null when there is nothing to send. */
  readonly attempt: AttemptContent | null;
  /** Whether to delete an outdated upgrade request that the device has not started on. */
  readonly withdraw: boolean;
  readonly releaseName: string | undefined;
  readonly gate: Gate;
  /** When to re-evaluate the device even if nothing changes, by the NATS server's clock. */
  readonly recheckAtMs: number | null;
}

/** Decides which agent release a device should run, whether to tell it to upgrade, and what its status becomes. */
export function planDevice(facts: DeviceFacts, releases: ReleaseFacts, bounds: LivenessBounds): DevicePlan {
  const { device, upgrade, nowMs } = facts;
  const previous = device.status;
  const quarantined = nextQuarantined(previous, upgrade);
  const desired = desiredRelease(facts, releases);
  const attempted = nextFailures(previous, upgrade, attemptedRevision(facts, desired), releases.releases);
  const failures = withReplacedAgent(attempted, facts, releases.releases);
  const sharedIdSince = nextSharedIdSince(previous?.sharedIdSince, device.spec.confirmedAt, facts.idIsShared, nowMs);
  const holdable = { spec: device.spec, status: { localHold: localHoldOf(facts.info, previous) } };
  const [hold] = activeHolds(holdable, nowMs);
  const release = desired?.kind === "release" ? desired.release : undefined;
  const { arch, form } = facts.info ?? previous ?? {};
  const gate = (release &&
    releases.gate?.(release, candidateOf(release, defined({ arch, form, goodBinaries: previous?.goodBinaries })))) ??
    "open";
  const releaseSchema = release && releases.agentSchemas?.of(release.spec.version);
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
    isReleaseTooOld: isTooOldFor(facts.info?.workloads, facts.desiredSchema, releaseSchema),
  });
  const replacedAtMs = release === undefined ? null : replacedSinceMs(facts, release.spec.version);
  const decision = atGate && awaitingRepairReport(atGate, replacedAtMs, nowMs);
  const vitals = nextVitals(previous, facts);
  const damage = recentDamage(facts);
  const intentAtMs = facts.intent?.attempt?.attemptId === upgrade?.attemptId ? undefined : facts.intent?.receivedAtMs;
  const liveness = judgeLiveness({
    nowMs,
    watchedSinceMs: facts.watchedSinceMs,
    heartbeatAtMs: facts.heartbeat?.receivedAtMs ?? null,
    steppedAtMs: facts.steppedAtMs,
    heartbeatIntervalMs: vitals.heartbeatIntervalMs,
    toldAtMs: Math.max(intentAtMs ?? 0, facts.entryAtMs ?? 0),
    openPhaseAtMs: openPhaseAtMs(facts),
    previous: previous === undefined
      ? null
      : { liveness: previous.liveness, sinceMs: Date.parse(previous.livenessSince) },
  }, bounds);
  const reported = nextDeviceStatus(previous, {
    nowMs,
    generation: device.metadata.generation,
    info: facts.info,
    blocked: facts.heartbeat?.blocked,
    blockedBy: facts.heartbeat?.blockedBy,
    vitals,
    joined: facts.joined,
    systemUpgradedAtMs: facts.systemUpgradedAtMs,
    keptPackages: facts.keptPackages,
    systemChangedAtMs: facts.systemChangedAtMs,
    rebootOrderedAtMs: facts.rebootOrderedAtMs,
    liveness,
    upgrade,
    desired: desired === null || decision === null ? null : desiredReport(facts, desired, decision),
    failures,
    sharedIdSince,
    conditions: deviceConditions(facts, desired, { sharedIdSince, hold, damage, isReplaced: replacedAtMs !== null }),
  });
  const unblocked = withoutWaitForWaves(freedByResume(reported, facts), facts);
  const withPast = withAbsences(previous, withEarlierFailures(unblocked, previous, release));
  const withHealth = withApplications(withPast, previous, facts.workloadHealth, nowMs);
  const status = withMetered(withEarlierAgents(withGoodBinaries(withHealth, previous), previous), facts);
  const isNewDamage = damage !== undefined && conditionOf(device, "AgentDamaged") === undefined;
  return {
    status,
    statusFirst: isNewDamage || quarantined !== (previous?.quarantined ?? false) ||
      failures.notRetried.join() !== (previous?.notRetried ?? previous?.failedIdentities ?? []).join(),
    attempt: decision?.write ?? null,
    withdraw: decision?.withdraw ?? false,
    releaseName: release?.metadata.name,
    recheckAtMs: soonest(
      liveness.recheckAtMs,
      decision?.recheckAtMs ?? null,
      hold ? nowMs + holdWaitMs(hold, nowMs) : null,
      damage?.shownUntilMs ?? null,
      installDeadlineMs(status),
    ),
    gate,
  };
}

/** Whether the only change to the device's status is that an agent upgrade is now `Pending`. */
export function onlyAnnouncesAttempt(previous: DeviceStatus | undefined, { attempt, status }: DevicePlan): boolean {
  if (attempt !== null || status.desiredReason !== "Pending") return false;
  if (previous?.desiredReason === "Pending" && previous.desiredRelease === status.desiredRelease) return false;
  return sameJson({ ...previous, desiredReason: "Pending", desiredRelease: status.desiredRelease }, status);
}

/**
 * Decides whether to tell the device to upgrade. `gate` says whether the rollout allows that now. Returns null if the
 * upgrade must wait until the rollout has chosen its canaries. That wait is too brief to show in the status.
 */
function decideAtGate(gate: Gate, heartbeat: HeartbeatReport | null, facts: AttemptFacts): AttemptDecision | null {
  const decision = decideAttempt(facts);
  if (gate === "undecided") return decision.write === null ? decision : null;
  // At most `maxInFlight` devices upgrade at once, and the rest are `Queued`. A device that postpones its upgrade gives
  // up its place, so it can be `Queued` although it already has an upgrade request. Keep that request, or the device
  // would ask for a place a second time.
  const isDeferring = gate === "Queued" && decision.write === null && heartbeat?.deferred !== undefined;
  return gate === "open" || isDeferring ? decision : blockAtGate(decision, facts, gate);
}

/**
 * Briefly delays an upgrade attempt while an unexpected agent version is starting. An administrator might have selected
 * that version by hand, and an upgrade would undo the choice. The agent reports its version first, and a selection by
 * hand only later.
 *
 * The device shows as `Pending` during the delay. If it stayed `UpToDate`, the rollout would count it as a success,
 * although it does not run the release's version.
 */
function awaitingRepairReport(decision: AttemptDecision, replacedAtMs: number | null, nowMs: number): AttemptDecision {
  // Use the absolute difference, because `replacedAtMs` can lie in the future if the NATS server's clock was set back.
  const isOver = replacedAtMs === null || Math.abs(nowMs - replacedAtMs) >= DEVICE_INFO_SETTLE_MS;
  if (decision.write === null || isOver) return decision;
  return { ...decision, write: null, recheckAtMs: replacedAtMs + DEVICE_INFO_SETTLE_MS };
}

/**
 * When the timeout of an unfinished upgrade phase starts to count, or null if no upgrade is running. A download may
 * take hours, so while the device prepares an upgrade, the timeout counts from its last heartbeat.
 */
function openPhaseAtMs({ heartbeat, upgrade }: DeviceFacts): number | null {
  if (upgrade === null || isTerminalPhase(upgrade.phase)) return null;
  if (upgrade.phase !== "preparing") return upgrade.receivedAtMs;
  return Math.max(upgrade.receivedAtMs, heartbeat?.receivedAtMs ?? 0);
}

/** Selects the agent release for a device. Returns null if the device's groups could not be looked up. */
function desiredRelease(facts: DeviceFacts, { releases, unreadable }: ReleaseFacts): DesiredRelease | null {
  const { device, groups } = facts;
  if (groups === null) return null;
  const lastDesired = device.status?.desiredRelease;
  // If the device's release has become unreadable, select no other release until that one is fixed or deleted.
  if (lastDesired !== undefined && unreadable.has(lastDesired)) return { kind: "unreadable", name: lastDesired };
  return selectRelease(releases, { groups, labels: device.metadata.labels ?? {} });
}

/** Finds the `spec.revision` that the release had when the reported upgrade was requested, if that is still known. */
function attemptedRevision({ info, intent, upgrade }: DeviceFacts, desired: DesiredRelease | null): number | undefined {
  if (upgrade === null || upgrade.attemptId === undefined) return undefined;
  if (intent?.attempt?.attemptId === upgrade.attemptId && intent.attempt.releaseRevision !== undefined) {
    return intent.attempt.releaseRevision;
  }
  // Older versions of `fleet-operator` did not write `releaseRevision` into the upgrade request (`intent`). If the
  // device reports an upgrade to the desired release, assume that release's current `spec.revision`.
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

/** Builds the device's `status.conditions`: one for each current problem that no other status field shows. */
function deviceConditions(
  facts: DeviceFacts,
  desired: DesiredRelease | null,
  { damage, hold, isReplaced, sharedIdSince }: {
    readonly damage: Damage | undefined;
    readonly sharedIdSince: string | undefined;
    readonly hold: ActiveHold | undefined;
    readonly isReplaced: boolean;
  },
): ConditionInput[] {
  const { heartbeat, malformed } = facts;
  const conditions: ConditionInput[] = [];
  if (sharedIdSince !== undefined) {
    const message = `several machines are reporting as ${facts.device.metadata.name}: it gets no upgrades`;
    conditions.push({ type: "UniqueId", status: "False", reason: "SharedId", message });
  }
  if (malformed.length > 0) {
    const message = malformed.join("; ");
    conditions.push({ type: "DocumentsReadable", status: "False", reason: "Malformed", message });
  }
  if (desired?.kind === "tie") {
    const message = `releases ${
      desired.names.join(", ")
    } all have priority ${desired.priority}: the device installs none of them`;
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
  if (isReplaced) {
    const message = `version ${facts.info?.agentVersion} is starting in place of the release's`;
    conditions.push({ type: "AgentReplaced", status: "True", reason: "Starting", message });
  }
  if (damage !== undefined) {
    conditions.push({ type: "AgentDamaged", status: "True", reason: "FileDamaged", message: damage.message });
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

/**
 * Drops the report that the desired state is incomplete while the operator itself withholds the generation, as it does
 * until the device has had its waves. The report stays if the device has sent it since an entry that it has not
 * answered, because it may then be unable to download that entry.
 */
function withoutWaitForWaves(status: DeviceStatus, facts: DeviceFacts): DeviceStatus {
  const { awaitsGeneration, entryAtMs = 0, heartbeat } = facts;
  if (!awaitsGeneration || status.step !== undefined || !isBlockedBy(status, "desired-state")) return status;
  const lacksEntry = entryAtMs > 0 && (heartbeat?.receivedAtMs ?? 0) > entryAtMs;
  return lacksEntry ? status : defined({ ...status, ...withoutCause(status, "desired-state") });
}

/** Drops the report that the server has gone back if a resume has followed it. An offline device cannot take it back. */
function freedByResume(status: DeviceStatus, { heartbeat, resumedAtMs = 0 }: DeviceFacts): DeviceStatus {
  const isFreed = isBlockedBy(status, "server-went-back") && (heartbeat?.receivedAtMs ?? 0) < resumedAtMs;
  return isFreed ? defined({ ...status, ...withoutCause(status, "server-went-back") }) : status;
}
