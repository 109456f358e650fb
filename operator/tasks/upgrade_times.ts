/**
 * Tracks these facts for each device:
 * * when a system upgrade last succeeded, and how many packages apt kept back (did not upgrade)
 * * when a system upgrade last changed any packages
 * * when a task last rebooted the device
 *
 * They come from task results, which expire. So the device controller copies them into the device's status.
 *
 * @module
 */
import { errorText } from "../../contracts/core/errors.ts";
import { reboot } from "../../fleet/tasks/reboot.ts";
import { systemUpgrade } from "../../fleet/tasks/system_upgrade.ts";
import { readAttempt, type ReportedAttempt, splitAttemptKey, type TaskWorkload } from "../../fleet/tasks/workload.ts";
import type { OperatorContext } from "../controller/context.ts";

type Context = Pick<OperatorContext, "bucket" | "fleet" | "log">;

export class UpgradeTimes {
  readonly #context: Context;
  readonly #onChange: (deviceId: string) => void;
  readonly #atMs = new Map<string, number>();
  readonly #keptPackages = new Map<string, number>();
  readonly #changeAtMs = new Map<string, number>();
  readonly #rebootAtMs = new Map<string, number>();

  constructor(context: Context, onChange: (deviceId: string) => void) {
    this.#context = context;
    this.#onChange = onChange;
  }

  /**
   * When a device's last successful system upgrade ended, by the NATS server's clock. Undefined if this process has
   * seen no such result.
   */
  of(deviceId: string): number | undefined {
    return this.#atMs.get(deviceId);
  }

  keptPackagesOf(deviceId: string): number | undefined {
    return this.#keptPackages.get(deviceId);
  }

  changeOf(deviceId: string): number | undefined {
    return this.#changeAtMs.get(deviceId);
  }

  rebootOf(deviceId: string): number | undefined {
    return this.#rebootAtMs.get(deviceId);
  }

  recordAttempt(
    workload: TaskWorkload,
    deviceId: string,
    { effects, result, result: { kind } }: ReportedAttempt,
    atMs: number,
  ): void {
    const isPatched = workload === systemUpgrade && kind === "succeeded" && !effects.lacksSources;
    if (isPatched && atMs > (this.of(deviceId) ?? 0)) {
      if (effects.keptPackages) this.#keptPackages.set(deviceId, effects.keptPackages);
      else this.#keptPackages.delete(deviceId);
      this.#recordIfLater(this.#atMs, deviceId, atMs);
    }
    const hasEnded = kind === "succeeded" || kind === "failed";
    if (hasEnded && effects.hasChangedPackages) this.#recordIfLater(this.#changeAtMs, deviceId, atMs);
    const isRebooting = result.kind === "accepted" && (workload === reboot || result.isRebooting);
    if (isRebooting) this.#recordIfLater(this.#rebootAtMs, deviceId, atMs);
  }

  #recordIfLater(times: Map<string, number>, deviceId: string, atMs: number): void {
    if (atMs <= (times.get(deviceId) ?? 0)) return;
    times.set(deviceId, atMs);
    this.#onChange(deviceId);
  }

  /**
   * Reads the times of past system upgrades from the stored results, if no Device has `status.systemUpgradedAt` yet.
   * Older versions of the operator did not write that field.
   */
  async catchUp(): Promise<void> {
    const { bucket, fleet, log } = this.#context;
    for (const id of fleet.deviceIds) if (fleet.device(id)?.device?.status?.systemUpgradedAt !== undefined) return;
    try {
      await (await bucket(systemUpgrade.statusBucket)).snapshot("*.*", (entry) => {
        const key = splitAttemptKey(entry.key);
        if (key === null || entry.deleted) return;
        this.recordAttempt(
          systemUpgrade,
          key.deviceId,
          readAttempt(systemUpgrade, entry, key, Infinity),
          entry.receivedAtMs,
        );
      });
    } catch (error) {
      log.warn("cannot read the results of earlier system upgrades", { error: errorText(error) });
    }
  }
}
