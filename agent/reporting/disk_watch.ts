/**
 * Reports how full the device's disk is, and what takes up the space when the disk is nearly full. Heartbeats trigger
 * the measurements, so no timer is needed, but a heartbeat never waits for a measurement.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Heartbeat } from "../../contracts/devices/device.ts";
import { errorText } from "../../contracts/core/errors.ts";
import {
  DISK_NEARLY_FULL_PERCENT,
  DISK_RECOVERED_PERCENT,
  type DiskUse,
} from "../../contracts/devices/machine_health.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { Disk } from "./disk_use.ts";

/** The least time between two measurements, in ms: each one visits every file of the volumes and containers. */
export const MEASURE_GAP_MS = 60 * 60_000;
/**
 * Only every Nth heartbeat includes the breakdown of disk use, which cuts its average cost to 3 bytes per heartbeat.
 * The Device's status keeps the last breakdown in between.
 */
export const DISK_USE_ONE_IN = 40;

interface DiskWatchOptions {
  readonly read: () => Disk | null;
  readonly measure: (disk: Disk) => Promise<DiskUse>;
  /**
   * How long after its start the agent first measures disk use, in ms. Without the delay, an agent in a crash loop
   * would repeat the costly measurement at each start.
   */
  readonly settleMs: number;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Logger;
}

export class DiskWatch {
  readonly #options: DiskWatchOptions;
  #notBeforeMs: number;
  #use: DiskUse | undefined;
  #isMeasuring = false;
  /** The number of heartbeats left to send before one includes the breakdown of disk use again. */
  #skipsLeft = 0;

  constructor(options: DiskWatchOptions) {
    this.#options = options;
    this.#notBeforeMs = options.clock.monotonicMs() + options.settleMs;
  }

  /** Returns the disk's vitals for the next heartbeat. Call it once per heartbeat. */
  takeVitals(): Pick<Heartbeat["vitals"], "diskPct" | "diskUse"> {
    const disk = this.#options.read();
    if (disk === null) return {};
    // The operator deletes its copy of `diskUse` once the disk has enough room. Reset the countdown, so that `diskUse`
    // is sent at once if the disk fills up again.
    if (disk.percent <= DISK_RECOVERED_PERCENT) this.#skipsLeft = 0;
    const diskUse = disk.percent > DISK_NEARLY_FULL_PERCENT ? this.#useIfDue(disk) : undefined;
    return defined({ diskPct: disk.percent, diskUse });
  }

  #useIfDue(disk: Disk): DiskUse | undefined {
    if (this.#skipsLeft-- > 0 || this.#isMeasuring) return undefined;
    if (this.#options.clock.monotonicMs() >= this.#notBeforeMs) {
      void this.#measure(disk);
      return undefined;
    }
    if (this.#use !== undefined) this.#skipsLeft = DISK_USE_ONE_IN - 1;
    return this.#use;
  }

  async #measure(disk: Disk): Promise<void> {
    const { clock, log, measure } = this.#options;
    this.#isMeasuring = true;
    try {
      this.#use = await measure(disk);
    } catch (error) {
      log.warn("cannot measure what fills the disk", { mount: disk.mount, error: errorText(error) });
    }
    this.#isMeasuring = false;
    this.#notBeforeMs = clock.monotonicMs() + MEASURE_GAP_MS;
  }
}
