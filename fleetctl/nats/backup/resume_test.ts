import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { SCHEDULE_UID_LABEL } from "../../../contracts/tasks/task_schedule.ts";
import { recordResume } from "../../../fleet/access/resume_record.ts";
import { INITIAL_STATUSES } from "../../../fleet/stores/kubernetes/objects.ts";
import { MemoryBroker } from "../../../testing/fakes/memory_bus.ts";
import { taskRun } from "../../../testing/samples/task_samples.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { readSnapshotSigns, type SnapshotEvidence, tasksToStop } from "./resume.ts";

Deno.test("running tasks stop after a snapshot, and scheduled ones also if no device can tell", () => {
  const run = (name: string, phase: "Running" | "Complete") =>
    taskRun({ name, status: { ...INITIAL_STATUSES.TaskRun, phase } });
  const tick = run("tick", "Running");
  const scheduled = { ...tick, metadata: { ...tick.metadata, labels: { [SCHEDULE_UID_LABEL]: "uid" } } };
  const runs = [run("manual", "Running"), scheduled, run("done", "Complete")];
  const stopped = (evidence: SnapshotEvidence) => tasksToStop(runs, evidence).map(({ metadata }) => metadata.name);
  assertEquals([stopped("reported"), stopped("unknown"), stopped("none")], [["manual", "tick"], ["tick"], []]);
});

Deno.test("the report of an offline device shows a snapshot only until the next resume", async () => {
  let nowMs = Date.parse("2027-01-01T00:00:00Z");
  const bus = new MemoryBroker(() => nowMs).connect();
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  const evidenceWith = async (...online: string[]) => {
    const heartbeatTimes = () => Promise.resolve({ found: new Map(online.map((id) => [id, { atMs: nowMs }])) });
    return (await readSnapshotSigns(bus, { heartbeatTimes, nowMs: () => nowMs })).evidence;
  };
  await new ScriptedDevice(bus, "idle").publishInfo();
  assertEquals([await evidenceWith(), await evidenceWith("idle")], ["unknown", "none"]);
  await new ScriptedDevice(bus, "changed").publishInfo({ serverWentBack: true });
  assertEquals(await evidenceWith("idle"), "reported");
  nowMs += 1_000;
  await recordResume(await bus.bucket(BUCKETS.taskHistory));
  assertEquals([await evidenceWith("idle"), await evidenceWith("changed")], ["none", "reported"]);
});
