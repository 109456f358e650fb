/**
 * What planning a run on the largest fleet costs: time, and memory over idle in the operator's heap.
 *
 * @module
 */
import { measureOperator } from "./support/measure_operator.ts";

await measureOperator(new URL("./support/task_plan_run.ts", import.meta.url), [
  { figure: "task-plan-100k", unit: "ms", maxOurs: 1_000 },
  { figure: "task-plan-100k-memory-growth", unit: "MiB", maxOurs: 64 },
  { figure: "task-plan-100k-read-back", unit: "ms" },
]);
