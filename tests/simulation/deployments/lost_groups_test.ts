/** The devices' groups are lost, while the deployment that targets those groups survives. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import type { DeviceSpec } from "../../../contracts/membership/device_resource.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { conditionOf } from "../../../fleet/resources/conditions.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { type ContainerFleet, containerTest, image } from "./container_fleet.ts";

/** Long enough for the watches to come back, and for the operator to react to a report. In s. */
const SETTLE_S = 10;

const FROM_BUCKET = { groupSource: "bucket" } as const;

function recreate(world: ContainerFleet, lost: readonly BucketName[]): void {
  for (const spec of BUCKET_SPECS.filter(({ name }) => lost.includes(name))) {
    world.broker.deleteBucket(spec.name);
    world.broker.createBucket(spec, 100);
  }
}

async function settledPasts(world: ContainerFleet): Promise<string[]> {
  await world.run(SETTLE_S);
  return world.devices.map(({ id }) => world.pastOf(id));
}

async function changeDevice(world: ContainerFleet, id: string, changes: Partial<DeviceSpec>): Promise<void> {
  const version = (await world.store.get("Device", id))?.metadata.resourceVersion ?? "";
  assert((await world.store.changeSpec("Device", id, changes, version)).ok);
}

function retire(world: ContainerFleet, id: string): Promise<void> {
  return changeDevice(world, id, { retired: { at: new Date(world.clock.nowMs()).toISOString() } });
}

function putGroups(world: ContainerFleet, id: string, groups: string[]): Promise<number> {
  return world.bucket(BUCKETS.deviceGroups).put(id, bytesOf({ schema: 1, groups }));
}

/** Four devices run the deployment. */
async function start(world: ContainerFleet, options: Parameters<ContainerFleet["operator"]>[0]) {
  for (const { id } of await world.addMany(4)) await putGroups(world, id, ["edge"]);
  await world.deploy({ ...image("a"), soakSeconds: 0 });
  const operator = await world.operator(options);
  await world.untilCondition("Ready AllReady");
  return operator;
}

const WITH_GROUPS: Readonly<Record<string, readonly BucketName[]>> = {
  "alone": [],
  "and the desired state": [BUCKETS.desiredState],
  "and the desired state and the reports": [BUCKETS.desiredState, BUCKETS.deploymentStatus],
};

for (const [what, others] of Object.entries(WITH_GROUPS)) {
  containerTest(`losing the bucket of groups ${what} removes nothing until somebody decides`, async (world) => {
    const operator = await start(world, FROM_BUCKET);
    recreate(world, [BUCKETS.deviceGroups, ...others]);
    assertEquals(await settledPasts(world), ["a", "a", "a", "a"]);
    await operator.stop();
    await world.operator(FROM_BUCKET);
    assertEquals(await settledPasts(world), ["a", "a", "a", "a"]);
    const device = await world.store.get("Device", "d0");
    assert(device !== null);
    assertStringIncludes(conditionOf(device, "GroupsKnown")?.message ?? "", "device-groups/d0: it is missing");

    await putGroups(world, "d0", ["edge"]);
    await putGroups(world, "d1", []);
    await world.bucket(BUCKETS.deviceGroups).delete("d2");
    await retire(world, "d3");
    assertEquals(await settledPasts(world), ["a", "a -", "a -", "a -"]);
  });
}

containerTest("deleting a device's groups removes its containers, even if no operator is running", async (world) => {
  const operator = await start(world, FROM_BUCKET);
  await world.bucket(BUCKETS.deviceGroups).delete("d0");
  assertEquals(await settledPasts(world), ["a -", "a", "a", "a"]);
  await operator.stop();
  await world.bucket(BUCKETS.deviceGroups).delete("d1");
  await world.operator(FROM_BUCKET);
  assertEquals(await settledPasts(world), ["a -", "a -", "a", "a"]);
});

/** Leaves no delete markers. The agents publish their infos again. */
function loseDevices(world: ContainerFleet, buckets: readonly BucketName[]): void {
  const resources = world.broker.stream(BUCKETS.resources);
  const deployment = resources?.newest("fleetdeployment.web");
  assert(deployment !== undefined);
  recreate(world, [BUCKETS.resources, ...buckets]);
  world.broker.stream(BUCKETS.resources)?.write(deployment.key, deployment.value, null, false);
  for (const device of world.devices) device.restart();
}

const WITH_DEVICES: Readonly<Record<string, readonly BucketName[]>> = {
  "the desired state": [BUCKETS.desiredState],
  "all other buckets": BUCKET_SPECS.map(({ name }) => name),
};

for (const [what, buckets] of Object.entries(WITH_DEVICES)) {
  for (const namespace of [undefined, "fleet"]) {
    const store = namespace === undefined ? "NATS" : "Kubernetes";
    containerTest(
      `losing the Devices in ${store} and ${what} removes nothing until somebody decides`,
      async (world) => {
        const options = defined({ namespace });
        const operator = await start(world, options);
        loseDevices(world, buckets);
        assertEquals(await settledPasts(world), ["a", "a", "a", "a"]);
        await operator.stop();
        await world.operator(options);
        assertEquals(await settledPasts(world), ["a", "a", "a", "a"]);

        await changeDevice(world, "d0", { groups: ["edge"] });
        await changeDevice(world, "d1", { confirmedAt: new Date(world.clock.nowMs()).toISOString() });
        await changeDevice(world, "d2", { groups: ["other"] });
        await retire(world, "d3");
        assertEquals(await settledPasts(world), ["a", "a", "a -", "a -"]);
      },
    );
  }
}

containerTest("a device whose groups were taken away removes its containers after a loss too", async (world) => {
  const operator = await start(world, {});
  await operator.stop();
  await changeDevice(world, "d0", { groups: [] });
  recreate(world, [BUCKETS.desiredState]);
  await world.operator();
  assertEquals(await settledPasts(world), ["a -", "a", "a", "a"]);
});

containerTest("a deleted Device that registers again loses its containers", async (world) => {
  await start(world, {});
  await world.store.delete("Device", "d0");
  assertEquals(await settledPasts(world), ["a -", "a", "a", "a"]);
});

containerTest("deleting a lost Device that has registered again removes its containers", async (world) => {
  await start(world, {});
  loseDevices(world, [BUCKETS.desiredState]);
  assertEquals(await settledPasts(world), ["a", "a", "a", "a"]);
  await world.store.delete("Device", "d0");
  assertEquals(await settledPasts(world), ["a -", "a", "a", "a"]);
});

containerTest("a Device that is deleted after a restore loses its containers, also if it is offline", async (world) => {
  const operator = await start(world, {});
  await operator.stop();
  recreate(world, [BUCKETS.desiredState]);
  for (const id of ["d0", "d1"]) await world.store.delete("Device", id);
  const [, offline] = world.devices;
  assert(offline !== undefined);
  offline.isOnline = false;
  await world.operator();
  assertEquals(await settledPasts(world), ["a -", "a", "a", "a"]);
  offline.isOnline = true;
  assertEquals(await settledPasts(world), ["a -", "a -", "a", "a"]);
});

containerTest("an earlier deletion does not make a later loss remove containers", async (world) => {
  await start(world, {});
  await world.store.delete("Device", "d0");
  await settledPasts(world);
  await changeDevice(world, "d0", { groups: ["edge"] });
  assertEquals(await settledPasts(world), ["a - a", "a", "a", "a"]);
  loseDevices(world, [BUCKETS.desiredState]);
  assertEquals(await settledPasts(world), ["a - a", "a", "a", "a"]);
});
