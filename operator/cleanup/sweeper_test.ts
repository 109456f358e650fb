import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { DEPLOYMENT_STATUS_AVERAGE_BYTES } from "../../contracts/core/limits.ts";
import { GOOD_WORKLOADS_PREFIX } from "../../contracts/deployments/deployment_rollout.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { BUCKET_CROWDED_PERCENT } from "../../lib/bus/admin/admin_bus.ts";
import { busError } from "../../lib/bus/bus_error.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { FakeOperatorContext } from "../../testing/fakes/fake_operator_context.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { DELETION_KEPT_MS } from "../cache/deletions.ts";
import { DeploymentCache } from "../cache/deployment_cache.ts";
import { FleetCache } from "../cache/fleet_cache.ts";
import { MARKER_MIN_AGE_MS } from "./retention.ts";
import { BUCKET_ROOMY_PERCENT, SWEEP_ENTRIES_MAX, SWEEP_INTERVAL_MS, Sweeper, type SweeperContext } from "./sweeper.ts";

const REPORTS = BUCKETS.deploymentStatus;
/** The buckets in which a deleted value that returned would be acted on. */
const KEEPING: BucketName[] = [
  BUCKETS.deviceInfo,
  BUCKETS.deviceGroups,
  BUCKETS.resources,
  BUCKETS.secrets,
  BUCKETS.logins,
  BUCKETS.settings,
  BUCKETS.accessRules,
];
const ENTRY = { name: "web", receivedAtMs: 0, revision: 1 };
const REPORT = { name: "db", phase: "ready", receivedAtMs: 0, revision: 1 } as const;

async function open(changes: Partial<SweeperContext> = {}) {
  const clock = new FakeClock();
  const bus = new MemoryBroker(() => clock.nowMs()).connect();
  await bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  const reads: BucketName[] = [];
  const context: SweeperContext = {
    ...new FakeOperatorContext({ clock, fleet: new FleetCache(clock) }).context,
    bucket: (name) => {
      reads.push(name);
      return bus.bucket(name);
    },
    store: new EmbeddedStore(await bus.bucket(BUCKETS.resources)),
    space: bus.space,
    specs: BUCKET_SPECS,
    deployments: new DeploymentCache(clock),
    isCurrent: () => true,
    ...changes,
  };
  const sweeper = new Sweeper(context);
  const stream = (name: BucketName) => bus.stream(name, "test");
  return {
    ...context,
    bus,
    reads,
    put(name: BucketName, keys: string[], sizeBytes = 1) {
      for (const key of keys) stream(name).write(key, new Uint8Array(sizeBytes), null, false);
    },
    delete(name: BucketName, keys: string[]) {
      for (const key of keys) stream(name).write(key, new Uint8Array(), null, true);
    },
    /** Resizes a bucket so that it is this full. */
    fillTo: (name: BucketName, percent = 100) =>
      stream(name).maxBytes = Math.floor(100 * stream(name).usedBytes / percent),
    keys: (name: BucketName) => stream(name).matching(">").map(({ key }) => key),
    async checkAfter(ms: number) {
      await clock.advance(ms);
      await sweeper.check(new AbortController().signal);
    },
  };
}

Deno.test("a bucket with room loses its old markers, unless a value that returned would be acted on", async () => {
  const world = await open();
  const names = BUCKET_SPECS.filter(({ maxAgeS }) => maxAgeS === undefined).map(({ name }) => name)
    // Nothing leaves a marker among the package lists, and the desired state has a rule of its own.
    .filter((name) => name !== BUCKETS.devicePackages && name !== BUCKETS.desiredState);
  for (const name of names) {
    world.put(name, ["value"]);
    world.delete(name, ["old", "newest"]);
  }
  await world.checkAfter(SWEEP_INTERVAL_MS - 1);
  assertEquals(world.reads, []);
  await world.checkAfter(1);
  assertEquals(names.filter((name) => world.keys(name).length > 1), KEEPING);
  await world.checkAfter(10 * 365 * 24 * 3_600_000);
  for (const name of names) {
    assertEquals(world.keys(name), KEEPING.includes(name) ? ["value", "old", "newest"] : ["value"]);
  }
  assertEquals(world.reads.filter((name) => KEEPING.includes(name)), []);
});

Deno.test("each device keeps the newest 200 markers of its desired state, however old they are", async () => {
  const world = await open();
  const keysOf = (id: string, count: number) => Array.from({ length: count }, (_, index) => `${id}.${999 - index}`);
  const [below, at, above] = [keysOf("below", 199), keysOf("at", 200), keysOf("above", 201)];
  world.put(BUCKETS.desiredState, ["at.value"]);
  world.delete(BUCKETS.desiredState, [...below, ...at, ...above]);
  world.fillTo(BUCKETS.desiredState, 10);
  for (const afterMs of [SWEEP_INTERVAL_MS, 10 * 365 * 24 * 3_600_000]) {
    await world.checkAfter(afterMs);
    assertEquals(world.keys(BUCKETS.desiredState), ["at.value", ...below, ...at, ...above.slice(1)]);
  }
});

for (const name of [...KEEPING, BUCKETS.desiredState]) {
  Deno.test(`${name} loses markers only when crowded: the oldest, and only until it has room`, async () => {
    const world = await open();
    const keys = Array.from({ length: 1_000 }, (_, index) => `k${1_999 - index}`);
    world.delete(name, keys);
    world.fillTo(name, BUCKET_CROWDED_PERCENT - 1);
    await world.checkAfter(SWEEP_INTERVAL_MS);
    assertEquals(world.keys(name), keys);
    world.fillTo(name, 80);
    await world.checkAfter(0);
    const kept = keys.slice(-Math.floor(keys.length * BUCKET_ROOMY_PERCENT / 80));
    assertEquals(world.keys(name), kept);
    await world.checkAfter(SWEEP_INTERVAL_MS);
    assertEquals(world.keys(name), kept);
  });
}

Deno.test("a crowded bucket with more markers than one sweep collects keeps the rest once it has room", async () => {
  const world = await open();
  const keys = Array.from({ length: SWEEP_ENTRIES_MAX + 8 }, (_, index) => `taskrun.${1_000_000 + index}`);
  world.delete(BUCKETS.resources, keys);
  world.fillTo(BUCKETS.resources, 80);
  for (const afterMs of [MARKER_MIN_AGE_MS, 0]) await world.checkAfter(afterMs);
  assertEquals(world.keys(BUCKETS.resources).length, keys.length * BUCKET_ROOMY_PERCENT / 80);
  assertEquals(world.reads, [BUCKETS.resources]);
});

Deno.test("the marker of an earlier release's rollout record stays, so that it is never converted again", async () => {
  const world = await open();
  world.delete(BUCKETS.releaseRollout, [`${GOOD_WORKLOADS_PREFIX}web`, "web"]);
  await world.checkAfter(SWEEP_INTERVAL_MS);
  assertEquals(world.keys(BUCKETS.releaseRollout), [`${GOOD_WORKLOADS_PREFIX}web`]);
});

for (const [percent, ageMs] of [[-1, 0], [0, -1], [0, 0], [1, 1]] as const) {
  Deno.test(`a marker goes early if the bucket is crowded (${percent}) and watches have seen it (${ageMs})`, async () => {
    const world = await open();
    world.delete(REPORTS, ["d1.a", "d1.b"]);
    world.fillTo(REPORTS, BUCKET_CROWDED_PERCENT + percent);
    await world.checkAfter(MARKER_MIN_AGE_MS + ageMs);
    assertEquals(world.keys(REPORTS).includes("d1.a"), percent < 0 || ageMs < 0);
  });
}

Deno.test("a deletion stays, in a full bucket and in the caches, while anything refers to its resource", async () => {
  const world = await open();
  const { deployments, fleet } = world;
  const needed = ["fleetdeployment.web", "fleetdeployment.db", "device.d1", "device.d2", "device.d3"];
  world.delete(BUCKETS.resources, [...needed, "fleetdeployment.old", "device.d4", "agentrelease.web", "newest"]);
  world.fillTo(BUCKETS.resources, 200);
  deployments.putEntry("d1", "a", ENTRY);
  deployments.putReport("d2", "b", REPORT);
  deployments.putGeneration("d3", { revision: 1, value: { generation: 1, entries: 1 } });
  deployments.putGeneration("d4", { revision: 1, value: { generation: 1, entries: 0 } });
  for (const name of ["web", "old"]) deployments.dropDeployment(name, true);
  for (const id of ["d1", "d4"]) fleet.markDeleted(id);
  const cached = () =>
    ["web", "old", "d1", "d4"].filter((name) => deployments.isDeleted(name) || fleet.isDeleted(name));
  await world.checkAfter(DELETION_KEPT_MS - SWEEP_INTERVAL_MS);
  assertEquals(cached().length, 4);
  await world.checkAfter(SWEEP_INTERVAL_MS);
  assertEquals([world.keys(BUCKETS.resources), cached()], [[...needed, "newest"], ["web", "d1"]]);
});

Deno.test("the deletion of a device's groups stays, in a full bucket, while the device has deployments", async () => {
  const world = await open();
  world.deployments.putEntry("d1", "a", ENTRY);
  world.delete(BUCKETS.deviceGroups, ["d1", "d2", "newest"]);
  world.fillTo(BUCKETS.deviceGroups);
  await world.checkAfter(SWEEP_INTERVAL_MS);
  assertEquals(world.keys(BUCKETS.deviceGroups), ["d1", "newest"]);
});

Deno.test("a withdrawn attempt stays marked while its device is known", async () => {
  const world = await open();
  world.fleet.dropDevice("d1", "malformed");
  world.delete(BUCKETS.upgradeIntent, ["d1", "d2"]);
  await world.checkAfter(SWEEP_INTERVAL_MS);
  assertEquals(world.keys(BUCKETS.upgradeIntent), ["d1"]);
});

Deno.test("intent markers and results stay until their run is known to have ended", async () => {
  const world = await open();
  const created = await world.store.create("TaskRun", { name: "restored", labels: {}, spec: runSpec() });
  assert(created.ok);
  const restored = created.resource.metadata.uid;
  const kept = [`d1.${restored}`, "d1.missing", "d1.recent"];
  world.put(BUCKETS.taskPlan, [restored, "missing", "recent", "ended", "draining"]);
  world.put(BUCKETS.taskHistory, [restored, "ended", "draining"]);
  world.delete(BUCKETS.systemUpgradeIntent, [...kept, "d1.ended"]);
  world.put(BUCKETS.systemUpgradeIntent, ["d1.draining"]);
  world.put(BUCKETS.systemUpgradeStatus, [...kept, "d1.draining", "d1.ended", "d1.invented"], 40_000);
  await world.checkAfter(SWEEP_INTERVAL_MS);
  world.put(BUCKETS.taskHistory, ["recent"]);
  for (const name of [BUCKETS.systemUpgradeIntent, BUCKETS.systemUpgradeStatus]) {
    assert(world.keys(name).includes("d1.ended"));
    world.fillTo(name);
    await world.checkAfter(0);
    assertEquals(world.keys(name), [...kept, "d1.draining"]);
  }
});

Deno.test("only a crowded bucket loses values: the oldest unneeded ones of its largest device", async () => {
  const world = await open();
  world.put(BUCKETS.desiredState, ["d1.desired"]);
  world.deployments.putReport("d1", "unknown", REPORT);
  world.put(REPORTS, ["d2.large"], 2 * DEPLOYMENT_STATUS_AVERAGE_BYTES);
  world.put(REPORTS, ["d1.desired", "d1.unknown", ...Array.from({ length: 20 }, (_, index) => `d1.${index}`)], 2_500);
  await world.checkAfter(SWEEP_INTERVAL_MS);
  assertEquals(world.keys(REPORTS).length, 23);
  world.fillTo(REPORTS);
  await world.checkAfter(0);
  assertEquals(world.keys(REPORTS), ["d2.large", "d1.desired", "d1.unknown", "d1.19"]);
});

for (const [flood, quiet] of [["deployment-change.a.", "tick.a."], ["run-", "rollout.a."]]) {
  Deno.test(`a crowded history drops the oldest of ${flood}*, which push out nothing else`, async () => {
    const world = await open();
    const kept = ["restore.latest", "operator.heartbeat", `${quiet}1`];
    const records = Array.from({ length: 10 }, (_, index) => `${flood}${index}`);
    world.put(BUCKETS.taskHistory, kept);
    world.put(BUCKETS.taskHistory, records, 10_000);
    world.fillTo(BUCKETS.taskHistory, BUCKET_CROWDED_PERCENT - 1);
    await world.checkAfter(SWEEP_INTERVAL_MS);
    assertEquals(world.keys(BUCKETS.taskHistory), [...kept, ...records]);
    world.fillTo(BUCKETS.taskHistory, 95);
    await world.checkAfter(0);
    assertEquals(world.keys(BUCKETS.taskHistory), [...kept, ...records.slice(4)]);
  });
}

Deno.test("a bucket that stays crowded is read less and less often, unless it grows", async () => {
  const world = await open();
  world.put(REPORTS, ["d1.a"], 1_000);
  world.fillTo(REPORTS, 80);
  for (let checks = 0; checks < 8; checks++) await world.checkAfter(MARKER_MIN_AGE_MS);
  assertEquals(world.reads.length, 4);
  world.put(REPORTS, ["d1.b"], 100);
  await world.checkAfter(0);
  assertEquals(world.reads.length, 5);
});

Deno.test("the next check continues a sweep that failed, or that had too many markers", async () => {
  const world = await open();
  world.delete(REPORTS, Array.from({ length: SWEEP_ENTRIES_MAX + 2 }, (_, index) => `d1.${index}`));
  world.bus.breakNextSnapshot = true;
  for (const [afterMs, left] of [[SWEEP_INTERVAL_MS, SWEEP_ENTRIES_MAX + 2], [0, 2], [0, 0]] as const) {
    await world.checkAfter(afterMs);
    assertEquals(world.keys(REPORTS).length, left);
  }
});

Deno.test("a login that may not purge does not read the bucket again at the next check", async () => {
  const world = await open();
  world.bus.space.purge = () => Promise.reject(busError("E_BUS_AUTH", "Cannot purge: permission denied"));
  world.delete(REPORTS, ["d1.a"]);
  world.fillTo(REPORTS);
  for (const [afterMs, reads] of [[SWEEP_INTERVAL_MS, 1], [MARKER_MIN_AGE_MS - 1, 1], [1, 2]] as const) {
    await world.checkAfter(afterMs);
    assertEquals(world.reads.length, reads);
  }
});

Deno.test("nothing is purged in observe mode, or while a cache is stale", async () => {
  for (const changes of [{ space: undefined }, { isCurrent: () => false }]) {
    const world = await open(changes);
    world.delete(REPORTS, ["d1.a", "d1.b"]);
    await world.checkAfter(SWEEP_INTERVAL_MS);
    assertEquals(world.keys(REPORTS), ["d1.a", "d1.b"]);
  }
});

Deno.test("a sweep purges the package list of a device that no longer exists", async () => {
  const world = await open();
  const written = await world.store.create("Device", { name: "here", labels: {}, spec: { groups: [] } });
  assert(written.ok);
  world.fleet.putDevice(written.resource);
  world.put(BUCKETS.devicePackages, ["gone.list", "gone", "here.list", "here"]);
  await world.checkAfter(SWEEP_INTERVAL_MS);
  assertEquals(world.keys(BUCKETS.devicePackages), ["here.list", "here"]);
});
