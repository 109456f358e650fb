/**
 * Measures how long a device has been online since a change. Only time online can show whether the change takes the
 * device offline. So time offline does not count, such as a night when the device is off, or a wait for a manual
 * restart.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { absencesSince } from "./absences.ts";
import { isIntermittent } from "./intermittent.ts";
import { extraSilenceMs } from "./liveness.ts";
import { rebootDueMs } from "./ordered_reboot.ts";

/**
 * How long a device must be online after a change, in ms, before the change is no longer blamed if it goes silent. An
 * hour covers any startup. It is also shorter than a working day, so a morning's change is not blamed when the device
 * is switched off in the evening.
 */
export const SOON_AFTER_MS = 3_600_000;

/**
 * Returns the *probation* of a device that failed `lastedMs` after a change: how long it must now stay online, in ms.
 * A device that lasted 10 minutes must last 20. The margin is needed because a fault does not always take equally long
 * to strike.
 */
export function probationAfter(lastedMs: number): number {
  return 2 * Math.min(lastedMs, SOON_AFTER_MS);
}

/** The latest offline period of a device that went offline soon after a change, and has reconnected since. */
export interface Comeback {
  readonly leftAtMs: number;
  readonly backAtMs: number;
  /** When the device has been, or will have been, online for a total of one hour since the change. */
  readonly hourEndsMs: number;
  /** Until when the device must stay online to show that the change does not take it offline again. */
  readonly probationEndsMs: number;
}

/**
 * Finds when a device last reconnected after an offline period that a change might have caused.
 *
 * The change is suspected if the device goes offline in its first hour online with the change. After reconnecting, the
 * device must stay online for a while (its probation). If it goes offline during that time, the change is suspected
 * again.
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
    const wasOrdered = untilMs <= (rebootDueMs(status, fromMs) ?? -Infinity);
    if (!wasOrdered) lastedMs = Math.max(lastedMs, fromMs - backAtMs);
    // `lastedMs` is 0 if the device was already offline when the change was sent, or if a task rebooted it. The change
    // is then not the cause, so the device needs no probation.
    const probationMs = lastedMs === 0 ? 0 : probationAfter(lastedMs) + extraMs;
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
 * Whether `troubleAtMs`, the time at which a device went silent or otherwise failed, lies within the device's first
 * hour online after a change. Also true if that time lies before the change.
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
