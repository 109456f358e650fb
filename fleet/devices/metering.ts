/**
 * `spec.metered` asks a device's agent to save network traffic. This module records in the device's status whether the
 * agent does so, and formats that for display.
 *
 * @module
 */
import type { DeviceInfo } from "../../contracts/devices/device.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { type Cell, toned } from "../display/blocks.ts";

/**
 * Copies the agent's `metered` flag (whether it is saving traffic) into the device's status. False is recorded only if
 * the spec asks for metering, to show that the agent has not begun yet.
 */
export function withMetered(
  next: DeviceStatus,
  { device, info }: { readonly device: Device; readonly info: Pick<DeviceInfo, "metered"> | null },
): DeviceStatus {
  const { metered } = info ?? device.status ?? {};
  return metered !== undefined && (metered || device.spec.metered) ? { ...next, metered } : next;
}

/** Shows whether metering is requested and whether it is in effect. Undefined if neither is the case. */
export function meteringCell(device: Device): Cell | string | undefined {
  const [isAsked, isMetered] = [device.spec.metered === true, device.status?.metered === true];
  if (isAsked === isMetered) return isAsked ? "yes" : undefined;
  return toned(
    isAsked ? "requested; the device has not confirmed it yet" : "yes, until the device learns that it was unmetered",
    "busy",
  );
}
