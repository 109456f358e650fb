/**
 * What the release of a run to the largest fleet costs: time, memory over idle in the operator's heap, and for how long
 * other work of the operator has to wait.
 *
 * @module
 */
import { measureOperator } from "./support/measure_operator.ts";

await measureOperator(new URL("./support/task_release_run.ts", import.meta.url), [
  { figure: "task-release-100k", unit: "ms", maxOurs: 60_000 },
  // With the view of the fleet it stays within what the operator may take.
  { figure: "task-release-100k-memory-growth", unit: "MiB", maxOurs: 350 },
  { figure: "task-release-100k-longest-pause", unit: "ms", maxOurs: 500 },
]);
