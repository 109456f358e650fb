/**
 * Finds the devices that a past change has left offline or crashing. Undoing, retrying, replacing or deleting the
 * change clears the rollout's own warning, but does not bring those devices back.
 *
 * @module
 */
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import { hasDeviceHoldCondition, isSilent } from "../devices/health/health.ts";
import { isIntermittent } from "../liveness/intermittent.ts";
import type { StagedKind } from "../ports/resource_store.ts";
import { SILENCE_URGENT_FOR_MS } from "./outages.ts";

/** A rollout that was held because devices went offline or kept crashing. */
export interface HarmfulRollout {
  readonly kind: StagedKind;
  readonly record: RolloutHistoryRecord;
}

/**
 * Returns the devices that have not recovered from a rollout that has ended. After {@link SILENCE_URGENT_FOR_MS} there
 * are none, because the devices then count as ordinary device problems.
 */
export function unrecoveredDevices(
  { died, end, version }: RolloutHistoryRecord,
  deviceOf: (id: string) => Device | null | undefined,
  nowMs: number,
): Device[] {
  if (died === undefined || end === undefined || nowMs - Date.parse(died.at) > SILENCE_URGENT_FOR_MS) return [];
  const devices = died.devices.flatMap((id) => deviceOf(id) ?? []);
  return devices.filter((device) => isUnrecovered(device, version, Date.parse(died.at)));
}

/**
 * Whether an unrecovered device counts towards an urgent alert. Intermittent devices are often offline anyway, so they
 * count only if their agent keeps crashing.
 */
export function countsAsUrgent({ metadata, status }: Device): boolean {
  return !isIntermittent(metadata) || status?.restartingSince !== undefined;
}

function isUnrecovered(device: Device, version: string, diedByMs: number): boolean {
  if (device.status === undefined || device.spec.retired !== undefined || hasDeviceHoldCondition(device)) return false;
  const { status, status: { agentVersion, livenessSince, restartingSince, upgrade } } = device;
  if (agentVersion === version && restartingSince !== undefined) return true;
  // Find when the device went offline. If it did so during an upgrade, use the time of its last upgrade report.
  // `livenessSince` would give too late a time, because it is reset when the device is later marked `Lost`.
  const since = upgrade === undefined || isTerminalPhase(upgrade.phase) ? livenessSince : upgrade.updatedAt;
  return isSilent(status) && Date.parse(since) <= diedByMs;
}
