/**
 * Counts how many devices of a fleet or a site are in each state, such as up or down. It also tracks when each offline
 * device is due back, so that the counts stay correct as time passes.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { downtimeOf } from "../devices/applications.ts";
import { type DeviceState, timedState } from "../devices/health/device_state.ts";
import { isSilent } from "../devices/health/health.ts";
import { USUAL_HOURS_SLACK_MS } from "../liveness/absences.ts";
import { outageTimes } from "../liveness/downtime.ts";
import { isIntermittent } from "../liveness/intermittent.ts";
import { extraSilenceMs } from "../liveness/liveness.ts";
import { Timeline } from "../rollout/timeline.ts";
import { LastClosures } from "./last_closures.ts";

/** A device that goes offline within this many ms of its enrollment has probably been packed for shipping. */
const PACKED_WITHIN_MS = 86_400_000;
/**
 * For how many ms after its enrollment a device may lack usual hours. It needs two weeks to show its weekends, and may
 * first spend one week in a parcel.
 */
const NEW_FOR_MS = 21 * 86_400_000;

export type DevicesByState = Readonly<Record<DeviceState, number>>;

export class StateCounts {
  devices = 0;
  online = 0;
  intermittentOnline = 0;
  /** How many devices have reported before and are not online now, whether or not that is expected. */
  offline = 0;
  /** For each device in the `down` state, the time at which its outage began. */
  readonly down = new Timeline();
  /**
   * When each offline device starts to count as silent, that is, unexpectedly offline. Leaves out devices that are on
   * hold or marked as intermittent.
   */
  readonly silences = new Timeline();
  /** How many of the devices in `silences` fell silent within a day of their enrollment. */
  packed = 0;
  /** How many of the devices in `silences` fell silent within three weeks of their enrollment. */
  newcomers = 0;
  /**
   * When each device that is routinely switched off, such as overnight, is due back. `silences` has these devices too.
   */
  readonly usualReturns = new Timeline();
  /** When the online devices were last off at their usual hours. Leaves out devices that are marked as intermittent. */
  readonly lastClosures = new LastClosures();
  /** When each offline device that is marked as intermittent (only sometimes connected) becomes overdue. */
  readonly intermittentReturns = new Timeline();
  /**
   * For each device in `silences`, how much later than its neighbours it can start to count as silent in an outage, in
   * ms. For example, a device on a metered link sends fewer heartbeats, so its silence is noticed later.
   */
  readonly silenceLags = new Timeline();
  /** For each online device with an outage, when that outage becomes urgent. */
  readonly #urgentFrom = new Timeline();
  /** For each device that is up after a repeated outage, when that outage stops being urgent. */
  readonly #urgentUntil = new Timeline();
  readonly #states = { up: 0, down: 0, silent: 0, excused: 0 };

  /** Adds a device to the counts if `by` is 1, or takes it out again if `by` is -1. */
  add(device: Device, by: 1 | -1): void {
    const { status } = device;
    const { excuse, fromMs, state } = timedState(device);
    this.devices += by;
    this.#states[state] += by;
    if (status?.liveness === "Online") this.#addOnline(device, by);
    if (status !== undefined && isSilent(status)) this.offline += by;
    if (fromMs === undefined || state === "down") return;
    if (excuse === "intermittent") return this.intermittentReturns.add(fromMs, by);
    this.silences.add(fromMs, by);
    // The time is negative for a device that was already silent when its resource was imported.
    const enrolledForMs = fromMs - Date.parse(device.metadata.creationTimestamp);
    if (enrolledForMs >= 0 && enrolledForMs <= PACKED_WITHIN_MS) this.packed += by;
    if (enrolledForMs >= 0 && enrolledForMs <= NEW_FOR_MS) this.newcomers += by;
    if (excuse === "usualHours") this.usualReturns.add(fromMs, by);
    // A site's devices are normally switched on one after another. If the site fails overnight, they therefore become
    // overdue at different times. Allow for that spread, so that their silence is still recognized as one outage.
    this.silenceLags.add(excuse === "usualHours" ? USUAL_HOURS_SLACK_MS : extraSilenceMs(status), by);
  }

  #addOnline({ metadata, status }: Device, by: 1 | -1): void {
    this.online += by;
    if (isIntermittent(metadata)) this.intermittentOnline += by;
    else if (status?.absences !== undefined) this.lastClosures.add(metadata.name, status, by);
    const outage = outageTimes(downtimeOf(status));
    if (outage === undefined) return;
    this.#urgentFrom.add(outage.urgentFromMs, by);
    if (outage.urgentUntilMs === Infinity) this.down.add(Date.parse(outage.since), by);
    else this.#urgentUntil.add(outage.urgentUntilMs, by);
  }

  /** The latest time at which a device's outage became urgent, or 0. */
  lastUrgentMs(nowMs: number): number {
    return this.#urgentFrom.largestBurst(Infinity, -Infinity, nowMs)?.lastMs ?? 0;
  }

  /** How many online devices have an urgent outage, including those that are {@link recovering}. */
  urgentlyDown(nowMs: number): number {
    return this.#urgentFrom.countUntil(nowMs) - this.#urgentUntil.countUntil(nowMs);
  }

  /** How many devices are up after a repeated outage, but have not been up for long enough to end it. */
  recovering(nowMs: number): number {
    return this.#urgentUntil.countFrom(nowMs + 1);
  }

  byState(nowMs: number): DevicesByState {
    const expected = this.offAsUsual(nowMs) + this.intermittentReturns.countFrom(nowMs + 1);
    const { down, excused, silent, up } = this.#states;
    return { up, down, silent: silent - expected, excused: excused + expected };
  }

  /** How many devices are routinely switched off at this time, such as overnight, and are not yet due back. */
  offAsUsual(nowMs: number): number {
    return this.usualReturns.countFrom(nowMs + 1);
  }

  /** How many devices have stopped reporting unexpectedly. Devices that have never reported do not count. */
  fallenSilent(nowMs: number): number {
    return this.silences.size - this.offAsUsual(nowMs) + this.intermittentReturns.countUntil(nowMs);
  }
}
