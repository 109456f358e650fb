import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { TaskRunSpec, TaskRunStatus } from "../../../contracts/tasks/task_run.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { targetsOfRun } from "../../../fleet/tasks/device_list.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { FIRST_HEARTBEAT, type SystemOutcome, systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** A run, how it ends, and who is then in which list. */
interface Story {
  readonly name: string;
  /** What devices do, by their ids; those that begin with `c` are canaries. */
  readonly devices: Readonly<Record<string, SystemOutcome>>;
  readonly spec?: Partial<TaskRunSpec>;
  readonly agoMs?: number;
  /** A device that loses its groups once the canaries are released. */
  readonly revoked?: string;
  readonly end: Partial<TaskRunStatus>;
  /** Devices that succeed after the end, once they have accepted their attempt. */
  readonly late?: readonly string[];
  readonly lists: Partial<Record<string, string>>;
}

const STORIES: readonly Story[] = [
  {
    name: "every device succeeds",
    devices: { c1: "succeeded", d1: "succeeded" },
    end: { phase: "Complete" },
    lists: { succeeded: "c1,d1", late: "", released: "c1,d1" },
  },
  {
    name: "a canary fails: one was withdrawn, one is late before the deadline, one was never released",
    devices: { c1: "failed", c2: "ignored", c3: "hang", d1: "succeeded" },
    end: { reason: "CanaryFailed" },
    late: ["c3"],
    lists: { released: "c1,c2,c3", withdrawn: "c2", late: "c3", failed: "c1", waiting: "d1" },
  },
  {
    name: "a device fails",
    devices: { d1: "failed", d2: "succeeded" },
    end: { reason: "DevicesFailed" },
    lists: { failed: "d1", succeeded: "d2", late: "" },
  },
  {
    name: "the deadline comes",
    devices: { d1: "succeeded", d2: "hang", d3: "silent", d4: "ignored" },
    spec: { deadlineSeconds: 60 },
    agoMs: 40_000,
    end: { reason: "DeadlineExceeded" },
    late: ["d2"],
    lists: { succeeded: "d1", failed: "d2,d3,d4", late: "d2", running: "d3", withdrawn: "d4" },
  },
  {
    name: "a canary is late",
    devices: { c1: "succeeded", c2: "ignored", d1: "succeeded" },
    spec: { deadlineSeconds: 60 },
    agoMs: 40_000,
    end: { reason: "CanaryTimedOut" },
    lists: { released: "c1,c2", failed: "c2", waiting: "d1" },
  },
  {
    name: "a device is revoked",
    devices: { c1: "succeeded", d1: "succeeded" },
    revoked: "d1",
    end: { reason: "TargetRevoked" },
    lists: { released: "c1", succeeded: "c1", waiting: "d1", failed: "" },
  },
];

const ENDS: ReadonlySet<string> = new Set(["succeeded", "failed"]);
const DONE = Promise.resolve();

/** Runs a story to its end, with a list for each count. */
async function tell(tasks: FleetTasks, { agoMs, devices, end, late = [], revoked, spec }: Story): Promise<string> {
  const { world } = tasks;
  const gate = Promise.withResolvers<void>();
  for (const [id, outcome] of Object.entries(devices)) {
    // No device finishes until all expected devices have been released.
    const script = { outcome: () => outcome, gate: (phase: string) => ENDS.has(phase) ? gate.promise : DONE };
    await tasks.devices([id], script, id.startsWith("c") ? 1 : 0);
  }
  const { metadata: { uid } } = await tasks.create("upgrade", spec, agoMs);
  const canaries = Object.keys(devices).filter((id) => id.startsWith("c")).length;
  await tasks.until("upgrade", { phase: "Running", released: canaries || Object.keys(devices).length });
  if (revoked !== undefined) await world.groups(revoked, ["core"]);
  const statuses = await world.bus.bucket(BUCKETS.systemUpgradeStatus);
  for (const id of late) await waitUntil(`${id} to accept`, async () => await statuses.get(`${id}.${uid}`) !== null);
  gate.resolve();
  await tasks.until("upgrade", end, 40_000);
  for (const deviceId of late) {
    const attempt = { attemptId: uid, runId: uid, deviceId };
    await tasks.systems.get(deviceId)?.publish(systemStatus(attempt, "succeeded", { firstHeartbeat: FIRST_HEARTBEAT }));
  }
  const unended = Object.keys(devices).filter((id) => devices[id] === "silent" || devices[id] === "hang");
  await tasks.untilIntents(uid, unended.filter((id) => !late.includes(id)));
  return uid;
}

for (const story of STORIES) {
  testOnNats(`task devices lists who is behind each count: ${story.name}`, async (world) => {
    const tasks = new FleetTasks(world);
    try {
      await world.operator();
      const uid = await tell(tasks, story);
      const run = await world.store.get("TaskRun", "upgrade");
      const { found, plan } = await busFleet(world.bus, world.store, Date.now).task(uid);
      assert(run?.status !== undefined && plan !== null);
      const list = (phase: string) => targetsOfRun(run, plan, found, phase).map(({ deviceId }) => deviceId);
      for (const count of ["targets", "canaries", "released", "succeeded", "failed"] as const) {
        assertEquals(list(count).length, run.status[count], `${count}: ${list(count)}`);
      }
      for (const [phase, wanted] of Object.entries(story.lists)) {
        assertEquals(list(phase as string).sort().join(), wanted, phase);
      }
    } finally {
      await tasks.close();
    }
  });
}
