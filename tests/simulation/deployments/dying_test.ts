import { assertEquals } from "@std/assert";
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
