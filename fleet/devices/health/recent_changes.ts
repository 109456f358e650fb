/**
 * Finds what a device installed shortly before it fell silent or began to crash. That can be a system upgrade, an
 * agent, a workload, a secret or a label. The search uses the device's last reports, so it also finds a change that a
 * user has since replaced or undone.
 *
 * @module
 */
import type { Device, DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import type { RolloutHistoryRecord } from "../../../contracts/history/history_records.ts";
import { type PastWorkload, readPastWorkload } from "../../deployments/past_workload.ts";
import { parseContentName } from "../../deployments/ran_well.ts";
import { changedAtMs, foundReport } from "../../deployments/reports.ts";
import {
  type ChangeOutline,
  type DeploymentOnDevice,
  type FleetAccess,
  reportedValue,
} from "../../ports/fleet_access.ts";
import { isSoonAfter, SOON_AFTER_MS } from "../../liveness/exposure.ts";
import { extraSilenceMs } from "../../liveness/liveness.ts";
import { rebootDueMs } from "../../liveness/ordered_reboot.ts";
import { agentChangedAtMs } from "../../rollout/target.ts";
import { valueChangeText } from "../../secrets/catalog.ts";
import { usuallyBackByMs } from "../../liveness/absences.ts";
import { memoize } from "../../../lib/memoize.ts";
import { isSilent } from "./health.ts";
import { workloadTitle } from "../../display/images.ts";

/** The `subject` of a {@link RecentChange} that is a system upgrade, which belongs to no release or deployment. */
export const SYSTEM_SUBJECT = "system";
/**
 * The assumed duration of a system upgrade and its reboot, in ms. The upgrade can be blamed even if the device crashed
 * or fell silent up to this long before the upgrade finished.
 */
const SYSTEM_UPGRADE_SPAN_MS = 15 * 60_000;

export interface RecentChange {
  /** What was changed, such as `deployment/web` or `system`. */
  readonly subject: string;
  /** Describes the change, such as `version 1.2.0 of release/agent`. */
  readonly title: string;
  /** The version of the agent or workload. Undefined for a secret or a label. */
  readonly version?: string | undefined;
  readonly atMs: number;
  /** The time from the change until the device fell silent or crashed. */
  readonly beforeMs: number;
}

type Installed = Omit<RecentChange, "beforeMs">;

/** A deployment's past rollouts and edits. */
interface DeploymentHistory {
  /** The deployment's rollouts, newest first. */
  readonly rollouts: readonly RolloutHistoryRecord[];
  readonly edits: readonly ChangeOutline[];
  /** Reads the workload of one of these rollouts. */
  readonly workloadOf: (rollout: RolloutHistoryRecord) => Promise<PastWorkload>;
}

/**
 * Caches each deployment's history, so that it is read once for all devices. If the history is unavailable, changes of
 * secrets are listed without the secrets' names.
 */
export class DeploymentHistories {
  readonly #fleet: FleetAccess;
  readonly #read = new Map<string, DeploymentHistory>();

  constructor(fleet: FleetAccess) {
    this.#fleet = fleet;
  }

  async of(name: string): Promise<DeploymentHistory> {
    const past = this.#read.get(name) ?? await readHistory(name, this.#fleet);
    this.#read.set(name, past);
    return past;
  }
}

async function readHistory(name: string, fleet: FleetAccess): Promise<DeploymentHistory> {
  const { found: rollouts } = await fleet.deploymentRollouts(name);
  const { found: edits } = await fleet.deploymentChangeOutlines(name);
  const workloadOf = memoize((rollout: RolloutHistoryRecord) => readPastWorkload(rollout, rollouts, fleet));
  return { rollouts, edits, workloadOf };
}

/**
 * Lists what a device installed shortly before it fell silent or crashed, latest first.
 *
 * Some devices are switched off at regular hours, such as overnight. During those hours the list is empty. Once such a
 * device is overdue, its last change is listed whatever its age, because that change might have broken the boot. The
 * list is also empty during a reboot that a task has ordered, until that reboot is overdue.
 *
 * @param crashedAtMs When the device's containers crashed. Used if the device is online
 */
export async function readRecentChanges(
  device: Device,
  deployments: readonly DeploymentOnDevice[],
  histories: Pick<DeploymentHistories, "of">,
  nowMs: number,
  crashedAtMs = nowMs,
): Promise<RecentChange[]> {
  const { status } = device;
  const backByMs = usuallyBackByMs(status);
  if (status === undefined || nowMs < (backByMs ?? 0)) return [];
  const troubleAtMs = isSilent(status) ? Date.parse(status.livenessSince) : crashedAtMs;
  if (isSilent(status) && nowMs < (rebootDueMs(status, troubleAtMs) ?? 0)) return [];
  const ofHost = [agentChange(status), systemChange(status, troubleAtMs)].filter((change) => change !== undefined);
  const switches = deployments.map((onDevice) => ({ onDevice, atMs: switchedAtMs(onDevice, status) ?? -Infinity }));
  const timesMs = [...ofHost, ...switches].map(({ atMs }) => Math.max(0, atMs));
  const lastMs = Math.max(0, ...timesMs);
  // A change is recent if the device fell silent or crashed within about an hour of installing it. Time that the device
  // spent offline normally does not count towards that hour.
  const recentMs = timesMs.filter((atMs) => isSoonAfter(atMs, troubleAtMs, device));
  const soonMs = Math.min(troubleAtMs - SOON_AFTER_MS - extraSilenceMs(status), ...recentMs);
  const fromMs = backByMs === undefined ? soonMs : Math.min(soonMs, lastMs - SOON_AFTER_MS);
  const installed = ofHost.filter(({ atMs }) => atMs >= fromMs);
  for (const { atMs, onDevice } of switches.filter(({ atMs }) => atMs >= fromMs)) {
    const name = reportedValue(onDevice.status)?.name;
    if (name === undefined) continue;
    installed.push(...await deploymentChanges(device, onDevice, await histories.of(name), { fromMs, atMs }));
  }
  // What an online device installed after the crash cannot have caused the crash.
  return installed.filter(({ atMs }) => isSilent(status) || atMs <= troubleAtMs)
    .map((change) => ({ ...change, beforeMs: Math.max(0, troubleAtMs - change.atMs) }))
    .sort((a, b) => b.atMs - a.atMs);
}

function systemChange({ systemChangedAt }: DeviceStatus, troubleAtMs: number): Installed | undefined {
  if (systemChangedAt === undefined) return undefined;
  const resultAtMs = Date.parse(systemChangedAt);
  if (resultAtMs - SYSTEM_UPGRADE_SPAN_MS > troubleAtMs) return undefined;
  return { subject: SYSTEM_SUBJECT, title: "a system upgrade", atMs: Math.min(resultAtMs, troubleAtMs) };
}

function agentChange(status: DeviceStatus): Installed | undefined {
  const [atMs, { releaseName, targetVersion: version } = {}] = [agentChangedAtMs(status), status.upgrade];
  if (atMs === undefined || releaseName === undefined || version === undefined) return undefined;
  const subject = `release/${releaseName}`;
  return { subject, title: `version ${version} of ${subject}`, version, atMs };
}

/** When the device last changed the containers of a deployment. */
function switchedAtMs({ entry, status }: DeploymentOnDevice, { absences = [] }: DeviceStatus): number | undefined {
  const report = foundReport({ status });
  const sentAtMs = report && changedAtMs(entry, report);
  if (status.kind !== "value" || sentAtMs === undefined) return undefined;
  if (status.value.reason === "Pulling") return sentAtMs;
  // If the device was offline when the change was sent, it cannot have installed the change until it came back.
  const absence = absences.find(({ from, until }) => Date.parse(from) <= sentAtMs && sentAtMs < Date.parse(until));
  // `sentAtMs` can be later than the real change, if the desired state or the report was rewritten afterwards. Every
  // change starts a new phase in the device's report, so use the start of the reported phase if that is earlier.
  //
  // The phase's age is a difference of two device timestamps, so it is right even if the device's clock is wrong.
  const phaseAgeMs = Math.max(0, Date.parse(status.value.updatedAt) - Date.parse(status.value.since));
  return Math.min(absence ? Date.parse(absence.until) : sentAtMs, status.receivedAtMs - phaseAgeMs);
}

/**
 * The two times that decide which changes of a deployment are recent. Changes count from `fromMs` on. `atMs` is when
 * the device last replaced the deployment's containers.
 */
interface Period {
  readonly fromMs: number;
  readonly atMs: number;
}

/**
 * Lists the recent changes of one deployment on a device. The device reports which workload and which set of secrets
 * and labels it runs, but not which of the two has changed. That is found by comparing with what it ran before. The
 * names of the changed secrets and labels come from the deployment's history.
 */
async function deploymentChanges(
  device: Device,
  { deploymentId, entry, status }: DeploymentOnDevice,
  past: DeploymentHistory,
  period: Period,
): Promise<Installed[]> {
  const { generation = 0, name, values, version: reported } = reportedValue(status) ?? {};
  const subject = `deployment/${name}`;
  const rollout = past.rollouts.find((record) => record.uid === deploymentId && record.generation <= generation);
  // A report names no workload version if the device's entry has none, so look it up by the generation.
  const version = reported ?? (entry?.generation === generation ? entry.version : rollout?.version);
  const { areOnlyValuesNew, mayValuesBeNew } = whatIsNew(entry?.ranWell ?? [], version, values);

  const edits = mayValuesBeNew ? editsFor(device, subject, past, period.atMs) : [];
  const changes = edits.filter(({ atMs }) => atMs >= period.fromMs);
  // The device got a new secret or label, yet none was edited recently. It may have been switched off and applied an
  // old edit late, so list the latest edit whatever its age.
  if (areOnlyValuesNew && changes.length === 0) {
    changes.push(edits[0] ?? { subject, title: `a new secret or label in ${subject}`, atMs: period.atMs });
  }

  const startedMs = rollout === undefined ? period.atMs : Math.min(period.atMs, Date.parse(rollout.startedAt));
  const isRolloutRecent = rollout !== undefined && startedMs >= period.fromMs;
  if (!areOnlyValuesNew || isRolloutRecent) {
    const own = rollout?.version === version ? rollout : undefined;
    const recorded = own ?? past.rollouts.find((one) => one.version === version);
    const { changedImages, podmanV0 } = recorded ? await past.workloadOf(recorded) : {};
    const workload = entry?.version === version ? entry?.document.podmanV0 : podmanV0;
    const digest = version === undefined ? `generation ${generation}` : `workload ${version}`;
    const title = workload === undefined ? digest : workloadTitle(workload, own && changedImages);
    changes.push({ subject, title: `${title} of ${subject}`, version, atMs: startedMs });
  }

  // The install time is known only for the latest change. Earlier changes keep the time at which their rollout started,
  // or at which the secret or label was edited.
  const [latest, ...earlier] = latestOfEach(changes);
  return latest === undefined ? [] : [{ ...latest, atMs: period.atMs }, ...earlier];
}

/**
 * Works out whether a device's last change was to its workload (`version`) or to its secrets and labels (`values`).
 *
 * @param ranWell The `version.values` pairs that the device has run successfully, newest first
 */
function whatIsNew(ranWell: readonly string[], version: string | undefined, values: string | undefined) {
  const contents = ranWell.map(parseContentName);
  const earlier = contents.filter((content) => content.version !== version || content.values !== values);
  return {
    areOnlyValuesNew: earlier.length > 0 && earlier[0]?.version === version,
    mayValuesBeNew: earlier.length === 0 || earlier.some((content) => content.values !== values),
  };
}

/** The edits of secrets and labels that concern the device and were made by `untilMs`, latest first. */
function editsFor({ metadata, spec: { groups } }: Device, subject: string, past: DeploymentHistory, untilMs: number) {
  const edits = past.edits.flatMap(({ at, valueChange: edit }): Installed[] => {
    const atMs = Date.parse(at);
    if (edit === undefined || atMs > untilMs) return [];
    const isOfDevice = edit.device === undefined || edit.device === metadata.name;
    // A device whose spec lists no groups might get them from an identity provider. Its groups are then unknown here,
    // so include the edits of every group.
    const isOfGroup = edit.group === undefined || groups.length === 0 || groups.includes(edit.group);
    return isOfDevice && isOfGroup ? [{ subject, title: `the ${valueChangeText(edit)} in ${subject}`, atMs }] : [];
  });
  return latestOfEach(edits);
}

/** Sorts changes latest first, and keeps one for each title, so a secret that was edited twice is named once. */
function latestOfEach(changes: readonly Installed[]): Installed[] {
  const sorted = changes.toSorted((a, b) => b.atMs - a.atMs);
  return sorted.filter(({ title }, index) => sorted.findIndex((other) => other.title === title) === index);
}
