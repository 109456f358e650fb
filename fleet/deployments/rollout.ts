/**
 * A deployment and its devices in the terms of `fleet/rollout`.
 *
 * A device has a change when its entry holds that workload and revision. The entry's generation only ties the device's
 * report to it, so pausing a deployment or editing its selector rewrites no entry.
 *
 * @module
 */
import {
  type DeviceEntry,
  type ValueRound,
  workloadIdentity,
  workloadVersion,
} from "../../contracts/deployment_rollout.ts";
import { whyUnfit } from "../../contracts/device_fitness.ts";
import type { Device } from "../../contracts/device_resource.ts";
import type { DesiredDeployment, FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { isRefusal } from "../conditions.ts";
import { extraSilenceMs } from "../liveness.ts";
import { joined } from "../display/format.ts";
import { isCanary, type Target } from "../rollout/canaries.ts";
import type { Entrant } from "../rollout/gate.ts";
import type { Change } from "../rollout/rollout.ts";
import { type Life, type Silence, silenceOf } from "../rollout/survival_index.ts";
import { cohortName } from "../rollout/waves.ts";
import { secretText } from "../secrets/catalog.ts";
import { entryState, hasValues, type ReportedState } from "./deployment_counts.ts";
import { attemptOf } from "./entries.ts";

/**
 * An agent looks at its containers 5 s after a change, and then once a minute. A release's soak could end before the
 * second look, which is the first to show a crash after 20 s.
 */
const DEFAULT_SOAK_FACTOR = 2;

/** A deployment with what is remembered of its past. */
export interface StagedDeployment {
  readonly resource: FleetDeployment;
  /** The generation that brought the present workload and revision. */
  readonly workloadGeneration: number;
  /** See `goodWorkloads`. */
  readonly good: readonly DesiredDeployment[];
  readonly round?: ValueRound | undefined;
}

/** What is known about a deployment on one device. */
export interface WorkloadView {
  readonly device: Device;
  readonly isOnHold: boolean;
  /** Undefined if it has none that can be read. */
  readonly entry: DeviceEntry | undefined;
  readonly report: (ReportedState & { readonly revision?: number }) | undefined;
  /** The digest of its latest values, if it has any. Without this member, those in its entry are taken for them. */
  readonly latest?: { readonly values: string | undefined } | undefined;
  readonly heartbeatAtMs: number | undefined;
  /** Identifies the device's present boot, which began before `receivedAtMs`. */
  readonly info?: { readonly boot?: number | undefined; readonly receivedAtMs: number } | null | undefined;
}

/** @param before The deployment as it was last seen, which tells more than a status that is yet to be written */
export function workloadGenerationOf(
  { metadata, spec, status }: FleetDeployment,
  before?: Pick<StagedDeployment, "resource" | "workloadGeneration">,
): number {
  const { generation, uid } = resourceIdentity(metadata);
  const identity = workloadIdentity(spec);
  if (before !== undefined && resourceIdentity(before.resource.metadata).uid === uid) {
    if (workloadIdentity(before.resource.spec) !== identity) return generation;
    // Operators may have missed different generations. The status makes them agree.
    if (status?.observedGeneration !== metadata.generation) return before.workloadGeneration;
  }
  return status?.rollout?.identity === identity ? status.workloadGeneration ?? generation : generation;
}

/** Every device's plan asks for the change, and its digests are costly. */
const CHANGES = new WeakMap<FleetDeployment, Change>();

export function deploymentChange(deployment: FleetDeployment): Change {
  const known = CHANGES.get(deployment);
  if (known !== undefined) return known;
  const { metadata, spec, status } = deployment;
  const wasHandled = status?.observedGeneration === metadata.generation && !isRefusal(status);
  const [{ uid }, identity] = [resourceIdentity(metadata), workloadIdentity(spec)];
  const change: Change = {
    noun: "deployment",
    attemptNoun: "change",
    title: `workload ${workloadVersion(spec.podmanV0)}`,
    uid,
    identity,
    content: workloadVersion(spec.podmanV0),
    attempts: [attemptOf(uid, identity)],
    settings: spec,
    defaultSoakFactor: DEFAULT_SOAK_FACTOR,
    summary: status?.rollout ?? (wasHandled ? "unguarded" : undefined),
  };
  CHANGES.set(deployment, change);
  return change;
}

/** The present workload, as the latest round of values has started it over. */
export function stagedChange(deployment: StagedDeployment): Change {
  const { resource, round } = deployment;
  const change = deploymentChange(resource);
  if (round === undefined) return change;
  const again = { ...change, sinceMs: round.id, attempts: change.attempts.map((id) => roundAttempt(id, round)) };
  if (!isOnlyValues(deployment)) return again;
  return { ...again, title: `the new ${secretText(round.change)}`, content: `${change.content}.${round.since}` };
}

/** As long as a digest, which a record expects. Every device asks for it, so it must be cheap. */
export function roundAttempt(attempt: string, { id }: ValueRound): string {
  return id.toString(16).padStart(16, "0") + attempt.slice(16);
}

/** Whether the present rollout changes nothing but values. */
export function isOnlyValues(deployment: StagedDeployment): deployment is StagedDeployment & { round: ValueRound } {
  return deployment.round?.over === deploymentChange(deployment.resource).identity;
}

/** Whether the workload is good, and no round of values has yet to end well. */
export function isGoodChange(deployment: StagedDeployment): boolean {
  return isGoodWorkload(deployment) && deployment.round?.isGood !== false;
}

/** Whether a device's entry holds the present workload and its latest values. */
function hasChange({ resource }: StagedDeployment, { entry, latest }: WorkloadView): boolean {
  return entry?.identity === deploymentChange(resource).identity && entry.values === (latest ?? entry).values;
}

/** Whether a device got its entry in the present rollout, or in one that it continues. */
function isTakingPart(deployment: StagedDeployment, { entry }: WorkloadView): boolean {
  if (entry?.identity !== deploymentChange(deployment.resource).identity) return false;
  return !isOnlyValues(deployment) || (entry.round ?? 0) >= deployment.round.since;
}

/** A device that a round passes by is no target of its rollout. */
export function isBystander(deployment: StagedDeployment, view: WorkloadView): boolean {
  return hasChange(deployment, view) && !isTakingPart(deployment, view);
}

/** Whether the deployment goes back to a workload that was good, or has stayed with one. */
export function isGoodWorkload(
  { good, resource }: StagedDeployment,
  version = workloadVersion(resource.spec.podmanV0),
) {
  return good.some(({ podmanV0 }) => workloadVersion(podmanV0) === version);
}

/** What a device runs, as `ranWell` lists it. */
function contentName(version: string, values: string | undefined): string {
  return values === undefined ? version : `${version}.${values}`;
}

/** The workloads that a device ran well before the present rollout, newest first. */
export function ranWell(deployment: StagedDeployment, view: WorkloadView): readonly string[] {
  const [{ round }, { entry, report }] = [deployment, view];
  if (entry === undefined) return [];
  const { generation, ranWell: earlier, values, version } = entry;
  if (hasChange(deployment, view) && generation >= deployment.workloadGeneration) return earlier;
  const name = contentName(version, values);
  const [state, others] = [entryState(generation, report, values), earlier.filter((one) => one !== name)];
  if (state === "failed") return others;
  const hasGoodValues = round === undefined || round.isGood || (entry.round ?? 0) < round.since;
  // Ready is not enough: so is a container in the seconds before it crashes.
  return state === "ready" && isGoodWorkload(deployment, version) && hasGoodValues ? [name, ...others] : earlier;
}

export function deploymentEntrant(deployment: StagedDeployment, view: WorkloadView): Entrant {
  const latest = contentName(workloadVersion(deployment.resource.spec.podmanV0), (view.latest ?? view.entry)?.values);
  return {
    cohort: cohortName(view.device.status?.arch),
    hasRunBefore: ranWell(deployment, view).includes(latest),
    ...whyUnfit(view.device.status?.workloads, deployment.resource.spec.podmanV0) && { isUnfit: true },
  };
}

/** Whether a device has answered its entry. One that cannot read it names no generation. */
export function hasAnswered({ generation, values }: DeviceEntry, report: ReportedState | undefined): boolean {
  if (report !== undefined && !hasValues(report, values)) return false;
  return report?.generation === generation || entryState(generation, report, values) === "failed";
}

/** The generation under which a device has taken the workload in its entry, if it has. No retry or value undoes that. */
export function takenGeneration({ entry, report }: Pick<WorkloadView, "entry" | "report">): number | undefined {
  if (entry === undefined) return undefined;
  if (hasAnswered(entry, report)) return entry.generation;
  return [entry.generation, entry.retried].find((generation) => generation === report?.generation);
}

/** Whether a device has been gone since before it got its entry, which can then be taken back unnoticed. */
export function isUntaken({ device: { status }, entry, heartbeatAtMs, report }: WorkloadView): boolean {
  if (entry === undefined || hasAnswered(entry, report) || status?.liveness === "Online") return false;
  const goneSinceMs = status === undefined ? 0 : Date.parse(status.livenessSince);
  // A heartbeat that the status does not show yet means that the device is back.
  return heartbeatAtMs === undefined
    ? goneSinceMs <= entry.receivedAtMs
    : heartbeatAtMs <= Math.min(goneSinceMs, entry.receivedAtMs);
}

/** The caller has checked that the deployment is placed on the device. */
export function deploymentTarget(deployment: StagedDeployment, view: WorkloadView): Target {
  const { device, entry, heartbeatAtMs, info, isOnHold, report } = view;
  const isOnline = device.status?.liveness === "Online";
  const { problem, stage } = stageOf(deployment, view);
  const slot = stage === "due" ? "wants" : stage === "underWay" ? "uses" : undefined;
  const { cohort, hasRunBefore, isUnfit } = deploymentEntrant(deployment, view);
  return {
    cohort,
    hasRunBefore,
    life: lifeOf(
      { cohort, isOnHold, ...silenceOf(device.status) },
      view,
      hasChange(deployment, view) ? stagedChange(deployment).content : undefined,
    ),
    stage,
    goesFirst: goesFirst(deployment, view),
    slot: isOnline && !isOnHold ? slot : undefined,
    isOnline,
    isOnHold,
    hasCanaryLabel: isCanary(device.metadata),
    // Any agent reports a restarted container as failed, so being ready again is a new spell with another start.
    // A boot starts the containers anew too, but may leave the report as it is.
    process: stage === "done" && report
      ? { id: report.spell ?? 0, boot: info?.boot, sinceMs: Math.max(report.receivedAtMs, info?.receivedAtMs ?? 0) }
      : undefined,
    soaksContainers: true,
    heartbeatAtMs,
    extraSilenceMs: extraSilenceMs(device.status),
    toldAtMs: device.status && entry !== undefined && hasChange(deployment, view)
      // A device may be at work on the same entry again long after it got it, as after a reboot.
      ? Math.max(entry.receivedAtMs, report?.receivedAtMs ?? 0, Date.parse(device.status.livenessSince))
      : undefined,
    deferral: undefined,
    reportRevision: report?.revision,
    // Last: members that follow a spread are several times slower to add, and every step builds this for each device.
    ...isUnfit && { isUnfit },
    ...problem !== undefined && { problem },
  };
}

function stageOf(deployment: StagedDeployment, view: WorkloadView): { stage: Target["stage"]; problem?: string } {
  const [{ resource, workloadGeneration }, { device, entry, report }] = [deployment, view];
  // A restore took its entry, and it has fallen silent on what may be this change. So it keeps any place that it has.
  const mayHaveIt = runsUnknown(deployment, view) && (report?.generation ?? 0) >= workloadGeneration;
  const isSilent = silenceOf(device.status).silentSinceMs !== undefined;
  if (mayHaveIt && isSilent && !isGoodWorkload(deployment)) return { stage: "underWay" };
  if (entry === undefined || !hasChange(deployment, view)) {
    return { stage: resource.spec.paused ? "waiting" : "due" };
  }
  const state = entryState(entry.generation, report, entry.values);
  if (state === "ready") return { stage: "done" };
  if (state === "failed") {
    const what = report?.reason === "RolledBack" ? "rolled back" : "failed";
    return { stage: "failed", problem: joined([what, report?.error ?? report?.reason], ": ") ?? what };
  }
  // A device that has just been told has not started. If it is heard from again and then falls silent, it may have.
  // One that has gone with a new workload has started, even if it has missed the values that came later.
  const hasWorkload = !isOnlyValues(deployment) && report?.generation === entry.generation;
  const mayHaveStarted = hasAnswered(entry, report) ||
    (device.status?.liveness !== "Online" && (hasWorkload || !isUntaken(view)));
  return { stage: mayHaveStarted ? "underWay" : "due" };
}

/** A device that may have a bad change gets the next one first. Others in its place would add to those it has reached. */
export function goesFirst(deployment: StagedDeployment, view: WorkloadView): boolean {
  const hasLostBadValues = view.entry === undefined && view.report?.values !== undefined &&
    view.report.phase === "failed";
  return runsUnknown(deployment, view) || hasLostBadValues ||
    (deployment.round?.isGood === false && isTakingPart(deployment, view));
}

/** Whether a device has lost the entry of a workload that is not known to be good. That may well be the present one. */
function runsUnknown({ good }: StagedDeployment, { entry, report }: WorkloadView): boolean {
  return entry === undefined && report !== undefined &&
    good.every(({ generation }) => generation !== report.generation);
}

/** How a container fails that has started. */
const CRASHES: ReadonlySet<string | undefined> = new Set([
  "ContainerRestarts",
  "ContainerUnhealthy",
  "ContainerFailed",
]);

/** @param content What the device runs, if the workload's version does not tell */
export function lifeOf(
  { cohort, extraSilenceMs, isOnHold, silentSinceMs }: Silence & Pick<Life, "cohort"> & Pick<WorkloadView, "isOnHold">,
  { entry, report }: Pick<WorkloadView, "entry" | "report">,
  content: string | undefined,
): Life | undefined {
  if (isOnHold) return undefined;
  const common = { cohort, silentSinceMs, extraSilenceMs };
  if (entry === undefined) return { ...common, content: "", tookAtMs: 0, restartingSinceMs: undefined };
  const taken = takenGeneration({ entry, report });
  // A silent device cannot answer a retry or a new value, so its last report stands.
  const isLastWord = silentSinceMs !== undefined && taken !== undefined;
  const state = isLastWord
    ? entryState(taken, report, report?.values)
    : entryState(entry.generation, report, entry.values);
  const hasCrashed = state === "failed" && CRASHES.has(report?.reason);
  // A workload may cut its device off before that can report how the change went.
  const hasVanished = state === "pending" && isLastWord;
  if (report === undefined || !(state === "ready" || hasCrashed || hasVanished)) return undefined;
  // An entry that is younger than its report was only written again, as after a restore.
  const tookAtMs = Math.min(entry.receivedAtMs, report.receivedAtMs);
  return {
    ...common,
    content: hasValues(report, entry.values) ? content ?? entry.version : entry.version,
    tookAtMs,
    restartingSinceMs: hasCrashed ? tookAtMs : undefined,
  };
}
