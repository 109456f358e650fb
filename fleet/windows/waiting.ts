/**
 * Which changes wait for a device's window, and where a device that waits stands in the rollouts.
 *
 * The operator gives a device a change only while its window is open, and writes the window's end into the entry as
 * `startBy`. An agent that is too late for that keeps its containers and reports the time as `missed`. The change then
 * counts as never sent, and needs a new place in the next window.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { EXPIRED_START_BY, type FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import { isBrokenByChange, suspectOf } from "../deployments/blame.ts";
import { recover } from "../deployments/recovery.ts";
import { isBroken, type Report, reportedVersion } from "../deployments/reports.ts";
import {
  deploymentChange,
  type Part,
  type StagedDeployment,
  type WorkloadView,
} from "../deployments/staged_deployment.ts";
import { contentName, type DeploymentStanding, ranWell, standingOf } from "../deployments/standing.ts";
import { valuesFor, valuesWith } from "../deployments/values.ts";
import { wasAbsentDuring } from "../liveness/absences.ts";
import { cohortName, isCanary, SITE_LABEL, type Target } from "../rollout/target.ts";
import { isTimeZone, type Opening, openingAt, openingBefore } from "../../lib/window_times.ts";
import { skipsWindowForValues } from "./skipping.ts";

/** A device that is waiting for its window to install a change. */
export interface Wait {
  /** The device's present or next window. Undefined if the device's time zone is unknown. */
  readonly window: (Opening & { readonly timeZone: string }) | undefined;
  readonly cohort: string;
  readonly site: string | undefined;
  readonly isCanary: boolean;
  readonly isOnline: boolean;
  /** Whether the device was offline throughout its last window. */
  readonly wasAbsent: boolean;
  readonly isTooOld: boolean;
  /**
   * The state of the download ahead of the window. `due` means that the device has yet to be told of the images.
   * Undefined if the device downloads nothing beforehand.
   */
  readonly download: "due" | NonNullable<Report["download"]>["state"] | undefined;
  readonly downloadError: string | undefined;
}

export interface WindowStanding extends DeploymentStanding {
  readonly wait?: Wait | undefined;
}

/** The digests of a workload and its values. */
export interface WorkloadDigests {
  readonly version: string;
  readonly values?: string | undefined;
}

/** The device's present or next window. Undefined without a window, or a known time zone. */
export function windowOf({ window }: FleetDeploymentSpec, { status }: Device, nowMs: number): Wait["window"] {
  const timeZone = window?.timeZone ?? status?.inventory?.timeZone;
  if (window === undefined || timeZone === undefined || !isTimeZone(timeZone)) return undefined;
  const opening = openingAt(window, timeZone, nowMs);
  return opening && { ...opening, timeZone };
}

/**
 * Like {@link recover}, but gives a rebuilt entry a deadline. A restore loses each entry's `startBy`, without which the
 * device could finish a change at any hour.
 */
export function recoverInWindow(deployment: StagedDeployment, stored: WorkloadView): WorkloadView {
  const view = recover(deployment, stored);
  const { entry, report } = view;
  if (entry === undefined || stored.entry !== undefined) return view;
  const startBy = report?.missed ?? (deployment.resource.spec.window && EXPIRED_START_BY);
  if (startBy === undefined) return view;
  const limited = { document: { ...entry.document, startBy }, stored: { ...entry.stored, startBy } };
  return { ...view, entry: { ...entry, ...limited } };
}

/**
 * Which change the device reports that it could not start before its window closed: the workload, or its secrets and
 * labels. An expired deadline alone does not show this, because a silent device may have started in time.
 */
export function missedPart(deployment: StagedDeployment, { entry, report }: WorkloadView): Part | undefined {
  if (entry === undefined || report?.missed === undefined || report.missed !== entry.document.startBy) return undefined;
  return suspectOf(deployment, entry) === "values" ? "values" : "version";
}

function isFirstInstall({ entry, unknown }: WorkloadView): boolean {
  return entry === undefined && unknown === undefined;
}

/**
 * Whether the device needs a fix at once: a change that is not stable has broken it, or it could not even try to run
 * its containers. Trouble with a stable version does not count, or one brief failure would let a change bypass the
 * window.
 */
function needsFix(deployment: StagedDeployment, view: WorkloadView): boolean {
  return couldNotTry(view) || isBrokenByChange(deployment, view);
}

/** Whether the device failed before it could run its containers, as when an image or a secret is missing. */
function couldNotTry({ report }: WorkloadView): boolean {
  return report?.phase === "failed" && !isBroken(report);
}

/**
 * Whether the device may have working containers that the operator cannot see. After a data loss, what looks like a
 * first install may not be one. And a report of a failed download does not say whether the old containers still work.
 */
export function mayStillServe(view: WorkloadView): boolean {
  return isFirstInstall(view) || couldNotTry(view);
}

/** Whether the device may switch to this content only in its window. */
export function needsWindow(
  deployment: StagedDeployment,
  view: WorkloadView,
  { values, version }: WorkloadDigests,
): boolean {
  const { skipWindowFor, window } = deployment.resource.spec;
  const { entry, report } = view;
  if (window === undefined || isFirstInstall(view) || needsFix(deployment, view)) return false;
  const isRunning = report?.phase === "ready" && reportedVersion(report, [entry]) === version;
  if (isRunning && report.values === values) return false;
  const missed = missedPart(deployment, view);
  if (entry?.version !== version || missed === "version") {
    return skipWindowFor !== version && !isRollback(deployment, view, version);
  }
  if (missed === undefined && entry.values === values) return false;
  if (ranWell(deployment, view).includes(contentName(version, values))) return false;
  return !skipsWindowForValues(deployment, view, values);
}

/**
 * Whether a stable version is a rollback for this device. Being stable is not enough: a version that has become stable
 * in another time zone is still new to the devices that run an earlier one.
 */
function isRollback(deployment: StagedDeployment, view: WorkloadView, version: string): boolean {
  const { resource, stable, workloadGeneration } = deployment;
  const { entry } = view;
  const at = stable.findIndex(({ digest }) => digest === version);
  const known = stable[at];
  if (known === undefined || entry === undefined || version !== deploymentChange(resource).content) return false;
  if (stable.slice(at).some(({ digest }) => digest === entry.version)) return false;
  const hasRunIt = ranWell(deployment, view).some((name) => name.startsWith(version));
  return hasRunIt || known.generation < Math.min(entry.generation, workloadGeneration);
}

/**
 * Whether the device can now be sent a change that needs its window. A device that is still downloading cannot, because
 * it would only block a place in the wave.
 */
export function canStart(deployment: StagedDeployment, view: WorkloadView, nowMs: number): boolean {
  const window = windowOf(deployment.resource.spec, view.device, nowMs);
  const isOpen = window !== undefined && window.opensMs <= nowMs;
  return isOpen && view.device.status?.liveness === "Online" && downloadOf(deployment, view) !== "pulling";
}

function downloadOf({ resource }: StagedDeployment, { device, entry, report }: WorkloadView): Wait["download"] {
  const { content } = deploymentChange(resource);
  if (entry === undefined || entry.version === content || !device.status?.workloads?.windows) return undefined;
  if (entry.document.next?.version !== content) return "due";
  return report?.download?.version === content ? report.download.state : "pulling";
}

/** {@link standingOf}, for a deployment that may have a window. */
export function standingInWindow(deployment: StagedDeployment, view: WorkloadView, nowMs: number): WindowStanding {
  const standing = standingOf(deployment, view);
  const { spec } = deployment.resource;
  const missed = missedPart(deployment, view);
  if (spec.window === undefined && missed === undefined) return standing;
  const needs = partsNeedingWindow(deployment, view, standing);
  const isInside = canStart(deployment, view, nowMs);
  const wait = needs.version || needs.values ? waitOf(deployment, view, nowMs) : undefined;
  // If the window closes before an offline device has received a change with a deadline, the code below sets
  // `isOutsideWindow`, which withdraws the change. An older agent would ignore the deadline and start at any hour.
  const hasDeadline = (view.entry?.document.startBy ?? EXPIRED_START_BY) !== EXPIRED_START_BY;

  const targetInWindow = (part: Part): Target | undefined => {
    const sent = standing[part];
    if (sent === undefined) return undefined;
    const isMissed = missed !== undefined && sent.toldAtMs !== undefined;
    const target = isMissed ? markUnsent(sent, part === missed && !spec.paused) : sent;
    if (target.toldAtMs !== undefined) {
      return target.stage === "due" && hasDeadline && !isInside ? { ...target, isOutsideWindow: true } : target;
    }
    // The canaries may have to wait for their window, but the fix for a failed device must not wait with them.
    if (needsFix(deployment, view)) return { ...target, skipsCanaries: true };
    if (!needs[part] || isInside) return target;
    const outside = { ...target, isOutsideWindow: true, slot: undefined };
    if (wait?.window) {
      return { ...outside, stage: "waiting", window: { opensMs: wait.window.opensMs, wasAbsent: wait.wasAbsent } };
    }
    return { ...outside, stage: "incapable", problem: "has no known time zone for its change window" };
  };
  return {
    ...standing,
    isWaiting: standing.isWaiting || missed !== undefined,
    version: targetInWindow("version"),
    values: targetInWindow("values"),
    wait,
  };
}

function partsNeedingWindow(
  deployment: StagedDeployment,
  view: WorkloadView,
  standing: DeploymentStanding,
): Record<Part, boolean> {
  const { entry, source } = view;
  const { resource } = deployment;
  const missed = missedPart(deployment, view);
  const needs = (version: string, values: string | undefined) => needsWindow(deployment, view, { version, values });
  const isUnsent = standing.version?.toldAtMs === undefined || missed === "version";
  const workloadValues = valuesDigest(valuesWith(deployment, view, resource.spec.podmanV0));
  const latest = entry && valuesFor(deployment, source, entry.document.podmanV0, entry.document).latest;
  return {
    version: isUnsent && needs(deploymentChange(resource).content, workloadValues),
    values: entry !== undefined && needs(entry.version, valuesDigest(latest)),
  };
}

function markUnsent(target: Target, isDue: boolean): Target {
  const slot = isDue && target.slot !== undefined ? "wants" : undefined;
  return { ...target, stage: isDue ? "due" : "waiting", slot, toldAtMs: undefined, hasMissedWindow: true };
}

function waitOf(deployment: StagedDeployment, view: WorkloadView, nowMs: number): Wait {
  const { spec } = deployment.resource;
  const { device, device: { metadata, status }, isOnHold, report } = view;
  const window = windowOf(spec, device, nowMs);
  const last = spec.window && window && openingBefore(spec.window, window.timeZone, nowMs);
  const download = downloadOf(deployment, view);
  return {
    window,
    cohort: cohortName(status?.arch),
    site: metadata.labels?.[SITE_LABEL],
    isCanary: isCanary(metadata),
    isOnline: status?.liveness === "Online" && !isOnHold,
    wasAbsent: last !== undefined && wasAbsentDuring(status, last),
    isTooOld: status?.workloads?.windows !== true,
    download,
    downloadError: download === "failed" ? report?.download?.error : undefined,
  };
}
