/**
 * What a device's report says about its entry. Older agents name only the entry's generation, and this is the one place
 * that works out which version they mean.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceEntry, EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import type { DeploymentPhase, DeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import type { DeploymentOnDevice } from "../ports/fleet_access.ts";
import { isRolledBack, serviceOf } from "./rolled_back.ts";
import type { Outcome } from "../rollout/tally.ts";
import { SOON_AFTER_MS } from "../rollout/target.ts";

/** States of a target; each target is in exactly one. */
export const DEPLOYMENT_TARGET_STATES = ["ready", "failed", "pending"] as const;
export type DeploymentTargetState = (typeof DEPLOYMENT_TARGET_STATES)[number];

/** A device's report on a deployment. */
export interface Report extends Pick<DeploymentStatus, "download" | "healthy" | "missed" | "serving"> {
  /** The generation of the entry that the report is about. Absent if the device cannot read its entry. */
  readonly generation?: number;
  /** The workload's digest. Absent, like `specRevision`, if the agent or its entry is older than these fields. */
  readonly version?: string;
  readonly specRevision?: number;
  /** The digest of the entry's values. */
  readonly values?: string;
  readonly phase: DeploymentPhase;
  readonly reason?: string;
  readonly error?: string;
  /** Set while the device is at work on its entry, and one of the containers does not serve yet. */
  readonly isStarting?: true;
  /** When the device entered this phase, by its own clock. */
  readonly spell?: number;
  /**
   * How long a failure had lasted when the device wrote this report. Each restart of a container brings a new report.
   */
  readonly failedForMs?: number;
  /** When the broker received the report. */
  readonly receivedAtMs: number;
}

export function reportOf(status: DeploymentStatus, receivedAtMs: number): Report {
  const { download, error, generation, missed, phase, reason, revision: specRevision, since, values, version } = status;
  const spell = Math.max(0, Date.parse(since));
  const failedForMs = phase === "failed" ? Math.max(0, Date.parse(status.updatedAt) - spell) : undefined;
  const times = { spell, failedForMs, receivedAtMs };
  const own = { ...serviceOf(status), isStarting: isStarting(status) || undefined, download, missed, ...times };
  return defined({ generation, version, specRevision, values, phase, reason, error, ...own });
}

function isStarting({ containers, missed, phase }: DeploymentStatus): boolean {
  if (phase === "ready" || phase === "failed" || missed !== undefined) return false;
  // `state` alone is not enough: while the agent prepares a change, `state` describes the new container, but the old
  // one may still be serving. `startedAt` is then set, because it describes the old container.
  return containers.some(({ reason, startedAt, state }) =>
    reason === "ContainerStarting" || (startedAt === undefined && state !== "running" && state !== "completed")
  );
}

/** Converts a status that `fleetctl` has read into a report. Undefined if the status is absent or unreadable. */
export function foundReport({ status }: Pick<DeploymentOnDevice, "status">): Report | undefined {
  return status.kind === "value" ? reportOf(status.value, status.receivedAtMs) : undefined;
}

/** The version that a report is about: the one that it names, or that of the `known` entry with its generation. */
export function reportedVersion(
  { generation, version }: Report,
  known: readonly (Pick<EntryContent, "generation" | "retried" | "version"> | undefined)[],
): string | undefined {
  if (version !== undefined || generation === undefined) return version;
  return known.find((entry) => entry?.generation === generation || entry?.retried === generation)?.version;
}

type Sent = Pick<EntryContent, "generation" | "values"> & { readonly version?: string };

/**
 * Whether a report is about an entry's workload. A failure that names no generation counts too, because it comes from a
 * device that cannot read its entry.
 */
export function hasWorkload({ generation, version }: Sent, report: Report | undefined): report is Report {
  if (report?.generation === undefined) return report?.phase === "failed";
  return report.generation === generation && (report.version ?? version) === (version ?? report.version);
}

/**
 * Whether a report is about both an entry's workload and its values. A refusal by an agent that is too old for values
 * counts too, although it names none.
 */
export function hasAnswered(entry: Sent, report: Report | undefined): report is Report {
  if (!hasWorkload(entry, report)) return false;
  return report.values === entry.values || report.generation === undefined || report.reason === "UnknownWorkload";
}

/** Whether a device has reported its current entry as ready or failed, or is still pending. */
export function entryState(entry: Sent | undefined, report: Report | undefined): DeploymentTargetState {
  if (entry === undefined || !hasAnswered(entry, report)) return "pending";
  return report.phase === "ready" || report.phase === "failed" ? report.phase : "pending";
}

/** The result of a device's entry, for a tally. Undefined while the entry is pending. */
export function deploymentOutcome(entry: Sent | undefined, report: Report | undefined): Outcome | undefined {
  const state = entryState(entry, report);
  if (report === undefined || state === "pending") return undefined;
  const { error, reason, receivedAtMs: atMs, serving } = report;
  return { kind: state === "ready" ? "succeeded" : state, atMs, reason, error, serving };
}

/** Failures that say more about the device, the network or the registry than about the workload. */
const BLAMELESS: ReadonlySet<string | undefined> = new Set([
  "ImageUnavailable",
  "NameTaken",
  "SecretMissing",
  "UnknownWorkload",
  "EntryUnreadable",
  "TooManyContainers",
  "PodmanDisabled",
  "NotGranted",
  "PackageMissing",
  "FeatureMissing",
  "HardwareMissing",
  "LabelMissing",
]);

/** Whether the device has tried to run containers, and they have failed. */
export function isBroken(report: Report | undefined): boolean {
  return report?.phase === "failed" && !BLAMELESS.has(report.reason);
}

/** Whether another secret or label could end the device's failure. */
export function valuesMayFix(report: Report | undefined): boolean {
  return isBroken(report) || ["SecretMissing", "LabelMissing"].includes(report?.reason ?? "");
}

/** Whether the containers have started, and are down or unhealthy now. A device that has rolled back serves again. */
export function hasCrashed(report: Report | undefined): boolean {
  return report?.phase === "failed" && !isRolledBack(report) &&
    ["ContainerRestarts", "ContainerUnhealthy", "ContainerFailed"].includes(report.reason ?? "");
}

/**
 * When a device's failure began. Returns zero, meaning "long ago", if the device was already failing when it was sent
 * its latest change or retry, and failed again soon after. Its report then shows only the most recent failure.
 */
export function failingSinceMs(entry: DeviceEntry | undefined, { failedForMs = 0, receivedAtMs }: Report): number {
  const sinceMs = receivedAtMs - failedForMs;
  return entry?.suspect === "device" && sinceMs - entry.receivedAtMs < SOON_AFTER_MS ? 0 : sinceMs;
}

/**
 * When the device's containers changed to what it reports. Undefined if they have not.
 *
 * A device reports only on its latest entry, so a failed download hides the change before it. If the device then goes
 * offline, an agent release of the past hour may get the blame. An undo counts as a change even on a device that had
 * already rolled back by itself, so it can get the blame there too.
 */
export function changedAtMs(entry: DeviceEntry | undefined, report: Report): number | undefined {
  const { missed, phase, reason, receivedAtMs } = report;
  if (missed !== undefined || (phase === "failed" && !isBroken(report))) return undefined;
  // A device that last reported `Pulling` is assumed to have switched already: a new container can take the network
  // down before the device reports that its download has finished.
  if (reason === "Pulling") return receivedAtMs;
  // A retry makes the device publish its report again without touching its containers. The report's time is then too
  // late, so the time stored in the device's entry is used if it is earlier.
  return Math.min(receivedAtMs, entry?.changedAtMs ?? entry?.receivedAtMs ?? Infinity);
}
