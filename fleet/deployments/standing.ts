/**
 * Works out a device's progress and health for one deployment. Rollout decisions, status counts, device lists and
 * previews all use the result.
 *
 * The operator writes an *entry* for each device, and the device answers with a *report*. An entry has two *parts*,
 * each with its own rollout: the version of the workload, and the device's values, which are its secrets and labels.
 *
 * | An entry is | if |
 * |---|---|
 * | answered | the device's report is about its workload and its values |
 * | undelivered | it is not answered, and the device has been offline since before it was written |
 * | ready, failed | it is answered, and the report says so |
 * | pending | it is neither ready nor failed |
 *
 * `blame.ts` says whose fault a failure is. After a restore, `recovery.ts` may mark a part as `unknown`: the device
 * runs something, but no record says what.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceEntry, EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import { whyUnfit } from "../../contracts/deployments/device_fitness.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import type { ValueChange } from "../../contracts/rollouts/value_change.ts";
import { joined } from "../display/format.ts";
import { comebackAfter } from "../liveness/exposure.ts";
import { hasSucceeded } from "../rollout/conditions.ts";
import { gateOf } from "../rollout/gate.ts";
import type { Outcome } from "../rollout/tally.ts";
import { cohortName, isPresent, type PriorState, type Process, silenceOf, type Target } from "../rollout/target.ts";
import { sameJson } from "../resources/same_json.ts";
import { secretProblemsOf, type ValueSource } from "../secrets/device_values.ts";
import { faultOf, isFailing, isSuspectUnstable, isUnstable, suspectOf } from "./blame.ts";
import { reportedEntry, workloadEntry } from "./entries.ts";
import { isDownOn, isUnhealthy } from "./health.ts";
import { areValuesHeld } from "./migration.ts";
import {
  changedAtMs,
  deploymentOutcome,
  entryState,
  failingSinceMs,
  hasAnswered,
  hasCrashed,
  hasWorkload,
  type Report,
  reportedVersion,
  valuesMayFix,
} from "./reports.ts";
import {
  deploymentChange,
  isStableVersion,
  type Part,
  type StagedDeployment,
  type WorkloadView,
} from "./staged_deployment.ts";
import { bringsUntriedValues, isInRound, unstagedEdit, valuesFor, valuesWith } from "./values.ts";

export interface DeploymentStanding {
  /** Whether the device is still waiting to be sent the latest workload, secrets or labels. */
  readonly isWaiting: boolean;
  /** Whether the deployment's current containers have succeeded or failed on the device. Undefined while pending. */
  readonly outcome: Outcome | undefined;
  /** Whether the deployment is down on the device, whichever version of the containers the device has. */
  readonly isUnhealthy?: boolean;
  /** Set if a previous job has failed to run again on the device after a rollback. */
  readonly hasFailedRerun?: true;
  /** The device's progress in the rollout of the workload. Undefined if the deployment no longer targets the device. */
  readonly version?: Target | undefined;
  /** Set if the deployment no longer targets the device, and is about to be removed from it. */
  readonly isLeaving?: boolean;
  /**
   * The device's progress in the rollout of changed secrets and labels. Undefined if that rollout does not affect it.
   */
  readonly values?: Target | undefined;
  /** A change to the device's secrets or labels for which no rollout has started yet. See `unstagedEdit`. */
  readonly edit?: ValueChange | undefined;
  /** What is wrong with the device's secrets. See `secretProblemsOf`. */
  readonly problems?: readonly string[] | undefined;
}

/** A device's progress in one rollout. `part` says what is rolled out: the workload, or the secrets and labels. */
interface Progress {
  readonly part: Part;
  /** Whether the change has been sent to the device. After a retry, the change must be sent again. */
  readonly isSent: boolean;
  /** Whether the device has reported on the change since it was last sent. */
  readonly isAnswered: boolean;
  /** Whether the device has reported on the change. Unlike `isAnswered`, this stays true after a retry. */
  readonly isRunning: boolean;
  /** Whether the change cannot be sent now, as during a pause. */
  readonly mustWait: boolean;
  /** Identifies the workload, secrets and labels that the device would run. {@link contentName} builds this ID. */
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

export function standingOf(deployment: StagedDeployment, view: WorkloadView): DeploymentStanding {
  const { resource } = deployment;
  const { entry, isOnHold, report, source, unknown } = view;
  const version = targetOf(deployment, view, versionProgress(deployment, view));
  const problems = source && secretProblemsOf(resource.spec.podmanV0, source, entry?.document);
  const isDown = isDownOn(view.device.status, entry, report);
  const standing = { ...workloadStanding(resource, entry, report), isUnhealthy: isDown, version, problems };
  if (source === undefined) return standing;
  if (entry === undefined) return { ...standing, ...roundWithoutEntry(deployment, { ...view, source }, version) };

  const { latest, stable } = valuesFor(deployment, source, entry.document.podmanV0, entry.document);
  const hasLatest = !unknown && sameJson(latest, entry.document.values);
  // The device must wait for its wave to get the latest secrets and labels, unless they are already known to work.
  const needsTurn = !hasLatest && (unknown !== undefined || !sameJson(latest, stable));
  const edit = version.isOnline && !isOnHold ? unstagedEdit(deployment, source, entry, latest, needsTurn) : undefined;
  const isSent = hasLatest && isInRound(deployment, entry);
  const digest = hasLatest ? entry.values : valuesDigest(latest);
  const values = needsTurn || isSent
    ? targetOf(deployment, view, valuesProgress(deployment, view, entry, { isSent, digest, edit }))
    : undefined;
  // A device that lacks the latest secrets or labels counts as waiting for them. The exception is a failed device whose
  // failure they could not fix: it still counts as failed.
  const waitsForValues = !hasLatest && (standing.outcome?.kind !== "failed" || valuesMayFix(report));
  return { ...standing, values, edit, ...waitsForValues && { isWaiting: true, outcome: undefined } };
}

/**
 * Makes a device whose entry was lost a target of the round, if its workload would bring it an untried secret. The
 * device joins the round only on its turn for the workload. Otherwise each rollout could fill its wave with devices
 * that wait for the other rollout.
 */
function roundWithoutEntry(
  deployment: StagedDeployment,
  view: WorkloadView & { readonly source: ValueSource },
  version: Target,
): Pick<DeploymentStanding, "values" | "edit"> {
  const { records, resource, resource: { spec }, workloadGeneration } = deployment;
  if (!bringsUntriedValues(deployment, view)) return {};
  if (gateOf(records.version, spec, view.device.metadata.name, version) !== "open") return {};
  const document = workloadEntry(resource, spec, workloadGeneration);
  const latest = valuesWith(deployment, view, spec.podmanV0);
  const edit = isPresent(version) ? unstagedEdit(deployment, view.source, { document }, latest, true) : undefined;
  const progress = versionProgress(deployment, view);
  const mustWait = progress.mustWait || edit !== undefined || areValuesHeld(deployment);
  return { values: targetOf(deployment, view, { ...progress, part: "values", mustWait }), edit };
}

function versionProgress(deployment: StagedDeployment, view: WorkloadView): Progress {
  const { paused = false, podmanV0 } = deployment.resource.spec;
  const { device, entry, report } = view;
  const { content, identity } = deploymentChange(deployment.resource);
  const isSent = entry?.identity === identity;
  return {
    part: "version",
    isSent,
    isAnswered: isSent && hasWorkload(entry, report),
    isRunning: report !== undefined && reportedVersion(report, [entry]) === content,
    mustWait: paused,
    content: contentName(content, isSent ? entry.values : valuesDigest(valuesWith(deployment, view, podmanV0))),
    cohort: cohortName(device.status?.arch),
  };
}

/** A device's latest secrets and labels. `edit` is set if they have been edited and no rollout covers that yet. */
interface LatestValues {
  readonly isSent: boolean;
  readonly digest: string | undefined;
  readonly edit: ValueChange | undefined;
}

function valuesProgress(
  deployment: StagedDeployment,
  { device: { status }, report }: WorkloadView,
  entry: DeviceEntry,
  { digest, edit, isSent }: LatestValues,
): Progress {
  // Do not send new secrets or labels while the device is switching to a new workload. If it then failed, nobody could
  // tell which of the two changes was the cause.
  const isChangingWorkload = status?.liveness === "Online" && entryState(entry, report) === "pending" &&
    suspectOf(deployment, entry) === "version";
  const isPaused = deployment.resource.spec.paused === true;
  // Editing a secret or label again during its rollout starts a new round. Success with the first edit proves nothing
  // about the second. So devices that got the first edit are judged as a separate set, the cohort `earlier`. Those
  // devices still count towards the first wave's limit of ten.
  const isOfEarlierRound = isSent && entry.round !== deployment.records.values?.round?.id;
  return {
    part: "values",
    isSent,
    isAnswered: isSent && hasAnswered(entry, report),
    isRunning: isSent && report?.values === entry.values,
    mustWait: isPaused || isChangingWorkload || edit !== undefined || areValuesHeld(deployment),
    content: contentName(entry.version, digest),
    cohort: cohortName(status?.arch, isOfEarlierRound ? "earlier" : undefined),
  };
}

/**
 * Works out whether a device is waiting, has succeeded or failed, and is unhealthy. That is enough to count it in the
 * deployment's status. For a device that is no longer targeted, nothing more is computed.
 */
export function workloadStanding(
  deployment: FleetDeployment,
  entry: EntryContent | undefined,
  report: Report | undefined,
): DeploymentStanding {
  const isWaiting = entry?.identity !== deploymentChange(deployment).identity;
  const outcome = isWaiting ? undefined : deploymentOutcome(entry, report);
  const rerun = defined({ hasFailedRerun: report?.hasFailedRerun });
  return { isWaiting, outcome, isUnhealthy: isUnhealthy(entry, report), ...rerun };
}

function targetOf(deployment: StagedDeployment, view: WorkloadView, progress: Progress): Target {
  const { device: { metadata, metadata: { labels = {} }, status }, entry, heartbeatAtMs, isOnHold, report } = view;
  const { cohort, isRunning, isSent, part } = progress;
  const isOnline = status?.liveness === "Online";
  const stage = stageOf(deployment, view, progress);
  const silence = silenceOf(metadata, status);
  const tookAtMs = isRunning ? installTimeOf(deployment, view, part, silence.silentSinceMs) : undefined;
  const what = report?.reason === "RolledBack" ? "rolled back" : "failed";
  // A crash that no new change explains might be part of a wider outage. Record its time in `failingSinceMs` below,
  // which `rollout/analysis.ts` uses to detect outages.
  const crashesOnStable = hasCrashed(report) && !isSuspectUnstable(deployment, view);
  // `toldAtMs` below is when the device last made progress. A new report counts as progress. Otherwise a device that
  // starts the same containers again much later, as after a reboot, would look stalled. A failed device's reports do
  // not count, because they only repeat the failure.
  const workedAtMs = stage === "failed" ? 0 : report?.receivedAtMs ?? 0;
  return {
    stage,
    problem: stage === "failed" ? joined([what, report?.error ?? report?.reason], ": ") : undefined,
    fault: stage === "failed" ? faultOf(deployment, view, part) : undefined,
    hasRestarted: report?.reason === "ContainerRestarts",
    prior: priorStateOf(deployment, view, progress),
    cohort,
    // Each device group can have its own value for a secret, and the first wave should test them all. That wave prefers
    // devices with differing labels, so present the device's groups as one more label.
    labels: part === "values" ? { ...labels, groups: view.source?.groups.join("+") ?? "" } : labels,
    isOnline,
    onlineSinceMs: isOnline ? Date.parse(status.livenessSince) : undefined,
    isOnHold,
    toldAtMs: isSent && entry !== undefined
      ? Math.max(entry.receivedAtMs, workedAtMs, Date.parse(status?.livenessSince ?? "") || 0)
      : undefined,
    tookAtMs,
    comeback: comebackAfter(tookAtMs, view.device),
    failedAtMs: stage === "failed" && report ? failingSinceMs(entry, report) : undefined,
    failingSinceMs: crashesOnStable && report ? failingSinceMs(entry, report) : undefined,
    ...silence,
    heartbeatAtMs,
    process: stage === "done" ? processOf(view) : undefined,
    deferral: undefined,
    slot: isOnline && !isOnHold ? SLOTS[stage] : undefined,
    reportRevision: report?.revision,
  };
}

/** Identifies the current run of the device's containers, so that the rollout can notice if they restart. */
function processOf({ device: { status }, entry, info, report }: WorkloadView): Process | undefined {
  return report && {
    // `spell` is the time at which the report's phase began. It changes when a container restarts, because the agent
    // reports the restart as a failure, which ends the `ready` phase.
    id: report.spell ?? 0,
    excusedExit: report.excusedExitMs,
    // Track reboots separately. A reboot restarts the containers, but does not always change the device's report.
    boot: info?.boot,
    sinceMs: Math.max(report.receivedAtMs, info?.receivedAtMs ?? 0),
    // `order` changes whenever the containers are restarted on purpose: by a retry, a new secret or label, or a reboot
    // task. The rollout then does not count the restart as a failure.
    order: joined([`${entry?.generation}`, entry?.values, entry?.round?.toString(36), status?.rebootOrderedAt], "."),
  };
}

function stageOf(deployment: StagedDeployment, view: WorkloadView, progress: Progress): Target["stage"] {
  const { device, entry, report } = view;
  if (!progress.isSent) return progress.mustWait ? "waiting" : "due";
  const state = entryState(entry, report);
  if (state !== "pending") return state === "ready" ? "done" : "failed";
  if (progress.isAnswered) return "underWay";
  // The change was sent, but the device has not reported on it. An online device reports as soon as it starts, so it
  // has yet to start (`due`). An offline device might have started unnoticed (`underWay`). It counts as `due` only if
  // it never received the change, and the change can still be withdrawn.
  if (device.status?.liveness === "Online") return "due";
  return isEntryUndelivered(view) && canWithdraw(deployment, view) ? "due" : "underWay";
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
function priorStateOf(
  deployment: StagedDeployment,
  view: WorkloadView,
  { content, isSent, part }: Progress,
): PriorState {
  const { device: { status }, entry, unknown } = view;
  // Find out whether this rollout has updated the device. `isSent` alone does not tell: if the spec went from A to B
  // and back, the device can still have A from the first rollout.
  // Once the device is updated, only its desired state (`entry`) records how it was doing before the update.
  const isReached = isSent && (part === "values" || (entry?.generation ?? 0) >= deployment.workloadGeneration);
  const past = (isReached ? entry?.ranWell : ranWell(deployment, view)) ?? [];
  // Check whether the device has run this workload successfully before. If its secrets and labels are still on trial, a
  // past run with any secrets and labels counts. They have their own rollout, which must not delay a rollback of the
  // workload.
  const takesAnyValues = part === "version" && isUnstable(deployment, view, "values");
  const { content: version } = deploymentChange(deployment.resource);
  if (past.some((name) => takesAnyValues ? name.startsWith(version) : name === content)) return "ranWell";
  if (part === "version" && whyUnfit(status?.workloads, deployment.resource.spec.podmanV0)) return "unfit";
  // After a restore from backup, the operator might not know what the device runs. The device could already be running
  // this change, so it should be updated first. Report it as `broken`, because waves pick broken devices first.
  if (entry === undefined) return unknown && !reportsKnownVersion(deployment, view) ? "broken" : "healthy";
  const suspect = suspectOf(deployment, entry);
  if (isReached) return suspect === "device" ? "failing" : "healthy";
  const runsUnstable = isUnstable(deployment, view, part);
  if (isFailing(deployment, view)) return suspect === part && runsUnstable ? "broken" : "failing";
  return runsUnstable ? "unstable" : "healthy";
}

/**
 * Whether the device reports the current workload version or a stable one. Also requires a heartbeat, because the
 * report alone could come from a restored backup.
 */
function reportsKnownVersion(deployment: StagedDeployment, view: WorkloadView): boolean {
  const { heartbeatAtMs, report } = view;
  return heartbeatAtMs !== undefined && report !== undefined && reportedEntry(deployment, view, report) !== undefined;
}

/**
 * Joins the digest of a workload and the digest of its secrets and labels into one ID, as stored in `ranWell` lists.
 */
export function contentName(version: string, values: string | undefined): string {
  return values === undefined ? version : `${version}.${values}`;
}

/**
 * Lists the combinations of workload, secrets and labels that the device has run successfully, newest first. The list
 * can include the current combination.
 */
export function ranWell(deployment: StagedDeployment, view: WorkloadView): readonly string[] {
  const { entry, report } = view;
  if (entry === undefined) return [];
  const name = contentName(entry.version, entry.values);
  const state = entryState(entry, report);
  const others = entry.ranWell.filter((earlier) => earlier !== name);
  if (state === "failed") return others;
  // Add the current combination only once its workload, secrets and labels are stable. A `ready` report is not enough,
  // because a container is also ready in the seconds before it crashes.
  const isProven = !isUnstable(deployment, view, "version") && !isUnstable(deployment, view, "values");
  return state === "ready" && isProven ? [name, ...others] : entry.ranWell;
}

/**
 * Whether the device has been offline since before its desired state (`entry`) was written. It then cannot have seen
 * that state, so the change can safely be cancelled.
 */
export function isEntryUndelivered({ device: { status }, entry, heartbeatAtMs, report }: WorkloadView): boolean {
  if (entry === undefined || hasAnswered(entry, report) || status?.liveness === "Online") return false;
  const goneSinceMs = status === undefined ? 0 : Date.parse(status.livenessSince);
  // Check the last heartbeat too. The device may have come back so recently that its status still says offline.
  return (heartbeatAtMs ?? 0) <= Math.min(goneSinceMs, entry.receivedAtMs);
}

/**
 * Whether a change that was sent to the device can be cancelled without affecting its containers. This is possible if
 * the device runs nothing, or runs a known good version that can be made its desired state again.
 */
export function canWithdraw(deployment: StagedDeployment, view: WorkloadView): boolean {
  const { entry, report } = view;
  if (report === undefined) return entry === undefined || (isEntryUndelivered(view) && entry.ranWell.length === 0);
  const running = reportedEntry(deployment, view, report);
  // To cancel a change, the operator tells the device to keep what it is running. That is unsafe if `running.suspect`
  // is set, which means that the device's secrets or labels are unproven or no longer stored.
  const isKnown = running !== undefined && running.suspect === undefined;
  return isKnown && (isStableVersion(deployment, running.version) || running.generation === entry?.generation);
}
