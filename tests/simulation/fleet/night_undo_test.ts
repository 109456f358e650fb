/**
 * Stories of an undo after closing time, when a version that ran only on its canary must not count as having served.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { BUILDS, commandFor, type Flaw, type Kind, specOf, usualSoak } from "./changes.ts";
import { World } from "./world.ts";

const TILLS = ["till-0", "till-1", "till-2", "till-3"];
const NEVER_STARTS = { symptom: "neverStarts", afterS: 0 } as const;
const CRASHES = { symptom: "crashes", afterS: 200 } as const;
const LONG_SOAK = { soakSeconds: 600 };

/** Four tills on a stable version 1. The first is the canary. */
async function openShop(kind: Kind): Promise<World> {
  const world = new World(100);
  for (const id of TILLS) await world.add(id, { build: BUILDS[0], installS: 10 });
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await change(world, kind, 1);
  await world.skip(2 * 3_600_000);
  await world.startOperator();
  await world.command("label device till-0 canary=true");
  await world.run(30);
  return world;
}

async function change(world: World, kind: Kind, content: number, flaw?: Flaw, settings = {}): Promise<void> {
  if (flaw !== undefined) world.flaws.set(content, flaw);
  const spec = { ...specOf(kind, content), ...usualSoak(kind), ...settings };
  await world.command("apply -f -", await world.edited(kind, spec));
  await world.run(240);
}

function running({ machines }: World, kind: Kind) {
  return TILLS.map((id) => machines.get(id)?.runs[kind]?.content);
}

async function holdOf(world: World, kind: Kind) {
  return (await world.resource(kind))?.status?.rollout?.hold?.reason;
}

/** Switches the tills off, and returns the exit code of an undo with the generations that it names. */
async function undoAtNight(world: World, kind: Kind) {
  for (const machine of world.machines.values()) machine.hasNetwork = false;
  await world.run(180);
  const { code, err, out } = await world.fleetctl(`${commandFor(kind, "undo")} --yes`);
  return [code, ...`${out}${err}`.match(/(?<=of generation )\d+/g) ?? []];
}

for (const kind of ["release", "deployment"] as const) {
  Deno.test(`${kind} undo at night passes a version that was replaced during its canary's soak`, async () => {
    await using world = await openShop(kind);
    await change(world, kind, 2, undefined, LONG_SOAK);
    assertEquals(running(world, kind), [2, 1, 1, 1]);
    await change(world, kind, 3);
    assertEquals(running(world, kind), [3, 3, 3, 3]);
    assertEquals(await undoAtNight(world, kind), [0, "1"]);
  });

  Deno.test(`${kind} undo at night passes such a version also if the present one is held at its canary`, async () => {
    await using world = await openShop(kind);
    await change(world, kind, 2, undefined, LONG_SOAK);
    await change(world, kind, 3, NEVER_STARTS);
    assertEquals([running(world, kind), await holdOf(world, kind)], [[2, 1, 1, 1], "CanaryFailed"]);
    assertEquals(await undoAtNight(world, kind), [0, "1"]);
  });

  Deno.test(`${kind} undo at night offers a version whose canaries were most of its targets`, async () => {
    await using world = await openShop(kind);
    await world.command("label device till-1 till-2 canary=true");
    await change(world, kind, 2, undefined, LONG_SOAK);
    await change(world, kind, 3, NEVER_STARTS);
    assertEquals(await undoAtNight(world, kind), [2, "2", "1"]);
  });

  Deno.test(`${kind} undo at night offers a version that got past its canary while the others were off`, async () => {
    await using world = await openShop(kind);
    for (const machine of world.machines.values()) machine.hasNetwork = machine.id === "till-0";
    await world.run(180);
    await change(world, kind, 2);
    await change(world, kind, 3, NEVER_STARTS);
    assertEquals(await undoAtNight(world, kind), [2, "2", "1"]);
  });
}

/** Version 2 runs on three canaries and crashes on the first, which somebody then puts on hold. */
async function withCanaryOnHold(): Promise<World> {
  const world = await openShop("deployment");
  await world.command("label device till-1 till-2 canary=true");
  await change(world, "deployment", 2, { ...CRASHES, spares: ["till-1", "till-2", "till-3"] }, LONG_SOAK);
  assertEquals(await holdOf(world, "deployment"), "CanaryFailed");
  await world.command("device hold till-0 --reason debugging");
  // The container stays up from now on, so the canary's report of the crash expires.
  world.flaws.delete(2);
  await world.run(300);
  assertEquals(await holdOf(world, "deployment"), "CanaryWithdrawn");
  return world;
}

Deno.test("undo passes a version whose failed canary was put on hold, also after a restart of the operator", async () => {
  await using world = await withCanaryOnHold();
  await world.stopOperators();
  await world.startOperator();
  await world.run(60);
  await change(world, "deployment", 3, NEVER_STARTS);
  assertEquals(await undoAtNight(world, "deployment"), [0, "1"]);
});

Deno.test("undo offers a version whose rollout went on without its failed canary", async () => {
  await using world = await withCanaryOnHold();
  await world.command("deployment proceed web");
  await world.run(20);
  await change(world, "deployment", 3, NEVER_STARTS);
  assertEquals(await undoAtNight(world, "deployment"), [2, "2", "1"]);
});
