import { assertEquals } from "@std/assert";
import { runId, systemFailed, systemSucceeded } from "../../tests/golden/task_documents.ts";
import { taskTargetState } from "./task_target_state.ts";

Deno.test({
  name: "taskTargetState(): every state of a target",
  permissions: "none",
  fn() {
    const { firstHeartbeat: _, ...silent } = systemSucceeded;
    const other = { ...systemFailed, attemptId: "7d2f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4e" };
    const cases = [
      ["never", null, 0, "waiting"],
      ["gone", null, 0, "withdrawn"],
      ["gone", other, 0, "withdrawn"],
      ["stands", null, 0, "unanswered"],
      ["stands", other, 0, "unanswered"],
      ["stands", { ...systemFailed, phase: "upgrading" }, 0, "running"],
      ["stands", silent, 0, "running"],
      ["gone", systemSucceeded, 9, "succeeded"],
      ["gone", systemFailed, 9, "failed"],
      ["gone", systemSucceeded, 10, "late"],
      ["gone", systemFailed, 11, "late"],
    ] as const;
    for (const [intent, value, receivedAtMs, wanted] of cases) {
      const status = value === null ? null : { value, receivedAtMs };
      const known = { hasIntent: intent === "stands", wasReleased: intent !== "never" };
      const facts = { deviceId: "device-1", runId, ...known, status };
      assertEquals(taskTargetState(facts, 10), wanted, JSON.stringify(facts));
    }
  },
});
