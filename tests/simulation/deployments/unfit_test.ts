import { assertEquals } from "@std/assert";
import { type ContainerFleet, containerTest as test, image } from "./container_fleet.ts";
import { TODAYS_SUPPORT } from "./container_host.ts";

function disablePodman(world: ContainerFleet, isDisabled: (id: string, index: number) => boolean): void {
  for (const [index, device] of world.devices.entries()) {
    device.workloads = { ...TODAYS_SUPPORT, enabled: !isDisabled(device.id, index) };
    device.restart();
  }
}

test("devices that cannot run a deployment report it, and hold neither its canaries nor its waves", async (world) => {
  await world.addMany(22);
  await world.add("c1");
  await world.add("c2");
  disablePodman(world, (id, index) => index < 9 || id === "c1");
  await world.operator();
  await world.run(2);
  await world.deploy({ ...image("a"), soakSeconds: 0 });
  await world.run(10);
  const { failed, lastGoodGeneration, ready, rollout } = (await world.deployment()).status ?? {};
  assertEquals([ready, failed, lastGoodGeneration, rollout?.canaries, rollout?.hold], [14, 10, 1, 1, undefined]);
});

test("a rollout is held if no canary can run the deployment, and goes on once one can", async (world) => {
  await world.addMany(2);
  await world.add("c1");
  disablePodman(world, (id) => id === "c1");
  await world.operator();
  await world.run(2);
  await world.deploy({ ...image("a"), soakSeconds: 0 });
  await world.untilCondition("Stalled Held");
  disablePodman(world, () => false);
  await world.untilCondition("Ready AllReady");
});

test("devices that cannot run a change get no place while others wait for one", async (world) => {
  await world.addMany(11);
  disablePodman(world, (_id, index) => index === 0);
  await world.operator();
  await world.run(2);
  await world.deploy({ ...image("flaky"), soakSeconds: 0 });
  await world.untilCondition("Stalled Held");
  assertEquals(world.orders, { "": 1, "flaky": 10 });
  await world.deploy(image("a"));
  await world.run(5);
  assertEquals(world.orders, { "a": 1, "flaky a": 10 });
});

test("a change that no device can run reaches one wave, so that the others do not all start it later", async (world) => {
  await world.addMany(24);
  disablePodman(world, () => true);
  await world.operator();
  await world.run(2);
  await world.deploy({ ...image("flaky"), soakSeconds: 0 });
  await world.run(5);
  assertEquals([world.orders, (await world.deployment()).status?.failed], [{ "": 14, "flaky": 10 }, 10]);
  disablePodman(world, () => false);
  await world.untilCondition("Stalled Held");
  assertEquals(world.orders, { "": 14, "flaky": 10 });
  await world.deploy(image("a"));
  await world.untilCondition("Ready AllReady");
});
