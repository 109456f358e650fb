/**
 * A hold suspends changes to a device for a limited time. Retirement takes a device out of service permanently.
 *
 * Every hold has an end time, after which it is ignored. An expired hold can thus stay in the Device's spec, and
 * `fleet-operator` never has to edit a spec.
 *
 * Retiring a device sets a field instead of deleting the Device. A deleted Device would reappear when its agent next
 * reports, and group memberships stored in NATS would authorize it again.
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
  /** Whether the hold was set on the device itself. Such a hold can be ended early only on that device. */
  readonly isLocal: boolean;
}

interface Holdable {
  readonly spec: Device["spec"];
  readonly status?: { readonly localHold?: DeviceHold | undefined };
}

/**
 * Returns the device's unexpired holds, latest end first. Holds on a retired device are ignored, because they would
 * delay the removal of its containers.
 */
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
