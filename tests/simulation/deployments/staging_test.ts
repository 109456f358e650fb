import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { historyFilter } from "../../../contracts/history/history_records.ts";
import { versionOf } from "../../../fleet/history/content.ts";
import { conditionOf } from "../../../fleet/resources/conditions.ts";
import { workloadEntry } from "../../../fleet/deployments/entries.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { readPastWorkload } from "../../../fleet/deployments/past_workload.ts";
import { changeTitle } from "../../../fleet/status/rollout_hold_findings.ts";
import { changeFields } from "../../../fleetctl/changes/write.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { settle } from "../../../testing/fakes/fake_clock.ts";
import { type ContainerFleet, containerTest as test, image, WEB } from "./container_fleet.ts";

/** Starts an operator, and rolls the image `a` out to this many more devices. */
async function start(world: ContainerFleet, devices: number) {
  await world.addMany(devices);
  const operator = await world.operator();
  await world.deploy(image("a"));
  await world.untilCondition("Ready AllReady");
  return operator;
}

async function documents(world: ContainerFleet, bucket: BucketName, filter: string) {
  const entries = await snapshotMap(world.bucket(bucket), filter);
  return Array.from(entries.values(), ({ value }) => JSON.parse(new TextDecoder().decode(value)));
}

async function remove(world: ContainerFleet): Promise<void> {
  assert((await world.store.delete("FleetDeployment", WEB)).ok);
}

test("a container that crashes after 20 s stops at ten devices, and going back skips the waves", async (world) => {
  await start(world, 14);
  await world.deploy({ ...image("crash"), soakSeconds: 25 });
  await world.untilCondition("Stalled Held");
  await world.add("joiner");
  await world.run(4);
  assertEquals(world.pasts, { "a": 5, "a crash": 10 });
  const { failed, lastGoodGeneration, waiting } = (await world.deployment()).status ?? {};
  assertEquals({ failed, lastGoodGeneration, waiting }, { failed: 10, lastGoodGeneration: 1, waiting: 5 });

  await world.deploy(image("a"));
  await world.run(4);
  assertEquals(world.pasts, { "a": 5, "a crash a": 10 });
  assertEquals(conditionOf(await world.deployment(), "Ready")?.status, "True");
  const records = await documents(world, BUCKETS.taskHistory, historyFilter("deployment-rollout", WEB));
  assertEquals(
    records.sort((a, b) => a.generation - b.generation).slice(0, 2).map((
      { failed, good, version },
    ) => [version, good, failed]),
    [[versionOf(image("a")), true, 0], [versionOf(image("crash")), false, 10]],
  );
});

test("a deployment is not ready before its soak has passed", async (world) => {
  await world.addMany(2);
  await world.operator();
  await world.deploy({ ...image("a"), soakSeconds: 10 });
  for (let second = 0; second < 10; second++) {
    await world.run(1);
    assert(conditionOf(await world.deployment(), "Ready")?.status !== "True");
  }
  assertEquals(world.pasts, { a: 2 });
  await world.untilCondition("Ready AllReady");
});

test("the default soak outlasts the two heartbeats that an agent may need to notice a crash", async (world) => {
  await world.add("c1");
  await start(world, 1);
  await world.deploy(image("b"));
  await world.run(7);
  assertEquals(world.pasts, { "a": 1, "a b": 1 });
  await world.untilCondition("Ready AllReady");
});

test("a failed canary holds the rollout, keeps its workload until the next change, and gets that one first", async (world) => {
  await world.add("c1");
  await start(world, 2);
  await world.deploy(image("missing"));
  await world.untilCondition("Held CanaryFailed");
  await world.deploy({ ...image("b"), paused: true });
  await world.untilCondition("Progressing Paused");
  assertEquals(world.orders, { "a": 2, "a missing": 1 });
  await world.deploy({ paused: false });
  await world.run(3);
  assertEquals(world.orders, { "a": 2, "a missing b": 1 });
  await world.untilCondition("Ready AllReady");
  assertEquals(world.orders, { "a b": 2, "a missing b": 1 });
});

test("revocation and deletion do not wait for a held rollout, and leave no record behind", async (world) => {
  await world.add("c1");
  await start(world, 2);
  await world.deploy(image("missing"));
  await world.untilCondition("Held CanaryFailed");
  await world.edit("d1", {}, []);
  await world.run(2);
  assertEquals(world.pastOf("d1"), "a -");
  await remove(world);
  await world.run(2);
  assertEquals(world.orders, { "a -": 2, "a missing -": 1 });
  assertEquals(await documents(world, BUCKETS.releaseRollout, ">"), []);
  const changes = await documents(world, BUCKETS.taskHistory, historyFilter("deployment-change", WEB));
  assertEquals(changes.map(({ specRef }) => specRef?.workload), [
    versionOf(image("a")),
    versionOf(image("missing")),
    undefined,
  ]);
});

test("devices that a wider selector adds go in waves, and no entry is rewritten", async (world) => {
  await world.addMany(15);
  await world.edit("d0", { site: "lab" });
  await world.operator();
  await world.deploy({ ...image("crash"), targetSelector: { matchLabels: { site: "lab" } } });
  await world.untilCondition("Ready AllReady");
  await world.deploy({ targetSelector: {}, soakSeconds: 25 });
  await world.untilCondition("Stalled Held");
  assertEquals(world.pasts, { "crash": 10, "": 5 });
  assertEquals((await documents(world, BUCKETS.desiredState, "d0.*")).find(({ name }) => name)?.generation, 1);
});

test("offline devices give up their places, and do not take a held change when they return", async (world) => {
  await start(world, 14);
  const away = world.devices.slice(0, 8);
  for (const device of away) device.isOnline = false;
  await world.run(10);
  await world.deploy({ ...image("crash"), soakSeconds: 25 });
  await world.untilCondition("Stalled Held");
  for (const device of away) device.isOnline = true;
  await world.run(4);
  assertEquals(world.pasts, { "a": 8, "a crash": 6 });
});

test("devices that went offline before the clock was set back do not take a held change either", async (world) => {
  await start(world, 14);
  const away = world.devices.slice(0, 8);
  for (const device of away) device.isOnline = false;
  // They still count as online when they get their entries.
  world.clock.setNowMs(world.clock.nowMs() - 3_600_000);
  await world.run(2);
  await world.deploy({ ...image("crash"), soakSeconds: 25 });
  await world.untilCondition("Stalled Held");
  for (const device of away) device.isOnline = true;
  await world.run(4);
  assertEquals(world.pasts, { "a": 8, "a crash": 6 });
});

test("the previous workload becomes the last good one if a good workload fails later", async (world) => {
  await start(world, 3);
  await world.deploy(image("crash"));
  await world.untilCondition("Ready AllReady");
  assertEquals((await world.deployment()).status?.lastGoodGeneration, 2);
  await world.untilCondition("Stalled Held");
  await world.add("joiner");
  await world.run(3);
  assertEquals(world.pasts, { "a crash": 3, "a": 1 });
  const records = await documents(world, BUCKETS.taskHistory, historyFilter("deployment-rollout", WEB));
  assertEquals(records.filter(({ good }) => good).map(({ generation }) => generation), [1]);
});

test("a good workload that was undone does not come back while the next change is held", async (world) => {
  await world.add("c1");
  await start(world, 2);
  const [, away] = world.devices;
  assert(away !== undefined);
  const hold = { reason: "site visit", until: "2999-01-01T00:00:00.000Z" };
  await changeFields("hold", world.store, "Device", away.id, () => ({ hold }));
  await world.deploy(image("b"));
  await world.run(20);
  assertEquals((await world.deployment()).status?.lastGoodGeneration, 2);
  await world.deploy({ ...image("a"), paused: true });
  await world.run(2);
  await world.deploy({ ...image("missing"), paused: false });
  await world.untilCondition("Held CanaryFailed");
  await world.edit(away.id, {});
  await world.add("joiner");
  await world.run(4);
  assertEquals([world.pastOf(away.id), world.pastOf("joiner")], ["a", "a"]);
});

test("a restore reverts no device that took the change after the backup, even if it is offline", async (world) => {
  await world.add("c1");
  const { stop } = await start(world, 2);
  await world.deploy({ ...image("b"), soakSeconds: 10 });
  await world.run(4);
  const kept = [BUCKETS.resources, BUCKETS.releaseRollout, BUCKETS.deploymentStatus];
  const backup = await Promise.all(kept.map((name) => snapshotMap(world.bucket(name), ">")));
  await world.untilCondition("Ready AllReady");
  const away = world.devices.at(-1);
  assert(away !== undefined);
  away.isOnline = false;
  await stop();
  await world.lose(BUCKETS.desiredState, BUCKETS.deviceHeartbeat);
  for (const [index, name] of kept.entries()) {
    for (const [key, { value }] of backup[index] ?? []) await world.bucket(name).put(key, value);
  }
  await world.deploy({ soakSeconds: 600 });
  await world.run(2);
  await world.operator();
  await world.run(12);
  away.isOnline = true;
  await world.run(4);
  assertEquals(world.pasts, { "a b": 3 });
});

test("a change that reuses a generation after a restore does not pass for what the devices run", async (world) => {
  await world.add("c1");
  const { stop } = await start(world, 2);
  const kept = [BUCKETS.resources, BUCKETS.releaseRollout];
  const backup = await Promise.all(kept.map((name) => snapshotMap(world.bucket(name), ">")));
  await world.deploy(image("b"));
  await world.untilCondition("Ready AllReady");
  await stop();
  await world.lose(BUCKETS.desiredState);
  for (const [index, name] of kept.entries()) {
    for (const [key, { value }] of backup[index] ?? []) await world.bucket(name).put(key, value);
  }
  await world.deploy({ ...image("crash"), soakSeconds: 25 });
  await world.operator();
  await world.untilCondition("Stalled Held");
  assertEquals(world.pasts, { "a b": 2, "a b crash": 1 });
});

for (
  const [who, labels, hold] of [["", {}, "WaveFailed"], [
    ", among canaries too",
    { canary: "true" },
    "CanaryFailed",
  ]] as const
) {
  test(`a bad change that is applied again after a restore goes to the devices that have it${who}`, async (world) => {
    const { stop } = await start(world, 12);
    const kept = [BUCKETS.resources, BUCKETS.releaseRollout];
    const backup = await Promise.all(kept.map((name) => snapshotMap(world.bucket(name), ">")));
    const spared = world.devices.slice(0, 2);
    for (const device of spared) device.isOnline = false;
    await world.run(10);
    await world.deploy(image("missing"));
    await world.run(4);
    for (const device of spared) device.isOnline = true;
    await world.untilCondition("Held WaveFailed");
    await stop();
    await world.lose(BUCKETS.desiredState);
    for (const [index, name] of kept.entries()) {
      for (const [key, { value }] of backup[index] ?? []) await world.bucket(name).put(key, value);
    }
    await world.deploy(image("missing"));
    for (const { id } of world.devices) await world.edit(id, labels);
    await world.operator();
    await world.untilCondition(`Held ${hold}`);
    assertEquals(world.orders, { "a": 2, "a missing": 10 });
  });
}

test("devices that a change silences just after a restore keep their places", async (world) => {
  const { stop } = await start(world, 12);
  const kept = [BUCKETS.resources, BUCKETS.releaseRollout];
  const backup = await Promise.all(kept.map((name) => snapshotMap(world.bucket(name), ">")));
  await world.deploy({ ...image("b"), soakSeconds: 100 });
  await world.run(4);
  await stop();
  await world.lose(BUCKETS.desiredState);
  for (const [index, name] of kept.entries()) {
    for (const [key, { value }] of backup[index] ?? []) await world.bucket(name).put(key, value);
  }
  // With one slot, most of them fall silent before they get their entries back.
  await world.deploy({ ...image("b"), soakSeconds: 100, maxInFlight: 1 });
  for (const device of world.devices) device.isOnline = world.pastOf(device.id) === "a";
  await world.operator();
  await world.run(20);
  assertEquals(world.pasts, { "a": 2, "a b": 10 });
  await world.untilCondition("Held DevicesSilent");
});

test("a device keeps a paused change if its entry and its report are lost", async (world) => {
  await world.add("c1");
  const { stop } = await start(world, 2);
  await world.deploy({ ...image("b"), soakSeconds: 600 });
  await world.run(4);
  await world.deploy({ paused: true });
  await world.run(2);
  await stop();
  await world.lose(BUCKETS.desiredState, BUCKETS.deploymentStatus);
  await world.operator();
  await world.clock.advance(1_000);
  await settle();
  await world.run(4);
  assertEquals(world.pasts, { "a": 2, "a b": 1 });
});

test("a device that loses its place after a data loss keeps its containers when it returns", async (world) => {
  const { stop } = await start(world, 2);
  const [, away] = world.devices;
  assert(away !== undefined);
  away.isOnline = false;
  await world.run(10);
  await stop();
  await remove(world);
  await world.lose(BUCKETS.desiredState, BUCKETS.deploymentStatus, BUCKETS.releaseRollout, BUCKETS.deviceHeartbeat);
  await world.deploy(image("a"));
  await world.operator();
  await world.run(4);
  assert((await documents(world, BUCKETS.desiredState, `${away.id}.*`)).some(({ name }) => name === WEB));
  await world.deploy({ paused: true });
  await world.run(3);
  away.isOnline = true;
  await world.run(4);
  // The device that stayed online has replaced its container, because the deployment has a new UID.
  assertEquals([world.pastOf(away.id), world.pastOf("d0")], ["a", "a a"]);
});

test("maxInFlight lets one device change at a time", async (world) => {
  await start(world, 3);
  await world.deploy({ ...image("b"), maxInFlight: 1 });
  for (let changed = 0; changed < 3;) {
    await world.run(1);
    const now = world.pasts["a b"] ?? 0;
    assert(now <= changed + 1 && world.clock.monotonicMs() < 60_000, JSON.stringify(world.pasts));
    changed = now;
  }
});

const { deploymentStatus, desiredState, releaseRollout } = BUCKETS;
for (
  const lost of [[], [releaseRollout], [desiredState], [deploymentStatus], [
    releaseRollout,
    desiredState,
    deploymentStatus,
  ]]
) {
  test(`no container changes when two operators take over a rollout after losing ${lost.join(", ") || "nothing"}`, async (world) => {
    await world.add("c1");
    const { stop } = await start(world, 2);
    await world.deploy({ ...image("b"), soakSeconds: 600 });
    await world.run(4);
    await stop();
    await world.lose(...lost);
    await world.operator();
    await world.operator({ lagMs: () => 700 });
    await world.run(6);
    await world.add("joiner");
    await world.run(4);
    // With the entries and the good workloads both gone, only the devices know the last good one.
    assertEquals(world.pasts, lost.length === 3 ? { "a": 2, "a b": 1, "": 1 } : { "a": 3, "a b": 1 });
    await world.deploy({ soakSeconds: 1 });
    await world.untilCondition("Ready AllReady");
  });
}

test("a deployment that is applied again with a new UID keeps the containers of devices that wait", async (world) => {
  await world.add("c1");
  const { stop } = await start(world, 2);
  await stop();
  await remove(world);
  await world.deploy(image("missing"));
  await world.operator();
  await world.untilCondition("Held CanaryFailed");
  assertEquals(world.orders, { "a": 2, "a missing": 1 });
});

for (const isChanged of [false, true]) {
  test(`a workload that an operator without rollouts deployed counts as the last good one${isChanged ? ", even if the spec has moved on" : ""}`, async (world) => {
    await world.add("c1");
    await world.addMany(2);
    await world.deploy(image("a"));
    const stored = await world.deployment();
    const { resourceVersion, uid } = stored.metadata;
    for (const { id } of world.devices) {
      await world.bucket(desiredState).put(
        `${id}.${uid}`,
        bytesOf({ ...workloadEntry(stored, stored.spec, 1), version: undefined }),
      );
      const updatedAt = new Date(world.clock.nowMs()).toISOString();
      await world.bucket(desiredState).put(
        `${id}._generation`,
        bytesOf({ schema: 1, generation: 1, entries: 1, updatedAt }),
      );
    }
    const status = { targets: 3, ready: 3, failed: 0, pending: 0, observedGeneration: 1 };
    await world.store.replaceStatus("FleetDeployment", WEB, status, resourceVersion);
    await world.run(1);
    const before = await snapshotMap(world.bucket(desiredState), ">");
    if (isChanged) await world.deploy(image("missing"));
    await world.operator();
    if (!isChanged) {
      await world.untilCondition("Ready AllReady");
      assertEquals(await snapshotMap(world.bucket(desiredState), ">"), before);
      await world.deploy(image("missing"));
    }
    await world.untilCondition("Held CanaryFailed");
    await world.add("joiner");
    await world.run(3);
    assertEquals(world.orders, { "a": 3, "a missing": 1 });
  });
}

test("a device that has never reported does not get the change while the first wave is full", async (world) => {
  await start(world, 14);
  await world.deploy({ ...image("crash"), soakSeconds: 25 });
  await world.run(4);
  await world.store.create("Device", { name: "enrolled", labels: {}, spec: { groups: ["edge"] } });
  await world.run(4);
  const entries = await documents(world, BUCKETS.desiredState, "enrolled.>");
  assertEquals(entries.flatMap(({ podmanV0 }) => podmanV0 ?? []), [image("a").podmanV0]);
});

test("a change is named by the images that it changes, also once it is stable or has been replaced", async (world) => {
  const deploy = (app: string, cache: string) => {
    const other = { name: "cache", image: `registry.example/cache:${cache}` };
    return world.deploy({ podmanV0: { containers: [...image(app).podmanV0.containers, other] }, soakSeconds: 25 });
  };
  const named = async () => changeTitle(await world.deployment()).replace(/ \(workload.*/, "");
  await start(world, 12);
  await deploy("a", "a");
  await world.untilCondition("Ready AllReady");
  await world.run(4);
  assertEquals(await named(), "cache:a");
  await deploy("crash", "a");
  await world.untilCondition("Stalled Held");
  assertEquals(await named(), "app:crash");
  assertStringIncludes(conditionOf(await world.deployment(), "Held")?.message ?? "", " app:crash (workload");
  await deploy("a", "b");
  await world.untilCondition("Ready AllReady");
  assertEquals(await named(), "cache:b");

  const fleet = busFleet(world.broker.connect(), world.store, () => world.clock.nowMs());
  const { found } = await fleet.deploymentRollouts(WEB);
  const workloads = await Promise.all(found.map((record) => readPastWorkload(record, found, fleet)));
  const recorded = workloads.map(({ changedImages }) => changedImages?.join().replace("registry.example/", ""));
  assertEquals(recorded, ["cache:b", "app:crash", "cache:a", undefined]);
});
