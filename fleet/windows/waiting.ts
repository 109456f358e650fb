/**
 * Decides which changes must wait for a device's change window (the hours in which changes are allowed), and how the
 * rollout counts a waiting device.
 *
 * The operator process sends a change only while the window is open, with the window's end as the deadline `startBy`.
 * An agent that misses the deadline keeps its containers and reports `missed`. The rollout then treats the change as
 * never sent, and must select the device again in its next window.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { EXPIRED_START_BY, type FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import { isBrokenByChange, suspectOf } from "../deployments/blame.ts";
import { predecessorRan } from "../deployments/predecessor.ts";
import { recover } from "../deployments/recovery.ts";
import { isBroken, type Report, reportedVersion } from "../deployments/reports.ts";
import {
  deploymentChange,
  isStableVersion,
  type Part,
  type StagedDeployment,
  type WorkloadView,
} from "../deployments/staged_deployment.ts";
import { contentName, goesBack, ranWell, type WorkloadDigests } from "../deployments/ran_well.ts";
import { type DeploymentStanding, standingOf } from "../deployments/standing.ts";
import { undoesOverdueWait } from "../deployments/undone_wait.ts";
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
  /**
   * The progress of downloading the images before the change window opens. `due` means that the device has not been
   * asked yet. Undefined if the device does not download in advance.
   */
  readonly download: "due" | NonNullable<Report["download"]>["state"] | undefined;
  readonly downloadError: string | undefined;
}

export interface WindowStanding extends DeploymentStanding {
  readonly wait?: Wait | undefined;
}

/** The device's present or next window. Undefined if the spec has no window, or the time zone is unknown. */
export function windowOf({ window }: FleetDeploymentSpec, { status }: Device, nowMs: number): Wait["window"] {
  const timeZone = window?.timeZone ?? status?.inventory?.timeZone;
  if (window === undefined || timeZone === undefined || !isTimeZone(timeZone)) return undefined;
  const opening = openingAt(window, timeZone, nowMs);
  return opening && { ...opening, timeZone };
}

/**
 * Rebuilds a device's lost desired state from the device's last report, and adds a `startBy` deadline. Restoring a
 * backup loses the original deadline. Without one, the device could install a change outside its change window.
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
 * Returns what the device was too late to install in its window: the workload (`version`), or its secrets and labels
 * (`values`). Only the device's report can tell. An expired deadline is no proof, because a silent device might have
 * started in time.
 */
export function missedPart(deployment: StagedDeployment, { entry, report }: WorkloadView): Part | undefined {
  if (entry === undefined || report?.missed === undefined || report.missed !== entry.document.startBy) return undefined;
  return suspectOf(deployment, entry) === "values" ? "values" : "version";
}

function isFirstInstall({ entry, unknown }: WorkloadView): boolean {
  return entry === undefined && unknown === undefined;
}

/**
 * Whether the device should get a fix without waiting for its change window. It should in three cases:
 *
 * - It was broken by a change that has not yet proved stable.
 * - It is overdue with the first health check of a change that has been undone.
 * - It could not even try to run its containers, as when an image is missing.
 *
 * Other failures of a stable version do not count. Otherwise one brief failure would let any change bypass the window.
 */
function needsFix(deployment: StagedDeployment, view: WorkloadView): boolean {
  return couldNotTry(view) || isBrokenByChange(deployment, view) || undoesOverdueWait(deployment, view);
}

/** Whether the device failed before it could run its containers, as when an image or a secret is missing. */
function couldNotTry({ report }: WorkloadView): boolean {
  return report?.phase === "failed" && !isBroken(report);
}

/**
 * Whether the device might have working containers that the operator does not know about. Only the agent can then tell
 * if a change would replace them. There are two cases:
 *
 * - The change looks like a first install, but the server could have lost its record of an earlier one.
 * - The device reports a failure such as a failed download, which does not say whether its old containers still work.
 */
export function mayStillServe(view: WorkloadView): boolean {
  return isFirstInstall(view) || couldNotTry(view);
}

/** Whether the device must wait for its change window before it installs the given version, secrets and labels. */
export function needsWindow(
  deployment: StagedDeployment,
  view: WorkloadView,
  { values, version }: WorkloadDigests,
): boolean {
  const { skipWindowFor, window } = deployment.resource.spec;
  const { entry, report } = view;
  if (window === undefined || needsFix(deployment, view)) return false;
  const inherited = predecessorRan(deployment, view);
  if (inherited === "present") return false;
  if (isFirstInstall(view)) {
    // A replacement starts the stable workload, and waits for the window as its predecessor did.
    const hasStable = deployment.stable[0]?.podmanV0 !== undefined;
    return inherited === "stable" && hasStable && !isStableVersion(deployment, version) && skipWindowFor !== version;
  }
  const isRunning = report?.phase === "ready" && reportedVersion(report, [entry]) === version;
  if (isRunning && report.values === values) return false;
  const missed = missedPart(deployment, view);
  if (entry?.version !== version || missed === "version") {
    return skipWindowFor !== version && !goesBack(deployment, view, version);
  }
  if (missed === undefined && entry.values === values) return false;
  if (ranWell(deployment, view).includes(contentName(version, values))) return false;
  return !skipsWindowForValues(deployment, view, values);
}

/**
 * Whether the device is online, its change window is open, and it is not still downloading images. A downloading device
 * would take up room in the wave without being able to start.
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

/** Computes a device's state in the deployment's rollouts, including whether it must wait for its change window. */
export function standingInWindow(deployment: StagedDeployment, view: WorkloadView, nowMs: number): WindowStanding {
  const standing = standingOf(deployment, view);
  const { spec } = deployment.resource;
  const missed = missedPart(deployment, view);
  if (spec.window === undefined && missed === undefined) return standing;
  const needs = partsNeedingWindow(deployment, view, standing);
  const isInside = canStart(deployment, view, nowMs);
  const wait = needs.version || needs.values ? waitOf(deployment, view, nowMs) : undefined;

  const targetInWindow = (part: Part): Target | undefined => {
    const sent = standing[part];
    if (sent === undefined) return undefined;
    const isMissed = missed !== undefined && sent.toldAtMs !== undefined;
    const target = isMissed ? markUnsent(sent, part === missed && !spec.paused) : sent;
    if (target.toldAtMs !== undefined) return target;
    // A broken device gets its fix without waiting for the canaries, whose change window could be hours away.
    // The same goes for a replacement that may start no other workload.
    const hasNoOther = isFirstInstall(view) && predecessorRan(deployment, view) === "between";
    if (needsFix(deployment, view) || hasNoOther) return { ...target, skipsCanaries: true };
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
  const version = isUnsent && needs(deploymentChange(resource).content, workloadValues);
  // A device without an entry gets its secrets and labels together with the workload.
  return { version, values: entry === undefined ? version : needs(entry.version, valuesDigest(latest)) };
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
    download,
    downloadError: download === "failed" ? report?.download?.error : undefined,
  };
}
