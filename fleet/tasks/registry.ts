import { decodeBytes, object } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { shortText } from "../../contracts/core/formats.ts";
import { SYSTEM_ATTEMPT_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { TaskRunSpec } from "../../contracts/tasks/task_run.ts";
import { reboot } from "./reboot.ts";
import { systemUpgrade } from "./system_upgrade.ts";
import type { TaskWorkload } from "./workload.ts";

/** Every workload that a task can run. Add a new one here, and put its spec member and documents in `contracts/`. */
export const TASK_WORKLOADS: readonly TaskWorkload[] = [systemUpgrade, reboot];

/** The workload that a spec selects. The spec's decoder guarantees that there is one. */
export function workloadOf(spec: TaskRunSpec): TaskWorkload {
  const workload = TASK_WORKLOADS.find(({ specMember }) => spec[specMember] !== undefined);
  if (workload === undefined) throw new TypeError("The run's spec selects no registered workload");
  return workload;
}

const intentOperation = object({ operation: shortText });

/**
 * The workload that wrote an intent. An intent that cannot be read counts as a system upgrade, so that it is still
 * removed.
 */
export function workloadOfIntent(intent: Uint8Array): TaskWorkload {
  try {
    const { operation } = decodeBytes(intentOperation, intent, SYSTEM_ATTEMPT_MAX_BYTES);
    return TASK_WORKLOADS.find(({ capability }) => capability === operation) ?? systemUpgrade;
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return systemUpgrade;
  }
}
