import { assertEquals, assertThrows } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { taskRunSpec, taskScheduleSpec } from "./library_tasks.ts";

pure("the library decodes a system upgrade, and never returns a reboot in its place", () => {
  const { systemUpgradeV1: _, ...placement } = runSpec();
  const reboot = { ...placement, rebootV1: {} };
  assertEquals<unknown>(taskRunSpec(runSpec(), ""), runSpec());
  assertThrows(() => taskRunSpec(reboot, ""), Error, "systemUpgradeV1: is missing");
  const schedule = { schedule: { cron: "0 3 * * *" }, template: reboot };
  assertThrows(() => taskScheduleSpec(schedule, ""), Error, "template.systemUpgradeV1: is missing");
});
