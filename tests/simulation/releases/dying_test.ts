import { assertEquals, assertMatch } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { conditionOf } from "../../../fleet/resources/conditions.ts";
import { changeFields } from "../../../fleetctl/changes/write.ts";
import { ARTIFACT, digest } from "../../../testing/samples/operator_samples.ts";
import { fleetTest as test, type ModelDevice, type SimulatedFleet } from "./simulated_fleet.ts";

function setOnline(devices: readonly ModelDevice[], isOnline: boolean): void {
  for (const device of devices) device.isOnline = isOnline;
}

/** Three devices that have taken the release and passed its soak. */
async function finished(world: SimulatedFleet) {
  const devices = await world.addMany(3);
  await world.apply();
  const operator = await world.operator();
  await world.until("AllCurrent");
  return { devices, operator };
}

async function reasonOf(world: SimulatedFleet, type: string): Promise<string | undefined> {
  return conditionOf(await world.release(), type)?.reason;
}

/** The ids of the holds that the release has during this time. */
async function holdsDuring(world: SimulatedFleet, seconds: number): Promise<(string | undefined)[]> {
  const ids = new Set<string | undefined>();
  for (let second = 0; second < seconds; second++) {
    await world.run(1);
    ids.add((await world.release()).status?.rollout?.hold?.id);
  }
  return [...ids];
}

test("a finished release whose devices fall silent is held for newcomers, until they return", async (world) => {
  const { devices, operator } = await finished(world);
  setOnline(devices, false);
  assertMatch(await world.until("DevicesSilent"), /^3 of 3 devices fell silent soon after installing version 1.1.0/);
  const before = await holdsDuring(world, 1);
  await operator.stop();
  await world.operator();
  await world.operator({ lagMs: () => 2_000 });
  await world.add("late");
  assertEquals([await holdsDuring(world, 10), world.reached.length], [before, 3]);
  setOnline(devices, true);
  await world.until("AllCurrent");
  assertEquals(world.reached.length, 4);
});

test("a version that takes four in ten devices down in the middle of the upgrade gets no second wave", async (world) => {
  await world.addMany(4, { isFragile: true });
  await world.addMany(8);
  await world.apply();
  await world.operator();
  assertMatch(await world.until("DevicesSilent"), /^4 of 10 devices fell silent/);
  assertEquals(world.reached.length, 10);
});

test("a retry does not clear the deaths, and proceeding does", async (world) => {
  setOnline((await finished(world)).devices, false);
  await world.until("DevicesSilent");
  assertEquals(await reasonOf(world, "Ready"), "Held");
  await world.apply({ revision: 2 });
  await world.until("DevicesSilent");
  await world.proceed();
  await world.until("AllCurrent");
});

test("a version that devices fell silent on is held again when it comes back, until a person proceeds", async (world) => {
  setOnline((await finished(world)).devices, false);
  await world.until("DevicesSilent");
  const late = await world.add("late");
  await world.apply({ version: "1.2.0", artifacts: [{ ...ARTIFACT, sha256: digest("b") }] });
  await world.run(8);
  await world.apply({ version: "1.1.0", artifacts: [ARTIFACT] });
  await world.until("DevicesSilent");
  assertEquals(late.executed.map(({ targetVersion }) => targetVersion), ["1.2.0"]);
  await world.proceed();
  await world.until("AllCurrent");
  assertEquals(late.executed.map(({ targetVersion }) => targetVersion), ["1.2.0", "1.1.0"]);
});

test("agents that keep restarting stall the release, although they send heartbeats", async (world) => {
  const { devices } = await finished(world);
  for (let restarts = 0; restarts < 4; restarts++) {
    for (const device of devices) Object.assign(device, { isSteady: false }).restart();
    await world.run(2);
  }
  await world.until("DevicesRestarting");
  assertEquals([await reasonOf(world, "Ready"), await reasonOf(world, "Stalled")], ["Held", "Held"]);
});

test("an outage does not hold a release, as it begins or ends, if it also hits the devices without it", async (world) => {
  const { devices } = await finished(world);
  await world.apply({ paused: true });
  const others = await world.addMany(3);
  await world.run(2);
  setOnline(devices, false);
  await world.run(1);
  setOnline(others, false);
  assertEquals(await holdsDuring(world, 14), [undefined]);
  setOnline(others, true);
  await world.run(1);
  setOnline(devices, true);
  assertEquals(await holdsDuring(world, 5), [undefined]);
  setOnline(devices, false);
  assertMatch(await world.until("DevicesSilent"), /0 of the 3 without it did$/);
});

test("a NATS outage that erases the heartbeats does not hold a release", async (world) => {
  const { devices, operator: { stop } } = await finished(world);
  await stop();
  setOnline(devices, false);
  for (const { id } of devices) world.broker.stream(BUCKETS.deviceHeartbeat)?.write(id, new Uint8Array(), null, true);
  await world.run(15);
  await world.operator();
  const silent = await holdsDuring(world, 5);
  setOnline(devices, true);
  assertEquals([silent, await holdsDuring(world, 6)], [[undefined], [undefined]]);
});

test("devices that are switched off while on hold do not count as dead", async (world) => {
  const { devices } = await finished(world);
  const hold = { reason: "site visit", until: "2999-01-01T00:00:00.000Z" };
  for (const { id } of devices) await changeFields("hold", world.store, "Device", id, () => ({ hold }));
  setOnline(devices, false);
  assertEquals(await holdsDuring(world, 12), [undefined]);
});

for (const id of ["c1", "d1"]) {
  const who = id === "c1" ? "a canary" : "a first wave";

  test(`a release is not ready while ${who} soaks, and is held if it restarts`, async (world) => {
    const device = await world.add(id);
    await world.apply({ soakSeconds: 100 });
    await world.operator();
    await world.until("Soaking");
    await world.run(2);
    device.restart();
    await world.until(id === "c1" ? "CanaryRestarted" : "WaveFailed");
    assertEquals(await reasonOf(world, "Ready"), "Held");
    await world.proceed();
    await world.until("AllCurrent");
  });

  test(`the soak of ${who} starts over after one reboot, and fails at the second`, async (world) => {
    const device = await world.add(id);
    await world.apply({ soakSeconds: 10 });
    await world.operator();
    await world.until("Soaking");
    await world.run(5);
    Object.assign(device, { bootId: "after a power cut" }).restart();
    assertEquals([await holdsDuring(world, 8), await reasonOf(world, "Ready")], [[undefined], "Soaking"]);
    Object.assign(device, { bootId: "after a kernel panic" }).restart();
    await world.until(id === "c1" ? "CanaryRestarted" : "WaveFailed");
    await world.proceed();
    await world.until("AllCurrent");
  });
}
