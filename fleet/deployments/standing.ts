/**
 * Works out a device's progress and health for one deployment. Rollout decisions, status counts, device lists and
 * previews all use the result.
 *
 * The operator writes an *entry* for each device, and the device answers with a *report*. An entry has two *parts*, each
 * with a rollout of its own: the version of the workload, and the device's values, which are its secrets and labels.
 *
 * | An entry is | if |
 * |---|---|
 * | answered | the device's report is about its workload and its values |
 * | untaken | it is not answered, and the device has been offline since before it was written |
 * | ready, failed | it is answered, and the report says so |
 * | pending | it is neither ready nor failed |
 *
 * `blame.ts` says whose fault a failure is. After a restore, `recovery.ts` may mark a part as `unknown`: the device runs
 * something, but no record says what.
 *
 * @module
 */
import type { DeviceEntry, EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import { whyUnfit } from "../../contracts/deployments/device_fitness.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import type { ValueChange } from "../../contracts/rollouts/value_change.ts";
import { joined } from "../display/format.ts";
import { comebackAfter } from "../liveness/exposure.ts";
import { hasSucceeded } from "../rollout/conditions.ts";
import type { Outcome } from "../rollout/tally.ts";
import { cohortName, type PriorState, type Process, silenceOf, type Target } from "../rollout/target.ts";
import { sameJson } from "../resources/same_json.ts";
import { secretProblemsOf } from "../secrets/device_values.ts";
import { faultOf, isFailing, isSuspectUnstable, isUnstable, suspectOf } from "./blame.ts";
import { reportedEntry } from "./entries.ts";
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
import { isInRound, unstagedEdit, valuesFor, valuesWith } from "./values.ts";

export interface DeploymentStanding {
  /** Whether the device has yet to be sent the present workload, or its latest values. */
  readonly isWaiting: boolean;
  /** The result of the present workload on the device. Undefined while it is pending. */
  readonly outcome: Outcome | undefined;
  /** Whether the deployment is down on the device, whichever workload the device has. */
  readonly isUnhealthy?: boolean;
  /** The device's state in the workload's rollout. Undefined if the device is no target, but still has its entry. */
  readonly version?: Target | undefined;
  /** Set if the device is no longer a target, and is about to lose its entry. */
  readonly isLeaving?: boolean;
  /** The device's state in the rollout of values. Undefined if that rollout does not change the device's values. */
  readonly values?: Target | undefined;
  /** An edit of the device's values that needs a new rollout. See `unstagedEdit`. */
  readonly edit?: ValueChange | undefined;
  /** What is wrong with the device's secrets. See `secretProblemsOf`. */
  readonly problems?: readonly string[] | undefined;
}

/** How far a device is with one part of its entry. */
interface Progress {
  readonly part: Part;
  /** Whether the device's entry has the change that is being rolled out, in the present revision. */
  readonly isSent: boolean;
  /** Whether the change has been sent, and the device's report is about the entry that carries it. */
  readonly isAnswered: boolean;
  /** Whether the device's report is about the change, perhaps from before a retry. */
  readonly isRunning: boolean;
  /** Whether the change cannot be sent now, as during a pause. */
  readonly mustWait: boolean;
  /** The workload and values that the device would run, as named by {@link contentName}. */
  readonly content: string;
  readonly cohort: string;
}

/**
 * An install time that precedes every rollout. When the analysis compares devices with and without a change, a device
 * with this time is in neither group.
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
  if (entry === undefined || source === undefined) return standing;

  const { latest, stable } = valuesFor(deployment, source, entry.document.podmanV0, entry.document);
  const hasLatest = !unknown && sameJson(latest, entry.document.values);
  // The device must wait for a wave to get its latest secrets and labels, unless they have already proved stable.
  const needsTurn = !hasLatest && (unknown !== undefined || !sameJson(latest, stable));
  const edit = version.isOnline && !isOnHold ? unstagedEdit(deployment, source, entry, latest, needsTurn) : undefined;
  const isSent = hasLatest && isInRound(deployment, entry);
  const digest = hasLatest ? entry.values : valuesDigest(latest);
  const values = needsTurn || isSent
    ? targetOf(deployment, view, valuesProgress(deployment, view, entry, { isSent, digest, edit }))
    : undefined;
  // A device that has failed counts as waiting only if the new values could be the fix.
  const waitsForValues = !hasLatest && (standing.outcome?.kind !== "failed" || valuesMayFix(report));
  return { ...standing, values, edit, ...waitsForValues && { isWaiting: true, outcome: undefined } };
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
  // A device gets new values only after it has finished a new workload. Otherwise nobody could tell which change has
  // failed.
  const isChangingWorkload = status?.liveness === "Online" && entryState(entry, report) === "pending" &&
    suspectOf(deployment, entry) === "version";
  const isPaused = deployment.resource.spec.paused === true;
  // A secret or label may be edited again while the previous edit is still rolling out. Devices that got the previous
  // edit count towards the first wave's limit of ten, but their success says nothing about the new edit. So they are
  // tracked in a separate cohort, marked `earlier`.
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
 * The fields of a device's standing that the deployment's counts need. A former target that still has its entry has
 * only these.
 */
export function workloadStanding(
  deployment: FleetDeployment,
  entry: EntryContent | undefined,
  report: Report | undefined,
): DeploymentStanding {
  const isWaiting = entry?.identity !== deploymentChange(deployment).identity;
  const outcome = isWaiting ? undefined : deploymentOutcome(entry, report);
  return { isWaiting, outcome, isUnhealthy: isUnhealthy(entry, report) };
}

function targetOf(deployment: StagedDeployment, view: WorkloadView, progress: Progress): Target {
  const { device: { metadata, metadata: { labels = {} }, status }, entry, heartbeatAtMs, isOnHold, report } = view;
  const { cohort, isRunning, isSent, part } = progress;
  const isOnline = status?.liveness === "Online";
  const stage = stageOf(deployment, view, progress);
  const silence = silenceOf(metadata, status);
  const tookAtMs = isRunning ? installTimeOf(deployment, view, part, silence.silentSinceMs) : undefined;
  const what = report?.reason === "RolledBack" ? "rolled back" : "failed";
  // A crash that cannot be blamed on an unproven change may point to a general outage. It is passed on as
  // `failingSinceMs`, from which `rollout/analysis.ts` detects such outages.
  const crashesOnStable = hasCrashed(report) && !isSuspectUnstable(deployment, view);
  // A new report counts as progress, because a device may have to start the same containers again much later, as after
  // a reboot. Reports from a failed device do not count, because they only repeat the failure.
  const workedAtMs = stage === "failed" ? 0 : report?.receivedAtMs ?? 0;
  return {
    stage,
    problem: stage === "failed" ? joined([what, report?.error ?? report?.reason], ": ") : undefined,
    fault: stage === "failed" ? faultOf(deployment, view, part) : undefined,
    hasRestarted: report?.reason === "ContainerRestarts",
    prior: priorStateOf(deployment, view, progress),
    cohort,
    // A secret can have a different value for each device group. The first wave tries to cover every label value, so
    // adding the groups as a label makes it test each group's secret.
    labels: part === "values" ? { ...labels, groups: view.source?.groups.join("+") ?? "" } : labels,
    isOnline,
    isOnHold,
    toldAtMs: isSent && entry !== undefined
      ? Math.max(entry.receivedAtMs, workedAtMs, Date.parse(status?.livenessSince ?? "") || 0)
      : undefined,
    tookAtMs,
    comeback: comebackAfter(tookAtMs, view.device),
    failingSinceMs: crashesOnStable && report ? failingSinceMs(entry, report) : undefined,
    ...silence,
    heartbeatAtMs,
    process: stage === "done" ? processOf(view) : undefined,
    deferral: undefined,
    slot: isOnline && !isOnHold ? SLOTS[stage] : undefined,
    reportRevision: report?.revision,
  };
}

/** The containers that have to survive the soak. */
function processOf({ device: { status }, entry, info, report }: WorkloadView): Process | undefined {
  return report && {
    // `spell` is the time at which the device entered its current phase. A container restart is reported as a failure
    // and so changes that time, which therefore identifies one uninterrupted run of the containers.
    id: report.spell ?? 0,
    // A boot starts the containers anew too, but may leave the report as it is.
    boot: info?.boot,
    sinceMs: Math.max(report.receivedAtMs, info?.receivedAtMs ?? 0),
    // A retry, new values and a reboot task restart the containers on purpose, so each of them changes `order`.
    order: joined([`${entry?.generation}`, entry?.values, entry?.round?.toString(36), status?.rebootOrderedAt], "."),
  };
}

function stageOf(deployment: StagedDeployment, view: WorkloadView, progress: Progress): Target["stage"] {
  const { device, entry, report } = view;
  if (!progress.isSent) return progress.mustWait ? "waiting" : "due";
  const state = entryState(entry, report);
  if (state !== "pending") return state === "ready" ? "done" : "failed";
  if (progress.isAnswered) return "underWay";
  // The device has not reported on the change yet. If it is online, that means it has not started. If it is offline, it
  // may have started unnoticed, unless it never received the change and the change can still be withdrawn.
  if (device.status?.liveness === "Online") return "due";
  return isEntryUndelivered(view) && canWithdraw(deployment, view) ? "due" : "underWay";
}

/**
 * When the device installed this part. A change of the other part restarts the containers too, and so resets the time,
 * but only until this part has succeeded. Otherwise a bad secret would count against a workload that has run for
 * months.
 */
function installTimeOf(
  deployment: StagedDeployment,
  { entry, report }: WorkloadView,
  part: Part,
  silentSinceMs = Infinity,
) {
  if (entry === undefined || report === undefined) return undefined;
  // A `Pulling` report that is newer than the device's silence means that the device is back and still downloading,
  // although its status does not show it online yet. So it has not installed the change.
  if (report.reason === "Pulling" && report.receivedAtMs > silentSinceMs) return undefined;
  const isLongAgo = hasSucceeded(deployment.records[part]) && suspectOf(deployment, entry) === OTHER_PART[part];
  return isLongAgo ? LONG_AGO_MS : changedAtMs(entry, report);
}

/** How the device was before this rollout reached it. */
function priorStateOf(
  deployment: StagedDeployment,
  view: WorkloadView,
  { content, isSent, part }: Progress,
): PriorState {
  const { device: { status }, entry, unknown } = view;
  // If this rollout wrote the entry, only the entry records the device's earlier state. A device may also have the
  // workload from an earlier rollout, if the spec was changed and changed back. Its entry then has an older generation.
  const isReached = isSent && (part === "values" || (entry?.generation ?? 0) >= deployment.workloadGeneration);
  const past = (isReached ? entry?.ranWell : ranWell(deployment, view)) ?? [];
  // If the device's secrets or labels are still being rolled out, it is enough that it has run this workload well with
  // any values. They are tested in their own waves, and must not delay a rollback of the workload.
  const takesAnyValues = part === "version" && isUnstable(deployment, view, "values");
  const { content: version } = deploymentChange(deployment.resource);
  if (past.some((name) => takesAnyValues ? name.startsWith(version) : name === content)) return "ranWell";
  if (part === "version" && whyUnfit(status?.workloads, deployment.resource.spec.podmanV0)) return "unfit";
  // If a restore has lost track of what the device runs, the device may already have this change. Choosing it then adds
  // no risk, so it is ranked as `broken`, which waves choose first.
  if (entry === undefined) return unknown && !reportsKnownVersion(deployment, view) ? "broken" : "healthy";
  const suspect = suspectOf(deployment, entry);
  if (isReached) return suspect === "device" ? "failing" : "healthy";
  const runsUnstable = isUnstable(deployment, view, part);
  if (isFailing(deployment, view)) return suspect === part && runsUnstable ? "broken" : "failing";
  return runsUnstable ? "unstable" : "healthy";
}

/** Whether a device has been heard since a restore, and its report names the present version or a stable one. */
function reportsKnownVersion(deployment: StagedDeployment, view: WorkloadView): boolean {
  const { heartbeatAtMs, report } = view;
  return heartbeatAtMs !== undefined && report !== undefined && reportedEntry(deployment, view, report) !== undefined;
}

/** Names a workload together with its values, as an entry's `ranWell` lists them. */
export function contentName(version: string, values: string | undefined): string {
  return values === undefined ? version : `${version}.${values}`;
}

/** The workloads and values that the device has run successfully, including its present entry, newest first. */
export function ranWell(deployment: StagedDeployment, view: WorkloadView): readonly string[] {
  const { entry, report } = view;
  if (entry === undefined) return [];
  const name = contentName(entry.version, entry.values);
  const state = entryState(entry, report);
  const others = entry.ranWell.filter((earlier) => earlier !== name);
  if (state === "failed") return others;
  // Being ready is not enough, because a container is also ready in the seconds before it crashes.
  const isProven = !isUnstable(deployment, view, "version") && !isUnstable(deployment, view, "values");
  return state === "ready" && isProven ? [name, ...others] : entry.ranWell;
}

/** Whether a device has been offline since before its entry was written, so that the entry can be safely withdrawn. */
export function isEntryUndelivered({ device: { status }, entry, heartbeatAtMs, report }: WorkloadView): boolean {
  if (entry === undefined || hasAnswered(entry, report) || status?.liveness === "Online") return false;
  const goneSinceMs = status === undefined ? 0 : Date.parse(status.livenessSince);
  // A heartbeat that the status does not show yet means that the device is back.
  return (heartbeatAtMs ?? 0) <= Math.min(goneSinceMs, entry.receivedAtMs);
}

/**
 * Whether a change that was sent to the device can be cancelled without affecting its containers. That requires the
 * device to run nothing, or something stable whose entry can be rebuilt and written back.
 */
export function canWithdraw(deployment: StagedDeployment, view: WorkloadView): boolean {
  const { entry, report } = view;
  if (report === undefined) return entry === undefined || (isEntryUndelivered(view) && entry.ranWell.length === 0);
  const running = reportedEntry(deployment, view, report);
  // `running.suspect` is set if the device's secrets or labels are unproven or no longer stored. In that case there is
  // no known good state to write back.
  const isKnown = running !== undefined && running.suspect === undefined;
  return isKnown && (isStableVersion(deployment, running.version) || running.generation === entry?.generation);
}
