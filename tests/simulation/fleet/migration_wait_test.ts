/** Versions whose containers outlast their health check, on devices that wait because a volume is writable. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { APP, BUILDS, type Flaw, imageOf } from "./changes.ts";
import { GROUP } from "./truth.ts";
import { TICK_S, World } from "./world.ts";

const NAMES = Array.from({ length: 40 }, (_, index) => `till-${String(index).padStart(2, "0")}`);
const volumes = [{ type: "named", source: "data", target: "/data" }];
/** The world begins at midnight. */
const CLOSED = { start: "12:00", end: "13:00", timeZone: "UTC" };
const NEVER_HEALTHY = { symptom: "startsSlowly", afterS: Infinity } as const;

async function apply(world: World, content: number, settings: object = {}): Promise<void> {
  const podmanV0 = { containers: [{ ...APP, image: imageOf("app", content), volumes }] };
  await world.command("apply -f -", await world.edited("deployment", { podmanV0, ...settings }));
}

const runningOf = (world: World, content: number) =>
  NAMES.filter((id) => world.machines.get(id)?.runs.deployment?.content === content);
const statusOf = async (world: World) => (await world.store.get("FleetDeployment", "web"))?.status;

/** Devices that run the first content. */
async function fleetOf(devices: number): Promise<World> {
  const world = new World(devices);
  for (const id of NAMES.slice(0, devices)) await world.add(id, { build: BUILDS[0], installS: TICK_S });
  await world.startOperator();
  await world.run(35);
  await world.setSecret(GROUP, "first");
  await apply(world, 1, { soakSeconds: 0 });
  await world.run(90);
  return world;
}

/**
 * Lets the second content pass its first wave, and then reach four devices that it harms. The other devices are
 * on hold until those four are overdue, and then find an open wave.
 */
async function releaseInSteps(world: World, flaw: Flaw): Promise<void> {
  for (const id of NAMES.slice(10)) await world.command(`device hold ${id} --reason later`);
  world.flaws.set(2, { ...flaw, spares: NAMES.slice(0, 10) });
  await apply(world, 2);
  await world.run(60);
  for (const id of NAMES.slice(10, 14)) await world.command(`device unhold ${id}`);
  await world.run(300);
  for (const id of NAMES.slice(14)) await world.command(`device unhold ${id}`);
  await world.run(60);
}

for (const [how, checkHangs] of [["fails", false], ["hangs", true]] as const) {
  Deno.test(`a version whose health check ${how} reaches no further device during the wait, or after it`, async () => {
    await using world = await fleetOf(NAMES.length);
    const reached = new Set<string>();
    world.onStart = ({ content, machine }) => void (content === 2 && reached.add(machine.id));
    await releaseInSteps(world, { ...NEVER_HEALTHY, checkHangs });
    const named = "the overdue health check of 4 devices (till-10, till-11, till-12";
    assertStringIncludes((await world.fleetctl("deployment status web")).out, named);
    assertStringIncludes((await world.status()).text, '"names": [ "till-10", "till-11", "till-12" ]');
    assertStringIncludes((await world.fleetctl("wait deployment web --for condition=Ready --timeout 0s")).err, named);

    await world.run(300);
    assertEquals([...reached].sort(), NAMES.slice(0, 14));
    assertEquals([(await statusOf(world))?.rollout?.hold?.reason, runningOf(world, 1)], [
      "BrakeApplied",
      NAMES.slice(10),
    ]);
  });
}

Deno.test("a version that migrates for eight minutes delays the other devices, and finishes without a hold", async () => {
  await using world = await fleetOf(NAMES.length);
  await releaseInSteps(world, { symptom: "startsSlowly", afterS: 480 });
  assertEquals(runningOf(world, 1), NAMES.slice(14));
  for (let seconds = 0; (await statusOf(world))?.ready !== NAMES.length; seconds += TICK_S) {
    assert(seconds < 720, `the rollout has not finished:\n${world.diary.join("\n")}`);
    assertEquals((await statusOf(world))?.rollout?.hold, undefined);
    await world.tick();
  }
});

Deno.test("a single overdue device is named once the rollout waits for nothing else", async () => {
  await using world = await fleetOf(3);
  world.flaws.set(2, { ...NEVER_HEALTHY, spares: NAMES.slice(1) });
  await apply(world, 2);
  await world.run(180);
  const awaited = [{ reason: "FirstHealthCheck", devices: 1, names: ["till-00"] }];
  assertEquals((await statusOf(world))?.rollout?.waitingFor, awaited);
});

for (const [command, content] of [["undo web", 3], ["undo web --to 1", 1]] as const) {
  Deno.test(`deployment ${command} ends the wait at once`, async () => {
    await using world = await fleetOf(3);
    for (const good of [2, 3]) {
      await apply(world, good);
      await world.run(90);
    }
    world.flaws.set(4, NEVER_HEALTHY);
    await apply(world, 4);
    await world.run(180);
    await world.command(`deployment ${command} --yes`);
    await world.run(45);
    assertEquals(runningOf(world, content), NAMES.slice(0, 3));
  });
}

for (const [where, settings] of [["", {}], [", outside the window", { window: CLOSED }]] as const) {
  Deno.test(`an undo to a version that was never stable ends the wait at once${where}`, async () => {
    await using world = await fleetOf(3);
    // The devices forget the second content once they have run two others.
    for (const unstable of [2, 3, 4]) {
      await apply(world, unstable, { soakSeconds: 3_600 });
      await world.run(90);
    }
    world.flaws.set(5, NEVER_HEALTHY);
    await apply(world, 5);
    await world.run(180);
    assertEquals(runningOf(world, 5), NAMES.slice(0, 3));
    await apply(world, 5, settings);
    await world.command(`label device ${NAMES[0]} canary=true`);
    await world.command(`device hold ${NAMES[0]} --reason away`);
    await world.command("deployment undo web --to 2 --yes");
    await world.run(45);
    assertEquals(runningOf(world, 2), NAMES.slice(1, 3));
  });
}

Deno.test("a new version lets the wait go on", async () => {
  await using world = await fleetOf(3);
  world.flaws.set(2, NEVER_HEALTHY);
  await apply(world, 2);
  await world.run(180);
  await apply(world, 3);
  await world.run(180);
  assertEquals(runningOf(world, 2), NAMES.slice(0, 3));
});
