import { assertEquals } from "@std/assert";
import type { TaskRunStatus } from "../../contracts/tasks/task_run.ts";
import type { SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import { planDocuments } from "./plan.ts";
import { taskRun } from "../../testing/samples/task_samples.ts";
import { targetsOfRun, taskDeviceColumns } from "./device_list.ts";

const AT = "2026-06-01T00:00:00.000Z";
const ONGOING: SystemUpgradeStatus = {
  ...{ schema: 1, attemptId: "a", runId: "a", deviceId: "d1" },
  ...{ phase: "rebooting", startedAt: AT, updatedAt: AT, transitions: [] },
};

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

Deno.test("a task's device shows its error, or else what it waits for and why it had no trial", () => {
  const column = taskDeviceColumns([], 0).find(({ title }) => title === "DETAIL");
  const shown = (change: Partial<SystemUpgradeStatus>) => {
    const status = { kind: "value", value: { ...ONGOING, ...change }, receivedAtMs: 0 } as const;
    return column?.cell({
      deviceId: "d1",
      isCanary: false,
      state: "running",
      hasIntent: true,
      hadIntent: true,
      status,
    });
  };
  const [detail, summary] = ["the upgraded packages are on trial", { bootRisk: "no fallback" }];
  assertEquals(shown({}), undefined);
  assertEquals(shown({ detail }), detail);
  assertEquals(shown({ detail, summary }), `${detail}; boot risk: no fallback`);
  assertEquals(shown({ detail, error: "undone" }), "undone");
  const noTrial = "the upgrade had no trial (BootPartitionChanged: kernel8.img has changed)";
  assertEquals(shown({ phase: "succeeded", completedAt: AT, detail: noTrial, summary }), noTrial);
});
