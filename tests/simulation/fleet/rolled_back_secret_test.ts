import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUILDS, specOf } from "./changes.ts";
import { stackSpec } from "./stack.ts";
import { World } from "./world.ts";

const TRAITS = { build: BUILDS[0], installS: 5 };
const GROUP = "--group edge";

type Workload = (content: number) => object;
const single: Workload = (content) => specOf("deployment", content);
/** Only the client has the secret, so the server stays through its rollback. */
const stack: Workload = (db) => stackSpec({ hasVolume: false, warmUpS: 0 }, { db, migrate: 1, app: 1 });

async function apply(world: World, spec: object): Promise<void> {
  await world.command("apply -f -", await world.edited("deployment", spec));
}

/** Devices that have run a workload with the secret `first` for a few minutes. */
async function fleetWith(spec: object, ids = ["d1", "d2", "d3", "d4"]): Promise<World> {
  const world = new World(6);
  for (const id of ids) await world.add(id, TRAITS);
  await world.startOperator();
  await world.run(35);
  await world.setSecret(GROUP, "first");
  await apply(world, spec);
  await world.run(240);
  return world;
}

/** Devices that have just taken a workload that will crash after `afterS` seconds, and then a mistyped secret. */
async function fleetWithCrashAndTypo(workload: Workload, afterS: number): Promise<World> {
  const world = await fleetWith(workload(1), ["d1", "d2", "d3", "d4", "held"]);
  // A new device gets the first secret only while another device still uses it.
  await world.command("device hold held --reason repair");
  world.flaws.set(2, { symptom: "crashes", afterS });
  await apply(world, workload(2));
  await world.run(10);
  await world.setSecret(GROUP, "typo");
  return world;
}

async function holdOf(world: World) {
  const { rollout, valueChange } = (await world.store.get("FleetDeployment", "web"))?.status ?? {};
  return [rollout?.hold?.reason, valueChange === undefined ? "workload" : "secret"];
}

for (const [name, workload] of Object.entries({ container: single, stack })) {
  Deno.test(`a ${name} that crashes after the rollback of a mistyped secret reaches no new device`, async () => {
    await using world = await fleetWithCrashAndTypo(workload, 240);
    await world.run(900);
    const newcomer = await world.add("new", TRAITS);
    await world.run(60);
    assertEquals(newcomer.runs.deployment?.content, 1);
  });
}

Deno.test("failed health checks after the rollback of a mistyped secret do not hold a good workload", async () => {
  await using world = await fleetWith(single(1));
  await apply(world, single(2));
  await world.run(240);
  await world.setSecret(GROUP, "typo");
  await world.run(90);
  for (const machine of world.machines.values()) machine.isUnhealthy = true;
  await world.run(70);
  for (const machine of world.machines.values()) machine.isUnhealthy = false;
  await world.run(180);
  assertEquals(await holdOf(world), ["BrakeApplied", "secret"]);
  assertStringIncludes((await world.fleetctl("status")).out, "secret undo");

  await world.setSecret(GROUP, "second");
  await world.run(180);
  const newcomer = await world.add("new", TRAITS);
  await world.run(60);
  assertEquals([newcomer.runs.deployment?.content, await holdOf(world)], [2, [undefined, "workload"]]);
});

Deno.test("a client that exits while its server tries a mistyped secret does not hold a good workload", async () => {
  const { containers } = stackSpec({ hasVolume: false, warmUpS: 20 }, { db: 1, migrate: 1, app: 1 }).podmanV0;
  const withSecret = containers.map((one) => one.name === "db" ? { ...one, secrets: [{ name: "key" }] } : one);
  await using world = await fleetWith({ podmanV0: { containers: withSecret } });
  await world.setSecret(GROUP, "typo");
  await world.run(600);
  assertEquals(await holdOf(world), ["BrakeApplied", "secret"]);
});

Deno.test("a device does not report the crashes of an earlier workload as those of the one it rolled back", async () => {
  await using world = await fleetWith(single(1), ["d1"]);
  world.flaws.set(2, { symptom: "neverStarts", afterS: 0 });
  await apply(world, single(2));
  await world.run(60);
  const workload = world.machines.get("d1")?.workload;
  workload?.crash("deployment");
  await world.run(65);
  const { healthy, restartedAfterRollback, serving } = workload?.statusOf("deployment") ?? {};
  assertEquals([serving, healthy, restartedAfterRollback], ["restored", false, undefined]);
});

Deno.test("a crash after the rollback of a mistyped secret is remembered once the containers run again", async () => {
  await using world = await fleetWithCrashAndTypo(stack, 600);
  await world.run(1_020);
  assertEquals(world.machines.get("d1")?.workload.statusOf("deployment")?.healthy, true);
  const newcomer = await world.add("new", TRAITS);
  await world.run(60);
  assertEquals(newcomer.runs.deployment?.content, 1);
});

Deno.test("a workload that crashes on its canary is not held with the error of a mistyped secret", async () => {
  await using world = await fleetWith(single(1));
  await world.command("label device d1 canary=true");
  world.flaws.set(2, { symptom: "crashes", afterS: 240 });
  await apply(world, { ...single(2), soakSeconds: 3_600 });
  await world.run(10);
  await world.setSecret(GROUP, "typo");
  await world.run(900);
  assertEquals(await holdOf(world), ["CanaryFailed", "workload"]);
  assertStringIncludes((await world.fleetctl("status")).out, "d1 restarted after rolling back a secret or label");
});
