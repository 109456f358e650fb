/**
 * Stories of a small fleet whose spare devices lie in a drawer, so that no new version becomes stable.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUILDS, commandFor, type Flaw, type Kind, specOf, usualSoak } from "./changes.ts";
import { World } from "./world.ts";

const HOUR_MS = 3_600_000;
const NEVER_STARTS = { symptom: "neverStarts", afterS: 0 } as const;
const [TILLS, SPARES] = [["till-0", "till-1", "till-2"], ["spare-0", "spare-1", "spare-2"]];

/** Three tills that run version 2, after a version 1 that became stable before three spares were put away. */
async function withSpares(kind: Kind): Promise<World> {
  const world = new World(100);
  for (const id of [...TILLS, ...SPARES]) await world.add(id, { build: BUILDS[0], installS: 10 });
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await change(world, kind, 1);
  await later(world, 2);
  for (const machine of world.machines.values()) machine.hasNetwork = TILLS.includes(machine.id);
  await world.run(180);
  await change(world, kind, 2);
  assertEquals([running(world, kind), (await rolloutOf(world, kind)).phase], [[2, 2, 2], "Waves"]);
  return world;
}

async function change(world: World, kind: Kind, content: number, flaw?: Flaw, settings = {}): Promise<void> {
  if (flaw !== undefined) world.flaws.set(content, flaw);
  await world.command(
    "apply -f -",
    await world.edited(kind, { ...specOf(kind, content), ...usualSoak(kind), ...settings }),
  );
  await world.run(180);
}

async function later(world: World, hours: number): Promise<void> {
  await world.skip(hours * HOUR_MS);
  await world.startOperator();
  await world.run(30);
}

function running({ machines }: World, kind: Kind) {
  return TILLS.map((id) => machines.get(id)?.runs[kind]?.content);
}

async function rolloutOf(world: World, kind: Kind) {
  const rollout = (await world.resource(kind))?.status?.rollout;
  assert(rollout !== undefined);
  return rollout;
}

/** The exit code of an undo, and the generations that it offers. */
async function undo(world: World, kind: Kind) {
  const { code, err } = await world.fleetctl(`${commandFor(kind, "undo")} --yes`);
  return [code, ...err.match(/--to \d+/g) ?? []];
}

for (const kind of ["release", "deployment"] as const) {
  Deno.test(`${kind} undo offers the version that served beside spares, and not one whose canary failed`, async () => {
    await using world = await withSpares(kind);
    // Version 3 runs on two of the three canaries, which is most of the online devices.
    await world.command("label device till-0 till-1 till-2 canary=true");
    await change(world, kind, 3, { ...NEVER_STARTS, spares: ["till-0", "till-1"] });
    assertEquals([running(world, kind), (await rolloutOf(world, kind)).hold?.reason], [[3, 3, 2], "CanaryFailed"]);
    await change(world, kind, 4, NEVER_STARTS);
    assertEquals(await undo(world, kind), [2, "--to 2", "--to 1"]);
    await world.command(`${commandFor(kind, "undo")} --to 2`);
    await world.run(180);
    assertEquals(running(world, kind), [2, 2, 2]);
  });
}

Deno.test("trying a failed workload again does not undo the fix that has served since", async () => {
  await using world = await withSpares("deployment");
  await world.command("label device till-0 canary=true");
  await change(world, "deployment", 3, NEVER_STARTS);
  await change(world, "deployment", 4);
  await world.run(180);
  await change(world, "deployment", 3);
  assertEquals(await undo(world, "deployment"), [2, "--to 4", "--to 1"]);
});

Deno.test("a canary's failure that somebody has accepted does not let undo skip the workload", async () => {
  await using world = await withSpares("deployment");
  await world.command("label device till-2 canary=true");
  await change(world, "deployment", 3, { ...NEVER_STARTS, spares: ["till-0", "till-1"] });
  await world.command("deployment proceed web");
  await world.run(180);
  await change(world, "deployment", 4, NEVER_STARTS);
  assertEquals(await undo(world, "deployment"), [2, "--to 3", "--to 1"]);
});

Deno.test("undo skips no workload that served if it also restores the targets", async () => {
  await using world = await withSpares("deployment");
  await change(world, "deployment", 3, undefined, { allowedGroups: ["Edge"] });
  assertEquals(await undo(world, "deployment"), [2, "--to 2", "--to 1"]);
  await world.command("deployment undo web --to 2");
  const { spec } = await world.resource("deployment") ?? {};
  assertEquals([spec?.allowedGroups, JSON.stringify(spec).includes("app:2")], [["edge"], true]);
});

Deno.test("an open rollout forgets crashes after a day, although nothing else happens", async () => {
  await using world = await withSpares("deployment");
  const crash = async (...ids: string[]) => {
    for (const id of ids) world.machines.get(id)?.workload.crash("deployment");
    await world.run(300);
  };
  await later(world, 2);
  await crash("till-0", "till-1");
  await later(world, 23.9);
  assertEquals((await rolloutOf(world, "deployment")).dying, 2);
  await world.run(720);
  assertEquals((await rolloutOf(world, "deployment")).dying, undefined);
  await crash("till-2");
  assertEquals((await rolloutOf(world, "deployment")).hold, undefined);
});
