/**
 * Restricts a deployment's changes to its change window.
 *
 * An "entry" is the document that tells one device what to run. While the window is closed, the entry keeps the old
 * containers and lists the new images to download. Once the window opens, the entry gets the new containers and a
 * deadline for starting them, `startBy`. That deadline is then updated as follows:
 *
 * | State | The device | The deadline |
 * |---|---|---|
 * | `none` | needs no window | stays absent |
 * | `met` | runs the new containers | stays |
 * | `missed` | has reported that it was too late | moves to the end of a later window, once the rollout allows it |
 * | `expired` | has yet to report whether it was in time | stays |
 * | `open` | is applying or retrying the change | follows the window, even if the window is edited or removed |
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

type DeadlineState = "none" | "met" | "missed" | "expired" | "open";

interface Situation {
  readonly deployment: StagedDeployment;
  readonly view: WorkloadView;
  readonly standing: WindowStanding;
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

/**
 * Adds a start deadline to a proposed change of a device's containers. Returns undefined if nothing would change, or if
 * the change must wait for the change window.
 */
function assignNewContent(
  proposed: Assignment,
  { deployment, missed, openUntil, view }: Situation,
): Assignment | undefined {
  const { entry } = view;
  if (proposed.put === undefined) return proposed.withdraw && proposed;
  const content = entryContent(proposed.put);
  const isSame = entry?.version === content.version && entry.values === content.values;
  // Send nothing if nothing has changed. Also send no new secrets or labels to a device that missed its deadline for a
  // new version. Sending them would renew the deadline, and the device would start the new version ahead of its wave.
  if (entry?.identity === content.identity && (isSame || missed === "version")) return undefined;
  // A retry sends the same change again. A device that is still downloading that change keeps its deadline.
  if (isSame && missed === undefined && view.report?.phase !== "failed") {
    return { ...proposed, put: defined({ ...proposed.put, startBy: entry.document.startBy }) };
  }
  const mustWait = needsWindow(deployment, view, content);
  if (mustWait && openUntil === undefined) return undefined;
  // The change might replace working containers that only the agent knows about, for example after a failed download.
  // So set a start deadline in that case too. Outside the change window, set one that has already expired. The agent
  // then waits, unless its containers are missing or failing.
  const { skipWindowFor, window } = deployment.resource.spec;
  const mayReplace = mayStillServe(view) && window !== undefined && skipWindowFor !== content.version;
  const startBy = mustWait || mayReplace ? openUntil ?? EXPIRED_START_BY : undefined;
  return { ...proposed, put: defined({ ...proposed.put, startBy }) };
}

/**
 * Updates a device's desired state without changing its containers or their secrets. Only settings, registry logins and
 * the start deadline can change.
 */
function keepCurrentContent({ put: offered }: Assignment, situation: Situation): Assignment {
  const { missed, view: { device, entry, source, unknown } } = situation;
  if (entry === undefined || unknown !== undefined) return {};
  const { identity, values } = offered === undefined ? { identity: undefined } : entryContent(offered);
  const settings = identity === entry.identity && values === entry.values ? offered : undefined;
  // Do not refresh the deadline or registry logins of an offline device. The rollout takes the entry's timestamp as the
  // time at which the change was sent. After a rewrite, a device that went offline after the change would seem to have
  // gone offline before it.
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

/**
 * Recomputes the deadline by which a device must start a change that it was already sent. The table at the top of this
 * file gives the rules.
 */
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
  // The device missed its deadline for a change. If that change is no longer being rolled out, there is no wave to wait
  // for. The device may then start only if the change has passed its rollout.
  if (!target?.hasMissedWindow) return !isSuspectUnstable(deployment, view);
  return gateOf(records[part], spec, view.device.metadata.name, target) === "open";
}

/**
 * Adds the next version's images to a device's desired state, so that it downloads them before its change window.
 * No such download starts inside the window, where it would race with the upgrade itself.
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
  // Send the registry logins of both workloads, because the new images can come from a different registry.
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
 * Keeps the time at which the device's containers last changed (`changedAtMs`) when an update touches no container. For
 * example, an update might only add a registry login. If that moved the time, the rollout would blame the login for
 * later failures, and would forget earlier crashes.
 */
function withTimeOfChange(
  proposed: WindowAssignment,
  { records, resource }: StagedDeployment,
  { entry, report }: WorkloadView,
): WindowAssignment {
  const { put } = proposed;
  if (put === undefined || entry === undefined || !hasAnswered(entry, report)) return proposed;
  // Store the time of the change only if the deployment has a change window, or a rollout that has not succeeded.
  // Nothing else needs that time, and it would make otherwise identical entries differ between devices.
  const isJudged = resource.spec.window !== undefined || !hasSucceeded(records.version) ||
    !hasSucceeded(records.values ?? records.version);
  if (!isJudged || entryState(entry, report) === "pending" || sameJson(put, entry.stored)) return proposed;
  const { identity, values } = entryContent(put);
  if (identity !== entry.identity || values !== entry.values) return proposed;
  return { ...proposed, put: defined({ ...put, changedAtMs: changedAtMs(entry, report) }) };
}
