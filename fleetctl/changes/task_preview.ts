/**
 * Predicts which devices a new task would upgrade, using the operator's own rules.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { ORPHAN_SETTLE_MS } from "../../contracts/core/limits.ts";
import { labelsMatch } from "../../contracts/resources/placement.ts";
import type { TaskRunSpec } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import { type CellValue, type Field, toned } from "../../fleet/display/blocks.ts";
import { age, counted, joined, partialList } from "../../fleet/display/format.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { grantedGroups } from "../../fleet/resources/placement.ts";
import { Ticks, tickText } from "../../fleet/schedules/ticks.ts";
import { workloadOf } from "../../fleet/tasks/registry.ts";
import { missingCanaries, TargetCollector } from "../../fleet/tasks/targets.ts";
import { indentLines, renderFields } from "../render/description.ts";
import type { Paint } from "../render/terminal.ts";
import { GROUPS_FROM } from "./impact.ts";

/** The predicted targets of a task, as `task run -o json` prints them. Numbers count devices, unless noted. */
interface RunPreview {
  /** Set if the task only reboots its devices. */
  readonly reboot?: true;
  readonly targets: number;
  readonly canaries: number;
  /** How many of the task's targets have no recent heartbeat. */
  readonly offline: number;
  /** The ids of the canaries that are offline, if there are any. */
  readonly offlineCanaries?: readonly string[];
  /** How many targets have not reported their capabilities. `fleet-operator` skips them unless they report soon. */
  readonly unknown: number;
  /** How many devices match the task's groups and selector, but cannot run the task. They are not targets. */
  readonly incapable: number;
  readonly incapableCanaries: number;
  /** How many of `incapableCanaries` are left out because a user has put them on hold. Absent if none are. */
  readonly canariesOnHold?: number;
  /** How many of the `incapable` devices are left out because a user has put them on hold. */
  readonly onHold: number;
  /** How many devices match the task's selector, but are not in an allowed group. They are not targets. */
  readonly unauthorized: number;
  readonly deadlineSeconds: number;
  /** The targets' ids, canaries first. */
  readonly devices: readonly string[];
  readonly groupsFrom: typeof GROUPS_FROM;
}

export interface TaskImpact extends RunPreview {
  readonly task: string;
}

/** When a schedule would fire, and what a run would do if it started now. */
export interface ScheduleImpact extends RunPreview {
  readonly schedule: string;
  readonly suspended: boolean;
  readonly nextTicks: readonly string[];
}

export function previewSchedule(
  { metadata, spec }: TaskSchedule,
  devices: Iterable<Device>,
  nowMs: number,
): ScheduleImpact {
  const nextTicks = new Ticks(spec.schedule).nextThree(nowMs);
  return {
    schedule: metadata.name,
    suspended: spec.suspend ?? false,
    nextTicks,
    ...previewRun(spec.template, devices, nowMs),
  };
}

export function previewRun(spec: TaskRunSpec, devices: Iterable<Device>, nowMs = Date.now()): RunPreview {
  const collector = new TargetCollector(spec);
  const online = new Set<string>();
  const unknown = new Set<string>();
  let unauthorized = 0;
  for (const device of devices) {
    const { metadata: { labels = {}, name: id }, status } = device;
    const groups = grantedGroups(device);
    if (spec.targetSelector.matchExpressions !== undefined || !labelsMatch(spec.targetSelector, labels)) continue;
    if (!spec.allowedGroups.some((group) => groups.includes(group))) unauthorized++;
    if (status?.liveness === "Online") online.add(id);
    if (status?.capabilities === undefined) unknown.add(id);
    // If a device has not reported its capabilities, assume that it can run the task: its report can still arrive.
    const capabilities = status?.capabilities ?? [workloadOf(spec).capability];
    collector.add({
      id,
      groups,
      labels,
      capabilities,
      hasSharedId: status?.sharedIdSince !== undefined,
      isOnHold: isOnHold(device, nowMs),
    });
  }
  const { canaries, leftOut, others } = collector.targets();
  const targets = [...canaries, ...others];
  const offlineCanaries = canaries.filter((id) => !online.has(id));
  const missing = missingCanaries({ canaries, leftOut, others });
  const canariesOnHold = missing.filter(({ reason }) => reason === "OnHold").length;
  return {
    ...spec.rebootV1 && { reboot: true },
    targets: targets.length,
    canaries: canaries.length,
    offline: targets.filter((id) => !online.has(id)).length,
    ...offlineCanaries.length > 0 && { offlineCanaries },
    unknown: targets.filter((id) => unknown.has(id)).length,
    incapable: leftOut.length,
    incapableCanaries: missing.length,
    ...canariesOnHold > 0 && { canariesOnHold },
    onHold: leftOut.filter(({ reason }) => reason === "OnHold").length,
    unauthorized,
    deadlineSeconds: spec.deadlineSeconds,
    devices: targets,
    groupsFrom: GROUPS_FROM,
  };
}

/** Predicts why a task would fail before upgrading any device. Returns undefined if it would not. */
export function earlyFailure(preview: RunPreview): "NoTargets" | "CanaryIncapable" | undefined {
  const { incapableCanaries, targets, unknown } = preview;
  if (targets > 0 && incapableCanaries === 0) return undefined;
  // The operator drops the `unknown` targets, which have not reported their capabilities. If no target is left, it
  // fails the task with `NoTargets` before it checks the canaries.
  return targets === unknown ? "NoTargets" : "CanaryIncapable";
}

/** How many targets a preview lists by name. */
const NAMED_MAX = 10;

export function renderTaskPreview(preview: RunPreview | ScheduleImpact, paint: Paint): string {
  const { devices, incapable, offline, onHold, targets, unauthorized, unknown } = preview;
  const failure = earlyFailure(preview);
  const names = partialList(devices.slice(0, NAMED_MAX), targets);
  const late = `${counted(offline, "target")}, which must reconnect and finish before the deadline`;
  const silent = `${counted(unknown, "target")}, left out unless the updater reports within ${age(ORPHAN_SETTLE_MS)}`;
  // Counts of zero are shown too, so that the user who confirms the task can see what was checked.
  const fields: Field[] = [
    ["Fires", "nextTicks" in preview ? ticksCell(preview) : undefined],
    ["Targets", targets === 0 ? toned("none", "bad") : `${counted(targets, "device")} (${names})`],
    ["Canaries", failure === undefined ? canariesCell(preview) : undefined],
    ["Offline", offline === 0 ? "none" : toned(late, "busy")],
    ["Waits for", failure === undefined ? toned(offlineCanariesText(preview), "bad") : undefined],
    ["Unknown", unknown === 0 ? undefined : toned(silent, "busy")],
    [
      "Left out",
      `${incapable - onHold} unable to ${
        preview.reboot ? "reboot" : "run system upgrades"
      }, ${unauthorized} not in an allowed group`,
    ],
    ["On hold", onHold === 0 ? undefined : toned(`${counted(onHold, "device")}, also left out`, "busy")],
    ["Deadline", `${age(preview.deadlineSeconds * 1_000)} after creation, for all targets`],
  ];
  const or = failure === "NoTargets" ? ", or with CanaryIncapable if an updater reports in time" : "";
  const why = targets === 0 ? "" : `${or}: ${missingCanariesText(preview)}`;
  const outcome = failure !== undefined ? [paint(`The task would fail with ${failure}${why}.`, "bad")] : [
    ...unknown === targets ? [paint("The task fails with NoTargets unless an updater reports in time.", "busy")] : [],
    preview.reboot
      ? "Devices reboot once, unless they have booted since the task was created. No package changes."
      : "Devices upgrade all packages, keep edited config files, and reboot if anything changed or a reboot is pending.",
    "nextTicks" in preview
      ? "These are the targets today. Each task chooses its own when it starts."
      : "The task starts immediately and cannot be canceled. Deleting it stops only devices that have not accepted it.",
  ];
  return renderFields(fields, { paint, width: null }, "  ") + indentLines(outcome);
}

function missingCanariesText({ canariesOnHold = 0, incapableCanaries, reboot }: RunPreview): string | undefined {
  const some = (count: number, problem: string) =>
    count === 0 ? undefined : `${counted(count, "device")} with canary=true ${problem}`;
  return joined([
    some(canariesOnHold, canariesOnHold === 1 ? "is on hold" : "are on hold"),
    some(incapableCanaries - canariesOnHold, reboot ? "cannot reboot" : "cannot upgrade"),
  ], ", and ");
}

export function offlineCanariesText({ canaries, offlineCanaries: names, targets }: RunPreview): string | undefined {
  if (names === undefined) return undefined;
  const which = names.length === 1 ? "the offline canary" : "the offline canaries";
  const why = canaries < targets ? ", which must succeed before the other devices start" : "";
  return `${which} ${partialList(names.slice(0, NAMED_MAX), names.length)}${why}`;
}

function ticksCell({ nextTicks, suspended }: ScheduleImpact): CellValue {
  const ticks = `${nextTicks.map(tickText).join(", ")}, ... (UTC)`;
  return suspended ? toned(`not while suspended; otherwise ${ticks}`, "busy") : ticks;
}

function canariesCell({ canaries, reboot, targets }: RunPreview): CellValue {
  if (canaries === 0) {
    const [one, many] = reboot ? ["reboots", "reboot"] : ["upgrades and reboots", "upgrade and reboot"];
    const all = targets === 1 ? `it ${one}` : `all ${targets} ${many}`;
    return toned(`NONE: no target is labeled canary=true, so ${all} at once`, "bad");
  }
  if (canaries === targets) return `${canaries}; all targets are canaries and start together`;
  const others = targets - canaries;
  const rest = others === 1 ? "the remaining device" : `the remaining ${others} at once`;
  return toned(`${canaries} first, then ${rest} if every canary succeeds`, "good");
}
