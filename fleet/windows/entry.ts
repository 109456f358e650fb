/**
 * Applies a deployment's window to the entry that the rollouts would give a device. It withholds a change outside the
 * window, sets the time by which the device must start it, and names the images to download meanwhile.
 *
 * That time is the entry's `startBy`, or deadline. While the device keeps its entry, the deadline moves like this:
 *
 * | State | The device | The deadline |
 * |---|---|---|
 * | `none` | needs no window for this entry | stays absent |
 * | `met` | runs the entry | stays |
 * | `missed` | has reported that it was too late | becomes the end of a later window, once the device has a turn again |
 * | `expired` | is about to report whether it was in time | stays |
 * | `open` | is at work, or tries again after a failure | follows the window, also if that is edited or removed |
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceEntry, StagedEntry } from "../../contracts/deployments/deployment_rollout.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { EXPIRED_START_BY } from "../../contracts/deployments/fleet_deployment.ts";
import { DEPLOYMENT_CONTAINERS_MAX } from "../../contracts/core/limits.ts";
import { assignEntry, type Assignment } from "../deployments/assignment.ts";
import { isSuspectUnstable, suspectOf } from "../deployments/blame.ts";
import { entryContent } from "../deployments/entries.ts";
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

/** Devices start within this time after their window opens, in ms, so that they do not all stop in the same second. */
export const SPREAD_MAX_MS = 120_000;
/** In a short window, the devices' starts are spread over at most the window's length divided by this number. */
const SPREAD_ONE_IN = 10;

export interface WindowAssignment extends Assignment {
  /** How soon the assignment must be decided again, because the window opens or closes or the device's start is due. */
  readonly recheckMs?: number | undefined;
}

type DeadlineState = "none" | "met" | "missed" | "expired" | "open";

interface Situation {
  readonly deployment: StagedDeployment;
  readonly view: WorkloadView;
  readonly standing: WindowStanding;
  /** The end of the device's window, if it may start a change now. */
  readonly openUntil: string | undefined;
  /** The part of the entry that the device was too late to start. See `missedPart`. */
  readonly missed: Part | undefined;
  readonly nowMs: number;
}

/**
 * {@link assignEntry}, for a deployment that may have a window.
 *
 * @param mayDownload False while `maxInFlight` other devices are downloading
 */
export function assignInWindow(
  deployment: StagedDeployment,
  stored: WorkloadView,
  nowMs: number,
  mayDownload: boolean,
): WindowAssignment {
  const { spec } = deployment.resource;
  const view = recoverInWindow(deployment, stored);
  const { next, startBy } = view.entry?.document ?? {};
  if (view.isOnHold || (spec.window ?? next ?? startBy) === undefined) {
    return withTimeOfChange(assignEntry(deployment, view), deployment, view);
  }

  const standing = standingInWindow(deployment, view, nowMs);
  const window = windowOf(spec, view.device, nowMs);
  const startsMs = window && window.opensMs + delayMs(view.device.metadata.name, window);
  const mayStart = window !== undefined && canStart(deployment, view, nowMs) && nowMs >= (startsMs ?? 0);
  const openUntil = mayStart ? new Date(window.closesMs).toISOString() : undefined;
  const situation = { deployment, view, standing, openUntil, missed: missedPart(deployment, view), nowMs };
  const proposed = assignEntry(deployment, view, standing);
  const { put, ...rest } = assignNewContent(proposed, situation) ?? keepCurrentContent(proposed, situation);

  const isSettled = standing.wait === undefined && standing.outcome?.kind === "succeeded" && !standing.isWaiting;
  const edgeMs = [window?.opensMs, startsMs, window?.closesMs].find((atMs) => atMs !== undefined && atMs > nowMs);
  const recheckMs = edgeMs === undefined || isSettled ? undefined : edgeMs - nowMs;
  const entry = put && withDownload(put, situation, mayDownload);
  return withTimeOfChange({ ...rest, ...entry && { put: entry }, recheckMs }, deployment, view);
}

function delayMs(deviceId: string, { closesMs, opensMs }: Opening): number {
  const share = Number.parseInt(sha256Hex(deviceId).slice(0, 4), 16) / 0x10000;
  return Math.floor(share * Math.min(SPREAD_MAX_MS, (closesMs - opensMs) / SPREAD_ONE_IN));
}

/** Returns the assignment with its deadline, if it changes what the device runs and the window allows that now. */
function assignNewContent(
  proposed: Assignment,
  { deployment, missed, openUntil, view }: Situation,
): Assignment | undefined {
  const { entry } = view;
  if (proposed.put === undefined) return proposed.withdraw && proposed;
  const content = entryContent(proposed.put);
  const isSame = entry?.version === content.version && entry.values === content.values;
  // Stop here if nothing changes. Also stop if only secrets or labels change on a device that missed its window for the
  // workload: their new deadline would let the device start that workload without waiting for a wave.
  if (entry?.identity === content.identity && (isSame || missed === "version")) return undefined;
  // A retry does not change the deadline of a device that is still downloading.
  if (isSame && missed === undefined && view.report?.phase !== "failed") {
    return { ...proposed, put: defined({ ...proposed.put, startBy: entry.document.startBy }) };
  }
  const mustWait = needsWindow(deployment, view, content);
  if (mustWait && openUntil === undefined) return undefined;
  // If it is unclear whether the device has working containers, set a deadline anyway (an expired one outside the
  // window), which leaves the decision to the agent. The agent ignores any deadline if it has no containers, and an
  // expired deadline if its containers are failing.
  const { skipWindowFor, window } = deployment.resource.spec;
  const mayReplace = mayStillServe(view) && window !== undefined && skipWindowFor !== content.version;
  const startBy = mustWait || mayReplace ? openUntil ?? EXPIRED_START_BY : undefined;
  return { ...proposed, put: defined({ ...proposed.put, startBy }) };
}

/** The assignment for a device that keeps its workload and values. Only its settings and deadline may change. */
function keepCurrentContent({ put: offered }: Assignment, situation: Situation): Assignment {
  const { missed, view: { device, entry, source, unknown } } = situation;
  if (entry === undefined || unknown !== undefined) return {};
  const { identity, values } = offered === undefined ? { identity: undefined } : entryContent(offered);
  const settings = identity === entry.identity && values === entry.values ? offered : undefined;
  // Do not update an offline device's deadline or logins. A rewrite gives its entry a newer timestamp, so the device
  // would seem to have gone offline before the change was sent, and thus never to have received it.
  if (device.status?.liveness !== "Online") return defined({ put: settings });
  const { document } = entry;
  // Registry logins restart no container, so they are updated even while a change waits for its window.
  const logins = source ? latestLogins(document.podmanV0, source, document) : document.logins;
  const startBy = nextDeadline(entry, situation);
  const put = defined({ ...settings ?? entry.stored, logins, startBy });
  const needsTurn = missed !== undefined && startBy !== document.startBy;
  return needsTurn ? { put, reliesOn: [missed, "open"] } : { put };
}

function deadlineState(entry: DeviceEntry, { missed, nowMs, view: { report } }: Situation): DeadlineState {
  const { startBy } = entry.document;
  if (startBy === undefined) return "none";
  if (missed !== undefined) return "missed";
  const state = entryState(entry, report);
  if (state === "ready") return "met";
  return state === "pending" && Date.parse(startBy) <= nowMs ? "expired" : "open";
}

/** The next `startBy` of an entry whose content stays the same. See the table at the top of this file. */
function nextDeadline(entry: DeviceEntry, situation: Situation): string | undefined {
  const { deployment, deployment: { resource: { spec } }, nowMs, openUntil, view } = situation;
  const { startBy } = entry.document;
  const state = deadlineState(entry, situation);
  if (state === "missed" && hasTurnAgain(situation)) {
    return needsWindow(deployment, view, entry) ? openUntil ?? startBy : undefined;
  }
  if (state !== "open") return startBy;
  const isSkipped = suspectOf(deployment, entry) === "values"
    ? skipsWindowForValues(deployment, view, entry.values)
    : spec.skipWindowFor === entry.version;
  if (spec.window === undefined || isSkipped) return undefined;
  const isClosed = (windowOf(spec, view.device, nowMs)?.opensMs ?? Infinity) > nowMs;
  // If the window is closed but the deadline is still ahead, somebody has moved the window since the change was sent.
  // Expire the deadline, so that the device does not switch outside the new window.
  const wasCutShort = isClosed && Date.parse(startBy ?? EXPIRED_START_BY) > nowMs;
  return openUntil ?? (wasCutShort ? EXPIRED_START_BY : startBy);
}

function hasTurnAgain({ deployment, missed: part = "version", standing, view }: Situation): boolean {
  const { records, resource: { spec } } = deployment;
  const target = standing[part];
  if (spec.paused) return false;
  // The change for which the device missed its window is no longer being rolled out, so no wave applies to it. The
  // device may still start that change if it is stable.
  if (!target?.hasMissedWindow) return !isSuspectUnstable(deployment, view);
  return gateOf(records[part], spec, view.device.metadata.name, target) === "open";
}

/**
 * Adds the images to download ahead of the window to an entry. A download begins only while the window is closed,
 * because inside the window it would race with the change itself.
 */
function withDownload(put: StagedEntry, situation: Situation, mayDownload: boolean): StagedEntry {
  const { deployment: { resource, resource: { spec } }, nowMs, standing: { wait }, view: { entry, source } } =
    situation;
  const { content: version } = deploymentChange(resource);
  const isClosed = wait?.window !== undefined && wait.window.opensMs > nowMs;
  const begins = wait?.download === "due" && wait.isOnline && isClosed && mayDownload && !spec.paused;
  const goesOn = entry?.document.next?.version === version;
  if (entryContent(put).version === version || !(begins || goesOn)) return defined({ ...put, next: undefined });
  const images = spec.podmanV0.containers.filter(({ pullPolicy }) => pullPolicy !== "never")
    .map(({ image, pullPolicy }) => defined({ image, pullPolicy }));
  // The new images may come from a registry that the present workload does not use.
  const logins = [put.podmanV0, spec.podmanV0]
    .flatMap((workload) => Object.entries((source && latestLogins(workload, source, entry?.document)) ?? {}));
  const distinct = [...new Map(logins)].slice(0, DEPLOYMENT_CONTAINERS_MAX);
  return defined({
    ...put,
    next: { version, images },
    logins: distinct.length === 0 ? undefined : Object.fromEntries(distinct),
  });
}

/**
 * Preserves `changedAtMs` if a write changes only a download, a deadline, a registry login or a setting. Such a write
 * changes no container, so it must neither be blamed for trouble on the device, nor make a rollout forget its crashes.
 */
function withTimeOfChange(
  proposed: WindowAssignment,
  { records, resource }: StagedDeployment,
  { entry, report }: WorkloadView,
): WindowAssignment {
  const { put } = proposed;
  if (put === undefined || entry === undefined || !hasAnswered(entry, report)) return proposed;
  // Without a window, `changedAtMs` is needed only until the rollouts have succeeded. After that it is not added, so
  // that all devices can have identical entries.
  const isJudged = resource.spec.window !== undefined || !hasSucceeded(records.version) ||
    !hasSucceeded(records.values ?? records.version);
  if (!isJudged || entryState(entry, report) === "pending" || sameJson(put, entry.stored)) return proposed;
  const { identity, values } = entryContent(put);
  if (identity !== entry.identity || values !== entry.values) return proposed;
  return { ...proposed, put: defined({ ...put, changedAtMs: changedAtMs(entry, report) }) };
}
