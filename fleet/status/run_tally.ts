/**
 * Follows one run's devices from their statuses, which can come from a listing or a watch.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import { REBOOT_OVERDUE_MS } from "../../contracts/limits.ts";
import type { SystemUpgradeStatus } from "../../contracts/system_upgrade.ts";
import type { TaskPlan } from "../tasks/plan.ts";
import { systemUpgrade } from "../tasks/system_upgrade.ts";
import { type CommonTrait, Tally } from "./tally.ts";

export class RunTally extends Tally {
  readonly #runId: string;
  readonly #lateFromMs: number;
  /** Each as it was counted. */
  readonly #unfinished = new Map<string, Device | undefined>();
  readonly #openCanaries: Set<string>;
  readonly #rebootingSinceMs = new Map<string, number>();
  #lastCanaryMs: number | undefined;

  constructor(plan: TaskPlan, devices: ReadonlyMap<string, Device>, lateFromMs: number) {
    super();
    this.#runId = plan.manifest.runId;
    this.#lateFromMs = lateFromMs;
    this.#openCanaries = new Set(plan.canaries);
    for (const id of [...plan.canaries, ...plan.others]) {
      this.#unfinished.set(id, devices.get(id));
      this.add(id, devices.get(id), undefined);
    }
  }

  /** A device's first result is final, as it is for the operator. */
  report(deviceId: string, status: SystemUpgradeStatus, atMs: number): void {
    const result = systemUpgrade.judge(status, { deviceId, runId: this.#runId }, atMs >= this.#lateFromMs);
    if (result.kind === "ignored" || !this.#unfinished.has(deviceId)) return;
    if (status.phase === "rebooting") this.#rebootingSinceMs.set(deviceId, atMs);
    else this.#rebootingSinceMs.delete(deviceId);
    if (result.kind === "accepted") return;
    const device = this.#unfinished.get(deviceId);
    this.#unfinished.delete(deviceId);
    this.add(deviceId, device, undefined, -1);
    if (result.isLate) return;
    this.add(deviceId, device, { ...result, atMs });
    if (result.kind === "succeeded" && this.#openCanaries.delete(deviceId)) {
      this.#lastCanaryMs = Math.max(this.#lastCanaryMs ?? 0, atMs);
    }
  }

  /** Undefined without canaries, and until all of them have succeeded. */
  get canariesDoneMs(): number | undefined {
    return this.#openCanaries.size === 0 ? this.#lastCanaryMs : undefined;
  }

  /** Devices that have not returned from their reboot, longest first. */
  notBack(nowMs: number): [deviceId: string, sinceMs: number][] {
    return [...this.#rebootingSinceMs].filter(([, sinceMs]) => nowMs - sinceMs > REBOOT_OVERDUE_MS).sort((
      [, a],
      [, b],
    ) => a - b);
  }

  /** A successful upgrade replaces the kernel, so the old one would always look guilty. */
  override commonTrait(): CommonTrait | undefined {
    return super.commonTrait(/^kernel /);
  }
}
