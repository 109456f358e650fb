/**
 * Restricts a deployment's changes to its change window.
 *
 * An "entry" is the document that tells one device what to run. While the window is closed, the entry keeps the old
 * containers and lists the new images to download. Once the window opens, the entry gets the new containers and a
 * deadline for starting them, `startBy`. A change that needs no window gets none. A deadline is updated as follows:
 *
 * | State | The device | The deadline |
 * |---|---|---|
 * | `met` | runs the new containers | stays |
 * | `missed` | has reported that it was too late | moves to the end of a later window, once the rollout allows it |
 * | `expired` | has yet to report whether it was in time | stays |
 * | `open` | is applying or retrying the change | follows the window, even if the window is edited or removed |
 *
 * @module
 */
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceEntry, EntryContent, StagedEntry } from "../../contracts/deployments/deployment_rollout.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { EXPIRED_START_BY } from "../../contracts/deployments/fleet_deployment.ts";
import { DEPLOYMENT_CONTAINERS_MAX } from "../../contracts/core/limits.ts";
import { assignEntry, type Assignment } from "../deployments/assignment.ts";
import { isSuspectUnstable, suspectOf } from "../deployments/blame.ts";
import { downloadOf, entryContent } from "../deployments/entries.ts";
import { changedAtMs, entryState, hasAnswered } from "../deployments/reports.ts";
import {
  deploymentChange,
  type Part,
  type StagedDeployment,
  type WorkloadView,
} from "../deployments/staged_deployment.ts";
import { hasSucceeded } from "../rollout/conditions.ts";
import { gateOf } from "../rollout/gate.ts";
import { sameJson } from "../resources/same_json.ts";
import { latestLogins } from "../secrets/device_values.ts";
import type { Opening } from "../../lib/window_times.ts";
import { skipsWindowForValues } from "./skipping.ts";
import {
  canStart,
  mayStillServe,
  missedPart,
  needsWindow,
  recoverInWindow,
  standingInWindow,
  windowOf,
  type WindowStanding,
} from "./waiting.ts";

/**
 * The longest delay between the opening of a window and the start of a device's change, in ms. Delays vary by device,
 * so that the devices do not all stop their containers in the same second.
 */
export const SPREAD_MAX_MS = 120_000;
/** Devices stagger their starts over at most the first tenth of a change window. */
const SPREAD_ONE_IN = 10;

export interface WindowAssignment extends Assignment {
  /**
   * When to check this device again, in ms from now. That is when its change window opens or closes, or when its
   * start delay (see {@link SPREAD_MAX_MS}) ends.
   */
  readonly recheckMs?: number | undefined;
}

type DeadlineState = "met" | "missed" | "expired" | "open";

/** A device's current or next change window. `startsMs` is its opening plus the device's start delay. */
interface DeviceWindow extends Opening {
  readonly startsMs: number;
}

interface Situation {
  readonly deployment: StagedDeployment;
  readonly view: WorkloadView;
  readonly standing: WindowStanding;
  readonly window: DeviceWindow | undefined;
  /** When the device's change window closes. Undefined if the device is not allowed to start a change now. */
  readonly openUntil: string | undefined;
  /**
   * Set if the device missed its deadline for a change: `version` for new containers, `values` for secrets or labels.
   */
  readonly missed: Part | undefined;
  readonly nowMs: number;
}

/**
 * Decides what a device should run for a deployment, respecting the deployment's change window if it has one.
 *
 * @param mayDownload False while the limit on simultaneous downloads (`maxInFlight`) is reached
 */
export function assignInWindow(
  deployment: StagedDeployment,
  stored: WorkloadView,
  nowMs: number,
  mayDownload: boolean,
): WindowAssignment {
  const view = recoverInWindow(deployment, stored);
  const assignment = isSubjectToWindow(deployment, view)
    ? restrictToWindow(situationOf(deployment, view, nowMs), mayDownload)
    : assignEntry(deployment, view);
  return withTimeOfChange(assignment, deployment, view);
}

/** Whether the deployment has a change window, or the entry still has a download or deadline from a removed one. */
function isSubjectToWindow({ resource }: StagedDeployment, { entry, isOnHold }: WorkloadView): boolean {
  if (isOnHold) return false;
  if (resource.spec.window !== undefined) return true;
  return entry?.document.next !== undefined || entry?.document.startBy !== undefined;
}

function situationOf(deployment: StagedDeployment, view: WorkloadView, nowMs: number): Situation {
  const opening = windowOf(deployment.resource.spec, view.device, nowMs);
  const window = opening && withStartDelay(opening, view.device.metadata.name);
  const mayStart = window !== undefined && nowMs >= window.startsMs && canStart(deployment, view, nowMs);
  return {
    deployment,
    view,
    standing: standingInWindow(deployment, view, nowMs),
    window,
    openUntil: mayStart ? new Date(window.closesMs).toISOString() : undefined,
    missed: missedPart(deployment, view),
    nowMs,
  };
}

function withStartDelay({ closesMs, opensMs }: Opening, deviceId: string): DeviceWindow {
  const spreadMs = Math.min(SPREAD_MAX_MS, (closesMs - opensMs) / SPREAD_ONE_IN);
  const share = Number.parseInt(sha256Hex(deviceId).slice(0, 4), 16) / 0x10000;
  return { opensMs, startsMs: opensMs + Math.floor(share * spreadMs), closesMs };
}

function restrictToWindow(situation: Situation, mayDownload: boolean): WindowAssignment {
  const { deployment, standing, view } = situation;
  const proposed = assignEntry(deployment, view, standing);
  const allowed = assignNewContent(proposed, situation) ?? keepCurrentContent(proposed, situation);
  const recheckMs = recheckAfterMs(situation);
  if (allowed.put === undefined) return { ...allowed, recheckMs };
  return { ...allowed, put: withDownload(allowed.put, situation, mayDownload), recheckMs };
}

function recheckAfterMs({ nowMs, standing, window }: Situation): number | undefined {
  const isSettled = standing.outcome?.kind === "succeeded" && !standing.isWaiting && standing.wait === undefined;
  if (window === undefined || isSettled) return undefined;
  const nextMs = [window.opensMs, window.startsMs, window.closesMs].find((atMs) => atMs > nowMs);
  return nextMs === undefined ? undefined : nextMs - nowMs;
}

/**
 * Adds a start deadline to a proposed change of a device's containers. Returns undefined if nothing would change, or if
 * the change must wait for the change window.
 */
function assignNewContent(proposed: Assignment, situation: Situation): Assignment | undefined {
  const { deployment, missed, openUntil, view } = situation;
  const { entry, report } = view;
  const { put } = proposed;
  if (put === undefined) return proposed.withdraw ? proposed : undefined;
  const withDeadline = (startBy: string | undefined) => ({ ...proposed, put: defined({ ...put, startBy }) });
  const content = entryContent(put);

  if (entry !== undefined && isAlreadySent(content, entry)) return undefined;
  // Send no new secrets or labels to a device that missed its deadline for a new version. Sending them would renew the
  // deadline, and the device would start the new version ahead of its wave.
  const hasWorkload = entry?.identity === content.identity;
  if (hasWorkload && missed === "version") return undefined;

  // A retry sends the same change again. A device that is still downloading that change keeps its deadline.
  const isRetry = entry?.version === content.version && entry.values === content.values;
  const isStillTrying = missed === undefined && report?.phase !== "failed";
  if (isRetry && isStillTrying) return withDeadline(entry.document.startBy);

  if (needsWindow(deployment, view, content)) return openUntil === undefined ? undefined : withDeadline(openUntil);

  // The change might replace working containers that only the agent knows about, for example after a failed download.
  // So set a start deadline in that case too. Outside the change window, set one that has already expired. The agent
  // then waits, unless its containers are missing or failing.
  const { skipWindowFor, window } = deployment.resource.spec;
  const windowApplies = window !== undefined && skipWindowFor !== content.version;
  if (windowApplies && mayStillServe(view)) return withDeadline(openUntil ?? EXPIRED_START_BY);
  return withDeadline(undefined);
}

/** Whether `entry` already has a proposed workload, with the same secrets and labels. */
function isAlreadySent({ identity, values }: EntryContent, entry: DeviceEntry): boolean {
  return identity === entry.identity && values === entry.values;
}

/**
 * Updates a device's desired state without changing its containers or their secrets. Only settings, registry logins and
 * the start deadline can change.
 */
function keepCurrentContent({ put: proposed }: Assignment, situation: Situation): Assignment {
  const { device, entry, source, unknown } = situation.view;
  if (entry === undefined || unknown !== undefined) return {};
  const changesOnlySettings = proposed !== undefined && isAlreadySent(entryContent(proposed), entry);
  // Do not refresh the deadline or registry logins of an offline device. The rollout takes the entry's timestamp as the
  // time at which the change was sent. After a rewrite, a device that went offline after the change would seem to have
  // gone offline before it.
  if (device.status?.liveness !== "Online") return changesOnlySettings ? { put: proposed } : {};

  const { document } = entry;
  // Registry logins restart no container, so they are updated even while a change waits for its window.
  const logins = source ? latestLogins(document.podmanV0, source, document) : document.logins;
  const startBy = nextDeadline(entry, situation);
  const base = changesOnlySettings ? proposed : entry.stored;
  const put = defined({ ...base, logins, startBy });
  const { missed } = situation;
  const renewsMissedDeadline = missed !== undefined && startBy !== document.startBy;
  return renewsMissedDeadline ? { put, reliesOn: [missed, "open"] } : { put };
}

/**
 * Recomputes the deadline by which a device must start a change that it was already sent. The table at the top of this
 * file gives the rules.
 */
function nextDeadline(entry: DeviceEntry, situation: Situation): string | undefined {
  const { startBy } = entry.document;
  if (startBy === undefined) return undefined;
  switch (deadlineState(entry, startBy, situation)) {
    case "met":
    case "expired":
      return startBy;
    case "missed":
      return renewedDeadline(entry, startBy, situation);
    case "open":
      return deadlineFollowingWindow(entry, startBy, situation);
  }
}

function deadlineState(entry: DeviceEntry, startBy: string, { missed, nowMs, view }: Situation): DeadlineState {
  if (missed !== undefined) return "missed";
  const state = entryState(entry, view.report);
  if (state === "ready") return "met";
  const hasPassed = Date.parse(startBy) <= nowMs;
  return state === "pending" && hasPassed ? "expired" : "open";
}

function renewedDeadline(entry: DeviceEntry, startBy: string, situation: Situation): string | undefined {
  const { deployment, openUntil, view } = situation;
  if (!hasTurnAgain(situation)) return startBy;
  if (!needsWindow(deployment, view, entry)) return undefined;
  return openUntil ?? startBy;
}

function hasTurnAgain({ deployment, missed: part = "version", standing, view }: Situation): boolean {
  const { spec } = deployment.resource;
  if (spec.paused) return false;
  const target = standing[part];
  // The device missed its deadline for a change. If that change is no longer being rolled out, there is no wave to wait
  // for. The device may then start only if the change has passed its rollout.
  if (!target?.hasMissedWindow) return !isSuspectUnstable(deployment, view);
  return gateOf(deployment.records[part], spec, view.device.metadata.name, target) === "open";
}

function deadlineFollowingWindow(entry: DeviceEntry, startBy: string, situation: Situation): string | undefined {
  const { deployment, nowMs, openUntil, view, window } = situation;
  if (deployment.resource.spec.window === undefined || skipsWindow(deployment, view, entry)) return undefined;
  if (openUntil !== undefined) return openUntil;
  // If the window is closed but the deadline is still ahead, somebody has moved the window since the change was sent.
  // Expire the deadline, so that the device does not switch outside the new window.
  const isClosed = window === undefined || window.opensMs > nowMs;
  const isDeadlineAhead = Date.parse(startBy) > nowMs;
  return isClosed && isDeadlineAhead ? EXPIRED_START_BY : startBy;
}

/** Whether a user has let the entry's latest change start outside the change window. */
function skipsWindow(deployment: StagedDeployment, view: WorkloadView, entry: DeviceEntry): boolean {
  if (suspectOf(deployment, entry) === "values") return skipsWindowForValues(deployment, view, entry.values);
  return deployment.resource.spec.skipWindowFor === entry.version;
}

/** Adds the next version's images to a device's desired state, so that it downloads them before its change window. */
function withDownload(put: StagedEntry, situation: Situation, mayDownload: boolean): StagedEntry {
  const { deployment: { resource }, view } = situation;
  const { content: version } = deploymentChange(resource);
  const hasVersion = entryContent(put).version === version;
  const isDownloading = view.entry?.document.next?.version === version;
  const startsDownload = mayDownload && isDownloadDue(situation);
  const needsImages = !hasVersion && (isDownloading || startsDownload);
  if (!needsImages) return defined({ ...put, next: undefined });

  const { podmanV0 } = resource.spec;
  // Send the registry logins of both workloads, because the new images can come from a different registry.
  const logins = loginsOfAll([put.podmanV0, podmanV0], view);
  return defined({ ...put, next: downloadOf(podmanV0), logins });
}

/** Whether a device should start its download now. None starts inside the window, where it would race the upgrade. */
function isDownloadDue({ deployment, nowMs, standing: { wait } }: Situation): boolean {
  if (wait === undefined || deployment.resource.spec.paused) return false;
  const isBeforeWindow = wait.window !== undefined && wait.window.opensMs > nowMs;
  return wait.download === "due" && wait.isOnline && isBeforeWindow;
}

function loginsOfAll(workloads: readonly PodmanV0[], { entry, source }: WorkloadView): StagedEntry["logins"] {
  if (source === undefined) return undefined;
  const all = workloads.flatMap((workload) => Object.entries(latestLogins(workload, source, entry?.document) ?? {}));
  const distinct = [...new Map(all)].slice(0, DEPLOYMENT_CONTAINERS_MAX);
  return distinct.length === 0 ? undefined : Object.fromEntries(distinct);
}

/**
 * Keeps the time at which the device's containers last changed (`changedAtMs`) when an update touches no container. For
 * example, an update might only add a registry login. If that moved the time, the rollout would blame the login for
 * later failures, and would forget earlier crashes.
 */
function withTimeOfChange(
  assignment: WindowAssignment,
  deployment: StagedDeployment,
  { entry, report }: WorkloadView,
): WindowAssignment {
  const { put } = assignment;
  if (put === undefined || entry === undefined || !needsTimeOfChange(deployment)) return assignment;
  const hasResult = hasAnswered(entry, report) && entryState(entry, report) !== "pending";
  if (!hasResult) return assignment;
  const changesOnlySettings = !sameJson(put, entry.stored) && isAlreadySent(entryContent(put), entry);
  if (!changesOnlySettings) return assignment;
  return { ...assignment, put: defined({ ...put, changedAtMs: changedAtMs(entry, report) }) };
}

/**
 * Whether the deployment has a change window, or a rollout that has not succeeded. Nothing else needs the time of a
 * device's last change, and storing it would make otherwise identical entries differ between devices.
 */
function needsTimeOfChange({ records, resource }: StagedDeployment): boolean {
  if (resource.spec.window !== undefined) return true;
  const haveValuesSucceeded = records.values === undefined || hasSucceeded(records.values);
  return !hasSucceeded(records.version) || !haveValuesSucceeded;
}
