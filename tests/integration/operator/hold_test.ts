import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { SpecMembers } from "../../../fleet/ports/resource_store.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { CAPABLE, FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import type { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const holdFor = (ms = 90 * 86_400_000) => ({ reason: "audit", until: new Date(Date.now() + ms).toISOString() });

function testHolds(name: string, body: (world: InProcessFleet, tasks: FleetTasks) => Promise<void>): void {
  testOnNats(`holds: ${name}`, async (world) => {
    const tasks = new FleetTasks(world);
    await world.operator();
    await body(world, tasks).finally(() => tasks.close());
  });
}

/** Changes a device's spec, and waits until the operator has seen it. */
async function change(world: InProcessFleet, id: string, members: SpecMembers<"Device">): Promise<void> {
  await waitUntil(`a change of ${id}`, async () => {
    const version = (await world.store.get("Device", id))?.metadata.resourceVersion ?? "";
    return (await world.store.changeSpec("Device", id, members, version)).ok;
  });
  await world.until("Device", id, ({ metadata, status }) => status?.observedGeneration === metadata.generation);
}

const untilState = (world: InProcessFleet, id: string, state: string) =>
  world.untilDevice(id, ({ desiredReason }) => desiredReason === state);

/** A device that has reported, but picks up no intents. */
async function passiveDevice(world: InProcessFleet, id: string): Promise<ScriptedDevice> {
  const device = new ScriptedDevice(world.bus, id, { capabilities: CAPABLE });
  await device.publishInfo();
  await device.heartbeat();
  await world.groups(id, ["edge"]);
  return device;
}

testHolds(
  "either kind of hold defers a release and a deployment without failures, until it ends",
  async (world, tasks) => {
    await tasks.devices(["free", "local", "remote"]);
    await change(world, "remote", { hold: holdFor() });
    await world.devices.get("local")?.publishInfo({ hold: holdFor() });
    await world.untilDevice("local", ({ conditions }) => conditions?.[0]?.reason === "OnDevice");
    await world.release("r");
    await world.deployment("web");
    await world.untilTold("free", ["web 1"]);
    await world.untilRelease("r", { targets: 3, current: 1, failed: 0, ineligible: 0 });
    for (const id of ["local", "remote"]) {
      await untilState(world, id, "OnHold");
      assertEquals([await world.intent(id), (await world.told(id)).entries], [null, []]);
    }
    await change(world, "remote", { hold: holdFor(500) });
    await world.devices.get("local")?.publishInfo();
    await world.untilRelease("r", { current: 3 });
    for (const id of ["local", "remote"]) await world.untilTold(id, ["web 1"]);
  },
);

testHolds("a waiting attempt is withdrawn, even if it was announced, and is not a failure", async (world) => {
  const device = await passiveDevice(world, "d1");
  await world.release("r");
  const withdrawn = () => waitUntil("the withdrawal", async () => await world.intent("d1") === null);
  await waitUntil("an attempt", () => world.intent("d1"));
  await change(world, "d1", { hold: holdFor() });
  await withdrawn();
  await change(world, "d1", { hold: undefined });
  const attempt = await waitUntil("another attempt", () => world.intent("d1"));
  await device.publishPhase(attempt, "preparing");
  await device.publishInfo({ hold: holdFor() });
  await device.heartbeat({ deferred: { attemptId: attempt.attemptId, reason: "OnHold", since: holdFor(0).until } });
  await withdrawn();
  const statuses = await world.bus.bucket(BUCKETS.upgradeStatus);
  const announced = JSON.parse(new TextDecoder().decode((await statuses.get("d1"))?.value));
  const ended = { ...announced, phase: "failed", reason: "Withdrawn", failureClass: "policy" };
  await statuses.put("d1", new TextEncoder().encode(JSON.stringify(ended)));
  const { status } = await world.untilDevice("d1", ({ upgrade }) => upgrade?.phase === "failed");
  assertEquals([status?.desiredReason, status?.failedIdentities], ["OnHold", []]);
  await device.publishInfo();
  assert((await waitUntil("a new attempt", () => world.intent("d1"))).attemptId !== attempt.attemptId);
});

testHolds("a new task leaves the device out, but does not start without any of its canaries", async (world, tasks) => {
  await tasks.devices(["c1", "c2", "d1"], {}, 2);
  await change(world, "c1", { hold: holdFor() });
  await tasks.create("first");
  await tasks.until("first", { phase: "Complete", targets: 2, canaries: 1, incapable: 1 });
  await change(world, "c2", { hold: holdFor() });
  await tasks.create("second");
  await tasks.until("second", { reason: "CanaryIncapable", released: 0 });
});

testHolds(
  "a running task skips the device until its hold ends, and withdraws an unaccepted intent",
  async (world, tasks) => {
    await tasks.devices(["d1", "d2"]);
    for (const id of ["c1", "offline"]) await passiveDevice(world, id);
    await world.groups("c1", ["edge"], { canary: "true" });
    const { metadata: { uid } } = await tasks.create("run");
    await tasks.untilIntents(uid, ["c1"]);
    await change(world, "d1", { hold: holdFor() });
    tasks.system("c1");
    await tasks.until("run", { released: 3, succeeded: 2 });
    await tasks.untilIntents(uid, ["offline"]);
    await change(world, "offline", { hold: holdFor() });
    await tasks.untilIntents(uid, []);
    assert(!tasks.written.some(({ deviceId }) => deviceId === "d1"));
    await change(world, "d1", { hold: holdFor(500) });
    await tasks.until("run", { phase: "Running", succeeded: 3, failed: 0 });
  },
);

testHolds("a retired device loses its release and containers despite a hold, until it is reinstated", async (world) => {
  const device = await passiveDevice(world, "d1");
  await world.release("r");
  await world.deployment("web");
  await world.untilTold("d1", ["web 1"]);
  await device.publishInfo({ hold: holdFor() });
  await untilState(world, "d1", "OnHold");
  await change(world, "d1", { retired: { at: new Date().toISOString() } });
  await untilState(world, "d1", "Retired");
  await world.untilTold("d1", []);
  await world.untilRelease("r", { targets: 0 });
  await device.publishInfo();
  await change(world, "d1", { retired: undefined });
  await world.untilTold("d1", ["web 1"]);
});
