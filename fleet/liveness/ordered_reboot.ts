/**
 * Tells a reboot that a task has ordered from any other absence of a device.
 *
 * @module
 */
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { absencesSince } from "./absences.ts";

/** A device that stays `rebooting` for longer than this is overdue, in ms. This leaves time for a file system check. */
export const REBOOT_OVERDUE_MS = 20 * 60_000;

/**
 * Returns when the last ordered reboot is overdue, if that reboot can explain the absence that began at `leftAtMs`. An
 * order explains only one absence, so a device that comes back and then goes offline again has no excuse.
 */
export function rebootDueMs(status: DeviceStatus | undefined, leftAtMs: number): number | undefined {
  if (status?.rebootOrderedAt === undefined) return undefined;
  const orderedMs = Date.parse(status.rebootOrderedAt);
  const dueMs = orderedMs + REBOOT_OVERDUE_MS;
  const isDuringReboot = orderedMs <= leftAtMs && leftAtMs < dueMs;
  if (!isDuringReboot) return undefined;
  const hasRebooted = absencesSince(status, orderedMs).some(({ fromMs }) => orderedMs <= fromMs && fromMs < leftAtMs);
  return hasRebooted ? undefined : dueMs;
}
