/**
 * When a system upgrade last succeeded on each device, and when a reboot task last took it down. The device controller
 * copies both into the device's status, where they outlive the results.
 *
 * @module
 */
import { errorText } from "../../contracts/core/errors.ts";
import { reboot } from "../../fleet/tasks/reboot.ts";
import { systemUpgrade } from "../../fleet/tasks/system_upgrade.ts";
import { readResult, splitAttemptKey, type TaskResult, type TaskWorkload } from "../../fleet/tasks/workload.ts";
import type { OperatorContext } from "../controller/context.ts";

type Context = Pick<OperatorContext, "bucket" | "fleet" | "log">;

export class UpgradeTimes {
  readonly #context: Context;
  readonly #onChange: (deviceId: string) => void;
  readonly #atMs = new Map<string, number>();
  readonly #rebootAtMs = new Map<string, number>();

  constructor(context: Context, onChange: (deviceId: string) => void) {
    this.#context = context;
    this.#onChange = onChange;
  }

  /** Only what this operator has seen, in the broker's time. */
  of(deviceId: string): number | undefined {
    return this.#atMs.get(deviceId);
  }

  rebootOf(deviceId: string): number | undefined {
    return this.#rebootAtMs.get(deviceId);
  }

  take(workload: TaskWorkload, deviceId: string, { kind }: TaskResult, atMs: number): void {
    if (workload === systemUpgrade && kind === "succeeded") this.#note(this.#atMs, deviceId, atMs);
    if (workload === reboot && kind === "accepted") this.#note(this.#rebootAtMs, deviceId, atMs);
  }

  #note(times: Map<string, number>, deviceId: string, atMs: number): void {
    if (atMs <= (times.get(deviceId) ?? 0)) return;
    times.set(deviceId, atMs);
    this.#onChange(deviceId);
  }

  /** Reads the results that are still stored, if no status has a time yet: earlier operators wrote none. */
  async catchUp(): Promise<void> {
    const { bucket, fleet, log } = this.#context;
    for (const id of fleet.deviceIds) if (fleet.device(id)?.device?.status?.systemUpgradedAt !== undefined) return;
    try {
      await (await bucket(systemUpgrade.statusBucket)).snapshot("*.*", (entry) => {
        const key = splitAttemptKey(entry.key);
        if (key === null || entry.deleted) return;
        this.take(systemUpgrade, key.deviceId, readResult(systemUpgrade, entry, key, Infinity), entry.receivedAtMs);
      });
    } catch (error) {
      log.warn("cannot read the results of earlier system upgrades", { error: errorText(error) });
    }
  }
}
