import { assertEquals, assertNotMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { BUILDS, specOf } from "./changes.ts";
import { World } from "./world.ts";

const apply = async (world: World, spec: object, flags = "") =>
  await world.command(`apply -f - ${flags}`.trim(), await world.edited("deployment", spec));
const contents = (world: World) => [...world.machines.values()].map(({ runs }) => runs.deployment?.content);

/** Devices that run the first content, and whose window is closed for hours. */
async function fleetOf(devices: number, settings: object = {}): Promise<World> {
  const world = new World(100);
  for (let index = 0; index < devices; index++) {
    await world.add(`d${index}`, { build: BUILDS[0], installS: 20, timeZone: "Asia/Tokyo" });
  }
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  const window = { start: "02:00", end: "03:00" };
  await apply(world, { ...specOf("deployment", 1), soakSeconds: 0, window, ...settings });
  await world.run(180);
  return world;
}

Deno.test("a device without a time zone is named and waits, and an edited window applies to a waiting change", async () => {
  await using world = new World(100);
  await world.add("tokyo", { build: BUILDS[0], installS: 10, timeZone: "Asia/Tokyo" });
  await world.add("unknown", { build: BUILDS[0], installS: 10, timeZone: "Nowhere/Town" });
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await apply(world, { ...specOf("deployment", 1), soakSeconds: 0, window: { start: "02:00", end: "03:00" } });
  await world.run(60);
  assertStringIncludes(await apply(world, specOf("deployment", 2), "--dry-run"), "1 device (unknown) will not change");
  await apply(world, specOf("deployment", 2));
  await world.run(60);
  assertEquals(contents(world), [1, 1]);
  assertStringIncludes((await world.fleetctl("deployment status web")).out, "1 of 2 waiting devices");

  // The world begins at midnight UTC, which is 09:00 in Tokyo.
  await apply(world, { window: { start: "09:00", end: "10:00" } });
  await world.run(60);
  assertEquals(contents(world), [2, 1]);
  await apply(world, { window: { start: "00:10", end: "00:11", timeZone: "UTC" } });
  await world.run(30);
  assertEquals(contents(world), [2, 1]);
  await world.run(420);
  assertEquals(contents(world), [2, 2]);
});

Deno.test("maxInFlight limits the downloads before a window, and every device gets its turn", async () => {
  await using world = await fleetOf(5, { maxInFlight: 2 });
  await apply(world, specOf("deployment", 2));
  const count = (state: string) =>
    world.machines.values().filter(({ workload }) => workload.download?.state === state).toArray().length;
  let most = 0;
  for (let ticks = 0; ticks < 60 && count("done") < 5; ticks++) {
    await world.tick();
    most = Math.max(most, count("pulling"));
  }
  assertEquals([most, count("done"), contents(world)], [2, 5, [1, 1, 1, 1, 1]]);
});

Deno.test("once the window is removed, a waiting change starts and leaves no trace of it", async () => {
  await using world = await fleetOf(2);
  await apply(world, specOf("deployment", 2));
  await world.run(60);
  assertEquals(contents(world), [1, 1]);
  await apply(world, { window: undefined });
  await world.run(120);
  assertEquals(contents(world), [2, 2]);
  const entries = [...world.machines.keys()].flatMap((id) => [...world.inbox(BUCKETS.desiredState, id).values()]);
  assertNotMatch(entries.map((bytes) => new TextDecoder().decode(bytes)).join(), /"startBy"|"next"/);
  assertEquals((await world.store.get("FleetDeployment", "web"))?.status?.window, undefined);
});

Deno.test("a device that could not download a change still serves, so the corrected change waits for the window", async () => {
  await using world = await fleetOf(2);
  world.flaws.set(2, { symptom: "unavailable", afterS: 0 });
  await apply(world, { ...specOf("deployment", 2), window: { start: "09:00", end: "09:10" } });
  await world.run(480);
  assertEquals((await world.resource("deployment"))?.status?.failed, 2);

  world.flaws.delete(2);
  await world.command("deployment retry web");
  await world.run(60);
  assertEquals(contents(world), [1, 1]);
  await apply(world, specOf("deployment", 3));
  await world.run(60);
  assertEquals(contents(world), [1, 1]);
  await apply(world, { window: { start: "09:00", end: "10:00" } });
  await world.run(180);
  assertEquals(contents(world), [3, 3]);
});

Deno.test("a crashing device gets its fix at once, although an earlier fix could not be downloaded", async () => {
  await using world = await fleetOf(2, { rollBack: false });
  world.flaws.set(2, { symptom: "crashes", afterS: 25 });
  world.flaws.set(3, { symptom: "unavailable", afterS: 0 });
  await apply(world, { ...specOf("deployment", 2), window: { start: "09:00", end: "09:10" } });
  await world.run(480);
  await apply(world, specOf("deployment", 3));
  await world.run(90);
  assertEquals(contents(world), [2, 2]);
  await apply(world, specOf("deployment", 4));
  await world.run(90);
  assertEquals(contents(world), [4, 4]);
});

Deno.test("a device whose own window is open waits for a canary in another time zone, and not for a window", async () => {
  await using world = new World(100);
  const traits = { build: BUILDS[0], installS: 10 };
  await world.add("canary", { ...traits, timeZone: "America/New_York" }, { canary: "true" });
  await world.add("other", { ...traits, timeZone: "UTC" });
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await apply(world, { ...specOf("deployment", 1), soakSeconds: 0, window: { start: "00:00", end: "04:00" } });
  await world.run(120);
  await apply(world, specOf("deployment", 2));
  await world.run(60);
  assertStringIncludes((await world.fleetctl("describe device canary")).out, "WaitingForWindow:");
  assertStringIncludes((await world.fleetctl("describe device other")).out, "WaitingForCanaries:");
});
