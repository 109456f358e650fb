import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS, deploymentStatusKey } from "../../../contracts/buckets.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { openFleet } from "../../../fleetctl/connection/open_fleet.ts";
import { resolveConnection } from "../../../fleetctl/connection/settings.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { asAdmin, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { eventuallyByCommand } from "../../../testing/servers/nats/nats_cluster.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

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
  await eventuallyByCommand("the devices' reports", async () => {
    const { err } = await fleetctl(`${nats} resume --dry-run`);
    assertStringIncludes(err, "downgrade the agent from 9.0.0 to 1.1.0 (release/stable) on 1 device (d1)");
    assertStringIncludes(err, "in no group, so their containers run unmanaged: 1 device (late)");
    return true;
  });
  const declined = await runLine(await MemoryFleet.open(), `${nats} resume`, {
    terminal: Object.assign(new MemoryTerminal(), { answer: false }),
    openFleet,
    resolveConnection: (flags) => resolveConnection(flags, () => undefined),
  });
  assertEquals(declined.code, 1);
  assertEquals(await succeeds(`${nats} resume`), "The operators resume within seconds\n");

  await world.operator();
  await waitUntil("the downgrade", () => device.executed.length > 0);
  await waitUntil("the loss to be noticed", () => world.operators[0]?.state.fleet.lost.has("late"));
  assertEquals(await world.told("late"), { entries: [], count: null });
  const schedule = await world.until("TaskSchedule", "nightly", ({ status }) => status?.lastTick !== undefined);
  assertStringIncludes(schedule.status?.lastSkipped?.message ?? "", "before NATS was restored");
  assertEquals(await world.store.list("TaskRun"), []);
});
