/**
 * Tracks the progress of a task run from the statuses that its devices report. The statuses can come from a listing or
 * a watch.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import { hasDeviceHoldCondition } from "../devices/health/health.ts";
import { REBOOT_OVERDUE_MS } from "../liveness/ordered_reboot.ts";
import { extraSilenceMs } from "../liveness/liveness.ts";
import type { LeftOutDevice, TaskPlan } from "../ports/fleet_access.ts";
import { type CommonTrait, Tally } from "../rollout/tally.ts";
import { workloadOf } from "../tasks/registry.ts";
import { type Absence, absenceOf } from "../tasks/targets.ts";
import type { TaskWorkload } from "../tasks/workload.ts";

/** Why a device did not report the result of its task before the deadline. */
export type MissReason = "offline" | "revoked" | "unanswered" | "unfinished";

export class RunTally extends Tally {
  /**
   * The devices that matched the task's selector but were left out of the run, grouped by reason. The list omits
   * devices that are on hold, retired or deleted, because those need no attention. Undefined if it cannot be read.
   */
  readonly leftOut: ReadonlyMap<string, readonly LeftOutDevice[]> | undefined;
  readonly #runId: string;
  readonly #workload: TaskWorkload;
  readonly #lateFromMs: number;
  /**
   * The task's targets that have no result yet, by id. Each is kept as it was when it was added to the totals. When its
   * result arrives, `report` subtracts that copy first, so that the device is not counted twice.
   */
  readonly #unfinished = new Map<string, Device | undefined>();
  readonly #openCanaries: Set<string>;
  readonly #rebootingSinceMs = new Map<string, number>();
  readonly #canaries: ReadonlySet<string>;
  /** The targets that began their upgrade, but have not reported a result within the run's deadline. */
  readonly #accepted = new Set<string>();
  readonly #late: string[] = [];
  #lastCanaryMs: number | undefined;
  #missed: Map<MissReason, string[]> | undefined;

  constructor(
    plan: TaskPlan,
    devices: ReadonlyMap<string, Device>,
    lateFromMs: number,
    leftOut: readonly LeftOutDevice[] | null,
  ) {
    super();
    const unpatched = leftOut?.filter(({ id }) => {
      const device = devices.get(id);
      return device !== undefined && device.spec.retired === undefined && !hasDeviceHoldCondition(device);
    });
    this.leftOut = unpatched && Map.groupBy(unpatched, ({ reason }) => reason);
    this.#canaries = new Set(plan.canaries);
    this.#runId = plan.manifest.runId;
    this.#workload = workloadOf(plan.manifest.spec);
    this.#lateFromMs = lateFromMs;
    this.#openCanaries = new Set(plan.canaries);
    for (const id of [...plan.canaries, ...plan.others]) {
      this.#unfinished.set(id, devices.get(id));
      this.add(id, { device: devices.get(id) });
    }
  }

  /** Counts a status that a device has reported. Like the operator, this counts only a device's first result. */
  report(deviceId: string, status: SystemUpgradeStatus, atMs: number): void {
    const result = this.#workload.judge(status, { deviceId, runId: this.#runId }, atMs >= this.#lateFromMs);
    if (result.kind === "ignored" || !this.#unfinished.has(deviceId)) return;
    if (status.phase === "rebooting") this.#rebootingSinceMs.set(deviceId, atMs);
    else this.#rebootingSinceMs.delete(deviceId);
    this.#missed = undefined;
    if (result.kind === "accepted" || result.isLate) this.#accepted.add(deviceId);
    if (result.kind === "accepted") return;
    const device = this.#unfinished.get(deviceId);
    this.#unfinished.delete(deviceId);
    this.add(deviceId, { device }, -1);
    if (result.isLate) return void this.#late.push(deviceId);
    this.add(deviceId, { device, outcome: { ...result, atMs } });
    if (result.kind === "succeeded" && this.#openCanaries.delete(deviceId)) {
      this.#lastCanaryMs = Math.max(this.#lastCanaryMs ?? 0, atMs);
    }
  }

  /** When the last canary succeeded. Undefined without canaries, and until all of them have succeeded. */
  get canariesDoneMs(): number | undefined {
    return this.#openCanaries.size === 0 ? this.#lastCanaryMs : undefined;
  }

  /**
   * The canaries that the run waits for and that cannot answer. A canary that is rebooting is expected to be offline.
   */
  absentCanaries(nowMs: number): [deviceId: string, why: Absence][] {
    return [...this.#openCanaries].flatMap((id): [string, Absence][] => {
      if (this.#isRevoked(id)) return [[id, "retired"]];
      if (!this.#unfinished.has(id) || this.#rebootingSinceMs.has(id)) return [];
      const why = absenceOf(this.#unfinished.get(id), nowMs);
      // A canary that has begun its upgrade can still answer unless it is offline. Putting it on hold does not stop the
      // upgrade.
      return why === undefined || (why !== "offline" && this.#accepted.has(id)) ? [] : [[id, why]];
    });
  }

  /**
   * The devices that were told to start the task but reported no result in time, grouped by reason. Read it only after
   * the task's deadline.
   */
  get missed(): ReadonlyMap<MissReason, readonly string[]> {
    if (this.#missed !== undefined) return this.#missed;
    const released = [...this.#unfinished.keys(), ...this.#late]
      .filter((id) => this.#openCanaries.size === 0 || this.#canaries.has(id));
    return this.#missed = Map.groupBy(released, (id) => {
      if (this.#isRevoked(id)) return "revoked";
      if (this.#accepted.has(id)) return "unfinished";
      const { status } = this.#unfinished.get(id) ?? {};
      const isOnline = status?.liveness === "Online";
      // Work out whether the device was online at the deadline. If its liveness has changed since the deadline, assume
      // that it was then the opposite of what it is now.
      const changedAtMs = Date.parse(status?.livenessSince ?? "") - (isOnline ? 0 : extraSilenceMs(status));
      const hasChanged = changedAtMs > this.#lateFromMs;
      return isOnline === hasChanged ? "offline" : "unanswered";
    });
  }

  /**
   * The devices that have been `rebooting` for over {@link REBOOT_OVERDUE_MS}, longest first. This includes devices
   * that are online but have not reported the end of their reboot.
   */
  notBack(nowMs: number): [deviceId: string, sinceMs: number][] {
    return [...this.#rebootingSinceMs]
      .filter(([id, sinceMs]) => nowMs - sinceMs > REBOOT_OVERDUE_MS && !this.#isRevoked(id))
      .sort(([, a], [, b]) => a - b);
  }

  /** Whether a target that has given no result is online. */
  isOnline(deviceId: string): boolean {
    return this.#unfinished.get(deviceId)?.status?.liveness === "Online";
  }

  /** Whether a device has been revoked. Unlike a device that is only retired, it cannot report how its upgrade ends. */
  #isRevoked(deviceId: string): boolean {
    return this.#unfinished.get(deviceId)?.spec.retired?.revokedAt !== undefined;
  }

  /**
   * Finds the property that best distinguishes the devices that failed from those that succeeded. The kernel version is
   * ignored: a successful upgrade replaces the kernel, so the old one would always seem to cause the failures.
   */
  override commonTrait(): CommonTrait | undefined {
    return super.commonTrait(/^kernel /);
  }
}
