import { assertEquals, assertMatch } from "@std/assert";
import { conditionOf } from "../../../fleet/resources/conditions.ts";
import type { ModelDevice } from "../releases/simulated_fleet.ts";
import { type ContainerFleet, containerTest as test, HEALTH_CHECK, image } from "./container_fleet.ts";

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
  for (const id of ["d0", "d1", "d2", "d3"]) world.host(id).isFragile = true;
  await world.deploy(image("cut"));
  await world.untilCondition("Held DevicesSilent");
  assertEquals(world.pasts, { "a cut": 10, "a": 2 });
});

test("the brake lifts when the containers recover, and devices that join then get the workload", async (world) => {
  await changedTo(world, "b");
  const engines = world.devices.map(({ id }) => world.host(id).podman);
  for (const podman of engines) podman.setPaused(true);
  await world.untilCondition("Held BrakeApplied");
  assertMatch((await world.deployment()).status?.rollout?.hold?.message ?? "", /^3 of 3 finished changes failed/);
  for (const podman of engines) podman.setPaused(false);
  await world.run(6);
  await world.add("joiner");
  await world.run(4);
  assertEquals([world.pastOf("joiner"), (await world.deployment()).status?.lastGoodGeneration], ["b", 2]);
});

/** A device that has soaked for half of its ten seconds. */
async function halfSoaked(world: ContainerFleet, id: string, workload = image("a")): Promise<ModelDevice> {
  const device = await world.add(id);
  await world.operator();
  await world.deploy({ ...workload, soakSeconds: 10 });
  await world.untilCondition("Ready Soaking");
  await world.run(5);
  return device;
}

function reboot(device: ModelDevice, bootId = "after a power cut"): void {
  Object.assign(device, { bootId }).restart();
}

for (const [id, who, hold] of [["c1", "a canary", "CanaryRestarted"], ["d1", "a first wave", "WaveFailed"]] as const) {
  test(`a deployment is held if ${who} reboots twice, although it stays ready`, async (world) => {
    const device = await halfSoaked(world, id);
    reboot(device);
    await world.run(3);
    reboot(device, "after a kernel panic");
    await world.untilCondition(`Held ${hold}`);
  });

  test(`the containers of ${who} soak anew after a reboot`, async (world) => {
    reboot(await halfSoaked(world, id));
    await world.run(9);
    assertEquals(conditionOf(await world.deployment(), "Ready")?.reason, "Soaking");
    await world.untilCondition("Ready AllReady");
  });

  test(`the containers of ${who} soak anew when their report comes later than the boot`, async (world) => {
    reboot(await halfSoaked(world, id, image("a", HEALTH_CHECK)));
    world.setHealth("starting");
    await world.run(5);
    world.setHealth("healthy");
    await world.run(9);
    assertEquals(conditionOf(await world.deployment(), "Ready")?.reason, "Soaking");
    await world.untilCondition("Ready AllReady");
  });
}

test("a deployment is held if a canary's container crashes once", async (world) => {
  await halfSoaked(world, "c1");
  world.crashContainers();
  await world.untilCondition("Held CanaryFailed");
  const { status } = await world.deployment();
  assertEquals(
    status?.rollout?.hold?.message,
    "canary c1 failed: app: restarted 1 time without running stably (last exit code 1)",
  );
});

test("a deployment is held if a canary's containers start again without a reboot", async (world) => {
  await halfSoaked(world, "c1", image("a", HEALTH_CHECK));
  await world.restartWithAgents();
  await world.untilCondition("Held CanaryRestarted");
  const { status } = await world.deployment();
  assertEquals(status?.rollout?.hold?.message, "canary c1 restarted a container during its soak");
});

for (const [when, seconds] of [["before their silence shows", 0], ["during an outage that hides it", 12]] as const) {
  test(`devices that a workload has silenced still count, and keep it, after a retry ${when}`, async (world) => {
    const devices = await world.addMany(12);
    await world.operator();
    await world.deploy({ ...image("a"), soakSeconds: 0 });
    await world.untilCondition("Ready AllReady");
    await world.deploy({ ...image("b"), soakSeconds: 100 });
    await world.run(4);
    const spared = devices.filter(({ id }) => world.pastOf(id) === "a");
    for (const device of devices) device.isOnline = false;
    await world.run(seconds);
    await world.deploy({ revision: 2 });
    await world.run(12);
    for (const device of spared) device.isOnline = true;
    await world.untilCondition("Held DevicesSilent");
    await world.run(4);
    assertEquals((await world.deployment()).status?.rollout?.dying, 10);
    for (const device of devices) device.isOnline = true;
    await world.run(4);
    assertEquals(world.pasts["a b a"] ?? world.pasts["a b a b"], undefined);
  });
}
