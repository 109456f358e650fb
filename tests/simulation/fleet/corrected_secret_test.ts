import { assertEquals } from "@std/assert";
import { BUILDS, specOf } from "./changes.ts";
import { World } from "./world.ts";

const TRAITS = { build: BUILDS[0], isOld: false, installS: 10 };

Deno.test("a corrected secret ends its rollout although the only device that needs a place is broken", async () => {
  await using world = new World(100);
  for (const id of ["d1", "d2", "d3", "d4"]) {
    await world.add(id, { ...TRAITS, isBroken: id === "d4" });
  }
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await world.command("apply -f -", await world.edited("deployment", specOf("deployment", 1)));
  await world.run(180);
  for (const value of ["typo", "first"]) {
    await world.setSecret("--group edge", value);
    await world.run(180);
  }
  const { failed, ready, rollout, valueChange } = (await world.store.get("FleetDeployment", "web"))?.status ?? {};
  assertEquals([ready, failed, rollout?.soaking, valueChange], [3, 1, undefined, undefined]);
});

/** Four devices that have run workload 1 with the secret `first` for a few minutes. */
async function fourDevices(labels: Record<string, string> = {}): Promise<World> {
  const world = new World(100);
  for (const id of ["d1", "d2", "d3", "d4"]) await world.add(id, TRAITS, labels);
  await world.startOperator();
  await world.run(35);
  await world.setSecret("--group edge", "first");
  await world.command("apply -f -", await world.edited("deployment", specOf("deployment", 1)));
  await world.run(180);
  return world;
}

Deno.test("a secret that has run well before is not blamed for the crashes of a replaced workload", async () => {
  await using world = await fourDevices();
  const apply = async (spec: object) => await world.command("apply -f -", await world.edited("deployment", spec));
  world.flaws.set(2, { symptom: "crashes", afterS: 60 });
  await apply({ ...specOf("deployment", 2), rollBack: false });
  await world.run(30);
  await world.setSecret("--group edge", "typo");
  await world.run(30);
  // The next workload is held at its canary, so the other devices keep the one that crashes.
  await world.command("label device d1 canary=true");
  world.flaws.set(3, { symptom: "unavailable", afterS: 0 });
  await apply(specOf("deployment", 3));
  await world.run(30);
  await world.setSecret("--group edge", "first");
  await world.run(180);
  const { rollout, valueChange } = (await world.store.get("FleetDeployment", "web"))?.status ?? {};
  assertEquals([rollout?.hold?.reason, valueChange], ["CanaryFailed", undefined]);
});
