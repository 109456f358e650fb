import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import type { TaskSchedule } from "../../../contracts/tasks/task_schedule.ts";
import { recordResume } from "../../../fleet/access/resume_record.ts";
import { INITIAL_STATUSES } from "../../../fleet/stores/kubernetes/objects.ts";
import { MemoryBroker } from "../../../testing/fakes/memory_bus.ts";
import { runSpec, taskRun } from "../../../testing/samples/task_samples.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { readRewindReportTime, tasksToStop } from "./resume.ts";

Deno.test("running tasks stop after a snapshot, and a tick that started late also if no device can tell", () => {
  const run = (name: string, phase: "Running" | "Complete" = "Running") =>
    taskRun({ name, status: { ...INITIAL_STATUSES.TaskRun, phase } });
  const schedule = (name: string, lateMs: number): TaskSchedule => {
    const { apiVersion, metadata } = run(name);
    const dueAt = new Date(Date.parse(metadata.creationTimestamp) - lateMs).toISOString();
    const spec = { schedule: { daily: { at: "03:00" } }, template: runSpec() };
    const lastRun = { name, dueAt, manual: false, phase: "Running", expiresAt: dueAt } as const;
    return { apiVersion, kind: "TaskSchedule", metadata, spec, status: { lastRun } };
  };
  const runs = [run("manual"), run("punctual"), run("late"), run("done", "Complete")];
  const schedules = [schedule("punctual", 2_000), schedule("late", 60_000), schedule("done", 60_000)];
  const stopped = (isReported: boolean) => tasksToStop(runs, schedules, isReported).map((one) => one.metadata.name);
  assertEquals([stopped(true), stopped(false)], [["manual", "punctual", "late"], ["late"]]);
});

Deno.test("a device's report shows a snapshot only until the next resume", async () => {
  let nowMs = Date.parse("2027-01-01T00:00:00Z");
  const bus = new MemoryBroker(() => nowMs).connect();
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  await new ScriptedDevice(bus, "idle").publishInfo();
  assertEquals(await readRewindReportTime(bus), undefined);
  await new ScriptedDevice(bus, "changed").publishInfo({ serverWentBack: true });
  assertEquals(await readRewindReportTime(bus), "2027-01-01T00:00:00.000Z");
  nowMs += 1_000;
  await recordResume(await bus.bucket(BUCKETS.taskHistory));
  assertEquals(await readRewindReportTime(bus), undefined);
});
