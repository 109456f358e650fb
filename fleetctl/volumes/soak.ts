/**
 * Finds out whether a device is in its soak of a deployment: the time for which it must run a change. An export must
 * wait for that, because the time for which it stops the containers would count as time in which they ran well.
 *
 * @module
 */
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { deploymentChange } from "../../fleet/deployments/staged_deployment.ts";
import { whyLeftAlone } from "../../fleet/devices/holds.ts";
import { type FleetAccess, reportedValue } from "../../fleet/ports/fleet_access.ts";
import { overdueAfterMs } from "../../fleet/rollout/attempt.ts";
import { soakMsOf } from "../../fleet/rollout/change.ts";

interface SoakFacts {
  /** The rollouts of the deployment's containers, and of its secrets and labels. */
  readonly records: readonly Pick<RolloutRecord, "cohorts" | "members">[];
  readonly soakMs: number;
  readonly nowMs: number;
}

/**
 * Returns how long a device's soak still lasts, in ms, or 0 if it is in none.
 *
 * The time decides, because a record keeps a soak that has passed or failed for as long as the rollout waits. A soak that
 * has not begun is not in the record, but the device refuses an export just after a change.
 */
export function soakLeftMs(deviceId: string, { nowMs, records, soakMs }: SoakFacts): number {
  const soaking = records.flatMap((
    { cohorts = [], members },
  ) => [...members, ...cohorts.flatMap(({ soaks }) => soaks)]);
  const leftMs = soaking.map(({ id, soak }) => {
    if (id !== deviceId || soak === undefined) return 0;
    const soakedUntilMs = soak.pausedAt === undefined ? nowMs : Date.parse(soak.pausedAt);
    return Date.parse(soak.since) + soakMs - soakedUntilMs;
  });
  return Math.max(0, ...leftMs);
}

/** Reads how long a device's soak of a deployment still lasts, in ms. A held or retired device is in no soak. */
export async function readSoakLeftMs(device: Device, deployment: FleetDeployment, fleet: FleetAccess): Promise<number> {
  if (whyLeftAlone(device, fleet.nowMs()) !== undefined) return 0;
  const { name } = deployment.metadata;
  const reported = await Promise.all([fleet.rolloutRecord("FleetDeployment", name), fleet.valuesRecord(name)]);
  const records = reported.flatMap((record) => reportedValue(record) ?? []);
  const soakMs = soakMsOf({ change: deploymentChange(deployment), overdueMs: overdueAfterMs(HEARTBEAT_INTERVAL_MS) });
  return soakLeftMs(device.metadata.name, { nowMs: fleet.nowMs(), records, soakMs });
}
