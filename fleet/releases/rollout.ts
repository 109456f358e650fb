/**
 * A release and its devices in the terms of `fleet/rollout`.
 *
 * @module
 */
import {
  type AgentRelease,
  type AgentReleaseSpec,
  matchArtifact,
  releaseIdentity,
} from "../../contracts/agent_release.ts";
import { type AgentUpgradeStatus, isTerminalPhase } from "../../contracts/agent_upgrade.ts";
import type { DeviceStatus } from "../../contracts/device_resource.ts";
import { canonicalDigest, sha256Hex } from "../../contracts/digest.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { conditionOf, isRefusal } from "../conditions.ts";
import { extraSilenceMs } from "../liveness.ts";
import { joined } from "../display/format.ts";
import type { Target } from "../rollout/canaries.ts";
import type { Entrant } from "../rollout/gate.ts";
import type { Change } from "../rollout/rollout.ts";
import type { IndexEntry } from "../rollout/rollout_index.ts";
import { type Life, silenceOf } from "../rollout/survival_index.ts";
import { cohortName } from "../rollout/waves.ts";
import type { AttemptContent } from "./attempt.ts";
import { failureOf } from "./release_counts.ts";

/** Leaves out the URLs: renewing a signed one must not restart the canaries or release the brake. */
export function rolloutIdentity({ artifacts, revision, version }: AgentReleaseSpec): string {
  const binaries = artifacts.map(({ arch, form, sha256 }) => `${arch} ${form} ${sha256}`).sort();
  return canonicalDigest({ version, revision, binaries });
}

/** Every device's plan asks for the change, and its digests are costly. */
const CHANGES = new WeakMap<AgentRelease, Change>();

export function releaseChange(release: AgentRelease): Change {
  const known = CHANGES.get(release);
  if (known !== undefined) return known;
  const { metadata, spec, spec: { artifacts, revision, version }, status } = release;
  const wasHandled = status?.observedGeneration === metadata.generation && !isRefusal(status);
  const change: Change = {
    noun: "release",
    attemptNoun: "upgrade",
    title: `version ${version}`,
    uid: resourceIdentity(metadata).uid,
    identity: rolloutIdentity(spec),
    content: version,
    attempts: artifacts.map((artifact) => releaseIdentity({ version, revision, artifact })),
    settings: spec,
    summary: status?.rollout ?? (wasHandled ? "unguarded" : undefined),
  };
  CHANGES.set(release, change);
  return change;
}

/** Whether a target can start an upgrade now. */
export function isAvailable(status: Pick<DeviceStatus, "liveness" | "desiredReason"> | undefined): boolean {
  return status?.liveness === "Online" && status.desiredReason !== "OnHold";
}

/** What the operator knows about a device. */
export interface DeviceView extends Pick<Target, "hasCanaryLabel" | "heartbeatAtMs" | "process" | "reportRevision"> {
  /** The status that it would have if no rollout held it back: `Pending` means that it needs an attempt. */
  readonly status: DeviceStatus;
  readonly intent?: { readonly identity: string | undefined; readonly receivedAtMs: number } | undefined;
}

export function entrantOf(
  { spec }: AgentRelease,
  { arch, form, goodBinaries }: Pick<DeviceStatus, "arch" | "form" | "goodBinaries">,
): Entrant {
  const artifact = goodBinaries && matchArtifact(spec.artifacts, arch ?? "", form ?? "");
  return { cohort: cohortName(arch, form), hasRunBefore: goodBinaries?.includes(artifact?.sha256 ?? "") ?? false };
}

/** Undefined if the device is not a target of this release. */
export function targetOf(release: AgentRelease | undefined, view: DeviceView | undefined): Target | undefined {
  if (release === undefined || view?.status.desiredRelease !== release.metadata.name) return undefined;
  const { hasCanaryLabel, heartbeatAtMs, intent, process, reportRevision, status } = view;
  const { cohort, hasRunBefore } = entrantOf(release, status);
  const deferred = conditionOf({ status }, "UpgradeDeferred");
  return {
    hasCanaryLabel,
    heartbeatAtMs,
    process,
    reportRevision,
    cohort,
    hasRunBefore,
    life: lifeOf(status),
    toldAtMs: intent && releaseChange(release).attempts.includes(intent.identity ?? "")
      ? Math.max(intent.receivedAtMs, Date.parse(status.livenessSince))
      : undefined,
    slot: slotOf(status, deferred !== undefined),
    isOnline: status.liveness === "Online",
    extraSilenceMs: extraSilenceMs(status),
    // The reason of a device that is up to date does not show its hold.
    isOnHold: conditionOf({ status }, "OnHold") !== undefined,
    deferral: deferred && { reason: deferred.reason, sinceMs: Date.parse(deferred.lastTransitionTime) },
    // Last: members that follow a spread are several times slower to add, and every step builds this for each device.
    ...stageOf(status),
  };
}

function stageOf(status: DeviceStatus): Pick<Target, "stage" | "problem"> {
  const { desiredReason, step } = status;
  if (desiredReason === "UpToDate") return { stage: "done" };
  if (desiredReason === "Pending") return { stage: "due" };
  if (desiredReason === "Upgrading") return { stage: "underWay" };
  if (desiredReason === "Failed" || desiredReason === "RolledBack" || desiredReason === "Quarantined") {
    const what = { Failed: "failed", RolledBack: "rolled back", Quarantined: "is quarantined" }[desiredReason];
    const { error, reason } = failureOf(status) ?? {};
    return { stage: "failed", problem: joined([what, error ?? reason], ": ") ?? what };
  }
  // A starting agent has not asked its updater yet, and only looks incapable.
  if (desiredReason === "Paused" || step !== undefined) return { stage: "waiting" };
  return { stage: "incapable", problem: `cannot be upgraded: ${desiredReason}` };
}

/** A device that puts its attempt off downloads nothing, perhaps for weeks, even if it has announced the attempt. */
function slotOf(status: DeviceStatus, isDeferring: boolean): Target["slot"] {
  if (!isAvailable(status)) return undefined;
  const isDue = status.desiredReason === "Pending";
  if (status.upgrade && !isTerminalPhase(status.upgrade.phase)) return isDue || !isDeferring ? "uses" : undefined;
  return isDue && !isDeferring ? "wants" : undefined;
}

function lifeOf(status: DeviceStatus): Life | undefined {
  const { agentVersion, desiredReason, restartingSince, sharedIdSince, upgrade } = status;
  if (agentVersion === undefined || desiredReason === "Retired" || conditionOf({ status }, "OnHold")) return undefined;
  // Two machines that take turns look like one that restarts.
  if (sharedIdSince !== undefined) return undefined;
  const common = { cohort: cohortName(status.arch, status.form), ...silenceOf(status) };
  if (upgrade !== undefined && !isTerminalPhase(upgrade.phase)) {
    // A version may take its device down before that can report how the upgrade went. A download cannot.
    const { phase, targetVersion: content, updatedAt } = upgrade;
    if (common.silentSinceMs === undefined || phase === "preparing" || content === undefined) return undefined;
    return { ...common, content, tookAtMs: Date.parse(updatedAt), restartingSinceMs: undefined };
  }
  const wasUpgraded = upgrade?.phase === "complete" && upgrade.targetVersion === agentVersion;
  return {
    ...common,
    content: agentVersion,
    tookAtMs: wasUpgraded ? Date.parse(upgrade.updatedAt) : 0,
    restartingSinceMs: restartingSince === undefined ? undefined : Date.parse(restartingSince),
  };
}

type Report = Pick<AgentUpgradeStatus, "phase" | "failureClass" | "reason" | "releaseIdentity" | "artifactSha256"> & {
  readonly receivedAtMs: number;
};

/** Undefined for a device without a release. */
export function indexEntry(
  status: DeviceStatus | undefined,
  report: Report | null | undefined,
): IndexEntry | undefined {
  if (status?.desiredRelease === undefined) return undefined;
  const { failureClass, phase, receivedAtMs: atMs = 0, releaseIdentity: identity } = report ?? {};
  const isToBlame = phase !== "complete" && failureClass === "version";
  return {
    rollout: status.desiredRelease,
    cohort: cohortName(status.arch, status.form),
    line: lineOf(status),
    life: lifeOf(status),
    taken: takenBy(status, report),
    ended: identity !== undefined && phase && isTerminalPhase(phase) ? { identity, isToBlame, atMs } : undefined,
  };
}

/** See `IndexEntry.taken`. The status still shows the attempt if a restore has lost its report. */
export function takenBy({ goodBinaries, upgrade }: DeviceStatus, report?: Report | null): string | undefined {
  const { artifactSha256 = "", reason, releaseIdentity } = report ?? upgrade ?? {};
  return reason === "Withdrawn" || goodBinaries?.includes(artifactSha256) ? undefined : releaseIdentity;
}

const WAITING: ReadonlySet<string | undefined> = new Set(["WaitingForCanaries", "WaitingForWave", "ReleaseHeld"]);

function lineOf({ desiredReason, liveness }: DeviceStatus): IndexEntry["line"] {
  if (WAITING.has(desiredReason)) return liveness === "Online" ? "ready" : "offline";
  if (liveness !== "Online") return undefined;
  return desiredReason === "Queued" ? "queued" : desiredReason === "Upgrading" ? "underWay" : undefined;
}

/**
 * The same UUID until the spec changes or the device reports another attempt. If a hold withdraws an intent just as the
 * device picks it up, and it is written again later, the device recognizes it and does not run it twice.
 */
export function attemptIdOf({ metadata }: AgentRelease, attempt: AttemptContent, reportedId = ""): string {
  const { generation, uid } = resourceIdentity(metadata);
  const hex = sha256Hex(
    [uid, generation, attempt.releaseIdentity, attempt.deviceId, reportedId].join(),
  );
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(12, 15)}-8${hex.slice(15, 18)}-${hex.slice(18, 30)}`;
}
