/**
 * Reads the system upgrades of one device: what it was told, what it says, and the names of the runs.
 *
 * @module
 */
import { BUCKETS, splitSystemUpgradeKey, systemUpgradeFilter } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { SYSTEM_ATTEMPT_MAX_BYTES, SYSTEM_STATUS_MAX_BYTES } from "../../contracts/limits.ts";
import { systemUpgradeAttempt, systemUpgradeStatus } from "../../contracts/system_upgrade.ts";
import type { SystemUpgradeOnDevice } from "../../fleet/fleet_access.ts";
import { loadManifest } from "../../fleet/tasks/plan.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { readReported } from "./read_reported.ts";

/**
 * Reads them, the latest first.
 *
 * @param bus The connection
 * @param deviceId The device
 * @throws {FleetError} as the buckets do
 */
export async function readSystemUpgrades(
  bus: Pick<Bus, "bucket">,
  deviceId: string,
): Promise<SystemUpgradeOnDevice[]> {
  const filter = systemUpgradeFilter(deviceId);
  const intents = await snapshotMap(await bus.bucket(BUCKETS.systemUpgradeIntent), filter);
  const statuses = await snapshotMap(await bus.bucket(BUCKETS.systemUpgradeStatus), filter);
  const plans = await bus.bucket(BUCKETS.taskPlan);
  const keys = [...new Set([...intents.keys(), ...statuses.keys()])];
  const found = await Promise.all(keys.map(async (key): Promise<SystemUpgradeOnDevice> => {
    const runId = splitSystemUpgradeKey(key)?.runId ?? key;
    const runName = await nameOf(plans, runId);
    return {
      runId,
      ...(runName === undefined ? {} : { runName }),
      intent: readReported(intents.get(key), systemUpgradeAttempt, SYSTEM_ATTEMPT_MAX_BYTES),
      status: readReported(statuses.get(key), systemUpgradeStatus, SYSTEM_STATUS_MAX_BYTES),
    };
  }));
  return found.sort((a, b) => beganMs(b) - beganMs(a) || (a.runId < b.runId ? -1 : 1));
}

/** By the plan, which outlives the resource of the run. */
async function nameOf(plans: KvBucket, runId: string): Promise<string | undefined> {
  try {
    return (await loadManifest(plans, runId))?.name;
  } catch (error) {
    if (isFleetError(error, "E_TASK_PLAN_LOST")) return undefined;
    throw error;
  }
}

function beganMs({ status }: SystemUpgradeOnDevice): number {
  if (status.kind === "value") return Date.parse(status.value.startedAt);
  return status.kind === "unreadable" ? status.receivedAtMs : Number.MAX_SAFE_INTEGER;
}
