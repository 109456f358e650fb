/**
 * Reads what stands in the buckets of a run: its frozen plan, its intents, and what devices say.
 *
 * @module
 */
import { BUCKETS, runFilter, splitSystemUpgradeKey } from "../../contracts/buckets.ts";
import { errorText, isFleetError } from "../../contracts/errors.ts";
import { SYSTEM_STATUS_MAX_BYTES } from "../../contracts/limits.ts";
import { systemUpgradeStatus } from "../../contracts/system_upgrade.ts";
import type { TaskOnDevices, TaskTargetDocuments } from "../../fleet/fleet_access.ts";
import { loadLeftOut, loadPlan, type TaskPlan } from "../../fleet/tasks/plan.ts";
import type { LeftOutDevice } from "../../fleet/tasks/targets.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { readIntents } from "./read_intents.ts";
import { readReported } from "./read_reported.ts";

/**
 * Reads a run.
 *
 * @param bus The connection
 * @param runId UID of the run
 * @throws {FleetError} as the buckets do
 */
export async function readTask(bus: Pick<Bus, "bucket">, runId: string): Promise<TaskOnDevices> {
  const plans = await bus.bucket(BUCKETS.taskPlan);
  let plan: TaskPlan | null = null;
  let leftOut: readonly LeftOutDevice[] | null = null;
  let problem: string | undefined;
  try {
    plan = await loadPlan(plans, runId);
    leftOut = await loadLeftOut(plans, runId, plan?.manifest ?? null);
  } catch (error) {
    if (!isFleetError(error, "E_TASK_PLAN_LOST")) throw error;
    problem = errorText(error);
  }
  // Before the statuses: an intent is removed only after its device has said how it ended.
  const intents = await readIntents(await bus.bucket(BUCKETS.systemUpgradeIntent), runId);
  const statuses = await snapshotMap(await bus.bucket(BUCKETS.systemUpgradeStatus), runFilter(runId));
  const found = new Map<string, TaskTargetDocuments>();
  for (const key of new Set([...intents.keys(), ...statuses.keys()])) {
    const deviceId = splitSystemUpgradeKey(key)?.deviceId;
    if (deviceId === undefined) continue;
    found.set(deviceId, {
      hasIntent: intents.get(key) === "stands",
      hadIntent: intents.get(key) === "removed",
      status: readReported(statuses.get(key), systemUpgradeStatus, SYSTEM_STATUS_MAX_BYTES),
    });
  }
  return { plan, leftOut, found, ...(problem === undefined ? {} : { problem }) };
}
