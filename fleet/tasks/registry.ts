import type { TaskRunSpec } from "../../contracts/task_run.ts";
import { systemUpgrade } from "./system_upgrade.ts";
import type { TaskWorkload } from "./workload.ts";

/** A new workload is listed here. Its spec member, documents and buckets belong in `contracts/`. */
export const TASK_WORKLOADS: readonly TaskWorkload[] = [systemUpgrade];

/** The workload that a spec selects. The spec's decoder guarantees that there is one. */
export function workloadOf(spec: TaskRunSpec): TaskWorkload {
  const workload = TASK_WORKLOADS.find(({ specMember }) => specMember in spec);
  if (workload === undefined) throw new TypeError("The run's spec selects no registered workload");
  return workload;
}
