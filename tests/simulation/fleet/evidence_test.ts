import { assertEquals, assertMatch } from "@std/assert";
import { BUILDS, commandFor, type Flaw, type Kind, specOf, usualSoak } from "./changes.ts";
import { World } from "./world.ts";

const HOUR_MS = 3_600_000;

/** Four shops whose tills have run a release and a workload for a day. */
async function shops(tills = 16): Promise<World> {
  const world = new World(100);
  for (let index = 0; index < tills; index++) {
    await world.add(`till-${index}`, { build: BUILDS[0], installS: 10, site: `shop-${index % 4}` });
  }
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  for (const kind of ["release", "deployment"] as const) await change(world, kind, 1);
  await world.run(240);
  await world.skip(24 * HOUR_MS);
  await world.startOperator();
  await world.run(30);
  return world;
}

async function change(world: World, kind: Kind, content: number, flaw?: Flaw): Promise<void> {
  if (flaw !== undefined) world.flaws.set(content, flaw);
  await world.command("apply -f -", await world.edited(kind, { ...specOf(kind, content), ...usualSoak(kind) }));
}

async function standing(world: World, kind: Kind) {
  const { hold, phase } = (await world.resource(kind))?.status?.rollout ?? {};
  return [phase, hold?.reason];
}

Deno.test("a workload that crashes every ten minutes stays held between crashes, until a secret is corrected", async () => {
  await using world = await shops();
  await change(world, "deployment", 2, { symptom: "crashes", afterS: 600 });
  await world.run(300);
  assertEquals(await standing(world, "deployment"), ["Observing", undefined]);

  await world.run(480);
  world.flaws.delete(2);
  await world.run(420);
  assertEquals((await world.store.get("FleetDeployment", "web"))?.status?.ready, 16);
  assertEquals(await standing(world, "deployment"), ["Waves", "DevicesRestarting"]);

  // Only a run of twice the ten minutes shows that the secret has cured the crashes.
  await world.setSecret("--group edge", "second");
  await world.run(1_140);
  assertEquals(await standing(world, "deployment"), ["Waves", "DevicesRestarting"]);
  await world.run(420);
  assertEquals(await standing(world, "deployment"), ["Observing", undefined]);
});

Deno.test("a release that runs well wherever a bad workload has not arrived keeps its standing", async () => {
  await using world = await shops();
  await change(world, "release", 2);
  await world.run(180);
  await change(world, "deployment", 3, { symptom: "silences", afterS: 20 });
  await world.run(360);
  assertEquals(await standing(world, "deployment"), ["Waves", "DevicesSilent"]);
  assertEquals(await standing(world, "release"), ["Observing", undefined]);
});

Deno.test("a shop that loses power in the middle of a good rollout does not hold it", async () => {
  await using world = await shops();
  await change(world, "deployment", 2);
  await world.run(30);
  for (const till of world.machines.values()) till.hasNetwork = till.traits.site !== "shop-0";
  await world.run(360);
  assertEquals((await standing(world, "deployment"))[1], undefined);
});

Deno.test("a remembered crash outlasts a new registry login", async () => {
  await using world = await shops();
  await change(world, "deployment", 2, { symptom: "crashes", afterS: 600 });
  await world.run(780);
  world.flaws.delete(2);
  await world.run(420);
  const login = await world.fleetctl("secret set --registry registry.example --username robot --group edge", "token");
  assertEquals(login.code, 0);
  await world.run(60);
  assertEquals(await standing(world, "deployment"), ["Waves", "DevicesRestarting"]);
});

Deno.test("an outage leaves no lasting hold, even if the changed devices recover from it last", async () => {
  await using world = await shops();
  await world.command(
    "apply -f -",
    await world.edited("deployment", { ...specOf("deployment", 2), soakSeconds: 3_600 }),
  );
  await world.run(120);
  const tills = [...world.machines.values()];
  for (const some of [tills, tills.filter(({ runs }) => runs.deployment?.content === 2)]) {
    for (const { workload } of some) workload.crash("deployment");
    await world.run(90);
  }
  await world.run(240);
  assertEquals(await standing(world, "deployment"), ["Waves", undefined]);
});

Deno.test("status still names a crashing workload after a mistyped secret has been held too", async () => {
  await using world = await shops(24);
  world.flaws.set(2, { symptom: "crashes", afterS: 20 });
  await world.command("apply -f -", await world.edited("deployment", { ...specOf("deployment", 2), rollBack: false }));
  await world.run(200);
  await world.setSecret("--group edge", "typo");
  await world.run(300);
  assertMatch((await world.fleetctl("status")).out, /app:2 \(workload/);
});

Deno.test("a new device that waits for a held secret keeps no other device from the next workload", async () => {
  await using world = await shops(4);
  await world.setSecret("--group edge", "typo");
  await world.run(120);
  await world.add("new", { build: BUILDS[0], installS: 10, site: "new-shop" });
  await world.run(60);
  await world.command("apply -f -", await world.edited("deployment", { ...specOf("deployment", 2), maxInFlight: 1 }));
  await world.run(10);
  const tills = [...world.machines.values()];
  assertMatch(tills.filter((till) => till.isBusyWith("deployment")).map(({ id }) => id).join(), /^till-\d$/);

  await world.setSecret("--group edge", "second");
  await world.run(900);
  assertEquals(tills.map(({ runs, secret }) => [runs.deployment?.content, secret]), Array(5).fill([2, "second"]));
});

for (const kind of ["deployment", "release"] as const) {
  Deno.test(`a ${kind} that cuts devices off stays held through a power cycle, and its undo does not wait`, async () => {
    await using world = await shops();
    const tills = [...world.machines.values()];
    const harmed = () => tills.filter(({ runs }) => runs[kind]?.content === 2);
    const restartHarmed = async () => {
      for (const till of harmed()) till.reboot();
      await world.run(90);
    };
    world.flaws.set(2, { symptom: "silences", afterS: 120 });
    await world.command("apply -f -", await world.edited(kind, { ...specOf(kind, 2), soakSeconds: 150 }));
    await world.run(360);
    await world.skip(2 * HOUR_MS);
    await world.startOperator();

    await restartHarmed();
    assertEquals(tills.filter(({ isOnline }) => isOnline).length, 16);
    assertEquals(await standing(world, kind), ["Waves", "DevicesSilent"]);
    await world.run(240);
    assertEquals([harmed().length, ...await standing(world, kind)], [10, "Waves", "DevicesSilent"]);
    assertMatch(
      (await world.fleetctl(`describe device ${harmed()[0]?.id}`)).out,
      /ChangedBeforeSilence.*(app:2|1\.2\.0)/,
    );

    await restartHarmed();
    await world.command(commandFor(kind, "undo"));
    await world.run(60);
    assertEquals([harmed().length, (await standing(world, kind))[1]], [0, undefined]);
  });
}
