import { assert, assertEquals, assertFalse, assertGreater, assertStringIncludes } from "@std/assert";
import { BUCKETS, deploymentStatusKey } from "../../../contracts/buckets.ts";
import { readServerSettings } from "../../../fleet/access/server_settings.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { openFleet } from "../../../fleetctl/connection/open_fleet.ts";
import { resolveConnection } from "../../../fleetctl/connection/settings.ts";
import { setRestoreHold } from "../../../lib/bus/admin/restore_hold.ts";
import { DEFAULT_BOUNDS } from "../../../operator/config.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { asAdmin, fails, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { startOperator, STEADY_BOUNDS } from "../../../testing/operator/start_operator.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { eventuallyByCommand } from "../../../testing/servers/nats/nats_cluster.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** Runs a command on a terminal, and answers its question with no. */
async function declined(line: string) {
  return await runLine(await MemoryFleet.open(), line, {
    terminal: Object.assign(new MemoryTerminal(), { answer: false }),
    openFleet,
    resolveConnection: (flags) => resolveConnection(flags, () => undefined),
  });
}

Deno.test("resume previews and asks first, and no tick from before the restore runs", async () => {
  await using plane = await startControlPlane();
  await using stack = new AsyncDisposableStack();
  const world = await InProcessFleet.open({ connect: () => plane.connect("admin") });
  stack.defer(() => world.close());
  const nats = `${asAdmin(plane)} nats`;
  await world.store.create("Device", { name: "d1", labels: {}, spec: { groups: ["edge"] } });
  await world.release("stable");
  await world.deployment("web");
  const earlier = new EmbeddedStore(await world.bus.bucket(BUCKETS.resources), { nowMs: () => Date.now() - 3_600_000 });
  const spec = { schedule: { daily: { at: new Date().toISOString().slice(11, 16) } }, template: runSpec() };
  await earlier.create("TaskSchedule", { name: "nightly", labels: {}, spec });
  await succeeds(`${nats} backup ${plane.dir}/backup`);
  const { createdAt } = JSON.parse(await Deno.readTextFile(`${plane.dir}/backup/backup.json`));
  const restored = await succeeds(`${nats} restore ${plane.dir}/backup --replace`);
  for (const text of [`since ${createdAt}`, "enrolled since", "revoked", "administrators"]) {
    assertStringIncludes(restored, text);
  }

  const device = world.device("d1", { version: "9.0.0" });
  world.device("late");
  const deploymentId = (await world.store.get("FleetDeployment", "web"))?.metadata.uid ?? "";
  const status = { schema: 1, deviceId: "late", deploymentId, name: "web", phase: "ready", containers: [] };
  const report = bytesOf({ ...status, generation: 1, since: createdAt, updatedAt: createdAt });
  await (await world.bus.bucket(BUCKETS.deploymentStatus)).put(deploymentStatusKey("late", deploymentId), report);
  const newer = { ...status, deviceId: "d1", deploymentId: crypto.randomUUID(), name: "newer", generation: 1 };
  await (await world.bus.bucket(BUCKETS.deploymentStatus))
    .put(deploymentStatusKey("d1", newer.deploymentId), bytesOf({ ...newer, since: createdAt, updatedAt: createdAt }));
  await eventuallyByCommand("the devices' reports", async () => {
    const { err } = await fleetctl(`${nats} resume --dry-run`);
    assertStringIncludes(err, "downgrade the agent from 9.0.0 to 1.1.0 (release/stable) on 1 device (d1)");
    assertStringIncludes(err, "in no group, so their containers run unmanaged: 1 device (late)");
    assertStringIncludes(
      err,
      "deployment/newer is not in the backup, and may be removed unless you apply it: 1 device (d1)",
    );
    return true;
  });
  assertEquals((await declined(`${nats} resume`)).code, 1);
  assertEquals(await succeeds(`${nats} resume`), "The operators resume within seconds\n");

  await world.operator();
  await waitUntil("the downgrade", () => device.executed.length > 0);
  await waitUntil("the loss to be noticed", () => world.operators[0]?.state.fleet.lost.has("late"));
  assertEquals(await world.told("late"), { entries: [], count: null });
  const schedule = await world.until("TaskSchedule", "nightly", ({ status }) => status?.lastTick !== undefined);
  assertStringIncludes(schedule.status?.lastSkipped?.message ?? "", "before NATS was restored");
  assertEquals(await world.store.list("TaskRun"), []);
});

/** A fleet with two whole operators, which log in as the installer sets them up. */
async function runningFleet() {
  await using stack = new AsyncDisposableStack();
  const plane = stack.use(await startControlPlane());
  const world = stack.use(await InProcessFleet.open({ connect: () => plane.connect("admin") }));
  const bounds = { ...DEFAULT_BOUNDS, ...STEADY_BOUNDS, statusWriteIntervalMs: 20, foreignWriteSettleMs: 100 };
  const config = { bounds, fleetSize: 1_000, replicas: 1, groups: { source: "device-spec" } } as const;
  const operators = [1, 2].map(() => stack.use(startOperator({ config, connect: () => plane.connect("operator") })));
  const device = world.device("d1", { capabilities: ["https", "AptFullUpgradeV1"] });
  const workloads = world.workloads("d1");
  await world.until("Device", "d1", ({ status }) => status?.liveness === "Online");
  await world.groups("d1", ["edge"]);
  await world.deployment("web");
  await world.untilCounted("d1", ["web 1"]);
  await world.store.create("TaskRun", { name: "patch", labels: {}, spec: runSpec() });
  const intents = () => world.bus.space.keys(BUCKETS.systemUpgradeIntent);
  await waitUntil("the task's intent", async () => (await intents()).length === 1);
  const settings = await (await plane.connect("admin")).bucket(BUCKETS.settings);
  const marks = async () => (await readServerSettings(settings)).resumes;
  const owned = stack.move();
  const resume = `${asAdmin(plane)} nats resume`;
  const parts = { plane, world, operators, device, workloads, intents, marks, resume };
  return { ...parts, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

Deno.test("a resume on a healthy fleet needs a confirmation, changes no container and stops no task", async () => {
  await using fleet = await runningFleet();
  const { intents, marks, resume, workloads, world } = fleet;
  const before = await world.revision(BUCKETS.desiredState);
  await succeeds(`${resume} --dry-run`);
  assertStringIncludes(await succeeds(resume), "There is no restore hold");
  assertEquals((await declined(resume)).code, 1);
  assertEquals([await marks(), await world.revision(BUCKETS.desiredState)], [[], before]);
  for (const count of [1, 2]) {
    assertEquals(await succeeds(`${resume} --yes`), "The operators resume within seconds\n");
    assertEquals((await marks()).length, count);
    await world.untilTold("d1", ["web 1"]);
    await waitUntil("the task's intent", async () => (await intents()).length === 1);
  }
  await world.rest();
  assertEquals(workloads.history, ["+web"]);
  assertEquals((await world.store.get("TaskRun", "patch"))?.status?.phase, "Running");
});

Deno.test("after a snapshot, a resume stops the running tasks, and operators rewrite nothing from memory", async () => {
  await using fleet = await runningFleet();
  const { device, intents, operators, resume, world } = fleet;
  await device.publishInfo({ serverWentBack: true });
  // This device goes offline, and so never takes its report back.
  const gone = new ScriptedDevice(world.bus, "gone");
  await gone.publishInfo({ serverWentBack: true });
  await gone.heartbeat({ blocked: "disk: full; server-went-back: it has", blockedBy: ["disk", "server-went-back"] });
  await world.until("Device", "gone", ({ status }) => status?.blockedBy?.length === 2);
  const { err } = await fleetctl(`${resume} --dry-run`);
  assertStringIncludes(err, "stop task/patch, which devices may have run already");
  assertFalse(err.includes("continue task"), err);
  const { lastRevision } = await world.bus.space.extent(BUCKETS.desiredState);
  await succeeds(resume);
  for (const operator of operators) assert(operator.lines.some((line) => line.includes("pausing until")));
  await world.untilTold("d1", ["web 1"]);
  assertGreater((await world.bus.space.extent(BUCKETS.desiredState)).firstRevision, lastRevision);
  await world.until("TaskRun", "patch", ({ status }) => status?.phase === "Failed");
  assertEquals(await intents(), []);
  const { status } = await world.until("Device", "gone", ({ status }) => status?.blockedBy?.length === 1);
  assertEquals([status?.blocked, status?.blockedBy], ["disk: full", ["disk"]]);
});

Deno.test("a resume stops a tick that has started again, although no device reports the snapshot", async () => {
  await using fleet = await runningFleet();
  const { resume, world } = fleet;
  await world.store.delete("TaskRun", "patch");
  const earlier = new EmbeddedStore(await world.bus.bucket(BUCKETS.resources), { nowMs: () => Date.now() - 3_600_000 });
  const at = new Date(Date.now() - 60_000).toISOString().slice(11, 16);
  const spec = { schedule: { daily: { at } }, template: runSpec() };
  await earlier.create("TaskSchedule", { name: "nightly", labels: {}, spec });
  const schedule = await world.until("TaskSchedule", "nightly", ({ status }) => status?.lastRun !== undefined);
  const name = schedule.status?.lastRun?.name ?? "";
  await world.until("TaskRun", name, ({ status }) => status?.phase === "Running");
  assertStringIncludes((await fleetctl(`${resume} --yes`)).err, `stop task/${name}`);
  await world.until("TaskRun", name, ({ status }) => status?.phase === "Failed");
});

Deno.test("an interrupted resume shows in the status, frees no device, and can be repeated", async () => {
  await using fleet = await runningFleet();
  const { marks, operators, plane, resume, world } = fleet;
  await setRestoreHold((await plane.connect("admin")).core, "resuming", 1);
  for (const operator of operators) await operator.says("pausing until");
  await world.bus.space.clear(BUCKETS.desiredState);
  await fails(`${asAdmin(plane)} status`, 11, "'fleetctl nats resume' has not finished");
  assertEquals(await marks(), []);
  await succeeds(resume);
  await world.untilTold("d1", ["web 1"]);
  assertEquals((await marks()).length, 1);
});

Deno.test("a move and the mark of a resume leave each other alone", async () => {
  await using fleet = await runningFleet();
  const { marks, plane, resume } = fleet;
  const move = `${asAdmin(plane)} nats move`;
  await succeeds(`${resume} --yes`);
  assertEquals(await succeeds(move), "There is no move\n");
  await succeeds(`${move} --to ${plane.url}`);
  await succeeds(`${resume} --yes`);
  assertStringIncludes((await fleetctl(move)).out, `Move to ${plane.url}`);
  await succeeds(`${move} --cancel`);
  assertEquals([await succeeds(move), (await marks()).length], ["There is no move\n", 2]);
});
