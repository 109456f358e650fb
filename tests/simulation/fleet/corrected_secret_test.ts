import { assertEquals } from "@std/assert";
import { BUILDS, specOf } from "./changes.ts";
import { World } from "./world.ts";

Deno.test("a corrected secret ends its rollout although the only device that needs a place is broken", async () => {
  await using world = new World(100);
  for (const id of ["d1", "d2", "d3", "d4"]) {
    await world.add(id, { build: BUILDS[0], installS: 10, isBroken: id === "d4" });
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
