import { assert, assertEquals, assertRejects } from "@std/assert";
import {
  BUCKET_SPECS,
  type BucketName,
  BUCKETS,
  deploymentStatusKey,
  desiredStateFilter,
} from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { FakeOperatorContext } from "../../testing/fakes/fake_operator_context.ts";
import { MemoryBroker, type MemoryBus } from "../../testing/fakes/memory_bus.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { ScriptedDevice } from "../../testing/scripted/scripted_device.ts";
import { scriptedGroups } from "../../testing/scripted/scripted_groups.ts";
import { DeploymentCache } from "../cache/deployment_cache.ts";
import { decodeDeviceDocument } from "../cache/device_documents.ts";
import { FleetCache } from "../cache/fleet_cache.ts";
import { deviceSpecGroups, type GroupSource } from "../cache/group_source.ts";
import { Interner } from "../runtime/documents.ts";
import { makeReadOnly } from "../runtime/observe.ts";
import { REREAD_MS } from "../runtime/recent_reads.ts";
import { LOST_RACE_PAUSE_MS } from "../runtime/work_queue.ts";
import { Deployments } from "./deployments.ts";

/** A reconciler over buckets in memory; its cache is what a test reads into it. */
class World {
  readonly clock = new FakeClock();
  readonly fleet = new FleetCache();
  readonly cache = new DeploymentCache();
  readonly store: EmbeddedStore;
  readonly bus: MemoryBus;
  operator: FakeOperatorContext;
  groups: GroupSource = deviceSpecGroups;

  private constructor(bus: MemoryBus, store: EmbeddedStore) {
    this.bus = bus;
    this.store = store;
    this.operator = this.#start(this);
  }

  static async open(): Promise<World> {
    const bus = new MemoryBroker().connect();
    await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
    return new World(bus, new EmbeddedStore(await bus.bucket(BUCKETS.resources)));
  }

  #start({ bus, store }: { readonly bus: Bus; readonly store: ResourceStore }): FakeOperatorContext {
    const operator = new FakeOperatorContext({
      fleet: this.fleet,
      store,
      bucket: (name) => bus.bucket(name),
      groups: {
        ...deviceSpecGroups,
        groupsOf: (device) => this.groups.groupsOf(device),
        read: (ids) => this.groups.read(ids),
      },
      clock: this.clock,
    });
    new Deployments({ ...operator.context, heartbeatIntervalMs: 1_000, hasSeenAll: () => true }, this.cache);
    return operator;
  }

  observe(lines: string[]): void {
    this.operator = this.#start(makeReadOnly(this, (line) => lines.push(line)));
  }

  reconcile(id: string): Promise<number | null> {
    return this.operator.reconcile("desired-state", id);
  }

  /** Lets the device report on a deployment, as the watch would show it. */
  report(id: string, name: string, uid = this.cache.named(name)?.uid ?? ""): void {
    this.cache.putReport(id, uid, { revision: 1, receivedAtMs: 1, phase: "ready", generation: 1, name });
  }

  /** Gives the device its entry of a deployment, lets it report, and then gives it its generation. */
  async deliver(id: string, name: string): Promise<void> {
    await this.reconcile(id);
    this.report(id, name);
    await this.reconcile(id);
  }

  async device(id: string, groups: string[] = ["edge"]): Promise<void> {
    await this.store.create("Device", { name: id, labels: {}, spec: { groups } });
    await this.see(id);
  }

  /** Brings the cache of a device up to date, as the watch does. */
  async see(id: string): Promise<void> {
    const device = await this.store.get("Device", id);
    if (device !== null) {
      this.fleet.putDevice(device);
      this.fleet.putGroups(id, device.spec.groups);
    } else {
      this.fleet.markDeleted(id);
      this.fleet.dropDevice(id, null);
    }
  }

  async deployment(name: string, changes: Partial<FleetDeploymentSpec> = {}): Promise<void> {
    const input = { name, labels: {}, spec: deployment({ name, ...changes }).spec };
    const present = await this.store.get("FleetDeployment", name);
    if (present === null) await this.store.create("FleetDeployment", input);
    else await this.store.replace("FleetDeployment", input, present.metadata.resourceVersion);
  }

  async seeDeployment(name: string): Promise<void> {
    const resource = await this.store.get("FleetDeployment", name);
    this.operator.storeEvent(
      "FleetDeployment",
      resource === null ? { kind: "delete", name } : { kind: "put", resource },
    );
    if (resource === null) return;
    await this.operator.reconcile("deployment", name);
  }

  /** The bucket that the operator uses from now on, so that a test can replace its methods. */
  async replaceableBucket(name: BucketName): Promise<KvBucket> {
    const open = this.bus.bucket.bind(this.bus);
    const bucket = await open(name);
    this.bus.bucket = (wanted) => wanted === name ? Promise.resolve(bucket) : open(wanted);
    return bucket;
  }

  /** Writes a key as another operator, and lets the watch report it at once. Returns the new revision. */
  async overtake(bucket: KvBucket, key: string, value: Uint8Array): Promise<number> {
    await bucket.put(key, value);
    const entry = await bucket.get(key);
    assert(entry !== null);
    this.operator.bucketEvent(bucket.name, { kind: "entry", entry });
    return entry.revision;
  }

  async lose(name: BucketName): Promise<void> {
    this.bus.broker.deleteBucket(name);
    await this.bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  }

  /** What is in the bucket for a device, as `name generation`, and the count. */
  async desired(id: string): Promise<string[]> {
    const bucket = await this.bus.bucket(BUCKETS.desiredState);
    return [...(await snapshotMap(bucket, desiredStateFilter(id))).values()].map(({ value }) => {
      const { entries, generation, name } = JSON.parse(new TextDecoder().decode(value));
      return name === undefined ? `#${entries}` : `${name} ${generation}`;
    }).sort();
  }
}

Deno.test("a device is assigned once, and gets its first generation when it has reported", async () => {
  const world = await World.open();
  await world.device("d1");
  assertEquals(await world.reconcile("d1"), null);
  assertEquals(await world.desired("d1"), []);
  await world.deployment("web");
  await world.seeDeployment("web");
  assertEquals([await world.reconcile("d1"), await world.desired("d1")], [null, ["web 1"]]);
  world.report("d1", "web");
  assertEquals([await world.reconcile("d1"), await world.desired("d1")], [null, ["#1", "web 1"]]);
  const bucket = await world.bus.bucket(BUCKETS.desiredState);
  const { lastRevision } = await bucket.snapshot(">", () => {});
  assertEquals(await world.reconcile("d1"), null);
  assertEquals((await bucket.snapshot(">", () => {})).lastRevision, lastRevision);
});

Deno.test("a cache that is behind the store writes nothing", async () => {
  const world = await World.open();
  await world.device("d1");
  await world.deployment("web");
  await world.seeDeployment("web");
  // The device has left its group, and the watch has not said so.
  const device = await world.store.get("Device", "d1");
  await world.store.replace(
    "Device",
    { name: "d1", labels: {}, spec: { groups: [] } },
    device?.metadata.resourceVersion ?? "",
  );
  assertEquals(await world.reconcile("d1"), LOST_RACE_PAUSE_MS);
  assertEquals(await world.desired("d1"), []);
  await world.see("d1");
  await world.reconcile("d1");
  assertEquals(await world.desired("d1"), []);
});

Deno.test("a deployment that was deleted unseen is not written, and one that came back is not removed", async () => {
  const world = await World.open();
  await world.device("d1");
  await world.deployment("web");
  await world.seeDeployment("web");
  await world.store.delete("FleetDeployment", "web");
  assertEquals(await world.reconcile("d1"), LOST_RACE_PAUSE_MS);
  assertEquals(await world.desired("d1"), []);
  await world.deployment("db");
  await world.seeDeployment("web");
  await world.seeDeployment("db");
  await world.deliver("d1", "db");
  assertEquals(await world.desired("d1"), ["#1", "db 1"]);
  // It leaves the group's devices and comes back, and the watch has reported the first half.
  await world.deployment("db", { allowedGroups: ["core"], acknowledgedHold: "removal-2" });
  await world.seeDeployment("db");
  await world.deployment("db");
  assertEquals(await world.reconcile("d1"), LOST_RACE_PAUSE_MS);
  assertEquals(await world.desired("d1"), ["#1", "db 1"]);
  await world.seeDeployment("db");
  await world.reconcile("d1");
  assertEquals(await world.desired("d1"), ["#1", "db 1"]);
});

Deno.test("losing a write race to another operator triggers another reconcile", async () => {
  const world = await World.open();
  await world.device("d1");
  await world.deployment("web");
  await world.seeDeployment("web");
  await world.reconcile("d1");
  world.report("d1", "web");
  const bucket = await world.bus.bucket(BUCKETS.desiredState);
  await bucket.put("d1._generation", new TextEncoder().encode("{}"));
  assertEquals(await world.reconcile("d1"), LOST_RACE_PAUSE_MS);
  assertEquals((await bucket.get("d1._generation"))?.value.length, 2);
});

Deno.test("another operator's write that overtakes the response to a write stays in the cache", async () => {
  for (const isGeneration of [false, true]) {
    const world = await World.open();
    await world.device("d1");
    await world.deployment("web");
    await world.seeDeployment("web");
    const bucket = await world.replaceableBucket(BUCKETS.desiredState);
    const create = bucket.create.bind(bucket);
    let overtaken = { token: "", revision: 0 };
    bucket.create = async (key, value) => {
      const written = await create(key, value);
      if (key.endsWith("_generation") !== isGeneration) return written;
      overtaken = { token: key.slice("d1.".length), revision: await world.overtake(bucket, key, value) };
      return written;
    };
    if (isGeneration) {
      await world.reconcile("d1");
      world.report("d1", "web");
    }
    assertEquals(await world.reconcile("d1"), LOST_RACE_PAUSE_MS);
    assertEquals(world.cache.desiredRevision("d1", overtaken.token), overtaken.revision);
    world.report("d1", "web");
    assertEquals([await world.reconcile("d1"), await world.desired("d1")], [null, ["#1", "web 1"]]);
  }
});

Deno.test("a device has no generation while an entry can be withdrawn, or has been, whatever else it reports", async () => {
  const world = await World.open();
  await world.device("d1");
  for (const name of ["db", "web"]) {
    await world.deployment(name);
    await world.seeDeployment(name);
  }
  await world.deliver("d1", "db");
  assertEquals(await world.desired("d1"), ["db 1", "web 1"]);
  // The device has never been online, so the pause withdraws its entry.
  await world.deployment("web", { paused: true });
  await world.seeDeployment("web");
  assertEquals([await world.reconcile("d1"), await world.desired("d1")], [null, ["db 1"]]);
  await world.store.delete("FleetDeployment", "web");
  await world.seeDeployment("web");
  assertEquals([await world.reconcile("d1"), await world.desired("d1")], [null, ["#1", "db 1"]]);
});

Deno.test("nothing is removed while a device's groups are unknown", async () => {
  const world = await World.open();
  await running(world);
  const away = () => Promise.reject(new FleetError("away", { code: "E_GROUPS", retry: "transient" }));
  world.groups = scriptedGroups(away);
  await assertRejects(() => world.reconcile("d1"), FleetError, "away");
  assertEquals(await world.desired("d1"), ["#1", "web 1"]);
});

Deno.test("a device whose groups were revoked at the source gets nothing new, even if the watch lags", async () => {
  const world = await World.open();
  await world.device("d1");
  await world.deployment("web");
  await world.seeDeployment("web");
  world.groups = scriptedGroups(() => Promise.resolve(["edge"]), () => Promise.resolve([]));
  assertEquals(await world.reconcile("d1"), LOST_RACE_PAUSE_MS);
  assertEquals(await world.desired("d1"), []);
});

Deno.test("a device without a resource keeps its entries, unless it was seen deleted and is offline", async () => {
  const world = await World.open();
  const uid = await running(world);
  const reports = await world.bus.bucket(BUCKETS.deploymentStatus);
  const revision = await reports.put(deploymentStatusKey("d1", uid), new TextEncoder().encode("{}"));
  world.cache.putReport("d1", uid, { revision, receivedAtMs: 1, phase: "pending" });
  world.fleet.dropDevice("d1", null);
  assertEquals(await world.reconcile("d1"), null);
  assertEquals(await world.desired("d1"), ["#1", "web 1"]);
  // Deleted, but its info is there: it is made again.
  await world.store.delete("Device", "d1");
  await new ScriptedDevice(world.bus, "d1").publishInfo();
  const info = await (await world.bus.bucket(BUCKETS.deviceInfo)).get("d1");
  if (info !== null) {
    world.fleet.putDocument(BUCKETS.deviceInfo, "d1", decodeDeviceDocument(BUCKETS.deviceInfo, info, new Interner()));
  }
  await world.see("d1");
  assertEquals(await world.reconcile("d1"), null);
  assertEquals(await world.desired("d1"), ["#1", "web 1"]);
  world.fleet.putDocument(BUCKETS.deviceInfo, "d1", null);
  assertEquals(await world.reconcile("d1"), null);
  // The count stays: if it comes back it must run nothing.
  assertEquals(await world.desired("d1"), ["#0"]);
  assertEquals(await reports.get(deploymentStatusKey("d1", uid)), null);
});

Deno.test("a device gets its first generation only while nothing suggests total data loss", async () => {
  const world = await World.open();
  await world.device("d1", []);
  world.report("d1", "lost", "uid-of-lost");
  await world.reconcile("d1");
  assertEquals(await world.desired("d1"), []);
  // Something is placed again, and what the device runs beside it is still unknown.
  await world.store.delete("Device", "d1");
  await world.device("d1");
  await world.deployment("web");
  await world.seeDeployment("web");
  await world.deliver("d1", "web");
  assertEquals(await world.desired("d1"), ["web 1"]);
  // Applied and deleted: now it is known to be gone.
  world.operator.storeEvent("FleetDeployment", { kind: "delete", name: "lost" });
  await world.reconcile("d1");
  assertEquals(await world.desired("d1"), ["#1", "web 1"]);
});

Deno.test("observe mode reports what it would write, and writes nothing", async () => {
  const world = await World.open();
  await world.device("d1");
  await world.deployment("web");
  const lines: string[] = [];
  world.observe(lines);
  await world.seeDeployment("web");
  assertEquals(await world.reconcile("d1"), null);
  await world.reconcile("d1");
  const uid = (await world.store.get("FleetDeployment", "web"))?.metadata.uid;
  assertEquals(lines.map((line) => JSON.parse(line)).filter(({ write }) => write !== "writeDeploymentStatus"), [
    { write: "putEntry", name: `d1.${uid}`, deployment: "web", generation: 1 },
  ]);
  assertEquals(await world.desired("d1"), []);
});

Deno.test("an entry or a report that another operator has purged does not conflict forever", async () => {
  const world = await World.open();
  const uid = crypto.randomUUID();
  world.cache.putEntry("d1", uid, { name: "web", receivedAtMs: 0, revision: 7 });
  world.cache.putReport("d1", uid, { phase: "ready", receivedAtMs: 0, revision: 7 });
  await world.see("d1");
  for (let conflicts = 0; conflicts < 2; conflicts++) await world.reconcile("d1");
  assertEquals([await world.reconcile("d1"), world.cache.hasWorkloads("d1")], [null, false]);
});

/** `d1` runs and reports `web`. @returns the deployment's UID */
async function running(world: World): Promise<string> {
  await world.device("d1");
  await world.deployment("web");
  await world.seeDeployment("web");
  await world.deliver("d1", "web");
  return world.cache.named("web")?.uid ?? "";
}

/** The Device is back without groups, and the watch of deployments has noticed nothing. */
async function loseResources(world: World): Promise<void> {
  await world.lose(BUCKETS.resources);
  await world.device("d1", []);
}

async function loseDesiredState(world: World, uid: string): Promise<void> {
  await world.lose(BUCKETS.desiredState);
  world.cache.putEntry("d1", uid, null);
  world.cache.putGeneration("d1", null);
}

Deno.test("a read from just before a loss does not justify deleting an entry", async () => {
  const world = await World.open();
  await running(world);
  await loseResources(world);
  assertEquals(await world.reconcile("d1"), LOST_RACE_PAUSE_MS);
  assertEquals(await world.desired("d1"), ["#1", "web 1"]);
});

Deno.test("a plan is checked as it was made, even if the watch catches up during the check", async () => {
  const world = await World.open();
  await running(world);
  await loseResources(world);
  world.groups = scriptedGroups(() => Promise.resolve([]), () => {
    world.cache.dropDeployment("web", false);
    return Promise.resolve([]);
  });
  await world.clock.advance(REREAD_MS);
  assertEquals(await world.reconcile("d1"), LOST_RACE_PAUSE_MS);
  assertEquals(await world.desired("d1"), ["#1", "web 1"]);
});

Deno.test("an empty first generation is written only if the store confirms the device and the deployment", async () => {
  const world = await World.open();
  await loseDesiredState(world, await running(world));
  await loseResources(world);
  assertEquals([await world.reconcile("d1"), await world.desired("d1")], [LOST_RACE_PAUSE_MS, []]);
  // Both are applied again, but the watch of devices lags.
  await world.deployment("web");
  await world.seeDeployment("web");
  await world.store.delete("Device", "d1");
  await world.store.create("Device", { name: "d1", labels: {}, spec: { groups: ["edge"] } });
  assertEquals([await world.reconcile("d1"), await world.desired("d1")], [LOST_RACE_PAUSE_MS, []]);
  await world.store.delete("Device", "d1");
  await world.device("d1", ["other"]);
  assertEquals([await world.reconcile("d1"), await world.desired("d1")], [null, ["#0"]]);
});

Deno.test("a generation does not leave out an entry that was lost during the reconcile", async () => {
  const world = await World.open();
  const uid = await running(world);
  await world.deployment("db");
  await world.seeDeployment("db");
  world.groups = scriptedGroups(
    () => Promise.resolve(["edge"]),
    async () => {
      await loseDesiredState(world, uid);
      world.report("d1", "db");
      return ["edge"];
    },
  );
  assertEquals([await world.reconcile("d1"), await world.desired("d1")], [LOST_RACE_PAUSE_MS, ["db 1"]]);
  world.groups = deviceSpecGroups;
  await world.reconcile("d1");
  assertEquals(await world.desired("d1"), ["#2", "db 1", "web 1"]);
});

Deno.test("many devices that get or lose a deployment at once share the reads of that deployment", async () => {
  const world = await World.open();
  const ids = Array.from({ length: 10 }, (_, index) => `d${index}`);
  for (const id of ids) await world.device(id);
  await world.deployment("web");
  await world.seeDeployment("web");
  const reads: string[] = [];
  const [get, list] = [world.store.get.bind(world.store), world.store.list.bind(world.store)];
  world.store.get = (kind, name) => (reads.push(kind), get(kind, name));
  world.store.list = (kind) => (reads.push("list"), list(kind));
  async function reconcileAll(): Promise<string[]> {
    reads.length = 0;
    await Promise.all(ids.map((id) => world.reconcile(id)));
    return reads.filter((read) => read !== "Device");
  }
  assertEquals([await reconcileAll(), await world.desired("d9")], [["FleetDeployment"], ["web 1"]]);
  await world.store.delete("FleetDeployment", "web");
  await world.seeDeployment("web");
  assertEquals([await reconcileAll(), await world.desired("d9")], [["FleetDeployment"], ["#0"]]);
});
