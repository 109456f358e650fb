/**
 * Describes a device as a `Target` of one of a deployment's two rollouts. The rules in `fleet/rollout/` see only that
 * description.
 *
 * @module
 */
import { whyUnfit } from "../../contracts/deployments/device_fitness.ts";
import { joined } from "../display/format.ts";
import { comebackAfter } from "../liveness/exposure.ts";
import { hasSucceeded } from "../rollout/conditions.ts";
import { type PriorState, type Process, silenceOf, type Target } from "../rollout/target.ts";
import { faultOf, isFailing, isSuspectUnstable, isUnstable, suspectOf } from "./blame.ts";
import { reportedEntry } from "./entries.ts";
import { parseContentName, ranWell } from "./ran_well.ts";
import { changedAtMs, entryState, failingSinceMs, hasAnswered, hasCrashed } from "./reports.ts";
import { deploymentChange, type Part, type StagedDeployment, type WorkloadView } from "./staged_deployment.ts";
import { canWithdraw, isEntryUndelivered } from "./withdrawal.ts";

/** A device's progress in one rollout. `part` says what is rolled out: the workload, or the secrets and labels. */
export interface Progress {
  readonly part: Part;
  /** Whether the change has been sent to the device. After a retry, the change must be sent again. */
  readonly isSent: boolean;
  /** Whether the device has reported on the change since it was last sent. */
  readonly isAnswered: boolean;
  /** Whether the device has reported on the change. Unlike `isAnswered`, this stays true after a retry. */
  readonly isRunning: boolean;
  /** Whether the change cannot be sent now, as during a pause. */
  readonly mustWait: boolean;
  /** Identifies the workload, secrets and labels that the device would run. `contentName` builds this ID. */
  readonly content: string;
  readonly cohort: string;
}

/**
 * A placeholder install time that is earlier than any rollout. Failure analysis counts a device with this time neither
 * as updated nor as waiting for the update. So if the device fails or goes offline, an old change is not blamed.
 */
const LONG_AGO_MS = 1;
const OTHER_PART = { version: "values", values: "version" } as const;
const SLOTS: Partial<Record<Target["stage"], Target["slot"]>> = { due: "wants", underWay: "uses" };

export function targetOf(deployment: StagedDeployment, view: WorkloadView, progress: Progress): Target {
  const { device, heartbeatAtMs, isOnHold, report } = view;
  const { metadata, status } = device;
  const { cohort, isRunning, isSent, part } = progress;
  const isOnline = status?.liveness === "Online";
  const stage = stageOf(deployment, view, progress);
  const hasFailed = stage === "failed";
  const silence = silenceOf(metadata, status);
  const tookAtMs = isRunning ? installTimeOf(deployment, view, part, silence.silentSinceMs) : undefined;
  // A crash that no new change explains might be part of a wider outage. Record its time in `failingSinceMs` below,
  // which `rollout/analysis.ts` uses to detect outages.
  const crashesOnStable = hasCrashed(report) && !isSuspectUnstable(deployment, view);
  return {
    stage,
    problem: hasFailed ? problemOf(view, part) : undefined,
    fault: hasFailed ? faultOf(deployment, view, part) : undefined,
    hasRestarted: report?.reason === "ContainerRestarts" || report?.restartedAfterRollback === true,
    isOverdue: stage === "underWay" && isOverdue(deployment, view, part),
    prior: priorStateOf(deployment, view, progress),
    cohort,
    labels: labelsOf(view, part),
    isOnline,
    onlineSinceMs: isOnline ? Date.parse(status.livenessSince) : undefined,
    isOnHold,
    toldAtMs: isSent ? lastProgressMs(view, stage) : undefined,
    tookAtMs,
    comeback: comebackAfter(tookAtMs, device),
    failedAtMs: hasFailed ? failureStartMs(view) : undefined,
    failingSinceMs: crashesOnStable ? failureStartMs(view) : undefined,
    isCrashing: hasCrashed(report),
    ...silence,
    heartbeatAtMs,
    process: stage === "done" ? processOf(view) : undefined,
    deferral: undefined,
    slot: isOnline && !isOnHold ? SLOTS[stage] : undefined,
    reportRevision: report?.revision,
  };
}

function stageOf(deployment: StagedDeployment, view: WorkloadView, progress: Progress): Target["stage"] {
  const { device, entry, report } = view;
  if (!progress.isSent) return progress.mustWait ? "waiting" : "due";
  const state = entryState(entry, report);
  if (state === "ready") return "done";
  if (state === "failed") return "failed";
  if (progress.isAnswered) return "underWay";
  // The change was sent, but the device has not reported on it. An online device reports as soon as it starts, so it
  // has yet to start (`due`). An offline device might have started unnoticed (`underWay`). It counts as `due` only if
  // it never received the change, and the change can still be withdrawn.
  if (device.status?.liveness === "Online") return "due";
  return isEntryUndelivered(view) && canWithdraw(deployment, view) ? "due" : "underWay";
}

/** Whether the device waits for an overdue container, whose failure would count against this part. */
function isOverdue(deployment: StagedDeployment, { entry, report }: WorkloadView, part: Part): boolean {
  if (!report?.overdue || entry === undefined) return false;
  return hasAnswered(entry, report) && suspectOf(deployment, entry) === part;
}

function problemOf({ report }: WorkloadView, part: Part): string | undefined {
  // The error in such a report is that of the secret, and says nothing about the workload's crashes.
  if (part === "version" && report?.restartedAfterRollback) return "restarted after rolling back a secret or label";
  const what = report?.reason === "RolledBack" ? "rolled back" : "failed";
  return joined([what, report?.error ?? report?.reason], ": ");
}

function failureStartMs({ entry, report }: WorkloadView): number | undefined {
  return report && failingSinceMs(entry, report);
}

function labelsOf({ device, source }: WorkloadView, part: Part): Target["labels"] {
  const { labels = {} } = device.metadata;
  if (part === "version") return labels;
  // Each device group can have its own value for a secret, and the first wave should test them all. That wave prefers
  // devices with differing labels, so present the device's groups as one more label.
  return { ...labels, groups: source?.groups.join("+") ?? "" };
}

/**
 * Returns when the device last made progress with its entry. A new report counts as progress. Otherwise a device that
 * starts the same containers again much later, as after a reboot, would look stalled. A failed device's reports do not
 * count, because they only repeat the failure.
 */
function lastProgressMs({ device: { status }, entry, report }: WorkloadView, stage: Target["stage"]) {
  if (entry === undefined) return undefined;
  const reportedAtMs = report === undefined || stage === "failed" ? 0 : report.receivedAtMs;
  const livenessSinceMs = Date.parse(status?.livenessSince ?? "") || 0;
  return Math.max(entry.receivedAtMs, reportedAtMs, livenessSinceMs);
}

/** Identifies the current run of the device's containers, so that the rollout can notice if they restart. */
function processOf({ device: { status }, entry, info, report }: WorkloadView): Process | undefined {
  return report && {
    // `spell` is the time at which the report's phase began. It changes when a container restarts, because the agent
    // reports the restart as a failure, which ends the `ready` phase.
    id: report.spell ?? 0,
    excusedExit: report.excusedExitMs,
    comingBack: report.comingBack,
    // Track reboots separately. A reboot restarts the containers, but does not always change the device's report.
    boot: info?.boot,
    sinceMs: Math.max(report.receivedAtMs, info?.receivedAtMs ?? 0),
    // `order` changes whenever the containers are restarted on purpose: by a retry, a new secret or label, or a reboot
    // task. The rollout then does not count the restart as a failure.
    order: joined([`${entry?.generation}`, entry?.values, entry?.round?.toString(36), status?.rebootOrderedAt], "."),
  };
}

/**
 * Returns when the device installed `part`, which is either the workload or its secrets and labels.
 *
 * Changing either part restarts the containers, and normally resets the time for both. But once a part's rollout has
 * succeeded, a change of the other part no longer resets its time. This keeps a bad secret from being blamed on a
 * workload that has run for months.
 */
function installTimeOf(
  deployment: StagedDeployment,
  { entry, report }: WorkloadView,
  part: Part,
  silentSinceMs = Infinity,
) {
  if (entry === undefined || report === undefined) return undefined;
  // The device reported an image download after it fell silent. So it is back, although its status still says offline.
  // It is still downloading, so it has not installed the change yet.
  if (report.reason === "Pulling" && report.receivedAtMs > silentSinceMs) return undefined;
  const isLongAgo = hasSucceeded(deployment.records[part]) && suspectOf(deployment, entry) === OTHER_PART[part];
  return isLongAgo ? LONG_AGO_MS : changedAtMs(entry, report);
}

/** Classifies the device's condition before it received this change, for example as `healthy` or `failing`. */
function priorStateOf(deployment: StagedDeployment, view: WorkloadView, progress: Progress): PriorState {
  const { device: { status }, entry, unknown } = view;
  const { part } = progress;
  if (hasRunWell(deployment, view, progress)) return "ranWell";
  if (part === "version" && whyUnfit(status?.workloads, deployment.resource.spec.podmanV0)) return "unfit";
  if (entry === undefined) {
    // After a restore from backup, the operator might not know what the device runs. The device could already be
    // running this change, so it should be updated first. Report it as `broken`, because waves pick those first.
    const mayRunChange = unknown !== undefined && !reportsKnownVersion(deployment, view);
    return mayRunChange ? "broken" : "healthy";
  }
  const suspect = suspectOf(deployment, entry);
  if (isUpdated(deployment, view, progress)) return suspect === "device" ? "failing" : "healthy";
  const runsUnstable = isUnstable(deployment, view, part);
  if (!isFailing(deployment, view)) return runsUnstable ? "unstable" : "healthy";
  const isBrokenByEarlierChange = runsUnstable && suspect === part;
  return isBrokenByEarlierChange ? "broken" : "failing";
}

/**
 * Whether this rollout has updated the device. `isSent` alone does not tell: if the spec went from A to B and back, the
 * device can still have A from the first rollout.
 */
function isUpdated(deployment: StagedDeployment, { entry }: WorkloadView, { isSent, part }: Progress): boolean {
  if (!isSent) return false;
  return part === "values" || (entry?.generation ?? 0) >= deployment.workloadGeneration;
}

/** Whether the device ran this change successfully before this rollout. */
function hasRunWell(deployment: StagedDeployment, view: WorkloadView, progress: Progress): boolean {
  // Once the device is updated, only its desired state (`entry`) records how it was doing before the update.
  const past = isUpdated(deployment, view, progress) ? view.entry?.ranWell ?? [] : ranWell(deployment, view);
  // If the device's secrets and labels are not stable yet, a past run of the workload with any secrets and labels
  // counts. They have their own rollout, which must not delay a rollback of the workload.
  const acceptsAnyValues = progress.part === "version" && isUnstable(deployment, view, "values");
  if (!acceptsAnyValues) return past.includes(progress.content);
  const { content: version } = deploymentChange(deployment.resource);
  return past.some((name) => parseContentName(name).version === version);
}

/**
 * Whether the device reports the current workload version or a stable one. Also requires a heartbeat, because the
 * report alone could come from a restored backup.
 */
function reportsKnownVersion(deployment: StagedDeployment, view: WorkloadView): boolean {
  const { heartbeatAtMs, report } = view;
  return heartbeatAtMs !== undefined && report !== undefined && reportedEntry(deployment, view, report) !== undefined;
}
