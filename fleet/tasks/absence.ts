/**
 * Why a run cannot expect an answer from one of its targets.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import { whyLeftAlone } from "../devices/holds.ts";

export type Absence = "offline" | "on hold" | "retired" | "deleted";

/** Undefined if the device is there to do its work. */
export function absenceOf(device: Device | null | undefined, nowMs: number): Absence | undefined {
  if (!device) return "deleted";
  const leftAlone = whyLeftAlone(device, nowMs);
  if (leftAlone === "Retired") return "retired";
  if (device.status?.liveness !== "Online") return "offline";
  return leftAlone && "on hold";
}
