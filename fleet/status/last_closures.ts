/**
 * Counts the online devices whose last long absence was a *closure*: an absence that began at the device's usual hour,
 * such as a shop's night.
 *
 * @module
 */
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { usuallyBackByMs } from "../liveness/absences.ts";
import { Timeline } from "../rollout/timeline.ts";

/**
 * When the devices' last closures began and ended. Recognizing a closure takes weeks of a device's absences, and the
 * result matters only while a new site is silent. So a device is examined only once somebody asks for a count.
 */
export class LastClosures {
  readonly #unexamined = new Map<string, DeviceStatus>();
  readonly #beginnings = new Timeline();
  readonly #ends = new Timeline();

  /** Adds an online device if `by` is 1, or takes it out again if `by` is -1. */
  add(name: string, status: DeviceStatus, by: 1 | -1): void {
    if (by > 0) this.#unexamined.set(name, status);
    else if (!this.#unexamined.delete(name)) this.#count(status, -1);
  }

  /** How many of the closures began at or before `untilMs`. */
  countBegunUntil(untilMs: number): number {
    this.#examineAll();
    return this.#beginnings.countUntil(untilMs);
  }

  /** How many of the closures ended at or after `fromMs`. */
  countEndedFrom(fromMs: number): number {
    this.#examineAll();
    return this.#ends.countFrom(fromMs);
  }

  #examineAll(): void {
    for (const status of this.#unexamined.values()) this.#count(status, 1);
    this.#unexamined.clear();
  }

  #count(status: DeviceStatus, by: 1 | -1): void {
    const absence = status.absences?.at(-1);
    if (absence === undefined) return;
    const whileOff: DeviceStatus = { ...status, liveness: "Stale", livenessSince: absence.from };
    if (usuallyBackByMs(whileOff) === undefined) return;
    this.#beginnings.add(Date.parse(absence.from), by);
    this.#ends.add(Date.parse(absence.until), by);
  }
}
