/**
 * Shows what `import` and `nats resume` would do to devices, and asks for confirmation if there is a terminal.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { isTerminalRun, type TaskRun } from "../../contracts/tasks/task_run.ts";
import { staleAtMs } from "../../fleet/liveness/liveness.ts";
import { counted, someNames } from "../../fleet/display/format.ts";
import type { DeviceReport, FleetAccess, Listing } from "../../fleet/ports/fleet_access.ts";
import { readAndPlan } from "../../fleet/schedules/past_ticks.ts";
import { runDeadlineMs } from "../../fleet/tasks/run_state.ts";
import { workloadOf } from "../../fleet/tasks/registry.ts";
import { printable } from "../../lib/printable.ts";
import { indentLines } from "../render/description.ts";
import { note, plainPaint, sayAside, withProgress } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";
import { fleetImpact } from "./impact.ts";
import { type FleetState, ofKind } from "./plan.ts";
import { impactText } from "./preview.ts";
import { type ChangeOptions, confirmChange } from "./question.ts";
import { startLines } from "./rollout_preview.ts";
import { readRolloutSources } from "./rollout_targets.ts";
import { type DeviceEffects, type Takeover, takeoverEffects } from "./takeover.ts";
import { earlyFailure, previewRun } from "./task_preview.ts";
import { readCatalog } from "./unset_secrets.ts";

export type Handover =
  & Pick<Takeover, "before" | "after" | "deleted" | "deletedDevices" | "restoredAt" | "restoredFrom">
  & {
    /** The running tasks that the command is about to stop. */
    readonly stoppedTasks?: readonly TaskRun[];
  };

/**
 * Writes the preview to standard error, and asks for confirmation. Without a terminal, the command goes ahead
 * unconfirmed, so that scripts keep working.
 *
 * @param action The verb for the question, such as "Import"
 * @throws {FleetError} `E_NOT_CONFIRMED` if the user declines
 */
export async function reviewTakeover(
  action: string,
  { dryRun, yes }: ChangeOptions,
  terminal: CommandContext["terminal"],
  preview: () => Promise<TakeoverPreview>,
): Promise<void> {
  let question = `${action} without a preview?`;
  try {
    const { lines, total } = await withProgress(terminal, "reading what the devices run", preview);
    if (lines.length === 0 && !dryRun) return;
    await sayAside(terminal, `This would ${total}\n${indentLines(lines.map(printable))}`);
    question = `${action}?`;
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(terminal, `warning: the effect on devices is unknown: ${errorText(error)}`);
  }
  if (!dryRun && !yes) await confirmChange(question, [], terminal);
}

/** Lists the names of deleted resources for which the store still has a deletion marker. */
export async function deletedNames(
  store: FleetAccess["store"],
  kind: "Device" | "FleetDeployment",
  signal: AbortSignal,
): Promise<Set<string>> {
  const names = new Set<string>();
  for await (const event of store.watch(kind, signal)) {
    if (event.kind === "current") break;
    if (event.kind === "delete") names.add(event.name);
  }
  return names;
}

interface TakeoverPreview {
  /** A summary of all effects, worded to complete the sentence "This would …". */
  readonly total: string;
  /** The lines of the preview that give the details. Empty if there is nothing to confirm. */
  readonly lines: readonly string[];
}

/** Tells the user why reports can be late. After an outage, agents stagger their requests to avoid overloading NATS. */
const RECHECK = "an agent rechecks its containers' reports within 10 minutes of reconnecting";

const VERBS = ["downgrade", "revert", "remove", "replace", "upgrade", "start", "check"];

function describeDevices(ids: readonly string[]): string {
  return `${counted(ids.length, "device")} (${someNames(ids.toSorted())})`;
}

function requireListing<T>({ found, problem }: Listing<T>): T {
  if (problem !== undefined) throw new FleetError(problem, { code: "E_STATE" });
  return found;
}

export async function previewTakeover(fleet: FleetAccess, handover: Handover): Promise<TakeoverPreview> {
  const { restoredAt, restoredFrom = "backup", stoppedTasks = [] } = handover;
  const nowMs = fleet.nowMs();
  const reports = requireListing(await fleet.deviceReports());
  const { restarted, silent, unchanged } = await withoutFreshReports(fleet, reports, restoredAt);
  const unconfirmed = new Set([...silent, ...[...restarted].filter((id) => !reports.get(id)?.serverWentBack)]);
  const catalog = restoredAt === undefined ? undefined : await readCatalog(fleet);
  const devices = takeoverEffects({ ...handover, reports, unconfirmed, catalog, nowMs });
  const affected = devices.filter(({ effects }) => effects.length > 0);
  const runs = await startingRuns(fleet, handover, devices.map(({ device }) => device));
  const idOf = ({ device }: DeviceEffects) => device.metadata.name;
  const lines = [
    ...effectLines(affected),
    ...runs.map(({ label, spec, targets }) => `${label}: ${workloadOf(spec).words.action} ${describeDevices(targets)}`),
    ...stoppedTasks.map(({ metadata }) => `stop task/${metadata.name}, which devices may have run already`),
  ];
  if (affected.length > 0 && restoredAt === undefined) lines.push(...await rolloutLines(fleet, handover, devices));
  const remark = (some: readonly DeviceEffects[], text: string) => {
    if (some.length > 0) lines.push(`${text}: ${describeDevices(some.map(idOf))}`);
  };
  remark(affected.filter(({ isUnlisted }) => isUnlisted), "not among the resources, and so in no group");
  remark(devices.filter(({ awaitsGroups }) => awaitsGroups), "in no group, so their containers run unmanaged");
  remark(affected.filter(({ isOnHold }) => isOnHold), "on hold, and changed only when the hold ends");
  let unreported = 0;
  if (restoredAt === undefined) {
    const { found: heard } = await fleet.heartbeatTimes(affected.map(idOf));
    const offline = affected.filter((one) => nowMs > staleAtMs(heard.get(idOf(one)) ?? { atMs: 0 }));
    remark(offline, "offline, and changed only when they reconnect");
  } else {
    for (const name of new Set(devices.flatMap(({ missing }) => missing))) {
      const running = devices.filter(({ missing }) => missing.includes(name));
      remark(running, `deployment/${name} is not in the ${restoredFrom}, and may be removed unless you apply it`);
    }
    const among = (ids: ReadonlySet<string>) => devices.filter((one) => ids.has(idOf(one)));
    const doubt = `so their state may differ from what the ${restoredFrom} shows`;
    remark(among(silent), `silent since the restore, ${doubt}`);
    const withContainers = among(restarted).filter((one) => reports.get(idOf(one))?.deployments.length);
    remark(withContainers, `back without a report on their containers, ${doubt}`);
    unreported = among(silent).length + withContainers.length + unchanged.size;
    if (unchanged.size > 0) {
      lines.push(`back, with nothing new to report so far: ${counted(unchanged.size, "device")}; ${RECHECK}`);
    }
  }
  const count = (...verbs: string[]) =>
    affected.filter(({ effects }) => effects.some(({ verb }) => verbs.includes(verb))).length;
  const impact = {
    newAttempts: count("upgrade", "downgrade"),
    workloadsChanged: count("revert", "remove", "replace", "start"),
  };
  if (unreported > 0 && impact.newAttempts + impact.workloadsChanged + runs.length === 0) {
    const unknown = `${counted(unreported, "device")} with no report since the restore`;
    return { lines, total: `have an unknown effect on ${unknown}, and change no other device` };
  }
  const countReached = (member: keyof TaskRun["spec"]) =>
    new Set(runs.flatMap(({ spec, targets }) => spec[member] ? targets : [])).size;
  const losses = { downgrades: count("downgrade"), removals: count("remove") };
  return {
    lines,
    total: impactText({ ...impact, ...losses }, countReached("systemUpgradeV1"), countReached("rebootV1")),
  };
}

/**
 * Finds the devices that have sent no container report since a restore, and sorts them into three sets:
 *
 * - `restarted`: the agent has sent new device info, as it does when it starts.
 * - `unchanged`: the agent has sent only heartbeats.
 * - `silent`: the agent has sent neither.
 */
async function withoutFreshReports(
  fleet: FleetAccess,
  reports: ReadonlyMap<string, DeviceReport>,
  restoredAt: string | undefined,
) {
  const found = { restarted: new Set<string>(), silent: new Set<string>(), unchanged: new Set<string>() };
  if (restoredAt === undefined) return found;
  const isFresh = (atMs = 0) => atMs >= Date.parse(restoredAt);
  const old = [...reports].filter(([, { deployments }]) => !deployments.some((one) => isFresh(one.receivedAtMs)));
  const { found: heard } = await fleet.heartbeatTimes(old.map(([id]) => id));
  for (const [id, { receivedAtMs }] of old) {
    // An agent publishes its device info when it starts, so fresh info is taken as a restart. A restarted agent may
    // not report on containers until it has received their desired state again.
    if (isFresh(receivedAtMs)) found.restarted.add(id);
    // A reconnecting agent resends only the reports that have changed. So if it has sent a heartbeat but no report,
    // assume that its old reports are still right.
    else if (isFresh(heard.get(id)?.atMs)) found.unchanged.add(id);
    else found.silent.add(id);
  }
  return found;
}

/**
 * Describes which devices each rollout would update first. Not used after a restore from backup, because the restored
 * rollout state is too old for that prediction.
 */
async function rolloutLines(fleet: FleetAccess, { before, ...handover }: Handover, devices: readonly DeviceEffects[]) {
  const after = [...devices.map(({ device }) => device), ...handover.after.filter(({ kind }) => kind !== "Device")];
  const sources = await readRolloutSources(fleet, { before, after });
  return startLines(fleetImpact(before, after, [], fleet.nowMs(), sources).rollouts, plainPaint);
}

/** Describes each effect and its devices in one line, the most harmful effect first. */
function effectLines(affected: readonly DeviceEffects[]): string[] {
  const all = affected.flatMap(({ device, effects }) => effects.map((effect) => ({ ...effect, device })))
    .sort((a, b) => VERBS.indexOf(a.verb) - VERBS.indexOf(b.verb));
  return Array.from(
    Map.groupBy(all, ({ object, verb }) => `${verb} ${object}`),
    ([text, some]) => `${text} on ${describeDevices(some.map(({ device }) => device.metadata.name))}`,
  );
}

/**
 * Predicts the tasks that would run right away: unfinished tasks that would start or continue, and scheduled tasks that
 * are due.
 */
async function startingRuns(fleet: FleetAccess, handover: Handover, devices: readonly Device[]) {
  const { after, before, restoredAt, stoppedTasks = [] } = handover;
  const nowMs = fleet.nowMs();
  const runs: { label: string; spec: TaskRun["spec"]; targets: readonly string[] }[] = [];
  const targetsOf = (spec: TaskRun["spec"]) => {
    const preview = previewRun(spec, devices, nowMs);
    return earlyFailure(preview) === undefined ? preview.devices : [];
  };
  for (const run of openRuns(after, [...before, ...stoppedTasks], nowMs)) {
    const { found, plan, problem } = await fleet.task(run.metadata.uid);
    // Skips a running task whose list of targets (its plan) was written after the backup, and is therefore lost. The
    // operator will mark that task as failed.
    if (plan === null && problem === undefined && run.status?.phase === "Running") continue;
    const planned = plan && [...plan.canaries, ...plan.others];
    // A device that has already reported on the task does not run the task again.
    const targets = planned?.filter((id) => found.get(id)?.status.kind !== "value") ?? targetsOf(run.spec);
    runs.push({ label: `${plan === null ? "start" : "continue"} task/${run.metadata.name}`, spec: run.spec, targets });
  }
  const areRestored = restoredAt !== undefined && fleet.store.id.kind === "embedded";
  const history = { ...fleet.pastTicks, ...(areRestored && { restoredAt: () => Promise.resolve(restoredAt) }) };
  for (const schedule of ofKind(after, "TaskSchedule")) {
    const { create, status: { claim } } = await readAndPlan(schedule, fleet.store, history, () => nowMs);
    if (create === undefined) continue;
    const label = `start the task of schedule/${schedule.metadata.name} that was due at ${claim?.dueAt}`;
    runs.push({ label, spec: schedule.spec.template, targets: targetsOf(schedule.spec.template) });
  }
  return runs.filter(({ targets }) => targets.length > 0);
}

function openRuns(after: FleetState, before: FleetState, nowMs: number): TaskRun[] {
  const underWay = new Set(ofKind(before, "TaskRun").map(({ metadata }) => metadata.uid));
  return ofKind(after, "TaskRun").filter((run) =>
    !underWay.has(run.metadata.uid) && !isTerminalRun(run.status?.phase ?? "Planning") && runDeadlineMs(run) > nowMs
  );
}
