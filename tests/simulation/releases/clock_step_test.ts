/** Steps of the broker's clock, in either direction. Heartbeats come every 2 s, and 8 s of silence are allowed. */
import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { KINDS } from "../../../fleet/kinds/registry.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { settle } from "../../../testing/fakes/fake_clock.ts";
import { sampleHeartbeat } from "../../../testing/fleetctl/memory_fleet.ts";
import { fleetTest as test, type SimulatedFleet } from "./simulated_fleet.ts";

const HOUR_MS = 3_600_000;

function step({ clock }: SimulatedFleet, byMs: number): void {
  clock.setNowMs(clock.nowMs() + byMs);
}

/** Each change of a device's liveness during this time, as the operator stores it. */
async function livenessDuring(world: SimulatedFleet, seconds: number): Promise<Record<string, string>> {
  const seen = new Map<string, Set<string | undefined>>();
  for (let second = 0; second < seconds; second++) {
    await world.run(1);
    for (const { metadata: { name }, status } of await world.store.list("Device")) {
      seen.set(name, (seen.get(name) ?? new Set()).add(status?.liveness));
    }
  }
  return Object.fromEntries(seen.entries().map(([name, all]) => [name, [...all].join(" ")]));
}

/** What `fleetctl get devices` shows. */
async function shownLiveness({ broker, clock, store }: SimulatedFleet): Promise<(string | undefined)[]> {
  const fleet = busFleet(broker.connect(), store, () => clock.nowMs());
  const loaded = await KINDS.Device.loadRows?.(await store.list("Device"), fleet);
  return loaded?.rows.map(({ status }) => status?.liveness) ?? [];
}

/** Runs until this many devices have begun an attempt. @returns the seconds that took, in none of which a hold showed */
async function secondsUntilReached(world: SimulatedFleet, devices: number): Promise<number> {
  for (let seconds = 1;; seconds++) {
    await world.run(1);
    assertEquals((await world.release()).status?.rollout?.hold, undefined);
    if (world.reached.length >= devices) return seconds;
    assert(seconds < 120, "the rollout has stopped");
  }
}

for (const [direction, byMs] of [["forward", 2 * HOUR_MS], ["back", -2 * HOUR_MS]] as const) {
  test(`after a step ${direction}, dead devices turn Stale and healthy ones stay Online`, async (world) => {
    const [before, after] = [await world.add("before"), await world.add("after"), await world.add("healthy")];
    await world.operator();
    await world.operator();
    await world.run(5);
    before.isOnline = false;
    step(world, byMs);
    await world.run(3);
    after.isOnline = false;
    assertEquals(await livenessDuring(world, 12), { after: "Online Stale", before: "Online Stale", healthy: "Online" });
  });

  test(`a step ${direction} while no operator runs hides no dead device`, async (world) => {
    const [dead] = [await world.add("dead"), await world.add("healthy")];
    const { stop } = await world.operator();
    await world.run(5);
    await stop();
    dead.isOnline = false;
    step(world, byMs);
    await world.operator();
    assertEquals(await livenessDuring(world, 12), { dead: "Online Stale", healthy: "Online" });
  });

  test(`a quiet device keeps its allowance through a step ${direction} and an operator's restart`, async (world) => {
    (await world.add("quiet")).isOnline = false;
    const heartbeat = bytesOf({ ...sampleHeartbeat("quiet"), intervalMs: 40_000 });
    world.broker.stream(BUCKETS.deviceHeartbeat)?.write("quiet", heartbeat, null, false);
    const { stop } = await world.operator();
    await world.run(2);
    step(world, byMs);
    await world.run(2);
    await stop();
    await world.operator();
    assertEquals(await livenessDuring(world, 36), { quiet: "Online" });
    assertEquals(await shownLiveness(world), ["Online"]);
    assertEquals(await livenessDuring(world, 14), { quiet: "Online Stale" });
  });

  for (const [first, ids] of [["canary", ["c0"]], ["first wave", [..."0123456789"].map((n) => `d${n}`)]] as const) {
    test(`the soak of a ${first} keeps its length through a step ${direction}, with two operators`, async (world) => {
      for (const id of [...ids, "later"]) await world.add(id);
      await world.apply({ soakSeconds: 40 });
      const operators = [await world.operator(), await world.operator()];
      await secondsUntilReached(world, ids.length);
      await world.run(20);
      step(world, byMs);
      // A heartbeat with the new time arrives before any operator has asked for the time.
      for (const device of [...world.devices, ...world.devices]) device.tick();
      await world.run(5);
      for (const { stop } of operators) await stop();
      await world.operator();
      const soakS = 25 + await secondsUntilReached(world, ids.length + 1);
      assert(soakS >= 40 && soakS <= 46, `${soakS} s`);
    });
  }

  test(`a wave that is busy during a step ${direction} is not held`, async (world) => {
    await world.addMany(11, { upgradeS: 20 });
    await world.apply({ soakSeconds: 0 });
    await world.operator();
    await secondsUntilReached(world, 10);
    step(world, byMs);
    await secondsUntilReached(world, 11);
  });

  test(`proceeding after a step ${direction} accepts the failures and deaths before it`, async (world) => {
    const dying = await world.addMany(3);
    await world.addMany(3, { failure: "version", upgradeS: 30 });
    await world.apply({ soakSeconds: 0 });
    await world.operator();
    await world.until("BrakeApplied");
    for (const device of dying) device.isOnline = false;
    await world.until("DevicesSilent");
    step(world, byMs);
    await world.run(3);
    await world.proceed();
    await world.run(2);
    await world.add("late");
    await secondsUntilReached(world, 7);
  });

  test(`the brake still works after a person has proceeded and the clock has stepped ${direction}`, async (world) => {
    await world.addMany(3, { failure: "version" });
    await world.apply({ soakSeconds: 0 });
    await world.operator();
    await world.until("BrakeApplied");
    await world.proceed();
    await world.run(3);
    step(world, byMs);
    await world.run(3);
    await world.addMany(3, { failure: "version" });
    await world.until("BrakeApplied");
  });
}

test("a dead device stays Stale when a clock that was set back passes its last heartbeat again", async (world) => {
  const dead = await world.add("dead");
  const { stop } = await world.operator();
  await world.run(2);
  dead.isOnline = false;
  await world.run(12);
  step(world, -40_000);
  await world.run(28);
  await stop();
  await world.operator();
  assertEquals(await livenessDuring(world, 15), { dead: "Stale" });
  assertEquals(await shownLiveness(world), ["Stale"]);
});

test("a heartbeat that arrives before a step back is noticed does not make its device Stale", async (world) => {
  const device = await world.add("d1");
  await world.operator();
  await world.run(12);
  step(world, -HOUR_MS);
  device.restart();
  device.tick();
  await settle();
  assertEquals((await world.store.get("Device", "d1"))?.status?.liveness, "Online");
});

test("a canary that dies as the clock is set back does not pass its soak on its last heartbeat", async (world) => {
  const [canary] = [await world.add("c1"), await world.add("d1")];
  await world.apply({ soakSeconds: 8 });
  await world.operator();
  await secondsUntilReached(world, 1);
  await world.run(6);
  canary.isOnline = false;
  step(world, -HOUR_MS);
  await world.until("CanarySilent");
  assertEquals(world.reached, ["c1"]);
});

test("a step back while no operator runs neither ends a soak nor stalls it", async (world) => {
  await world.add("c1");
  await world.add("d1");
  await world.apply({ soakSeconds: 6 });
  const { stop } = await world.operator();
  await secondsUntilReached(world, 1);
  await world.run(2);
  await stop();
  // The canary's last heartbeat now lies ahead, but not far enough for the next operator to mark a step.
  step(world, -8_000);
  await world.operator();
  assert(await secondsUntilReached(world, 2) >= 4);
});

test("a clock that keeps jumping by seconds hides no dead device", async (world) => {
  const [dead] = [await world.add("dead"), await world.add("healthy")];
  await world.operator({ staleAfterMs: 32_000 });
  await world.run(2);
  dead.isOnline = false;
  for (const byMs of [3_000, -3_000, 3_000, -3_000]) {
    step(world, byMs);
    await world.run(9);
  }
  assertEquals(await livenessDuring(world, 1), { dead: "Stale", healthy: "Online" });
});

test("a deferring device loses its place although the last step was undone while no operator ran", async (world) => {
  await world.addMany(10, { defers: true });
  const { stop } = await world.operator();
  await world.run(2);
  step(world, 2 * HOUR_MS);
  await world.run(2);
  await stop();
  step(world, -2 * HOUR_MS);
  await world.run(2);
  await world.operator();
  await world.apply({ soakSeconds: 0 });
  await world.run(5);
  await world.add("willing");
  await secondsUntilReached(world, 1);
});

for (const byMs of [0, HOUR_MS, -HOUR_MS]) {
  test(`on Kubernetes, a step of ${byMs} ms does not prolong the wait for the canaries' labels`, async (world) => {
    await world.add("c1");
    await world.add("d1");
    await world.operator({ namespace: "fleet" });
    await world.run(2);
    await world.apply({ soakSeconds: 0 });
    await world.run(1);
    assertEquals(world.reached, []);
    step(world, byMs);
    assert(await secondsUntilReached(world, 2) <= 10);
  });
}
