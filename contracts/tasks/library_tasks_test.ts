import { assertEquals, assertThrows } from "@std/assert";
import { pure } from "../../testing/pure.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { anyTaskRunSpec, anyTaskScheduleSpec, taskRunSpec, taskScheduleSpec } from "./library_tasks.ts";

pure("the library decodes a system upgrade, and never returns a reboot in its place", () => {
  const { systemUpgradeV1: _, ...placement } = runSpec();
  const reboot = { ...placement, rebootV1: {} };
  assertEquals<unknown>(taskRunSpec(runSpec(), ""), runSpec());
  assertThrows(() => taskRunSpec(reboot, ""), Error, "systemUpgradeV1: is missing");
  const schedule = { schedule: { cron: "0 3 * * *" }, template: reboot };
  assertThrows(() => taskScheduleSpec(schedule, ""), Error, "template.systemUpgradeV1: is missing");
});

pure("the library's decoders for any task return a system upgrade and a reboot whole", () => {
  const { systemUpgradeV1: _, ...placement } = runSpec();
  for (const template of [runSpec(), { ...placement, rebootV1: {} }]) {
    const schedule = { schedule: { cron: "0 3 * * *" }, template };
    assertEquals(anyTaskRunSpec(template, ""), template);
    assertEquals(anyTaskScheduleSpec(schedule, ""), schedule);
  }
});
