/**
 * Converts an agent release and its devices into the generic types that the rollout logic in `fleet/rollout` uses.
 *
 * @module
 */
import {
  type AgentRelease,
  type AgentReleaseSpec,
  matchArtifact,
  RELEASE_SOAK_DEFAULT_S,
} from "../../contracts/releases/agent_release.ts";
import { isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { canonicalDigest, sha256Hex } from "../../contracts/core/digest.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { StableVersion } from "../../contracts/history/stable_versions.ts";
import { memoize } from "../../lib/memoize.ts";
import { conditionOf } from "../resources/conditions.ts";
import { joined } from "../display/format.ts";
import { comebackAfter, isSoonAfter } from "../liveness/exposure.ts";
import type { Change, TakenChange } from "../rollout/change.ts";
import type { Candidate } from "../rollout/gate.ts";
import { summaryIn } from "../rollout/migration.ts";
import { agentChangedAtMs, cohortName, silenceOf, type Target } from "../rollout/target.ts";
import type { AttemptContent } from "./attempt.ts";
import { failureOf } from "./release_counts.ts";
import { releaseTarget } from "./desired_release.ts";

/** Names what a release changes on a device. It is the same for all releases, because a device has only one agent. */
const SUBJECT = "agent";

/**
 * Identifies a release's binaries by platform and checksum. URLs are left out, so that renewing a signed URL neither
 * restarts a rollout nor resumes a stopped one.
 */
function binariesOf(artifacts: AgentReleaseSpec["artifacts"]): string[] {
  return artifacts.map(({ arch, form, sha256 }) => `${arch} ${form} ${sha256}`).sort();
}

export function rolloutIdentity({ artifacts, revision, version }: AgentReleaseSpec): string {
  return canonicalDigest({ version, revision, binaries: binariesOf(artifacts) });
}

/** Converts a release's spec into an item for the list of stable versions. */
export function releaseVersion(
  { artifacts, revision, version }: Pick<AgentReleaseSpec, "artifacts" | "revision" | "version">,
  generation: number,
): StableVersion {
  const digest = canonicalDigest({ version, binaries: binariesOf(artifacts) });
  return { digest, generation, revision, release: { version, artifacts } };
}

/**
 * Converts a release into the `Change` that `fleet/rollout` works with. The result is cached, because it is needed for
 * every device and its digests are costly to compute.
 */
export const releaseChange = memoize(({ metadata, spec, spec: { version }, status }: AgentRelease): Change => ({
  noun: "release",
  attemptNoun: "upgrade",
  title: `version ${version}`,
  processText: "its agent after the upgrade",
  uid: resourceIdentity(metadata).uid,
  subject: SUBJECT,
  identity: rolloutIdentity(spec),
  content: version,
  settings: { ...spec, soakSeconds: spec.soakSeconds ?? RELEASE_SOAK_DEFAULT_S },
  summary: summaryIn({ metadata, status }),
}));

/**
 * Returns the device's last agent upgrade as a one-item list. The list is empty unless that upgrade has succeeded, or
 * is in the middle of switching agents.
 */
export function takenUpgrade(status: DeviceStatus | undefined): TakenChange[] {
  const atMs = agentChangedAtMs(status);
  return atMs === undefined ? [] : [{ subject: SUBJECT, content: status?.upgrade?.targetVersion ?? "", atMs }];
}

/** Whether a device can start an upgrade now: it is online and not on hold. */
export function isAvailable(status: Pick<DeviceStatus, "liveness" | "desiredReason"> | undefined): boolean {
  return status?.liveness === "Online" && status.desiredReason !== "OnHold";
}

/** What the operator knows about a device. */
export interface DeviceView extends Pick<Target, "heartbeatAtMs" | "process" | "reportRevision"> {
  readonly metadata: Device["metadata"];
  /**
   * The device's status, computed as if no rollout made it wait. So `desiredReason: "Pending"` means that the device
   * needs the upgrade, and not that its turn has come.
   */
  readonly status: DeviceStatus;
  readonly intent?: { readonly identity: string | undefined; readonly receivedAtMs: number } | undefined;
}

export function candidateOf(
  { spec }: AgentRelease,
  { arch, form, goodBinaries }: Pick<DeviceStatus, "arch" | "form" | "goodBinaries">,
): Candidate {
  const artifact = goodBinaries && matchArtifact(spec.artifacts, arch ?? "", form ?? "");
  return {
    cohort: cohortName(arch, form),
    prior: goodBinaries?.includes(artifact?.sha256 ?? "") ? "ranWell" : "healthy",
  };
}

/** Describes a device's progress in a release's rollout. Undefined if the release does not target the device. */
export function rolloutTargetOf(
  release: AgentRelease,
  stable: readonly StableVersion[],
  view: DeviceView | undefined,
): Target | undefined {
  if (view?.status.desiredRelease !== release.metadata.name) return undefined;
  const { heartbeatAtMs, metadata, process, reportRevision, status } = view;
  const candidate = candidateOf(release, status);
  const prior = candidate.prior === "ranWell" ? candidate.prior : priorStateOf(release, stable, view);
  const deferred = conditionOf({ status }, "UpgradeDeferred");
  const { problem, stage } = stageOf(release, status);
  const tookAtMs = installTimeOf(release, status, stage);
  const restartingSinceMs = status.restartingSince === undefined ? undefined : Date.parse(status.restartingSince);
  const fault = faultOf(view, stage, tookAtMs);
  return {
    stage,
    problem,
    fault: fault === "change" && prior === "failing" ? "device" : fault,
    prior,
    cohort: candidate.cohort,
    labels: metadata.labels ?? {},
    isOnline: status.liveness === "Online",
    // The `OnHold` condition shows whether the device is on hold for maintenance. `status.desiredReason` is not enough:
    // it says `UpToDate` for an upgraded device, even during a hold.
    isOnHold: conditionOf({ status }, "OnHold") !== undefined,
    toldAtMs: lastProgressTimeOf(release, view, stage),
    tookAtMs,
    comeback: comebackAfter(tookAtMs, view),
    failingSinceMs: prior === "failing" ? restartingSinceMs : undefined,
    ...silenceOf(metadata, status),
    heartbeatAtMs,
    process: process && { ...process, order: status.rebootOrderedAt ?? "none" },
    deferral: deferred && { reason: deferred.reason, sinceMs: Date.parse(deferred.lastTransitionTime) },
    slot: slotOf(status, deferred !== undefined),
    reportRevision,
  };
}

function stageOf(
  { spec }: AgentRelease,
  status: DeviceStatus,
): Pick<Target, "stage"> & Partial<Pick<Target, "problem">> {
  const { desiredReason, liveness, step, upgrade } = status;
  // Pausing or retrying a release does not cancel an upgrade that a device has begun. The device may still install the
  // version, so it still counts as upgrading.
  const isAtWork = upgrade?.targetVersion === spec.version && !isTerminalPhase(upgrade.phase) &&
    (liveness !== "Online" || conditionOf({ status }, "UpgradeDeferred") === undefined);
  if (desiredReason === "UpToDate") return { stage: "done" };
  if (isAtWork && (desiredReason === "Pending" || desiredReason === "Paused")) return { stage: "underWay" };
  if (desiredReason === "Pending") return { stage: "due" };
  if (desiredReason === "Upgrading") return { stage: "underWay" };
  if (desiredReason === "Failed" || desiredReason === "RolledBack" || desiredReason === "Quarantined") {
    const what = { Failed: "failed", RolledBack: "rolled back", Quarantined: "is quarantined" }[desiredReason];
    const { error, reason } = failureOf(status) ?? {};
    return { stage: "failed", problem: joined([what, error ?? reason], ": ") ?? what };
  }
  // `step` is set while the agent is starting up. Such an agent can look unable to upgrade merely because it has not
  // contacted its updater yet, so count it as waiting.
  if (desiredReason === "Paused" || step !== undefined) return { stage: "waiting" };
  return { stage: "incapable", problem: `cannot be upgraded: ${desiredReason}` };
}

/**
 * Returns `uses` if the device counts towards `maxInFlight`, the limit on simultaneous upgrades. Returns `wants` if the
 * device is waiting to start.
 *
 * A device that has postponed the requested upgrade does not count, because it might download nothing for weeks. This
 * is so even if its status already shows that upgrade as begun.
 */
function slotOf(status: DeviceStatus, isDeferring: boolean): Target["slot"] {
  if (!isAvailable(status)) return undefined;
  const isDue = status.desiredReason === "Pending";
  if (status.upgrade && !isTerminalPhase(status.upgrade.phase)) return isDue || !isDeferring ? "uses" : undefined;
  return isDue && !isDeferring ? "wants" : undefined;
}

/**
 * When the device's upgrade to this release last made progress. Undefined if it has not been asked to upgrade.
 *
 * The time normally comes from the intent, the NATS document that asks the device to upgrade. A restore can lose the
 * intent, and renewing a download URL makes it differ from the release. The device's status is then used instead.
 */
function lastProgressTimeOf(
  release: AgentRelease,
  { intent, status }: DeviceView,
  stage: Target["stage"],
): number | undefined {
  const { arch = "", form = "", livenessSince, upgrade } = status;
  const identity = releaseTarget(release, arch, form)?.identity;
  if (identity === undefined) return undefined;
  if (intent?.identity === identity) return Math.max(intent.receivedAtMs, Date.parse(livenessSince) || 0);
  const hasTried = stage === "failed" || stage === "underWay"
    ? upgrade?.targetVersion === release.spec.version
    : stage === "done" && upgrade?.releaseIdentity === identity;
  return hasTried && upgrade ? Math.max(Date.parse(upgrade.updatedAt), Date.parse(livenessSince) || 0) : undefined;
}

function installTimeOf({ spec }: AgentRelease, status: DeviceStatus, stage: Target["stage"]): number | undefined {
  const { agentVersion, desiredReason, sharedIdSince, upgrade } = status;
  // Two machines that share an id look like one that keeps restarting, which must not count against the release.
  if (sharedIdSince !== undefined) return undefined;
  const isOwn = upgrade?.targetVersion === spec.version;
  if (stage !== "failed") {
    return isOwn && (agentVersion === spec.version || upgrade.phase !== "complete")
      ? agentChangedAtMs(status)
      : undefined;
  }
  // Decide whether the new agent version caused the failure. `failureClass` answers that, but the status keeps it only
  // for the device's latest upgrade. Without it, blame the new version only if the device rolled back.
  const isToBlame = isOwn && upgrade.failureClass !== undefined
    ? upgrade.failureClass === "version"
    : desiredReason === "RolledBack";
  const failedAt = failureOf(status)?.updatedAt;
  return isToBlame && failedAt !== undefined ? Date.parse(failedAt) : undefined;
}

function faultOf(view: DeviceView, stage: Target["stage"], tookAtMs: number | undefined): Target["fault"] {
  if (stage === "failed") return tookAtMs === undefined ? "device" : "change";
  return tookAtMs !== undefined && restartsSince(view, tookAtMs) ? "crash" : undefined;
}

/** Whether the agent began restarting repeatedly soon after `atMs`. "Soon" means within one hour of online time. */
function restartsSince(view: DeviceView, atMs: number): boolean {
  const sinceMs = Date.parse(view.status.restartingSince ?? "");
  return sinceMs >= atMs && isSoonAfter(atMs, sinceMs, view);
}

function priorStateOf({ spec }: AgentRelease, stable: readonly StableVersion[], view: DeviceView): Target["prior"] {
  const { status } = view;
  const { agentVersion, binarySha256, earlierFailures = [], restartingSince, upgrade } = status;
  // The device might already run a different binary that has this release's version number. It then skips the upgrade,
  // so it cannot test this release's binary.
  const installed = upgrade?.phase === "complete" && upgrade.targetVersion === spec.version && upgrade.artifactSha256;
  const binary = agentVersion === spec.version ? installed || binarySha256 : undefined;
  if (binary !== undefined && !spec.artifacts.some(({ sha256 }) => sha256 === binary)) return "unfit";
  const isStable = (version: string | undefined) => stable.some(({ release }) => release?.version === version);
  const changedAtMs = agentChangedAtMs(status);
  const isUnstable = changedAtMs !== undefined && (agentVersion === spec.version || !isStable(agentVersion));
  if (restartingSince !== undefined) {
    if (!isUnstable || !restartsSince(view, changedAtMs)) return "failing";
    return agentVersion === spec.version ? "healthy" : "broken";
  }
  // The last stable version works on other devices. If this device rolled back even that version, blame the device.
  const last = stable.find(({ release }) => release?.version !== spec.version)?.release?.version;
  const failures = [...earlierFailures, ...upgrade ? [upgrade] : []];
  const isChronic = failures.some(({ rolledBack, targetVersion }) => rolledBack && targetVersion === last);
  if (isChronic && agentVersion !== last) return "failing";
  if (upgrade?.failureClass === "version") return "broken";
  return isUnstable && last !== undefined ? "unstable" : "healthy";
}

/**
 * Derives the UUID of an upgrade attempt. The UUID stays the same until the release's spec changes or the device
 * reports another attempt.
 *
 * A rollout can withdraw an intent (the document that asks a device to upgrade) just as the device reads it, and send
 * it again later. The device then recognizes the UUID and does not upgrade twice.
 *
 * @param reportedId The UUID of the attempt that the device last reported
 */
export function attemptIdOf({ metadata }: AgentRelease, attempt: AttemptContent, reportedId = ""): string {
  const { generation, uid } = resourceIdentity(metadata);
  const hex = sha256Hex(
    [uid, generation, attempt.releaseIdentity, attempt.deviceId, reportedId].join(),
  );
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(12, 15)}-8${hex.slice(15, 18)}-${hex.slice(18, 30)}`;
}
