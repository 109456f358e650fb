/**
 * Counts the devices of a fleet or a site by their state, and by when that state begins.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { type DeviceState, timedState } from "../devices/device_state.ts";
import { isSilent } from "../devices/health.ts";
import { USUAL_HOURS_SLACK_MS } from "../liveness/absences.ts";
import { extraSilenceMs } from "../liveness/liveness.ts";
import { Timeline } from "../rollout/timeline.ts";

export type DevicesByState = Readonly<Record<DeviceState, number>>;

export class StateCounts {
  devices = 0;
  online = 0;
  /** How many devices have reported before and are not online now, whether or not that is expected. */
  offline = 0;
  /** When the devices that are down went down. */
  readonly down = new Timeline();
  /** For each offline device that is not marked as intermittent, the time from which it counts as silent. */
  readonly silences = new Timeline();
  /**
   * For each device that was switched off at its usual hours, when it is due back. These times are also in `silences`.
   */
  readonly usualReturns = new Timeline();
  /** From when the intermittent devices that are offline count as silent. */
  readonly intermittentReturns = new Timeline();
  /** How much later than its neighbours each device in `silences` may show the same outage, as on a metered link. */
  readonly silenceLags = new Timeline();
  readonly #states = { up: 0, down: 0, silent: 0, excused: 0 };

  /** Counts a device. With -1, it reverses an earlier call with the same device. */
  add(device: Device, by: 1 | -1): void {
    const { status } = device;
    const { excuse, fromMs, state } = timedState(device);
    this.devices += by;
    this.#states[state] += by;
    if (status?.liveness === "Online") this.online += by;
    if (status !== undefined && isSilent(status)) this.offline += by;
    if (fromMs === undefined) return;
    if (state === "down") return this.down.add(fromMs, by);
    if (excuse === "intermittent") return this.intermittentReturns.add(fromMs, by);
    this.silences.add(fromMs, by);
    if (excuse === "usualHours") this.usualReturns.add(fromMs, by);
    // A site's devices are usually switched on at slightly different times. One overnight outage thus makes them
    // overdue at different times, which `USUAL_HOURS_SLACK_MS` allows for.
    this.silenceLags.add(excuse === "usualHours" ? USUAL_HOURS_SLACK_MS : extraSilenceMs(status), by);
  }

  byState(nowMs: number): DevicesByState {
    const expected = this.offAsUsual(nowMs) + this.intermittentReturns.countFrom(nowMs + 1);
    const { down, excused, silent, up } = this.#states;
    return { up, down, silent: silent - expected, excused: excused + expected };
  }

  /** How many devices are off at their usual hours. */
  offAsUsual(nowMs: number): number {
    return this.usualReturns.countFrom(nowMs + 1);
  }

  /** How many devices have stopped reporting unexpectedly. Devices that have never reported do not count. */
  fallenSilent(nowMs: number): number {
    return this.silences.size - this.offAsUsual(nowMs) + this.intermittentReturns.countUntil(nowMs);
  }
}
