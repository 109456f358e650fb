/**
 * Remembers which agent upgrades have failed on a device, so that they are not retried while a release still offers
 * them.
 *
 * If a binary was downloaded and then failed, a new URL does not cause a retry. Only another version, other bytes or a
 * higher release revision do. If the download itself failed, a new URL causes a retry too.
 *
 * An administrator can replace an agent by hand, with `fleet-updater repair --select`. The replaced binary then counts
 * as failed, so that fleet-operator does not install it again.
 *
 * @module
 */
import {
  type AgentRelease,
  candidateIdentity,
  matchArtifact,
  releaseIdentity,
} from "../../contracts/releases/agent_release.ts";
import { type AgentUpgradeStatus, isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceInfo } from "../../contracts/devices/device.ts";
import type { Device, DeviceStatus, EarlierFailure } from "../../contracts/membership/device_resource.ts";
import { bounded } from "../../contracts/core/formats.ts";
import {
  EARLIER_FAILURES_MAX,
  FAILED_IDENTITIES_MAX,
  HISTORY_ERROR_MAX_CHARS,
  NOT_RETRIED_MAX,
} from "../../contracts/core/limits.ts";
import { conditionOf } from "../resources/conditions.ts";
import { countsAsFailure } from "../releases/attempt.ts";
import { releaseTarget } from "../releases/desired_release.ts";

/** The failed agent upgrades that a device's status records. */
export interface FailureMemory {
  readonly failedIdentities: readonly string[];
  readonly notRetried: readonly string[];
}

/** The parts of an upgrade status that identify a failure. */
export type FailureReport = Pick<
  AgentUpgradeStatus,
  "phase" | "reason" | "releaseIdentity" | "targetVersion" | "artifactSha256"
>;

/** Whether an upgrade failed because the agent's binary could not be downloaded, or had the wrong content. */
function isFetchFailure(reason: string | undefined): boolean {
  return reason !== undefined && (reason.startsWith("Fetch") || reason === "DigestMismatch" || reason === "ByteLimit");
}

/**
 * Updates a device's list of failed upgrades from its latest report. A failure is added, and a success removes the
 * matching failure.
 *
 * @param revision The revision of the release that the device tried to install, if known
 * @param releases The current releases. When the list is full, upgrades that no release offers any more are dropped
 */
export function nextFailures(
  previous: Partial<FailureMemory> | undefined,
  upgrade: FailureReport | null,
  revision: number | undefined,
  releases: readonly AgentRelease[],
): FailureMemory {
  const failedIdentities = previous?.failedIdentities ?? [];
  // Older operator versions did not write `notRetried`, so fall back on `failedIdentities`.
  const notRetried = previous?.notRetried ?? failedIdentities;
  const identity = upgrade?.releaseIdentity;
  if (upgrade === null || identity === undefined) return { failedIdentities, notRetried };
  if (upgrade.phase === "complete") {
    // `candidateOf` computes a hash, which is too costly for every reconcile. Skip it if the device has no failure to
    // clear, as is usual.
    const candidate = notRetried.length === 0 ? undefined : candidateOf(upgrade, revision);
    return {
      failedIdentities: failedIdentities.filter((known) => known !== identity),
      notRetried: notRetried.filter((known) => known !== identity && known !== candidate),
    };
  }
  if (upgrade.phase !== "failed" && upgrade.phase !== "rollback-failed") return { failedIdentities, notRetried };
  if (!countsAsFailure(upgrade.reason)) return { failedIdentities, notRetried };
  const candidate = candidateOf(upgrade, revision);
  const failed = candidate === undefined || isFetchFailure(upgrade.reason) ? identity : candidate;
  return {
    failedIdentities: failedIdentities.includes(identity)
      ? failedIdentities
      : [...failedIdentities, identity].slice(-FAILED_IDENTITIES_MAX),
    notRetried: notRetried.includes(failed) ? notRetried : pruneFailures([...notRetried, failed], releases),
  };
}

function candidateOf({ targetVersion, artifactSha256 }: FailureReport, revision: number | undefined) {
  if (targetVersion === undefined || artifactSha256 === undefined || revision === undefined) return undefined;
  return candidateIdentity({ version: targetVersion, revision, sha256: artifactSha256 });
}

/**
 * Once the list of failed upgrades is full, drops the upgrades that no release offers any more. If the list stays full,
 * the device is sent no further agent upgrades.
 */
function pruneFailures(notRetried: readonly string[], releases: readonly AgentRelease[]): readonly string[] {
  if (notRetried.length < NOT_RETRIED_MAX) return notRetried;
  const released = new Set<string>();
  for (const { spec: { version, revision, artifacts } } of releases) {
    for (const artifact of artifacts) {
      released.add(releaseIdentity({ version, revision, artifact }));
      released.add(candidateIdentity({ version, revision, sha256: artifact.sha256 }));
    }
  }
  return notRetried.filter((known) => released.has(known)).slice(-NOT_RETRIED_MAX);
}

type Binary = { readonly [K in "targetVersion" | "artifactSha256"]?: string | undefined };

function isSameBinary(a: Binary, b: Binary | undefined): boolean {
  return a.targetVersion === b?.targetVersion && a.artifactSha256 === b?.artifactSha256;
}

/**
 * Adds `earlierFailures` to a device's next status. A device reports only its latest upgrade, so this list preserves
 * why one binary failed after the device has moved on to another.
 *
 * @param release The device's desired release; undefined while that is unknown
 */
export function withEarlierFailures(
  status: DeviceStatus,
  previous: DeviceStatus | undefined,
  release: AgentRelease | undefined,
): DeviceStatus {
  const failures: EarlierFailure[] = [...previous?.earlierFailures ?? []];
  if (previous?.upgrade?.phase === "failed" || previous?.upgrade?.phase === "rollback-failed") {
    const { artifactSha256, reason, releaseName, rolledBack, targetVersion, updatedAt } = previous.upgrade;
    const error = previous.upgrade.error && bounded(previous.upgrade.error, HISTORY_ERROR_MAX_CHARS);
    if (targetVersion !== undefined && artifactSha256 !== undefined && countsAsFailure(reason)) {
      failures.push(defined({ targetVersion, artifactSha256, releaseName, reason, error, updatedAt, rolledBack }));
    }
  }
  const kept = failures.filter((failure) => !isSameBinary(failure, status.upgrade)).slice(-EARLIER_FAILURES_MAX);
  if (kept.length === 0) return status;
  const wanted = release && {
    targetVersion: release.spec.version,
    artifactSha256: matchArtifact(release.spec.artifacts, status.arch ?? "", status.form ?? "")?.sha256,
  };
  const hasFailed = status.desiredReason === "Failed" || status.desiredReason === "RolledBack";
  const earlierFailures = kept.map(({ blocking, ...failure }) => {
    const isWanted = wanted === undefined ? blocking : isSameBinary(failure, wanted);
    return isWanted && hasFailed ? { ...failure, blocking: true } : failure;
  });
  return { ...status, earlierFailures };
}

interface RepairFacts {
  readonly nowMs: number;
  readonly device: Pick<Device, "status">;
  readonly info: Pick<DeviceInfo, "agentVersion" | "arch" | "form" | "step"> | null;
  readonly upgrade: FailureReport & Pick<AgentUpgradeStatus, "attemptId" | "failureClass"> | null;
}

/**
 * Returns when the device was first seen starting an agent other than the desired `version`, or null if it is not doing
 * so.
 *
 * Either the device was reflashed, or an administrator selected that agent by hand. The two look alike at first: a
 * starting agent reports its version before it reports a manual selection. So the caller waits a while for that second
 * report, counting from the returned time.
 *
 * The caller persists the time as the `lastTransitionTime` of the `AgentReplaced` condition, and later calls return
 * that. They cannot rely on comparing versions again, because `status.agentVersion` is overwritten with the new one.
 */
export function replacedSinceMs({ device, info, nowMs, upgrade }: RepairFacts, version: string): number | null {
  if (info === null || info.step === "ready" || info.agentVersion === version) return null;
  // An upgrade is under way, which explains why another version is starting.
  if (upgrade !== null && !isTerminalPhase(upgrade.phase)) return null;
  const known = conditionOf(device, "AgentReplaced");
  if (known !== undefined) return Date.parse(known.lastTransitionTime);
  const wasInstalled = upgrade?.phase === "complete" && upgrade.targetVersion === version;
  return wasInstalled || device.status?.agentVersion === version ? nowMs : null;
}

/**
 * Marks an agent binary as failed on a device after an administrator has replaced it by hand.
 *
 * The failure is recorded for every release that offers this binary, because we cannot tell which one installed it. The
 * device might have no release assigned, and the revision in its report can be outdated or missing.
 *
 * Each report of a replacement is counted only once. Otherwise the same report would bring the failure back after
 * `release retry` has cleared it.
 */
export function withReplacedAgent(
  failures: FailureMemory,
  { device, info, upgrade }: RepairFacts,
  releases: readonly AgentRelease[],
): FailureMemory {
  if (upgrade?.reason !== "RepairRequested" || upgrade.failureClass !== "version") return failures;
  const known = device.status?.upgrade;
  if (known?.attemptId === upgrade.attemptId && known?.reason === upgrade.reason) return failures;
  const { arch = "", form = "" } = info ?? device.status ?? {};
  return releases.reduce((memory, release) => {
    const { revision, version } = release.spec;
    const target = releaseTarget(release, arch, form);
    if (target === undefined || version !== upgrade.targetVersion) return memory;
    if (target.artifact.sha256 !== upgrade.artifactSha256) return memory;
    return nextFailures(memory, { ...upgrade, phase: "failed", releaseIdentity: target.identity }, revision, releases);
  }, failures);
}
