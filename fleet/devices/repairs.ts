/**
 * Keeps the operator from sending back an agent that root has just replaced with `fleet-updater repair --select`.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import type { AgentUpgradeStatus } from "../../contracts/agent_upgrade.ts";
import type { DeviceInfo } from "../../contracts/device.ts";
import type { DeviceStatus } from "../../contracts/device_resource.ts";
import { type DesiredRelease, DEVICE_INFO_SETTLE_MS, releaseTarget } from "../releases/attempt.ts";
import { type FailureMemory, type FailureReport, nextFailures } from "./failures.ts";

interface RepairFacts {
  readonly nowMs: number;
  readonly device: { readonly status?: DeviceStatus | undefined };
  readonly info: Pick<DeviceInfo, "arch" | "form" | "step"> & { readonly receivedAtMs: number } | null;
  readonly upgrade: FailureReport & Pick<AgentUpgradeStatus, "attemptId" | "failureClass"> | null;
}

/**
 * Until when a device that was up to date gets no attempt; null if it may get one. A starting agent reports its version
 * before its transaction, so for a moment a repaired device looks like a reflashed one.
 */
export function repairReportDueMs({ device, info, nowMs }: RepairFacts): number | null {
  if (device.status?.desiredReason !== "UpToDate" || info === null || info.step === "ready") return null;
  const dueMs = info.receivedAtMs + DEVICE_INFO_SETTLE_MS;
  return nowMs < dueMs ? dueMs : null;
}

/**
 * Counts a replaced agent as a failure of the release that offers its bytes now. The report itself may name an earlier
 * revision, or none. This happens once, when the report is new, so that `release retry` still works.
 */
export function withReplacedAgent(
  failures: FailureMemory,
  { device, info, upgrade }: RepairFacts,
  desired: DesiredRelease | null,
  releases: Iterable<AgentRelease>,
): FailureMemory {
  if (upgrade?.reason !== "RepairRequested" || upgrade.failureClass !== "version") return failures;
  const known = device.status?.upgrade;
  if (known?.attemptId === upgrade.attemptId && known?.reason === upgrade.reason) return failures;
  if (desired?.kind !== "release" || info === null) return failures;
  const { revision, version } = desired.release.spec;
  const target = releaseTarget(desired.release, info.arch, info.form);
  if (target === undefined || version !== upgrade.targetVersion) return failures;
  if (target.artifact.sha256 !== upgrade.artifactSha256) return failures;
  return nextFailures(failures, { ...upgrade, phase: "failed", releaseIdentity: target.identity }, revision, releases);
}
