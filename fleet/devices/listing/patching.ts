/**
 * Shows how long ago a task last upgraded a device's operating system. A task that found nothing to install also counts
 * as an upgrade, unless the device has no apt source.
 *
 * @module
 */
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { type Column, toned } from "../../display/blocks.ts";
import { ageOf } from "../../display/format.ts";

/** The dashboard and the metrics can show the devices that have had no system upgrade for this many days. */
export const UNPATCHED_DAYS = [7, 30, 90] as const;
/** A device list highlights the age of a device's last system upgrade after this many days. */
const OVERDUE_AFTER_DAYS = 30;

/**
 * Whether a device has had no system upgrade since `sinceMs`. Includes a device that has never been upgraded, but not a
 * retired one, which no task reaches.
 */
export function isUnpatchedSince({ spec, status }: Device, sinceMs: number): boolean {
  return spec.retired === undefined && !(Date.parse(status?.systemUpgradedAt ?? "") >= sinceMs);
}

export function patchedColumn(nowMs: number): Column<Device> {
  return {
    title: "PATCHED",
    optional: 6,
    cell: (device) => {
      const at = device.status?.systemUpgradedAt;
      if (at === undefined) return toned("never", "faint");
      const kept = device.status?.keptPackages;
      if (kept !== undefined) return toned(`${ageOf(at, nowMs)}, ${kept} kept`, "busy");
      const isOverdue = isUnpatchedSince(device, nowMs - OVERDUE_AFTER_DAYS * 86_400_000);
      return toned(ageOf(at, nowMs), isOverdue ? "busy" : undefined);
    },
  };
}
