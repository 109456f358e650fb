/**
 * How long a device has been online with a change. Only that time shows whether the change takes the device offline, so
 * neither a night nor the wait for somebody to restart the device counts.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { absencesSince } from "./absences.ts";
import { isIntermittent } from "./intermittent.ts";
import { extraSilenceMs } from "./liveness.ts";

/**
 * A change is blamed if a device goes silent within this many ms of installing it. An hour is longer than any startup,
 * but shorter than a working day.
 */
export const SOON_AFTER_MS = 3_600_000;

/**
 * A device that went offline N minutes after a change must, once back, stay online for this factor times N minutes to
 * show that the change is safe. The margin is needed because a fault does not always take equally long to strike.
 */
const PROBATION_FACTOR = 2;

/** The latest return of a device that went offline soon after a change. */
export interface Comeback {
  readonly leftAtMs: number;
  readonly backAtMs: number;
  /** When the device will have been online with the change for one hour in total. This time may be in the past. */
  readonly hourEndsMs: number;
  /** Until when the device must stay online to show that the change does not take it offline again. */
  readonly probationEndsMs: number;
}

/**
 * Finds a device's latest return from an offline period that a change may have caused. That is a period that began in
 * the device's first hour online with the change, or soon after another such period (see {@link PROBATION_FACTOR}).
 *
 * @returns undefined if the device has not been offline, if its latest offline period is unrelated to the change, or if
 *   it is labelled as intermittent
 */
export function comebackAfter(
  changedAtMs: number | undefined,
  { metadata, status }: Pick<Device, "metadata" | "status">,
): Comeback | undefined {
  if (changedAtMs === undefined || status === undefined || isIntermittent(metadata)) return undefined;
  const extraMs = extraSilenceMs(status);
  let comeback: Comeback | undefined;
  let lastedMs = 0;
  for (const { fromMs, untilMs } of absencesSince(status, changedAtMs)) {
    const { backAtMs = changedAtMs, hourEndsMs = changedAtMs + SOON_AFTER_MS, probationEndsMs = 0 } = comeback ?? {};
    if (fromMs > Math.max(hourEndsMs + extraMs, probationEndsMs)) return undefined;
    lastedMs = Math.max(lastedMs, fromMs - backAtMs);
    // If the device was already offline when the change was sent, the change is not the cause, so the device need not
    // stay online for a probation period.
    const probationMs = lastedMs === 0 ? 0 : PROBATION_FACTOR * Math.min(lastedMs, SOON_AFTER_MS) + extraMs;
    comeback = {
      leftAtMs: fromMs,
      backAtMs: untilMs,
      hourEndsMs: hourEndsMs + untilMs - Math.max(fromMs, changedAtMs),
      probationEndsMs: untilMs + probationMs,
    };
  }
  return comeback;
}

/**
 * Whether the device had been online for at most an hour since a change when its trouble began. Also true if the
 * trouble began before the change.
 */
export function isSoonAfter(
  changedAtMs: number,
  troubleAtMs: number,
  { metadata, status }: Pick<Device, "metadata" | "status">,
): boolean {
  const absences = status === undefined || isIntermittent(metadata) ? [] : absencesSince(status, changedAtMs);
  let onlineMs = troubleAtMs - changedAtMs;
  for (const { fromMs, untilMs } of absences) {
    if (fromMs < troubleAtMs) onlineMs -= Math.min(untilMs, troubleAtMs) - Math.max(fromMs, changedAtMs);
  }
  return onlineMs <= SOON_AFTER_MS + extraSilenceMs(status);
}
