/**
 * Defines the kind of task that reboots devices. It reuses most of the system upgrade task.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { REBOOT_REQUEST, REBOOT_V1, type RebootAttempt, UNKNOWN_BOOT } from "../../contracts/updater/reboot.ts";
import { SYSTEM_UPGRADE_SCHEMA, type SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import { activeHolds, holdText } from "../devices/holds.ts";
import { systemUpgrade } from "./system_upgrade.ts";
import type { TaskWorkload } from "./workload.ts";

/**
 * The default deadline of a reboot task, in seconds. It allows for a slow boot. With a much longer deadline, a device
 * that gets the order late could reboot when nobody expects it any more.
 */
export const REBOOT_DEADLINE_S = 15 * 60;

export const reboot: TaskWorkload<SystemUpgradeStatus> = {
  ...systemUpgrade,
  specMember: "rebootV1",
  capability: REBOOT_V1,
  incapable: "CannotReboot",
  needsBootId: true,
  words: {
    summary: "reboot, unless the device has booted since the task was created",
    noun: "reboot",
    done: "rebooted",
    action: "reboot",
    incapable: "CannotReboot means that a device's agent or updater is too old, or that it lacks systemd",
  },

  attempt({ expiresAt, runCreatedAt, runId }, deviceId, bootId = UNKNOWN_BOOT): RebootAttempt {
    const ids = { attemptId: runId, runId, deviceId, bootId };
    return { schema: SYSTEM_UPGRADE_SCHEMA, ...ids, operation: REBOOT_V1, createdAt: runCreatedAt, expiresAt };
  },

  judge(status, key, isLate) {
    const result = systemUpgrade.judge(status, key, isLate);
    // Leave the duration out of the result, or the operator would count the reboot's duration as that of a system
    // upgrade.
    if (result.kind === "failed") return { kind: "failed", isLate, reason: result.reason, error: result.error };
    // There is no need to wait for a heartbeat after the reboot: the agent delivers one before it reports success.
    return result.kind !== "ignored" && status.phase === "succeeded" ? { kind: "succeeded", isLate } : result;
  },

  effects: ({ summary }) => ({ bootId: summary?.bootIdAfter }),
};

/**
 * Explains why a device would not reboot soon if it were told to now. The text follows "Cannot reboot NAME: ". Returns
 * undefined if nothing is in the way.
 */
export function rebootObstacle(device: Device, nowMs: number): string | undefined {
  const { spec, status } = device;
  if (spec.retired !== undefined) return "it is retired";
  if (status?.liveness !== "Online") return "it is offline";
  const [hold] = activeHolds(device, nowMs);
  if (hold !== undefined) return `it is on hold ${holdText(hold)}`;
  if (status.sharedIdSince !== undefined) return "two machines use its id, and both would get the order";
  if (status.quarantined) return "it is quarantined, and may come back without an agent";
  const { agentVersion, capabilities, updaterVersion } = status;
  if (capabilities === undefined) return "its agent cannot reach its updater";
  if (capabilities.includes(REBOOT_V1)) return undefined;
  if (capabilities.includes(REBOOT_REQUEST)) return `its agent ${agentVersion} is too old; release a newer one`;
  return `its updater ${updaterVersion} is too old, or does not run as root under systemd; run install.sh on the device`;
}
