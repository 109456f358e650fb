import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { FakeOperatorContext } from "../../testing/fakes/fake_operator_context.ts";
import { sampleDeviceStatus, sampleHeartbeat } from "../../testing/fleetctl/memory_fleet.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import type { DeviceBucket } from "../cache/device_documents.ts";
import { DEFAULT_BOUNDS } from "../config.ts";
import { Releases } from "../releases/releases.ts";
import { Devices } from "./devices.ts";

/** The device and release controllers, fed by hand. */
class World extends FakeOperatorContext {
  readonly cache = this.context.fleet;
  #revision = 0;

  constructor() {
    super();
    // The queues of the history are not the subject here.
    const queue: typeof this.context.queue = (what, reconcile) =>
      what === "release" ? this.context.queue(what, reconcile) : { add() {}, addAfter() {} };
    const releases = new Releases({ ...this.context, queue }, () => devices);
    const devices: Devices = new Devices({ ...this.context, bounds: DEFAULT_BOUNDS, releases, onPlacement: () => {} });
  }

  entry(bucket: DeviceBucket, key: string, document: unknown, changes: { deleted?: boolean; revision?: number } = {}) {
    const { deleted = false, revision = ++this.#revision } = changes;
    const value = new TextEncoder().encode(deleted ? "" : JSON.stringify(document));
    this.bucketEvent(bucket, {
      kind: "entry",
      entry: { key, value, revision, receivedAtMs: revision, deleted },
    });
  }

  device(name: string, changes: Partial<Device> & { groups?: string[]; version?: string } = {}): void {
    const { groups = ["edge"], version = `v${++this.#revision}`, ...rest } = changes;
    const { apiVersion, metadata } = release({ name });
    const labels = { "device-id": name };
    const resource: Device = {
      apiVersion,
      kind: "Device",
      metadata: { ...metadata, labels, resourceVersion: version },
      spec: { groups },
      ...rest,
    };
    this.storeEvent("Device", { kind: "put", resource });
    this.cache.putGroups(name, groups);
  }

  release(name: string, changes: Parameters<typeof release>[0] = { name }, generation = 1): void {
    const made = release({ ...changes, name });
    const metadata = { ...made.metadata, generation, resourceVersion: `v${++this.#revision}` };
    this.storeEvent("AgentRelease", { kind: "put", resource: { ...made, metadata } });
  }
}

Deno.test("a release enqueues the devices in its groups, before and after a change, and no others", () => {
  const world = new World();
  world.device("d1", { groups: ["edge"] });
  world.device("d2", { groups: ["core", "edge"] });
  world.device("d3", { groups: ["core"] });
  world.device("d4", { groups: ["lab"] });
  world.enqueued();
  world.release("r");
  assertEquals(world.enqueued().sort(), ["device d1", "device d2", "release r"]);
  world.release("r", { name: "r", allowedGroups: ["core"] }, 2);
  assertEquals(world.enqueued().sort(), ["device d1", "device d2", "device d3", "release r"]);
  world.storeEvent("AgentRelease", { kind: "delete", name: "r" });
  assertEquals(world.enqueued().sort(), ["device d2", "device d3", "release r"]);
});

Deno.test("one event enqueues one key, however many devices there are", () => {
  const world = new World();
  for (let index = 0; index < 1_000; index++) world.device(`d${index}`);
  world.enqueued();
  world.entry(BUCKETS.deviceInfo, "d7", {});
  world.entry(BUCKETS.upgradeStatus, "d8", {});
  world.device("d9");
  assertEquals(world.enqueued(), ["device d7", "device d8", "device d9 later"]);
});

Deno.test("a status write is reconciled later, spec or labels at once, and a known version never", () => {
  const world = new World();
  world.device("d1", { version: "a" });
  assertEquals(world.enqueued(), ["device d1"]);
  world.device("d1", { version: "a" });
  assertEquals(world.enqueued(), []);
  world.device("d1", { version: "b", status: sampleDeviceStatus() });
  assertEquals(world.enqueued(), ["device d1 later"]);
  const { apiVersion, metadata } = release({ name: "d1" });
  const labels = { "device-id": "d1", site: "x" };
  const resource: Device = {
    apiVersion,
    kind: "Device",
    metadata: { ...metadata, labels, resourceVersion: "c" },
    spec: { groups: ["edge"] },
  };
  world.storeEvent("Device", { kind: "put", resource });
  assertEquals(world.enqueued(), ["device d1"]);
  world.storeEvent("Device", {
    kind: "put",
    resource: { ...resource, metadata: { ...resource.metadata, generation: 2, resourceVersion: "d" } },
  });
  assertEquals(world.enqueued(), ["device d1"]);
  world.release("r");
  world.enqueued();
  world.release("r");
  assertEquals(world.enqueued(), ["release r later"]);
});

Deno.test("a release's counts follow the statuses of its devices", () => {
  const world = new World();
  const status = sampleDeviceStatus({ desiredRelease: "r", desiredReason: "UpToDate" });
  world.device("d1", { status });
  assertEquals(new Set(world.enqueued()), new Set(["release r", "device d1"]));
  assertEquals(world.cache.counts.countsOf("r").current, 1);
  world.storeEvent("Device", { kind: "malformed", name: "d1", problem: "not JSON" });
  assertEquals(world.cache.counts.countsOf("r").current, 1);
  world.storeEvent("Device", { kind: "delete", name: "d1" });
  assertEquals(world.cache.counts.countsOf("r").targets, 0);
});

Deno.test("a heartbeat enqueues its device only when it says something new", () => {
  const world = new World();
  const beat = (changes = {}) => world.entry(BUCKETS.deviceHeartbeat, "d1", sampleHeartbeat("d1", changes));
  beat();
  assertEquals(world.enqueued(), [], "nothing is known of the device");
  world.device("d1");
  world.enqueued();
  beat();
  assertEquals(world.enqueued(), ["device d1"], "it is not online yet");
  world.device("d1", { status: sampleDeviceStatus() });
  world.enqueued();
  beat({ sequence: 432 });
  assertEquals(world.enqueued(), []);
  assertEquals(world.cache.device("d1")?.documents[BUCKETS.deviceHeartbeat]?.receivedAtMs, 5);
  beat({ blocked: "podman is away" });
  assertEquals(world.enqueued(), ["device d1"]);
  beat({ blocked: "podman is away" });
  assertEquals(world.enqueued(), []);
  beat();
  assertEquals(world.enqueued(), ["device d1"]);
  world.entry(BUCKETS.deviceHeartbeat, "d1", "junk");
  assertEquals(world.enqueued(), ["device d1"]);
});

Deno.test("a repeated entry enqueues nothing, and a recreated bucket reports missing keys", () => {
  const world = new World();
  for (const id of ["d1", "d2"]) world.entry(BUCKETS.deviceInfo, id, {}, { revision: id === "d1" ? 1 : 2 });
  world.bucketEvent(BUCKETS.deviceInfo, { kind: "current" });
  world.enqueued();
  world.bucketEvent(BUCKETS.deviceInfo, { kind: "restarted" });
  world.entry(BUCKETS.deviceInfo, "d1", {}, { revision: 1 });
  assertEquals(world.enqueued(), []);
  world.bucketEvent(BUCKETS.deviceInfo, { kind: "current" });
  assertEquals(world.enqueued(), ["device d2"]);
  assertEquals([world.cache.device("d2"), world.cache.size], [undefined, 1]);
});

Deno.test("a restarted store watch reports missing resources", () => {
  const world = new World();
  world.device("d1");
  world.device("d2");
  world.release("r");
  world.release("s");
  world.enqueued();
  world.storeEvent("Device", { kind: "restarted" });
  world.storeEvent("AgentRelease", { kind: "restarted" });
  world.device("d2");
  world.release("s");
  world.enqueued();
  world.storeEvent("Device", { kind: "current" });
  world.storeEvent("AgentRelease", { kind: "current" });
  assertEquals([world.cache.device("d1"), world.cache.release("r")], [undefined, undefined]);
  assertEquals(world.enqueued(), ["device d1", "release r", "device d2"]);
  assertEquals(world.cache.isDeleted("d1"), false);
});

Deno.test("an unreadable release enqueues its devices, and those that it held when it is gone", () => {
  const world = new World();
  world.device("d1", { groups: ["edge"] });
  world.device("d2", { groups: ["core"], status: sampleDeviceStatus({ desiredRelease: "r" }) });
  world.release("r");
  world.enqueued();
  world.storeEvent("AgentRelease", { kind: "malformed", name: "r", problem: "not JSON" });
  assertEquals([world.enqueued(), [...world.cache.unreadableReleases]], [["device d1"], ["r"]]);
  world.storeEvent("AgentRelease", { kind: "delete", name: "r" });
  assertEquals([world.enqueued(), [...world.cache.unreadableReleases]], [["release r", "device d2"], []]);
});

Deno.test("keys that are not device IDs are counted and otherwise ignored", () => {
  const world = new World();
  for (const key of ["a.b", "UPPER", "x".repeat(64)]) world.entry(BUCKETS.deviceInfo, key, {});
  assertEquals([world.enqueued(), world.cache.size, world.context.malformed.count], [[], 0, 3]);
});

Deno.test("deleted resources are dropped from memory", () => {
  const world = new World();
  world.device("d1");
  world.entry(BUCKETS.deviceInfo, "d1", {});
  world.storeEvent("Device", { kind: "delete", name: "d1" });
  assertEquals(world.cache.devicesIn(["edge"]).size, 0);
  world.entry(BUCKETS.deviceInfo, "d1", null, { deleted: true });
  assertEquals(world.cache.size, 0);
});
