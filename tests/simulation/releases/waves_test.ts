import { assertEquals, assertMatch } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { changeFields } from "../../../fleetctl/changes/write.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { ARTIFACT, digest, release } from "../../../testing/samples/operator_samples.ts";
import { fleetTest as test, type ModelDevice, NAME, type SimulatedFleet } from "./simulated_fleet.ts";
import { conditionOf } from "../../../fleet/resources/conditions.ts";

const BOTH = { artifacts: [ARTIFACT, { ...ARTIFACT, arch: "aarch64" as const, sha256: digest("c") }] };
const NEXT = { version: "1.2.0", artifacts: [{ ...ARTIFACT, sha256: digest("b") }] };
const FIRST = { version: "1.1.0", artifacts: [ARTIFACT] };

async function start(world: SimulatedFleet, spec: Parameters<SimulatedFleet["apply"]>[0] = {}) {
  await world.apply(spec);
  return await world.operator();
}

/** How many devices have begun an attempt, once the operator has had time to start more. */
async function reached(world: SimulatedFleet): Promise<number> {
  await world.run(12);
  return world.reached.length;
}

function set(devices: readonly ModelDevice[], changes: Partial<ModelDevice>): void {
  for (const device of devices) Object.assign(device, changes);
}

async function reasonOf({ store }: SimulatedFleet, id: string): Promise<string | undefined> {
  return (await store.get("Device", id))?.status?.desiredReason;
}

test("ten devices soak before the others start, and the statuses say so", async (world) => {
  await world.addMany(14);
  await start(world, { soakSeconds: 20 });
  assertEquals(await reached(world), 10);
  const waiting = world.devices.filter(({ executed }) => executed.length === 0);
  assertEquals(await Promise.all(waiting.map(({ id }) => reasonOf(world, id))), Array(4).fill("WaitingForWave"));
  assertEquals(
    await world.until("Waiting"),
    "0 upgrading, 4 waiting; wave 1 of x86_64 script (up to 10 devices): 10 started, 10 soaking, 0 succeeded",
  );
  await world.until("AllCurrent");
});

test("a wrong URL stops at ten devices, and the release carries on once it is corrected", async (world) => {
  const devices = await world.addMany(14, { failure: "environment", failureReason: "FetchNotFound" });
  await start(world);
  assertMatch(await world.until("WaveFailed"), /^10 of 10 devices in wave 1 of x86_64 script failed/);
  assertEquals(await reached(world), 10);
  set(devices, { failure: undefined });
  await world.apply({ artifacts: [{ ...ARTIFACT, url: `${ARTIFACT.url}-corrected` }] });
  await world.until("AllCurrent");
});

test("devices that are offline, on hold or deferring give up their places, and their attempts", async (world) => {
  const away = await world.addMany(4, { isOnline: false });
  const full = await world.addMany(4, { defers: true });
  const hold = { reason: "site visit", until: "2999-01-01T00:00:00.000Z" };
  for (const { id } of await world.addMany(4)) await changeFields("hold", world.store, "Device", id, () => ({ hold }));
  await world.addMany(12);
  await start(world, { soakSeconds: 1_000 });
  await world.run(20);
  assertEquals(await reached(world), 10);
  set([...away, ...full], { isOnline: true, defers: false });
  assertEquals(await reached(world), 10);
});

test("a wave does not widen while the first devices have missed a heartbeat", async (world) => {
  const first = [...await world.addMany(6), ...await world.addMany(4, { upgradeS: 12 })];
  await start(world, { soakSeconds: 0 });
  await world.run(2);
  await world.addMany(2);
  await world.run(7);
  set(first.slice(0, 3), { isOnline: false });
  await world.run(6);
  assertEquals([first.every(({ version }) => version === "1.1.0"), world.reached.length], [true, 10]);
  set(first, { isOnline: true });
  await world.until("AllCurrent");
});

test("a canary counts toward the first wave, whose other devices soak too", async (world) => {
  await world.add("c1");
  await world.addMany(14, { upgradeS: 8 });
  await start(world, { soakSeconds: 30 });
  await world.run(65);
  assertEquals(world.reached.length, 10);
  await world.until("AllCurrent");
});

test("in a fleet of ten, only the canary soaks", async (world) => {
  await world.add("c1");
  await world.addMany(9);
  await start(world, { soakSeconds: 30 });
  await world.run(40);
  assertEquals(conditionOf(await world.release(), "Ready")?.reason, "AllCurrent");
});

test("after more canaries than a wave holds, ten other devices soak before the rest start", async (world) => {
  for (let index = 0; index < 14; index++) await world.add(`c${index}`);
  await world.addMany(12, { isFragile: true });
  await start(world, { soakSeconds: 4 });
  assertMatch(await world.until("DevicesSilent"), /^10 of 24 devices fell silent/);
  assertEquals(await reached(world), 24);
});

test("a fleet in which every device is a canary goes in waves too", async (world) => {
  for (let index = 0; index < 14; index++) await world.add(`c${index}`, { rollsBack: "1.1.0" });
  await start(world);
  assertEquals(await reached(world), 10);
  await world.apply(NEXT);
  await world.until("AllCurrent");
});

test("devices that join a finished release still go in waves", async (world) => {
  await world.addMany(2);
  await start(world);
  await world.until("AllCurrent");
  await world.addMany(14, { failure: "version" });
  assertEquals(await reached(world), 10);
});

test("devices that cannot download are replaced once another has passed, up to the wave's size", async (world) => {
  await world.addMany(2);
  await start(world);
  await world.until("AllCurrent");
  await world.addMany(24, { failure: "environment" });
  assertMatch(await world.until("WaveFailed"), / of 10 devices in wave 1/);
  assertEquals(await reached(world), 18);
});

for (
  const [way, act] of Object.entries<(world: SimulatedFleet) => Promise<unknown>>({
    "its devices are retired": async (world) => {
      const retired = { at: new Date(world.clock.nowMs()).toISOString() };
      for (const id of world.reached) await changeFields("retire", world.store, "Device", id, () => ({ retired }));
    },
    "its record is lost": (world) =>
      Promise.resolve(world.broker.stream(BUCKETS.releaseRollout)?.write(NAME, bytesOf({}), null, false)),
    "it is deleted and applied again": async (world) => {
      await world.store.delete("AgentRelease", NAME);
      await world.run(5);
      await world.apply();
    },
    "a copy with a higher priority takes over": ({ store }) =>
      store.create("AgentRelease", { name: "copy", labels: {}, spec: release({ name: "copy", priority: 1 }).spec }),
  })
) {
  test(`a release that has failed on ten devices reaches no more when ${way}`, async (world) => {
    await world.addMany(14, { failure: "environment" });
    await start(world);
    await world.until("WaveFailed");
    await act(world);
    assertEquals(await reached(world), 10);
  });
}

test("two operators share one first wave, although one of them lags", async (world) => {
  await world.addMany(24, { failure: "environment" });
  await world.operator({ latencyMs: () => 250 });
  await world.operator({ lagMs: (bucket) => bucket === BUCKETS.resources ? 0 : 4_000 });
  await world.run(6);
  await world.apply();
  assertEquals(await reached(world), 10);
});

test("successes on one architecture do not hide the failures on another", async (world) => {
  await world.addMany(32);
  await world.addMany(3, { arch: "aarch64", failure: "version", upgradeS: 10 });
  await start(world, { ...BOTH, soakSeconds: 0 });
  assertEquals(
    await world.until("BrakeApplied"),
    "3 of 3 finished upgrades on aarch64 script failed because of version 1.1.0",
  );
});

test("devices go back at once to a binary that they ran well, although the canary is dead", async (world) => {
  const canary = await world.add("c1");
  const veterans = await world.addMany(12);
  await start(world, { soakSeconds: 0 });
  await world.until("AllCurrent");
  await world.apply(NEXT);
  await world.until("AllCurrent");
  canary.isOnline = false;
  const newcomers = await world.addMany(12, { version: "1.2.0" });
  await world.run(10);
  await world.apply({ ...FIRST, soakSeconds: 1_000 });
  await world.run(10);
  const back = (devices: ModelDevice[]) => devices.filter(({ version }) => version === "1.1.0").length;
  assertEquals([back(veterans), back(newcomers)], [12, 10]);
  assertEquals((await world.release()).status?.rollout?.hold, undefined);
});

test("a release waits for its canaries if only devices outside its targets have run it before", async (world) => {
  const veteran = await world.add("veteran");
  await start(world, { soakSeconds: 0 });
  await world.until("AllCurrent");
  await world.apply(NEXT);
  await world.until("AllCurrent");
  await world.edit(veteran.id, {}, ["lab"]);
  await world.add("c1", { isOnline: false });
  await world.store.delete("AgentRelease", NAME);
  await world.run(3);
  await world.apply(FIRST);
  await world.until("NoCanaryOnline");
});

test("the brake stops devices that go back", async (world) => {
  const devices = await world.addMany(6, { binarySha256: digest("0") });
  await start(world);
  await world.until("AllCurrent");
  set(devices, { failure: "version" });
  await world.apply({ version: "1.0.0", artifacts: [{ ...ARTIFACT, sha256: digest("0") }], maxInFlight: 1 });
  await world.until("BrakeApplied");
  await world.run(10);
  assertEquals(devices.filter(({ executed }) => executed.length === 2).length, 3);
});

test("an old failure does not keep a device from going back to bytes that it has run since", async (world) => {
  const canary = await world.add("c1", { failure: "environment" });
  await start(world, { soakSeconds: 0 });
  await world.until("CanaryFailed");
  canary.failure = undefined;
  for (const spec of [{ revision: 2 }, { ...NEXT, revision: 1 }, FIRST]) {
    await world.apply(spec);
    await world.until("AllCurrent");
  }
  await world.apply(NEXT);
  await world.until("AllCurrent");
  canary.failure = "environment";
  await world.apply(FIRST);
  await world.run(20);
  assertEquals([canary.executed.length, await reasonOf(world, "c1")], [6, "Failed"], "a new failure is not retried");
});

test("the operator remembers that an upgrade was rolled back, whatever the reason", async (world) => {
  await world.add("d1", { rollsBack: "1.1.0", failureReason: "Interrupted" });
  await start(world);
  await world.until("DevicesFailed");
  await world.apply(NEXT);
  await world.until("AllCurrent");
  await world.apply(FIRST);
  await world.run(5);
  assertEquals(await reasonOf(world, "d1"), "RolledBack");
});

test("a rollout that an operator without waves has opened stays open to all", async (world) => {
  await world.addMany(1);
  const { stop } = await start(world, { soakSeconds: 1_000 });
  await world.run(5);
  await stop();
  const records = world.broker.stream(BUCKETS.releaseRollout);
  const stored = JSON.parse(new TextDecoder().decode(records?.newest(NAME)?.value));
  records?.write(NAME, bytesOf({ ...stored, cohorts: undefined }), null, false);
  await world.addMany(13);
  await world.operator();
  assertEquals(await reached(world), 14);
});
