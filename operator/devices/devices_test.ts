import { assert, assertEquals, assertRejects } from "@std/assert";
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { SHARED_ID_ALTERNATIONS } from "../../fleet/devices/shared_id.ts";
import { releaseTarget } from "../../fleet/releases/desired_release.ts";
import { releaseChange } from "../../fleet/releases/staged_release.ts";
import { currentRollout } from "../../fleet/rollout/recovery.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { FakeOperatorContext } from "../../testing/fakes/fake_operator_context.ts";
import { MemoryBroker, type MemoryBus } from "../../testing/fakes/memory_bus.ts";
import { sampleHeartbeat } from "../../testing/fleetctl/memory_fleet.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { ScriptedDevice } from "../../testing/scripted/scripted_device.ts";
import { scriptedGroups } from "../../testing/scripted/scripted_groups.ts";
import { decodeDeviceDocument, type DeviceBucket } from "../cache/device_documents.ts";
import { FleetCache } from "../cache/fleet_cache.ts";
import { Releases } from "../releases/releases.ts";
import { documentBytes, Interner } from "../runtime/documents.ts";
import { makeReadOnly } from "../runtime/observe.ts";
import { LOST_RACE_PAUSE_MS } from "../runtime/work_queue.ts";
import { Devices, type DevicesContext } from "./devices.ts";

const BOUNDS = { heartbeatIntervalMs: 30_000, staleAfterMs: 120_000, lostAfterMs: 1_000_000 };
const RELEASE = release({ name: "stable" });

/** A reconciler over buckets in memory; its cache is what a test reads into it, its writes are listed in order. */
class World {
  readonly clock = new FakeClock();
  readonly cache = new FleetCache();
  readonly order: string[] = [];
  readonly store: EmbeddedStore;
  readonly reconciler: Devices;
  readonly bus: MemoryBus;
  readonly options: DevicesContext;
  readonly operator: FakeOperatorContext;
  readonly #interner = new Interner();

  private constructor(bus: MemoryBus, resources: KvBucket) {
    this.bus = bus;
    this.store = new EmbeddedStore(resources);
    const { context } = this.operator = new FakeOperatorContext({
      fleet: this.cache,
      store: new EmbeddedStore(this.#listed(resources)),
      bucket: async (name) => this.#listed(await bus.bucket(name)),
      clock: this.clock,
    });
    this.options = {
      ...context,
      bounds: BOUNDS,
      releases: new Releases(context, () => this.reconciler),
      onPlacement: () => {},
    };
    this.reconciler = new Devices(this.options);
  }

  static async open(): Promise<World> {
    const bus = new MemoryBroker().connect();
    await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
    return new World(bus, await bus.bucket(BUCKETS.resources));
  }

  #listed(bucket: KvBucket): KvBucket {
    if (bucket.name === BUCKETS.releaseRollout) return bucket;
    const isIntent = bucket.name === BUCKETS.upgradeIntent;
    const listed = <T>(name: string, work: () => Promise<T>): Promise<T> => {
      this.order.push(name);
      return work();
    };
    return {
      name: bucket.name,
      get: (key) => bucket.get(key),
      snapshot: (...args) => bucket.snapshot(...args),
      watch: (...args) => bucket.watch(...args),
      put: () => Promise.reject(new Error("every write must be a compare-and-set")),
      create: (...args) => listed(isIntent ? "attempt" : "create", () => bucket.create(...args)),
      update: (...args) => listed(isIntent ? "attempt" : "status", () => bucket.update(...args)),
      delete: (...args) => listed("withdraw", () => bucket.delete(...args)),
    };
  }

  /** A device in the group `edge` whose info is in its bucket. */
  async device(id: string): Promise<ScriptedDevice> {
    const device = new ScriptedDevice(this.bus, id);
    await device.publishInfo();
    await this.store.create("Device", { name: id, labels: {}, spec: { groups: ["edge"] } });
    return device;
  }

  /** Stores and caches a release whose rollout is open to all, without waves. */
  async release({ metadata: { name }, spec }: AgentRelease): Promise<void> {
    const input = { name, labels: {}, spec };
    const present = await this.store.get("AgentRelease", name);
    const written = present === null
      ? await this.store.create("AgentRelease", input)
      : await this.store.replace("AgentRelease", input, present.metadata.resourceVersion);
    assert(written.ok);
    this.operator.storeEvent("AgentRelease", { kind: "put", resource: written.resource });
    const facts = { change: releaseChange(written.resource), targets: new Map(), nowMs: this.clock.nowMs() };
    const { cohorts: _cohorts, ...rollout } = currentRollout(undefined, facts);
    const value = documentBytes({ ...rollout, phase: "Waves", rule: "AllAtOnce", openedAt: rollout.startedAt });
    await (await this.bus.bucket(BUCKETS.releaseRollout)).put(name, value);
    // No watch tells the operator of the new record.
    await this.options.releases.rollouts.records.matchesBucket(name, true);
    await this.options.releases.rollouts.step(written.resource);
  }

  /** Brings the cache up to date, as the watches do. */
  async see(
    id: string,
    buckets: readonly DeviceBucket[] = [BUCKETS.deviceInfo, BUCKETS.upgradeStatus, BUCKETS.upgradeIntent],
  ): Promise<void> {
    const device = await this.store.get("Device", id);
    if (device !== null) this.cache.putDevice(device);
    for (const name of buckets) {
      const entry = await (await this.bus.bucket(name)).get(id);
      this.cache.putDocument(name, id, entry === null ? null : decodeDeviceDocument(name, entry, this.#interner));
    }
  }

  async put(name: DeviceBucket, id: string, text: string): Promise<void> {
    await (await this.bus.bucket(name)).put(id, new TextEncoder().encode(text));
  }

  async intentVersion(id: string): Promise<string | null> {
    const entry = await (await this.bus.bucket(BUCKETS.upgradeIntent)).get(id);
    return entry === null ? null : JSON.parse(new TextDecoder().decode(entry.value)).targetVersion;
  }

  /** Writes the attempt of a release, and lets the device report a phase of it. */
  async attempted(id: string, phase: "failed" | "complete"): Promise<void> {
    const device = await this.device(id);
    await this.see(id);
    await this.reconciler.reconcile(id);
    const entry = await (await this.bus.bucket(BUCKETS.upgradeIntent)).get(id);
    assert(entry !== null);
    await device.publishPhase(JSON.parse(new TextDecoder().decode(entry.value)), phase, "bad");
    await this.clock.advance(1_000);
    this.order.length = 0;
  }
}

Deno.test("a device info creates the resource once", async () => {
  const world = await World.open();
  await new ScriptedDevice(world.bus, "d1").publishInfo();
  await world.see("d1");
  await world.reconciler.reconcile("d1");
  assertEquals(world.order, ["create", "status"]);
  await world.clock.advance(1_000);
  await world.reconciler.reconcile("d1");
  assertEquals(world.order, ["create", "status"]);
});

Deno.test("an edit that overtakes the response to a device's creation stays in the cache", async () => {
  const world = await World.open();
  await new ScriptedDevice(world.bus, "d1").publishInfo();
  await world.see("d1");
  world.options.store.create = async (kind, input) => {
    const written = await world.store.create(kind, input);
    assert(written.ok);
    const edit = { name: "d1", labels: {}, spec: { groups: ["shop"] } };
    const edited = await world.store.replace("Device", edit, written.resource.metadata.resourceVersion);
    assert(edited.ok);
    world.operator.storeEvent("Device", { kind: "put", resource: edited.resource });
    return written;
  };
  // Make the status write fail. Otherwise it would conflict, read the Device again, and repair a stale cache.
  world.options.store.replaceStatus = () => Promise.reject(new Error("no status"));
  await assertRejects(() => world.reconciler.reconcile("d1"), Error, "no status");
  assertEquals(world.cache.device("d1")?.device?.spec.groups, ["shop"]);
});

Deno.test("an attempt is written before the status that reports it", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  await world.device("d1");
  await world.see("d1");
  await world.reconciler.reconcile("d1");
  assertEquals(world.order, ["attempt", "status"]);
  assertEquals((await world.store.get("Device", "d1"))?.status?.desiredReason, "Pending");
});

Deno.test("a failed identity is stored before the attempt that overwrites the status that reported it", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  await world.attempted("d1", "failed");
  await world.release(release({ name: "stable", version: "1.2.0", revision: 2 }));
  await world.see("d1");
  await world.reconciler.reconcile("d1");
  assertEquals(world.order, ["status", "attempt"]);
  assertEquals((await world.store.get("Device", "d1"))?.status?.failedIdentities.length, 1);
});

Deno.test("an attempt waits for the status write that must precede it", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  await world.attempted("d1", "failed");
  await world.see("d1", []);
  await new ScriptedDevice(world.bus, "d1", { version: "0.9.0" }).publishInfo();
  await world.see("d1", [BUCKETS.deviceInfo]);
  await world.reconciler.reconcile("d1");
  assertEquals(world.order, ["status"]);
  await world.release(release({ name: "stable", version: "1.2.0", revision: 2 }));
  await world.see("d1");
  await world.clock.advance(400);
  assertEquals(await world.reconciler.reconcile("d1"), 600);
  assertEquals([world.order, await world.intentVersion("d1")], [["status"], "1.1.0"]);
  await world.clock.advance(600);
  await world.reconciler.reconcile("d1");
  assertEquals([world.order, await world.intentVersion("d1")], [["status", "status", "attempt"], "1.2.0"]);
});

Deno.test("the buckets take precedence over a lagging watch", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  const device = await world.device("d1");
  await world.see("d1");
  // The device has reached the version by other means, and the watch has not reported it yet.
  device.version = "1.1.0";
  await device.publishInfo();
  await world.reconciler.reconcile("d1");
  assertEquals(world.order, ["status"]);
  assertEquals(await world.intentVersion("d1"), null);
});

Deno.test("a revoked device gets no attempt, even if the watch lags", async () => {
  for (const what of ["release", "groups in the resource", "groups elsewhere", "device"]) {
    const world = await World.open();
    await world.release(RELEASE);
    await world.device("d1");
    await world.see("d1");
    const device = await world.store.get("Device", "d1");
    assert(device !== null);
    if (what === "release") await world.store.delete("AgentRelease", "stable");
    if (what === "device") await world.store.delete("Device", "d1");
    if (what === "groups in the resource") {
      const input = { name: "d1", labels: {}, spec: { groups: [] } };
      assert((await world.store.replace("Device", input, device.metadata.resourceVersion)).ok);
    }
    const groups = scriptedGroups(() => Promise.resolve(["edge"]), () => Promise.resolve([]));
    const reconciler = what === "groups elsewhere" ? new Devices({ ...world.options, groups }) : world.reconciler;
    assertEquals([await reconciler.reconcile("d1"), world.order], [LOST_RACE_PAUSE_MS, []], what);
  }
});

Deno.test("a deleted or lost device comes back only while its info exists, even if the watch lags", async () => {
  for (const [isLost, keepsInfo] of [[false, true], [false, false], [true, true], [true, false]]) {
    const world = await World.open();
    await world.device("d1");
    await world.see("d1");
    await world.store.delete("Device", "d1");
    if (!isLost) world.cache.markDeleted("d1");
    world.cache.dropDevice("d1", null);
    if (!keepsInfo) await (await world.bus.bucket(BUCKETS.deviceInfo)).delete("d1");
    await world.reconciler.reconcile("d1");
    assertEquals(await world.store.get("Device", "d1") !== null, keepsInfo);
  }
});

Deno.test("an attempt that another operator has just written is kept", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  await world.device("d1");
  await world.see("d1");
  const [artifact] = RELEASE.spec.artifacts;
  assert(artifact !== undefined);
  const target = releaseTarget(RELEASE, artifact.arch, artifact.form);
  assert(target !== undefined);
  const { url, maxBytes, sha256 } = artifact;
  const content = {
    deviceId: "d1",
    targetVersion: "1.1.0",
    arch: artifact.arch,
    artifact: { url, maxBytes, sha256 },
    releaseIdentity: target.identity,
    releaseRevision: 1,
  };
  await world.put(
    BUCKETS.upgradeIntent,
    "d1",
    JSON.stringify({ schema: 1, attemptId: crypto.randomUUID(), ...content }),
  );
  await world.reconciler.reconcile("d1");
  assertEquals(world.order, ["status"]);
});

Deno.test("a lost race is reconciled again soon", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  await world.device("d1");
  await world.see("d1");
  const racing = new Devices({
    ...world.options,
    bucket: async (name) => {
      const bucket = await world.options.bucket(name);
      if (name !== BUCKETS.upgradeIntent) return bucket;
      const get = async (key: string) => {
        const entry = await bucket.get(key);
        // Somebody writes between the read and the write.
        await world.put(name, key, "{}");
        return entry;
      };
      return { ...bucket, get };
    },
  });
  assertEquals(await racing.reconcile("d1"), LOST_RACE_PAUSE_MS);
  assertEquals(world.order, ["attempt"]);
});

Deno.test("an edit or deletion that overtakes the response to a status write stays in the cache", async () => {
  for (const isDeleted of [false, true]) {
    const world = await World.open();
    await world.device("d1");
    await world.see("d1");
    world.options.store.replaceStatus = async (kind, name, status, version) => {
      const written = await world.store.replaceStatus(kind, name, status, version);
      assert(written.ok);
      const input = { name, labels: {}, spec: { groups: ["shop"] } };
      const edited = await world.store.replace("Device", input, written.resource.metadata.resourceVersion);
      assert(edited.ok);
      world.operator.storeEvent("Device", { kind: "put", resource: edited.resource });
      if (isDeleted) world.operator.storeEvent("Device", { kind: "delete", name });
      return written;
    };
    await world.reconciler.reconcile("d1");
    assertEquals(world.cache.device("d1")?.device?.spec.groups, isDeleted ? undefined : ["shop"]);
    assertEquals(world.cache.isDeleted("d1"), isDeleted);
  }
});

Deno.test("a device whose resource cannot be read is left alone", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  await world.device("d1");
  await world.see("d1");
  world.cache.dropDevice("d1", "not JSON");
  assertEquals([await world.reconciler.reconcile("d1"), world.order], [null, []]);
  assertEquals([await world.reconciler.reconcile("d2"), world.order], [null, []]);
});

Deno.test("a write with an unknown outcome is an error, which the next reconcile resolves", async () => {
  for (const outcome of ["applied", "not-applied"] as const) {
    const world = await World.open();
    await world.release(RELEASE);
    await world.device("d1");
    await world.see("d1");
    world.bus.loseNextAnswer = outcome;
    await assertRejects(() => world.reconciler.reconcile("d1"));
    await world.reconciler.reconcile("d1");
    assertEquals(world.order.filter((name) => name === "attempt").length, outcome === "applied" ? 1 : 2);
    assertEquals(await world.intentVersion("d1"), "1.1.0");
  }
});

Deno.test("an unaccepted attempt is withdrawn when no release applies any more", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  await world.device("d1");
  await world.see("d1");
  await world.reconciler.reconcile("d1");
  world.cache.dropRelease("stable", false);
  await world.clock.advance(1_000);
  await world.see("d1");
  await world.reconciler.reconcile("d1");
  assertEquals(world.order, ["attempt", "status", "withdraw", "status"]);
  assertEquals(await world.intentVersion("d1"), null);
  await world.clock.advance(1_000);
  await world.see("d1");
  await world.reconciler.reconcile("d1");
  assertEquals(world.order.length, 4);
});

Deno.test("observe mode prints the attempt that follows a failure, although the failure is never stored", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  await world.attempted("d1", "failed");
  await world.release(release({ name: "stable", version: "1.2.0", revision: 2 }));
  await world.see("d1");
  const writes: string[] = [];
  const { bus, store } = makeReadOnly(world, (line) => writes.push(JSON.parse(line).write));
  await new Devices({ ...world.options, store, bucket: (name) => bus.bucket(name) }).reconcile("d1");
  assertEquals([writes, await world.intentVersion("d1")], [["writeDeviceStatus", "writeAttempt"], "1.1.0"]);
});

Deno.test("alternating heartbeats set a condition and block attempts until the device is confirmed", async () => {
  const world = await World.open();
  await world.release(RELEASE);
  await world.device("d1");
  await world.see("d1");
  let revision = 0;
  for (let sequence = 1; sequence <= SHARED_ID_ALTERNATIONS + 1; sequence++) {
    for (const offset of [0, 500]) {
      const value = documentBytes(sampleHeartbeat("d1", { sequence: sequence + offset }));
      const entry = { key: "d1", value, revision: ++revision, receivedAtMs: world.clock.nowMs(), deleted: false };
      world.operator.bucketEvent(BUCKETS.deviceHeartbeat, { kind: "entry", entry });
    }
  }
  await world.reconciler.reconcile("d1");
  const device = await world.store.get("Device", "d1");
  assert(device !== null);
  assertEquals(device.status?.conditions?.map(({ reason }) => reason), ["SharedId"]);
  assertEquals(await world.intentVersion("d1"), null);

  await world.clock.advance(1_000);
  const confirmedAt = new Date(world.clock.nowMs()).toISOString();
  await world.store.changeSpec("Device", "d1", { confirmedAt }, device.metadata.resourceVersion);
  await world.see("d1");
  await world.reconciler.reconcile("d1");
  assertEquals((await world.store.get("Device", "d1"))?.status?.conditions, undefined);
  assertEquals(await world.intentVersion("d1"), "1.1.0");
});

Deno.test("a device that has an intent but no resource counts as lost, unless it was deleted", async () => {
  const world = await World.open();
  for (const id of ["lost", "deleted", "new"]) {
    await new ScriptedDevice(world.bus, id).publishInfo();
    if (id !== "new") await world.put(BUCKETS.upgradeIntent, id, "{}");
    if (id === "deleted") world.cache.markDeleted(id);
    await world.see(id);
    await world.reconciler.reconcile(id);
  }
  assertEquals([...world.cache.lost.keys()], ["lost"]);
});

Deno.test("a device that has just joined does not get a resource without groups from its report", async () => {
  const world = await World.open();
  await new ScriptedDevice(world.bus, "d1").publishInfo();
  await world.see("d1");
  const joins = { isJoining: () => Promise.resolve(true), joinOf: () => undefined, retirementOf: () => undefined };
  await new Devices({ ...world.options, joins }).reconcile("d1");
  assertEquals(world.order, []);
});

Deno.test("a revoked device whose resource is missing gets a retired one", async () => {
  const world = await World.open();
  await new ScriptedDevice(world.bus, "d1").publishInfo();
  await world.see("d1");
  const retired = { at: "2026-06-01T12:00:00.000Z", revokedAt: "2026-06-01T12:00:00.000Z" };
  const joins = { isJoining: () => Promise.resolve(false), joinOf: () => undefined, retirementOf: () => retired };
  await new Devices({ ...world.options, joins }).reconcile("d1");
  assertEquals((await world.store.get("Device", "d1"))?.spec, { groups: [], retired });
});
