import { assertEquals } from "@std/assert";
import type { TaskRunStatus } from "../../contracts/tasks/task_run.ts";
import { planDocuments } from "./plan.ts";
import { taskRun } from "../../testing/samples/task_samples.ts";
import { targetsOfRun } from "./device_list.ts";

Deno.test("targetsOfRun() falls back on the released count once the intents have expired", () => {
  const statesOf = (released: number) => {
    const counts = { targets: 3, canaries: 1, released, succeeded: 0, failed: released, incapable: 0 };
    const status: TaskRunStatus = { phase: "Failed", reason: "DeadlineExceeded", ...counts };
    const run = taskRun({ status });
    const targets = { canaries: ["c1"], others: ["d1", "d2"], incapable: 0 };
    const nonce = "8e3f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4d";
    const { manifest } = planDocuments({ run, nonce, targets, createdAtMs: 0, expiresAtMs: 1 });
    const found = targetsOfRun(run, { manifest, ...targets }, new Map(), "targets");
    return found.map(({ state }) => state);
  };
  assertEquals(statesOf(0), ["waiting", "waiting", "waiting"]);
  assertEquals(statesOf(1), ["withdrawn", "waiting", "waiting"]);
  assertEquals(statesOf(3), ["withdrawn", "withdrawn", "withdrawn"]);
});
