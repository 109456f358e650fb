/**
 * Compares a device's report on a deployment with the desired state that the device was sent, called its *entry*.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceEntry, EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import type { DeploymentPhase, DeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import type { DeploymentOnDevice } from "../ports/fleet_access.ts";
import { type Kill, reportedKills } from "./cut_stops.ts";
import { editSavedAtMs } from "./new_saved_edits.ts";
import { isRolledBack } from "./rolled_back.ts";
import type { Outcome } from "../rollout/tally.ts";
import { SOON_AFTER_MS } from "../rollout/target.ts";

/** The states that a deployment can have on a device that it targets. Each device is in exactly one. */
export const DEPLOYMENT_TARGET_STATES = ["ready", "failed", "pending"] as const;
export type DeploymentTargetState = (typeof DEPLOYMENT_TARGET_STATES)[number];

/** What a device has reported about the state of one deployment. */
export interface Report extends
  Pick<
    DeploymentStatus,
    "download" | "failedContainer" | "healthy" | "missed" | "overdue" | "restartedAfterRollback" | "serving"
  > {
  /** The generation of the desired state that this report describes. Absent if the device cannot read that state. */
  readonly generation?: number;
  /**
   * The digest of the container spec. Both `version` and `specRevision` are absent if an early release stored the
   * device's entry without them.
   */
  readonly version?: string;
  readonly specRevision?: number;
  /** The digest of the secrets and labels that the device has received for this deployment. */
  readonly values?: string;
  readonly phase: DeploymentPhase;
  readonly reason?: string;
  readonly error?: string;
  /** Set while the device is applying the deployment and at least one container is not up yet. */
  readonly isStarting?: true;
  /** The containers that are not up yet after a restart that was no crash, while the deployment stays `ready`. */
  readonly comingBack?: readonly string[];
  /** Set if a previous job has failed to run again after a rollback. */
  readonly hasFailedRerun?: true;
  /** When the device last saved a local edit, by the broker's clock. Absent if that was long before its report. */
  readonly editSavedAtMs?: number;
  readonly kills?: readonly Kill[];
  /** When the deployment entered the reported `phase`, by the device's clock. */
  readonly spell?: number;
  /** When a container last had an exit that is no failure, by the device's clock. */
  readonly excusedExitMs?: number;
  /**
   * How long the deployment had been failing when the device wrote this report. The report can be much newer than the
   * failure, because the device reports again whenever a container restarts.
   */
  readonly failedForMs?: number;
  /** When the broker received the report. */
  readonly receivedAtMs: number;
}

/** The `version` of an entry that only orders a download. */
export const DOWNLOAD_ONLY = "download-only";

export function reportOf(status: DeploymentStatus, receivedAtMs: number): Report {
  // An agent that has gone back to 0.5.0 reports such an entry as a failure, for which it would get a fix at once.
  if (status.version === DOWNLOAD_ONLY) return { phase: "pending", receivedAtMs };
  const { download, error, generation, missed, phase, reason, revision: specRevision, since, values, version } = status;
  const spell = Math.max(0, Date.parse(since));
  const failedForMs = phase === "failed" ? Math.max(0, Date.parse(status.updatedAt) - spell) : undefined;
  const excusedExitMs = status.excusedExitAt === undefined ? undefined : Math.max(0, Date.parse(status.excusedExitAt));
  const times = { spell, excusedExitMs, failedForMs, receivedAtMs };
  return defined({
    generation,
    version,
    specRevision,
    values,
    phase,
    reason,
    error,
    failedContainer: status.failedContainer,
    comingBack: namesComingBack(status),
    hasFailedRerun: status.failedRerun !== undefined || undefined,
    overdue: status.overdue,
    restartedAfterRollback: status.restartedAfterRollback,
    editSavedAtMs: editSavedAtMs(status, receivedAtMs),
    kills: reportedKills(status, receivedAtMs),
    serving: status.serving,
    healthy: status.healthy,
    isStarting: isStarting(status) || undefined,
    download,
    missed,
    ...times,
  });
}

function namesComingBack({ containers, phase }: DeploymentStatus): string[] | undefined {
  if (phase !== "ready") return undefined;
  const starting = containers.filter(({ state }) => state !== "running" && state !== "completed");
  return starting.length === 0 ? undefined : starting.map(({ name }) => name);
}

function isStarting({ containers, missed, phase }: DeploymentStatus): boolean {
  if (phase === "ready" || phase === "failed" || missed !== undefined) return false;
  // `state` alone does not show whether a container is up. While the agent prepares a change, `state` describes the new
  // container, and `startedAt` describes the old one, which can still be serving.
  return containers.some(({ reason, startedAt, state }) =>
    reason === "ContainerStarting" || (startedAt === undefined && state !== "running" && state !== "completed")
  );
}

/** Converts a status that `fleetctl` has read into a report. Undefined if the status is absent or unreadable. */
export function foundReport({ status }: Pick<DeploymentOnDevice, "status">): Report | undefined {
  return status.kind === "value" ? reportOf(status.value, status.receivedAtMs) : undefined;
}

/**
 * Returns the workload version that a report describes. If the device's entry names no version, the report has only a
 * generation number, by which the version is looked up in `known`.
 */
export function reportedVersion(
  { generation, version }: Report,
  known: readonly (Pick<EntryContent, "generation" | "retried" | "version"> | undefined)[],
): string | undefined {
  if (version !== undefined || generation === undefined) return version;
  return known.find((entry) => entry?.generation === generation || entry?.retried === generation)?.version;
}

type Sent = Pick<EntryContent, "generation" | "values"> & { readonly version?: string };

/**
 * Whether a report describes the workload that was sent to the device. A failure report without a `generation` (the
 * spec's edit number) also matches. It means that the device could not read what it was sent.
 */
export function hasWorkload({ generation, version }: Sent, report: Report | undefined): report is Report {
  if (report?.generation === undefined) return report?.phase === "failed";
  return report.generation === generation && (report.version ?? version) === (version ?? report.version);
}

/**
 * Whether a report describes everything that `entry` sent to the device: the workload, secrets and labels. An agent
 * that is too old for secrets and labels reports `UnknownWorkload` instead, which also counts as an answer.
 */
export function hasAnswered(entry: Sent, report: Report | undefined): report is Report {
  if (!hasWorkload(entry, report)) return false;
  return report.values === entry.values || report.generation === undefined || report.reason === "UnknownWorkload";
}

/** Returns how far a device has got with its desired state (`entry`): ready, failed or still pending. */
export function entryState(entry: Sent | undefined, report: Report | undefined): DeploymentTargetState {
  if (entry === undefined || !hasAnswered(entry, report)) return "pending";
  return report.phase === "ready" || report.phase === "failed" ? report.phase : "pending";
}

/** Returns the success or failure of a deployment on one device. Undefined if the device has reported neither yet. */
export function deploymentOutcome(entry: Sent | undefined, report: Report | undefined): Outcome | undefined {
  const state = entryState(entry, report);
  if (report === undefined || state === "pending") return undefined;
  const { error, failedContainer, reason, receivedAtMs: atMs, serving } = report;
  return { kind: state === "ready" ? "succeeded" : state, atMs, reason, error, failedContainer, serving };
}

/**
 * The failure reasons that point to the device, the network or the registry, and not to the deployment's containers.
 */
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

/** Whether setting or changing a secret or label could fix the device's failure. */
export function valuesMayFix(report: Report | undefined): boolean {
  return isBroken(report) || ["SecretMissing", "LabelMissing"].includes(report?.reason ?? "");
}

/** Whether the deployment's containers have crashed or become unhealthy. False once the device has rolled back. */
export function hasCrashed(report: Report | undefined): boolean {
  return report?.phase === "failed" && !isRolledBack(report) &&
    ["ContainerRestarts", "ContainerUnhealthy", "ContainerFailed"].includes(report.reason ?? "");
}

/**
 * Returns the time at which the deployment began to fail on a device.
 *
 * Returns 0, meaning "long ago", if the device was already failing before its latest change or retry, and failed again
 * soon after. The report then shows only when the second failure began, although the problem is older.
 */
export function failingSinceMs(entry: DeviceEntry | undefined, { failedForMs = 0, receivedAtMs }: Report): number {
  const sinceMs = receivedAtMs - failedForMs;
  return entry?.suspect === "device" && sinceMs - entry.receivedAtMs < SOON_AFTER_MS ? 0 : sinceMs;
}

/**
 * Returns when the device switched to the containers in its report, or undefined if it has not switched.
 *
 * This time helps to decide which change made a device go offline. It can mislead in two cases:
 * - A device switches containers, and then fails to download the next change. The result is now undefined, so an agent
 *   release from the past hour could be blamed instead of those containers.
 * - A device rolls back by itself, and a user then runs `undo`. The undo still counts as a switch, and can be blamed.
 */
export function changedAtMs(entry: DeviceEntry | undefined, report: Report): number | undefined {
  const { missed, phase, reason, receivedAtMs } = report;
  if (missed !== undefined || (phase === "failed" && !isBroken(report))) return undefined;
  // If the last report says `Pulling`, assume that the device has started the new containers. One of them could have
  // cut the network before the device could report that its download had finished.
  if (reason === "Pulling") return receivedAtMs;
  // The report can be much newer than the switch of containers, because a retry makes the device report again. The
  // desired state (`entry`) records when the device switched, or at least when it was told to. Use that time if it is
  // earlier than the report.
  return Math.min(receivedAtMs, entry?.changedAtMs ?? entry?.receivedAtMs ?? Infinity);
}
