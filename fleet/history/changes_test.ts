import { assertEquals } from "@std/assert";
import { deploymentChangeRecord } from "../../contracts/history.ts";
import { TASK_HISTORY_MAX_BYTES } from "../../contracts/limits.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { changeRecords, explainChanges, storedChange } from "./changes.ts";

/** The record of a change between two workloads of about this size each. */
function recordOf(bytes: number) {
  const podmanV0 = { containers: [{ name: "app", image: "localhost/app:1", command: ["x".repeat(bytes)] }] };
  const before = deployment({ name: "web", podmanV0 });
  const after = { ...before, metadata: { ...before.metadata, generation: 2 } };
  return changeRecords(before, after, 0).map((record) => storedChange("FleetDeployment", record));
}

Deno.test("a change of a large workload is recorded without the specs that do not fit, and never as a deletion", () => {
  const stored = [100, TASK_HISTORY_MAX_BYTES / 2, TASK_HISTORY_MAX_BYTES].flatMap(recordOf);
  assertEquals(
    stored.map((
      [key, record],
    ) => [key.split(".").at(-1), "previous" in record, "spec" in record, explainChanges([record])[0]?.action]),
    [["2", true, true, "changed"], ["2", false, true, "changed"], ["2", false, false, "changed"]],
  );
  assertEquals(deploymentChangeRecord(stored[2]?.[1], "").tooLarge, true);
});
