/**
 * Reads a one-time snapshot of the fleet into a {@link FleetView}, from which the status report is built.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import { OPERATOR_HEARTBEAT_MS } from "../../contracts/core/limits.ts";
import { workloadIdentity } from "../../contracts/deployments/deployment_rollout.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import { deviceFault, isUnhealthy } from "../deployments/health.ts";
import { readPastWorkload } from "../deployments/past_workload.ts";
import { deploymentOutcome, foundReport } from "../deployments/reports.ts";
import { deviceProblems, hasDeviceHoldCondition, isSymptom } from "../devices/health/health.ts";
import { overdueLiveness, staleAtMs } from "../liveness/liveness.ts";
import { isReportOutdated } from "../devices/description/sections.ts";
import { type FleetAccess } from "../ports/fleet_access.ts";
import { explainChanges } from "../history/changes.ts";
import { mayBeAtFault, offersUndo } from "../history/rollback_targets.ts";
import { lateFromMs } from "../tasks/run_record.ts";
import { readChangesOfSample } from "./change_sample.ts";
import { DeploymentTally, FleetView, type OverdueWork } from "./fleet_view.ts";
import { imageFindings, mayHaveImageFindings } from "./image_findings.ts";
import { DEPLOYMENT_STUCK_AFTER_MS } from "./obstacle_findings.ts";
import { talliedDeployments } from "./rollout_findings.ts";
import { RunTally } from "./run_tally.ts";
import { reportedRuns } from "./task_findings.ts";
import { unrecoveredDevices } from "./unrecovered_devices.ts";

const OFFLINE_ONE_BY_ONE_MAX = 50;

/** The result of a `read…` function in this module: an error message if the read failed, otherwise undefined. */
type Problem = Promise<string | undefined>;

export interface FleetReading {
  readonly view: FleetView;
  /** Describes the reads that failed, so that the report can warn that it is incomplete. */
  readonly unchecked: readonly string[];
}

/** Reads all the data for a status report. */
export async function readFleetView(fleet: FleetAccess): Promise<FleetReading> {
  return await withImages(await readAllButImages(fleet), fleet);
}

/** Adds the findings about images to a reading. They take every report of every device, and are never urgent. */
export async function withImages({ unchecked, view }: FleetReading, fleet: FleetAccess): Promise<FleetReading> {
  return { view, unchecked: distinctProblems([...unchecked, await readImages(view, fleet)]) };
}

/** Reads the data for all findings but those about images, which is enough to tell whether anything is urgent. */
export async function readAllButImages(fleet: FleetAccess): Promise<FleetReading> {
  const { store } = fleet;
  const view = new FleetView();
  view.store = store.id;
  for (const release of await store.list("AgentRelease")) view.releases.set(release.metadata.name, release);
  for (const deployment of await store.list("FleetDeployment")) {
    view.deployments.set(deployment.metadata.name, deployment);
  }
  for (const run of await store.list("TaskRun")) view.runs.set(run.metadata.name, run);
  for (const schedule of await store.list("TaskSchedule")) view.schedules.set(schedule.metadata.name, schedule);
  const listedAtMs = fleet.nowMs();
  for (const device of await store.list("Device")) view.putDevice(device.metadata.name, device);
  const usage = await fleet.bucketUsage();
  view.buckets = usage.found;
  const problems = [
    usage.problem,
    await readOverdueWork(view, fleet, listedAtMs),
    await readControlPlaneState(view, fleet),
    await readHarmfulRollouts(view, fleet),
  ];
  await readUndoable(view, fleet);
  await readPauses(view, fleet);
  for (const run of reportedRuns(view, fleet.nowMs())) problems.push(await readRunTally(view, fleet, run));
  let offlinePending: Map<string, number> | undefined;
  for (const { metadata, status } of talliedDeployments(view)) {
    const { uid } = resourceIdentity(metadata);
    if (!status?.failed && !status?.unhealthy) {
      offlinePending ??= await readOfflinePending(view, fleet);
      if (offlinePending.get(uid) === status?.pending) continue;
    }
    problems.push(await readDeploymentTally(view, fleet, uid));
  }
  problems.push(await readChangesOfSample(view, fleet));
  return { view, unchecked: distinctProblems(problems) };
}

function distinctProblems(problems: readonly (string | undefined)[]): string[] {
  return [...new Set(problems)].filter((problem) => problem !== undefined);
}

/**
 * Counts the offline devices that have yet to apply each deployment, by deployment UID. Each offline device costs a
 * request, so the map is empty if too many are offline.
 *
 * The counts let the caller skip reading a deployment's reports: if it waits only for offline devices, none is stuck.
 */
async function readOfflinePending({ devices }: FleetView, fleet: FleetAccess): Promise<Map<string, number>> {
  const offline = [...devices].filter(([, { status }]) => status?.liveness !== "Online");
  const counts = new Map<string, number>();
  if (offline.length > OFFLINE_ONE_BY_ONE_MAX) return counts;
  for (const [deviceId] of offline) {
    for (const onDevice of (await fleet.deployments({ deviceId })).found) {
      if (!isReportOutdated(onDevice)) continue;
      const { deploymentId } = onDevice;
      counts.set(deploymentId, (counts.get(deploymentId) ?? 0) + 1);
    }
  }
  return counts;
}

/**
 * Finds the releases and deployments for which the status report should suggest an undo. Failures to read the history
 * are not reported, because they affect only that suggestion.
 */
export async function readUndoable(view: FleetView, fleet: FleetAccess): Promise<undefined> {
  const undoable = new Set<string>();
  for (const resource of [...view.releases.values(), ...view.deployments.values()]) {
    const isOfValues = resource.kind === "FleetDeployment" && resource.status?.valueChange !== undefined;
    if (await (isOfValues ? mayBeAtFault : offersUndo)(resource, fleet)) undoable.add(resource.metadata.uid);
  }
  view.undoable = undoable;
}

/**
 * Looks up in the change history when each paused release or deployment was paused. The `Progressing` condition does
 * not give that time. It can turn false long before the pause, or stay true after it while devices finish installing.
 */
export async function readPauses(view: FleetView, fleet: FleetAccess): Promise<undefined> {
  const pausedAt = new Map<string, string>();
  for (const { kind, metadata: { name, uid }, spec } of [...view.releases.values(), ...view.deployments.values()]) {
    if (!spec.paused) continue;
    const { found } =
      await (kind === "AgentRelease" ? fleet.releaseChanges(name) : fleet.deploymentChangeOutlines(name));
    const last = explainChanges<{ readonly paused?: boolean }>(found).find(({ action, fields }) =>
      action === "created" || fields.some(({ path }) => path === "spec.paused")
    );
    if (last?.uid === uid && last.spec?.paused) pausedAt.set(uid, last.at);
  }
  view.pausedAt = pausedAt;
}

export async function readHarmfulRollouts(view: FleetView, fleet: FleetAccess): Problem {
  if (view.counts.states.offline + view.counts.withProblem("AgentsRestarting") === 0) return undefined;
  const [releases, deployments] = [await fleet.rollouts(), await fleet.deploymentRollouts()];
  const hasLeftDevicesDown = (record: RolloutHistoryRecord) =>
    unrecoveredDevices(record, (id) => view.devices.get(id), fleet.nowMs()).length > 0;
  const ofDeployments = deployments.found.filter(hasLeftDevicesDown).map(async (record) => {
    const { changedImages, podmanV0 } = await readPastWorkload(record, deployments.found, fleet);
    return { kind: "FleetDeployment" as const, record: defined({ ...record, podmanV0 }), changedImages };
  });
  view.harmfulRollouts = [
    ...releases.found.filter(hasLeftDevicesDown).map((record) => ({ kind: "AgentRelease" as const, record })),
    ...await Promise.all(ofDeployments),
  ];
  return releases.problem ?? deployments.problem;
}

export async function readImages(view: FleetView, fleet: FleetAccess): Problem {
  const groups = mayHaveImageFindings(view.deployments.values()) ? await fleet.imageGroups() : undefined;
  view.imageFindings = imageFindings(groups?.found ?? [], view.devices);
  return groups?.problem;
}

export async function readControlPlaneState(view: FleetView, fleet: FleetAccess): Problem {
  const { found, problem } = await fleet.controlPlane(view.devices.size > 0);
  view.controlPlane = found;
  return problem;
}

/**
 * Looks for signs that the operator is not doing its job, and records them in `view`:
 *
 * - a device is still marked online although its heartbeats have stopped;
 * - an edit to a release has not taken effect;
 * - the operator's own heartbeats have stopped.
 */
export async function readOverdueWork(view: FleetView, fleet: FleetAccess, listedAtMs: number): Problem {
  const { found, problem } = await fleet.heartbeatTimes([...view.devices.keys()]);
  let oldest: OverdueWork | undefined;
  for (const [name, heard] of found) {
    const [status, sinceMs] = [view.devices.get(name)?.status, staleAtMs(heard)];
    if (status && sinceMs < (oldest?.sinceMs ?? Infinity) && overdueLiveness(status, heard, listedAtMs) === "Stale") {
      const what = `device/${name} is silent but still marked Online`;
      oldest = { kind: "silence", what, sinceMs, device: name, livenessSince: status.livenessSince };
    }
  }
  const overdue: OverdueWork[] = oldest === undefined ? [] : [oldest];
  for (const { metadata: { generation, name, uid }, status } of view.releases.values()) {
    const observed = status?.observedGeneration ?? generation;
    if (observed >= generation) continue;
    for (const change of (await fleet.releaseChanges(name)).found) {
      if (change.uid !== uid || change.generation <= observed) continue;
      const what = `The change to release/${name} has not taken effect`;
      overdue.push({ kind: "change", what, sinceMs: Date.parse(change.at), uid, generation: change.generation });
    }
  }
  const heartbeat = await fleet.operatorHeartbeatTime();
  view.overdue = [...overdue, ...missedHeartbeats(view, heartbeat.found, listedAtMs)];
  return problem ?? heartbeat.problem;
}

/** Drops the sign that the operator's heartbeats have stopped, if they are back. That costs one read, and only then. */
export async function recheckOperatorHeartbeat(view: FleetView, fleet: FleetAccess): Problem {
  if (!view.overdue.some(({ kind }) => kind === "heartbeat")) return undefined;
  const { found, problem } = await fleet.operatorHeartbeatTime();
  if (problem === undefined && missedHeartbeats(view, found, fleet.nowMs()).length === 0) {
    view.overdue = view.overdue.filter(({ kind }) => kind !== "heartbeat");
  }
  return problem;
}

function missedHeartbeats({ devices }: FleetView, lastMs: number | undefined, nowMs: number): OverdueWork[] {
  if (lastMs === undefined) return [];
  // `Math.abs` treats a heartbeat from the future as old. Such a heartbeat was sent before the NATS server's clock was
  // set back. A running operator would have replaced it, because it sends a new one as soon as the clock jumps.
  const ageMs = Math.abs(nowMs - lastMs);
  // The heartbeat is overdue only after two intervals, because an operator misses one during a normal restart.
  const sinceMs = nowMs - ageMs + 2 * OPERATOR_HEARTBEAT_MS;
  if (nowMs < sinceMs) return [];
  // An operator sends no heartbeat in its first minute. If a device's liveness has been updated since the heartbeats
  // stopped, an operator is running all the same.
  const isLater = (atMs: number) => atMs > Math.max(sinceMs, lastMs);
  if (devices.values().some(({ status }) => status && isLater(Date.parse(status.livenessSince)))) return [];
  return [{ kind: "heartbeat", what: "Its heartbeats have stopped; they resume a minute after it starts", sinceMs }];
}

export async function readRunTally(view: FleetView, fleet: FleetAccess, { metadata, status }: TaskRun): Problem {
  const { found, leftOut, plan, problem } = await fleet.task(metadata.uid);
  if (plan === null) {
    const isNeeded = status?.phase === "Running";
    return problem ?? (isNeeded ? `the plan of task/${metadata.name} is missing or unreadable` : undefined);
  }
  const endMs = lateFromMs({ completedAt: status?.completedAt, expiresAt: plan.manifest.expiresAt });
  const tally = new RunTally(plan, view.devices, endMs, leftOut);
  for (const [deviceId, { status }] of found) {
    if (status.kind === "value") tally.report(deviceId, status.value, status.receivedAtMs);
  }
  view.runTallies.set(metadata.uid, tally);
  return problem;
}

export async function readDeploymentTally(
  view: FleetView,
  fleet: Pick<FleetAccess, "deployments" | "nowMs">,
  deploymentId: string,
): Problem {
  const { found, problem } = await fleet.deployments({ deploymentId });
  const tally = new DeploymentTally();
  const spec = view.deployments.values().find(({ metadata }) => resourceIdentity(metadata).uid === deploymentId)?.spec;
  const identity = spec && workloadIdentity(spec);
  for (const { desired, deviceId, entry, status } of found) {
    if (entry === undefined) continue;
    const [device, last] = [view.devices.get(deviceId), foundReport({ status })];
    const fault = deviceFault(device?.status);
    if (fault !== undefined) tally.unhealthy.add(deviceId, { outcome: { kind: "failed", ...fault } });
    else if (last !== undefined && device?.status?.liveness === "Online" && isUnhealthy(entry, last)) {
      const { error, failedContainer, reason, receivedAtMs: atMs, serving } = last;
      tally.unhealthy.add(deviceId, { outcome: { kind: "failed", atMs, reason, error, failedContainer, serving } });
    }
    if (entry.identity !== identity) {
      // The rollout has not reached this device yet. Its report describes an earlier version, so record no outcome.
      tally.add(deviceId, { device });
      continue;
    }
    const report = status.kind === "value" ? { ...status.value, receivedAtMs: status.receivedAtMs } : null;
    const outcome = deploymentOutcome(entry, last);
    tally.add(deviceId, { device, outcome });
    const isWaiting = outcome === undefined && desired.kind === "value" && device !== undefined;
    if (!isWaiting || report?.missed !== undefined) continue;
    // A device that is still downloading an image is not stuck. It reports download progress only when new bytes
    // arrive, so the time of that report counts as its last activity.
    const pulledAtMs = report?.containers.some(({ pull }) => pull !== undefined) ? report.receivedAtMs : 0;
    if (isStuck(device, Math.max(desired.receivedAtMs, pulledAtMs), fleet.nowMs())) tally.stuck.push(deviceId);
  }
  view.deploymentTallies.set(deploymentId, tally);
  return problem;
}

function isStuck(device: Device, activeAtMs: number, nowMs: number): boolean {
  const sinceMs = Math.max(activeAtMs, Date.parse(device.status?.livenessSince ?? ""));
  return nowMs - sinceMs >= DEPLOYMENT_STUCK_AFTER_MS && device.spec.retired === undefined &&
    !hasDeviceHoldCondition(device) &&
    !deviceProblems(device).some(({ code }) => isSymptom(code));
}
