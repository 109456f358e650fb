/**
 * Classifies each device into one of four states, which are used to detect outages. Rollouts and tasks play no part in
 * the classification.
 *
 * | State | The device is |
 * |---|---|
 * | `up` | online, and its deployments are healthy or it has none |
 * | `down` | online, and a deployment does not run, even if the device is on hold |
 * | `silent` | offline without an excuse, or has never reported |
 * | `excused` | offline as expected, or in the first hour of installing its first deployment |
 *
 * @module
 */
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { usuallyBackByMs } from "../../liveness/absences.ts";
import { isIntermittent } from "../../liveness/intermittent.ts";
import { hasDeviceHoldCondition, isSilent } from "./health.ts";

export const DEVICE_STATES = ["up", "down", "silent", "excused"] as const;
export type DeviceState = (typeof DEVICE_STATES)[number];

/** How long an intermittent device may stay offline before it counts as silent, in ms. */
export const INTERMITTENT_EXCUSED_MS = 7 * 86_400_000;

/**
 * A device's state, with the time at which it takes effect. Neither depends on the current time, so they need to be
 * recomputed only when the device changes.
 */
export interface TimedState {
  readonly state: DeviceState;
  /** From when the device counts as down or silent. Absent if it has never reported. */
  readonly fromMs?: number;
  /** Why the device is expected to be offline. If set, the device counts as `excused` until `fromMs`. */
  readonly excuse?: "usualHours" | "intermittent";
}

export function timedState(device: Device): TimedState {
  const { metadata, status } = device;
  if (status?.liveness === "Online") {
    if (status.applications === undefined) return { state: "up" };
    const { reason, since } = status.applications;
    return reason === "Installing" ? { state: "excused" } : { state: "down", fromMs: Date.parse(since) };
  }
  if (hasDeviceHoldCondition(device)) return { state: "excused" };
  if (status === undefined || !isSilent(status)) return { state: "silent" };
  const offSinceMs = Date.parse(status.livenessSince);
  if (isIntermittent(metadata)) {
    return { state: "silent", fromMs: offSinceMs + INTERMITTENT_EXCUSED_MS, excuse: "intermittent" };
  }
  const backByMs = usuallyBackByMs(status);
  if (backByMs !== undefined) return { state: "silent", fromMs: backByMs, excuse: "usualHours" };
  return { state: "silent", fromMs: offSinceMs };
}

/** Returns whether a device is `up`, `down`, `silent` or `excused` at the time `nowMs`. */
export function deviceStateAt(device: Device, nowMs: number): DeviceState {
  const { excuse, fromMs = 0, state } = timedState(device);
  return excuse !== undefined && nowMs < fromMs ? "excused" : state;
}

/**
 * Returns the time from which an offline device counts as unexpectedly absent ("silent"). The time is in the future if
 * the absence is still normal, as for a device that is switched off every night.
 */
export function silentFromMs(device: Device): number | undefined {
  const { fromMs, state } = timedState(device);
  return state === "silent" ? fromMs : undefined;
}
