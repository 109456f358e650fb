/**
 * Counts the devices that are overdue for a system upgrade. The status report's `DevicesUnpatched` warning and its
 * metric use the counts.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import { Timeline } from "../rollout/timeline.ts";

/**
 * A device is overdue for a system upgrade after this many days without one. That gives a monthly schedule some slack.
 */
export const BEHIND_AFTER_DAYS = 35;

/**
 * Returns the time at which a device becomes overdue for a system upgrade, which can be in the future. It is overdue at
 * once if its last upgrade kept packages back. If it was never upgraded, the days count from when it joined.
 */
export function behindFromMs({ metadata, status }: Device): number {
  const patchedAtMs = Date.parse(status?.systemUpgradedAt ?? metadata.creationTimestamp);
  return status?.keptPackages === undefined ? patchedAtMs + BEHIND_AFTER_DAYS * 86_400_000 : patchedAtMs;
}

interface Tasks {
  readonly runs: ReadonlyMap<string, TaskRun>;
  readonly schedules: ReadonlyMap<string, TaskSchedule>;
}

export class PatchCounts {
  readonly #behindFrom = new Timeline();
  #everPatched = 0;
  #withKeptPackages = 0;

  /**
   * Adds a device to the counts.
   *
   * @param by -1 reverses an earlier call with the same device
   */
  count(device: Device, by: 1 | -1): void {
    this.#behindFrom.add(behindFromMs(device), by);
    if (device.status?.systemUpgradedAt !== undefined) this.#everPatched += by;
    if (device.status?.keptPackages !== undefined) this.#withKeptPackages += by;
  }

  /**
   * Counts the devices that are overdue for a system upgrade. Returns 0 if the fleet does not use system upgrades,
   * because its owner presumably patches the devices with another tool.
   */
  behind(tasks: Tasks, nowMs: number): number {
    if (this.#everPatched === 0 && !hasSystemUpgrade(tasks)) return 0;
    return this.#behindFrom.size - this.#behindFrom.countFrom(nowMs + 1);
  }

  /** How many devices are behind because their last upgrade kept packages back. */
  get withKeptPackages(): number {
    return this.#withKeptPackages;
  }
}

function hasSystemUpgrade({ runs, schedules }: Tasks): boolean {
  return runs.values().some(({ spec }) => spec.systemUpgradeV1 !== undefined) ||
    schedules.values().some(({ spec }) => spec.template.systemUpgradeV1 !== undefined);
}
