import { assert, assertEquals } from "@std/assert";
import type { Finding } from "../../../fleet/status/finding.ts";
import { BUILDS, type Kind, specOf, usualSoak } from "./changes.ts";
import { QUIET_MS } from "./pace.ts";
import { World } from "./world.ts";

/** Metered devices of one site, quiet for nine minutes. Those whose names begin with `c` are canaries. */
async function quietFleet(ids: string): Promise<World> {
  const world = new World(100);
  for (const id of ids.split(" ")) {
    const labels = { site: "mill", ...id.startsWith("c") && { canary: "true" } };
    const { pace } = await world.add(id, { build: BUILDS[0], installS: 10 }, labels);
    pace.isMetered = true;
    pace.restart(world.nowMs());
    pace.settle();
  }
  await world.command("device meter --all");
  await world.setSecret("--group edge", "first");
  await world.tick();
  await world.clock.advance(540_000);
  await world.startOperator();
  await world.tick();
  return world;
}

function switchOff(world: World, ids: string): void {
  for (const [id, machine] of world.machines) if (ids.includes(id)) machine.hasNetwork = false;
}

async function apply(world: World, kind: Kind, soakSeconds = usualSoak(kind).soakSeconds): Promise<void> {
  await world.command("apply -f -", await world.edited(kind, { ...specOf(kind, 1), soakSeconds }));
}

const takers = (world: World, kind: Kind) =>
  [...world.machines.values()].filter(({ runs }) => runs[kind]?.content === 1).map(({ id }) => id);
const holdOf = async (world: World, kind: Kind) => (await world.resource(kind))?.status?.rollout?.hold?.reason;
const livenessOf = async (world: World) => (await world.store.list("Device")).map(({ status }) => status?.liveness);

async function findingsOf(world: World): Promise<string[]> {
  return JSON.parse((await world.fleetctl("status -o json")).out).findings.map(({ code }: Finding) => code);
}

for (const kind of ["release", "deployment"] as const) {
  Deno.test(`a ${kind} goes on without a quiet canary that turns out to be gone`, async () => {
    await using world = await quietFleet("c1 c2 d1");
    switchOff(world, "c2");
    await apply(world, kind);
    await world.run(125);
    assertEquals(takers(world, kind), ["c1"]);
    await world.run(35);
    assertEquals([takers(world, kind), await holdOf(world, kind)], [["c1", "d1"], undefined]);
    assertEquals(await livenessOf(world), ["Online", "Stale", "Online"]);
  });

  Deno.test(`a ${kind} whose only canary turns out to be gone waits for it to return`, async () => {
    await using world = await quietFleet("c1 d1");
    switchOff(world, "c1");
    await apply(world, kind, 0);
    await world.run(145);
    assertEquals([takers(world, kind), await holdOf(world, kind)], [[], "NoCanaryOnline"]);
    for (const machine of world.machines.values()) machine.hasNetwork = true;
    await world.run(60);
    assertEquals(takers(world, kind), ["c1", "d1"]);
  });

  Deno.test(`a metered canary that dies while it soaks a ${kind} holds it as soon as any other`, async () => {
    await using world = await quietFleet("c1 d1");
    world.flaws.set(1, { symptom: "silences", afterS: 25 });
    await apply(world, kind);
    await world.run(175);
    assertEquals([takers(world, kind), await holdOf(world, kind)], [["c1"], "CanarySilent"]);
  });
}

Deno.test("quiet devices stay online when NATS loses their heartbeats, and a dead one is still found", async () => {
  await using world = await quietFleet("d1 d2");
  switchOff(world, "d2");
  world.loseHeartbeats();
  await world.run(300);
  assertEquals([await livenessOf(world), await findingsOf(world)], [["Online", "Online"], []]);
  await world.clock.advance(300_000);
  await world.tick();
  await world.clock.advance(420_000);
  assertEquals(await livenessOf(world), ["Online", "Unknown"]);
});

Deno.test("fleetctl follows the announced interval while no operator runs", async () => {
  await using world = await quietFleet("d1");
  await world.stopOperators();
  assert((await world.command("get devices")).includes("Online"));
  assert((await world.command("describe device d1")).includes("one every 15m"));
  assertEquals(await findingsOf(world), []);
  await world.clock.advance(480_000);
  assert((await world.command("get devices")).includes("Stale"));
});

Deno.test("a site has fallen silent together, although that shows on its metered devices one by one", async () => {
  await using world = await quietFleet("d1 d2 d3");
  for (const { pace } of world.machines.values()) {
    pace.wake();
    await world.tick();
    await world.clock.advance(170_000);
  }
  await world.clock.advance(QUIET_MS);
  assertEquals(await findingsOf(world), ["SiteSilent"]);
});

Deno.test("a release is no longer blamed for an outage once that has shown on the quiet devices too", async () => {
  await using world = await quietFleet("c1 c2 c3 d1 d2 d3");
  await apply(world, "release", 3_600);
  await world.run(30);
  switchOff(world, "c1 c2 c3 d1 d2 d3");
  await world.run(190);
  assertEquals(await holdOf(world, "release"), "DevicesSilent");
  await world.run(270);
  assertEquals(await holdOf(world, "release"), "CanarySilent");
});
