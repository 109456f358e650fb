/**
 * A device's most recent long offline periods. They show whether the device is online during a change window, and at
 * which hours it is usually switched off.
 *
 * @module
 */
import { ABSENCES_MAX, type DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { Opening } from "../../lib/window_times.ts";

/**
 * The shortest absence that is recorded, in ms. Short ones, such as reboots, would push nightly absences out of the
 * list.
 */
const ABSENCE_MIN_MS = 30 * 60_000;

const DAY_MS = 86_400_000;
/** Opening hours repeat from one day to the next, or from one week to the next. */
const PERIODS_MS = [DAY_MS, 7 * DAY_MS];
/** How far a device may stray from its usual hours, in ms: half an hour for the staff, and an hour for summer time. */
export const USUAL_HOURS_SLACK_MS = 90 * 60_000;

/**
 * The time by which a device should be back, if it is off at its *usual hours*: it also went offline at about this time
 * a day or a week ago. From that time on, the device is silent like any other.
 *
 * @returns undefined if the device is online, or has gone offline at an unusual time
 */
export function usuallyBackByMs(status: DeviceStatus | undefined): number | undefined {
  if (status?.absences === undefined || status.liveness === "Online") return undefined;
  const offSinceMs = Date.parse(status.livenessSince);
  const returnsMs = status.absences.flatMap(({ from, until }) =>
    PERIODS_MS.filter((periodMs) => Math.abs(Date.parse(from) + periodMs - offSinceMs) <= USUAL_HOURS_SLACK_MS)
      .map((periodMs) => Date.parse(until) + periodMs)
  );
  return returnsMs.length === 0 ? undefined : Math.max(...returnsMs) + USUAL_HOURS_SLACK_MS;
}

/** The list changes only when the device comes back, which rewrites its status anyway. */
export function withAbsences(previous: DeviceStatus | undefined, status: DeviceStatus): DeviceStatus {
  const absences = [...previous?.absences ?? []];
  if (previous !== undefined && previous.liveness !== "Online" && status.liveness === "Online") {
    const [from, until] = [previous.livenessSince, status.livenessSince];
    if (Date.parse(until) - Date.parse(from) >= ABSENCE_MIN_MS) absences.push({ from, until });
  }
  return absences.length === 0 ? status : { ...status, absences: absences.slice(-ABSENCES_MAX) };
}

export function wasAbsentDuring(status: DeviceStatus | undefined, { closesMs, opensMs }: Opening): boolean {
  if (status === undefined) return false;
  if (status.liveness !== "Online" && Date.parse(status.livenessSince) <= opensMs) return true;
  const { absences = [] } = status;
  return absences.some(({ from, until }) => Date.parse(from) <= opensMs && Date.parse(until) >= closesMs);
}
