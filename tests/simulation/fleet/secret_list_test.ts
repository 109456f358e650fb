import { assertEquals } from "@std/assert";
import { BUILDS, specOf } from "./changes.ts";
import { GROUP } from "./truth.ts";
import { World } from "./world.ts";

Deno.test("secret list counts a device as having an earlier value only if it may have one", async () => {
  await using world = new World(1);
  const machine = await world.add("till", { build: BUILDS[0], installS: 60 });
  const earlierAfter = async (seconds: number) => {
    await world.run(seconds);
    return JSON.parse((await world.fleetctl("secret list -o json")).out).items[0].earlier;
  };
  await world.startOperator();
  await world.run(35);
  await world.setSecret(GROUP, "first");
  await world.command("apply -f -", await world.edited("deployment", { ...specOf("deployment", 1), soakSeconds: 0 }));
  assertEquals(await earlierAfter(20), [], "while the first image arrives");
  await world.run(120);

  await world.setSecret(GROUP, "typo");
  assertEquals(await earlierAfter(120), ["till"], "after the new value was rolled back");
  await world.setSecret(GROUP, "second");
  await world.run(120);
  machine.isUnhealthy = true;
  assertEquals(await earlierAfter(120), [], "while the container fails with the latest value");
  assertEquals(machine.isFailing("deployment"), true);
});
