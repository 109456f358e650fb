import { assertEquals, assertMatch } from "@std/assert";
import { type ContainerFleet, containerTest as test, image } from "./container_fleet.ts";

/** Three devices that ran `a`, and have passed the soak of `tag`. */
async function changedTo(world: ContainerFleet, tag: string): Promise<void> {
  await world.addMany(3);
  await world.operator();
  for (const name of ["a", tag]) {
    await world.deploy(image(name));
    await world.untilCondition("Ready AllReady");
  }
}

test("containers that crash after the soak hold a finished deployment, until it goes back", async (world) => {
  await changedTo(world, "crash");
  await world.untilCondition("Held DevicesRestarting");
  await world.add("joiner");
  await world.run(4);
  assertEquals(world.pastOf("joiner"), "a");
  await world.deploy(image("a"));
  await world.untilCondition("Ready AllReady");
});

test("devices that fall silent after a deployment hold it, until they return", async (world) => {
  await changedTo(world, "b");
  for (const device of world.devices) device.isOnline = false;
  await world.untilCondition("Held DevicesSilent");
  await world.untilCondition("Ready Held");
  for (const device of world.devices) device.isOnline = true;
  await world.untilCondition("Ready AllReady");
});

test("a workload that cuts four in ten devices off before they are ready gets no second wave", async (world) => {
  await world.addMany(12);
  await world.operator();
  await world.deploy({ ...image("a"), soakSeconds: 0 });
  await world.untilCondition("Ready AllReady");
  for (const id of ["d0", "d1", "d2", "d3"]) world.fragile.add(id);
  await world.deploy(image("cut"));
  await world.untilCondition("Held DevicesSilent");
  assertEquals(world.pasts, { "a cut": 10, "a": 2 });
});

test("the brake lifts when the containers recover, and devices that join then get the workload", async (world) => {
  await changedTo(world, "b");
  world.failure = "ContainerPaused";
  await world.untilCondition("Held BrakeApplied");
  assertMatch((await world.deployment()).status?.rollout?.hold?.message ?? "", /^3 of 3 finished changes failed/);
  world.failure = undefined;
  await world.run(3);
  await world.add("joiner");
  await world.run(4);
  assertEquals([world.pastOf("joiner"), (await world.deployment()).status?.lastGoodGeneration], ["b", 2]);
});
