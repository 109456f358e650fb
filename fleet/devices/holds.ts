/**
 * Which devices are left alone: for a while by a hold, or for good by retirement.
 *
 * Every hold has an end, which programs compare with the clock. Nothing has to remove an expired hold, so the operator
 * never writes a spec.
 *
 * Retirement is a field, and not a deletion. A deleted device reappears when its agent reports, and a bucket of groups
 * would authorize it again.
 *
 * @module
 */
import type { DeviceHold } from "../../contracts/devices/device.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";

/**
 * The maximum time between two checks of whether a hold has ended, in ms. A single timer would not do, because it
 * cannot run for months and does not notice when the clock jumps.
 */
const HOLD_RECHECK_MAX_MS = 600_000;

export interface ActiveHold extends DeviceHold {
  /** Whether the hold was set on the device. Such a hold can be ended early only there. */
  readonly isLocal: boolean;
}

interface Holdable {
  readonly spec: Device["spec"];
  readonly status?: { readonly localHold?: DeviceHold | undefined };
}

/** The holds in force, the longest first. A retired device has none: a hold must not let it keep its containers. */
export function activeHolds({ spec, status }: Holdable, nowMs: number): ActiveHold[] {
  if (spec.retired !== undefined || (spec.hold ?? status?.localHold) === undefined) return [];
  return [spec.hold, status?.localHold]
    .flatMap((hold, index) => hold && Date.parse(hold.until) > nowMs ? [{ ...hold, isLocal: index === 1 }] : [])
    .sort((a, b) => Date.parse(b.until) - Date.parse(a.until));
}

export function isOnHold(device: Holdable | null | undefined, nowMs: number): boolean {
  return device ? activeHolds(device, nowMs).length > 0 : false;
}

export function whyLeftAlone(device: Holdable, nowMs: number): "OnHold" | "Retired" | undefined {
  if (device.spec.retired !== undefined) return "Retired";
  return isOnHold(device, nowMs) ? "OnHold" : undefined;
}

/** How long to wait before checking whether a hold has ended. */
export function holdWaitMs({ until }: DeviceHold, nowMs: number): number {
  return Math.min(Date.parse(until) - nowMs, HOLD_RECHECK_MAX_MS);
}

/** Describes a hold, such as `until 2026-01-31T12:00:00.000Z, set on the device: new disk` */
export function holdText({ isLocal, reason, until }: ActiveHold): string {
  return `until ${until}${isLocal ? ", set on the device" : ""}: ${reason}`;
}
