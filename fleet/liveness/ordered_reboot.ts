/**
 * Tells a reboot that a task has ordered from any other absence of a device.
 *
 * @module
 */
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { absencesSince } from "./absences.ts";

/**
 * A device that stays `rebooting` for longer than this is overdue, in ms. This leaves ten minutes for the containers'
 * long stops, and as many for the rest, such as a file system check.
 */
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
  const absencesMs = absencesSince(status, orderedMs).map(({ fromMs }) => fromMs);
  // A quick reboot leaves no absence, but a system upgrade reports its result only after its reboot.
  const resultMs = Date.parse(status.systemChangedAt ?? "");
  const hasRebooted = [...absencesMs, resultMs].some((atMs) => orderedMs <= atMs && atMs < leftAtMs);
  return hasRebooted ? undefined : dueMs;
}
