import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { RESOURCE_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { WatchProgress } from "../../lib/bus/watch_progress.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { EventTaker } from "../../testing/conformance/store_subject.ts";
import { EmbeddedStore } from "./embedded.ts";
import { encodeDocument, resourceKey } from "./resource_document.ts";
import { getOrSalvage } from "./unreadable.ts";
import { bytesOf } from "../../testing/bytes.ts";

const UID = "3f1d7a52-1f0e-4c77-9f5e-6d6a4f0c9b11";

interface World {
  readonly broker: MemoryBroker;
  readonly bucket: KvBucket;
  readonly store: EmbeddedStore;
}

async function open(): Promise<World> {
  const broker = new MemoryBroker();
  const bus = broker.connect();
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  const bucket = await bus.bucket(BUCKETS.resources);
  return { broker, bucket, store: new EmbeddedStore(bucket, { nowMs: () => 0, newUid: () => UID }) };
}

const DOCUMENT = {
  schema: 1,
  apiVersion: "fleet.nationtech.io/v1alpha1",
  kind: "Device",
  metadata: {
    name: "d1",
    labels: { "device-id": "d1" },
    uid: UID,
    generation: 1,
    creationTimestamp: "1970-01-01T00:00:00.000Z",
  },
  spec: { groups: [] },
};

const read = async (bucket: KvBucket, key: string): Promise<Record<string, unknown>> =>
  JSON.parse(new TextDecoder().decode((await bucket.get(key))?.value));

Deno.test("a resource is stored under its kind and name, with its schema version and without resourceVersion", async () => {
  const { bucket, store } = await open();
  await store.create("Device", { name: "d1", labels: {}, spec: { groups: [] } });
  assertEquals(await read(bucket, "device.d1"), DOCUMENT);
  assertEquals(resourceKey("AgentRelease", "a.b"), "agentrelease.a.b");
});

Deno.test("resourceVersion is the revision of the key", async () => {
  const { bucket, store } = await open();
  const revision = await bucket.put("device.d1", bytesOf(DOCUMENT));
  assertEquals((await store.get("Device", "d1"))?.metadata.resourceVersion, String(revision));
});

Deno.test("changeSpec() keeps unknown members that a newer version stored", async () => {
  const { bucket, store } = await open();
  const created = await store.create("AgentRelease", { name: "r", labels: {}, spec: release({ name: "r" }).spec });
  assert(created.ok);
  const stored = await read(bucket, "agentrelease.r");
  const spec = { ...stored.spec as object, waves: [1, 10] };
  const revision = await bucket.put("agentrelease.r", bytesOf({ ...stored, spec }));
  assert((await store.changeSpec("AgentRelease", "r", { paused: true }, String(revision))).ok);
  assertEquals((await read(bucket, "agentrelease.r")).spec, { ...spec, paused: true });
});

Deno.test("unknown members from a newer version survive a write to the other part", async () => {
  const { bucket, store } = await open();
  const newer = {
    ...DOCUMENT,
    metadata: { ...DOCUMENT.metadata, annotations: { note: "kept" } },
    spec: { groups: ["edge"], future: 1 },
  };
  const revision = await bucket.put("device.d1", bytesOf(newer));
  const status = { liveness: "Online", livenessSince: "2026-06-01T00:00:00.000Z" } as const;
  const full = { ...status, quarantined: false, failedIdentities: [] };
  const written = await store.replaceStatus("Device", "d1", full, String(revision));
  assert(written.ok);
  const { status: stored, ...rest } = await read(bucket, "device.d1");
  assertEquals(rest, newer);
  assertEquals(stored, full);
  assertEquals(written.resource.spec, { groups: ["edge"] });
});

const MALFORMED: readonly [name: string, document: unknown][] = [
  ["a newer schema", { ...DOCUMENT, schema: 2 }],
  ["no schema", { ...DOCUMENT, schema: undefined }],
  ["another API", { ...DOCUMENT, apiVersion: "v1" }],
  ["another kind", { ...DOCUMENT, kind: "AgentRelease" }],
  ["another name", { ...DOCUMENT, metadata: { ...DOCUMENT.metadata, name: "d2", labels: { "device-id": "d2" } } }],
  ["a wrong device-id label", { ...DOCUMENT, metadata: { ...DOCUMENT.metadata, labels: { "device-id": "d2" } } }],
  ["no labels", { ...DOCUMENT, metadata: { ...DOCUMENT.metadata, labels: undefined } }],
  ["a bad uid", { ...DOCUMENT, metadata: { ...DOCUMENT.metadata, uid: "1" } }],
  ["generation 0", { ...DOCUMENT, metadata: { ...DOCUMENT.metadata, generation: 0 } }],
  ["a bad spec", { ...DOCUMENT, spec: { groups: "edge" } }],
  ["no spec", { ...DOCUMENT, spec: undefined }],
  ["a bad status", { ...DOCUMENT, status: { liveness: "Fine" } }],
  ["a list", [DOCUMENT]],
  ["null", null],
];

for (const [name, document] of MALFORMED) {
  Deno.test(`a document with ${name} is not read`, async () => {
    const { bucket, store } = await open();
    await bucket.put("device.d1", bytesOf(document));
    const { code, message } = await assertRejects(() => store.get("Device", "d1"), FleetError);
    assertEquals(code, "E_STORE_MALFORMED");
    assert(message.startsWith("Cannot read device.d1 in the resource store: "), message);
    assertEquals(await store.list("Device"), []);
  });
}

Deno.test("a key that is not a valid name for its kind is malformed, not fatal", async () => {
  const { bucket, store } = await open();
  await bucket.put("device.with.dots", bytesOf(DOCUMENT));
  await bucket.put("device.d1", bytesOf(DOCUMENT));
  assertEquals((await store.list("Device")).length, 1);
  const events = new EventTaker(store, "Device");
  assertEquals(await events.takeUntil("current"), ["malformed with.dots", "put d1 1", "current"]);
  await events.end();
});

for (const excess of [-1, 0, 1]) {
  Deno.test(`a document of ${RESOURCE_MAX_BYTES} bytes ${excess < 0 ? "less 1" : `and ${excess}`}`, async () => {
    const { bucket } = await open();
    const parts = { kind: "Device", metadata: DOCUMENT.metadata, spec: { groups: [], padding: "" } } as const;
    const room = RESOURCE_MAX_BYTES - encodeDocument(parts).byteLength + excess;
    const padded = { ...parts, spec: { groups: [], padding: "x".repeat(room) } };
    if (excess > 0) {
      await assertRejects(() => Promise.resolve().then(() => encodeDocument(padded)), FleetError, "at most");
    } else {
      await bucket.put("device.d1", encodeDocument(padded));
    }
  });
}

Deno.test("a bucket that comes back without a resource reports its deletion", async () => {
  const { broker, store } = await open();
  await store.create("Device", { name: "d1", labels: {}, spec: { groups: [] } });
  await store.create("Device", { name: "d2", labels: {}, spec: { groups: [] } });
  const events = new EventTaker(store, "Device");
  assertEquals(await events.takeUntil("current"), ["put d1 1", "put d2 1", "current"]);
  broker.deleteBucket(BUCKETS.resources);
  await broker.connect().ensureBuckets(BUCKET_SPECS, 10, 1);
  await store.create("Device", { name: "d2", labels: {}, spec: { groups: [] } });
  const rest = await events.takeUntil("current");
  assertEquals(
    rest.filter((event) => event.startsWith("delete")),
    rest.includes("put d2 1") ? ["delete d1"] : ["delete d1", "delete d2"],
  );
  await events.end();
});

Deno.test("an unreadable spec takes a status and is overwritten, unless its status is unreadable too", async () => {
  const { bucket, store } = await open();
  const input = { name: "d1", labels: {}, spec: { groups: ["edge"] } };
  const newer = await bucket.put(
    "device.d1",
    bytesOf({ ...DOCUMENT, spec: { groups: 7 }, status: { liveness: "New" } }),
  );
  await assertRejects(() => store.replace("Device", input, String(newer)), FleetError, "spec.groups");

  const revision = await bucket.put("device.d1", bytesOf({ ...DOCUMENT, spec: { groups: 7 } }));
  const status = sampleDeviceStatus();
  await assertRejects(() => store.replaceStatus("Device", "d1", status, String(revision)), FleetError, "spec.groups");
  const remains = await getOrSalvage(store, "Device", "d1");
  assertEquals<unknown>([remains?.spec, remains?.status], [{ groups: 7 }, status]);
  assert((await store.replace("Device", input, remains?.metadata.resourceVersion ?? "")).ok);
  const mended = await store.get("Device", "d1");
  assertEquals([mended?.metadata.generation, mended?.spec, mended?.status], [2, input.spec, status]);
});

Deno.test("a status is written over a watched document without a read, unless that has unknown members", async () => {
  for (const [unknown, requests] of [[{}, 1], [{ future: true }, 2]] as const) {
    const bus = (await open()).broker.connect();
    const bucket = await bus.bucket(BUCKETS.resources);
    const store = new EmbeddedStore(bucket);
    const document = { ...DOCUMENT, spec: { groups: ["edge"], ...unknown } };
    const version = String(await bucket.put("device.d1", bytesOf(document)));
    const watch = store.watch("Device", new AbortController().signal, new WatchProgress())[Symbol.asyncIterator]();
    for (const _ of ["put", "current"]) await watch.next();
    const [before, status] = [bus.requests, sampleDeviceStatus()];
    const written = await store.replaceStatus("Device", "d1", status, version);
    assertEquals(bus.requests - before, requests);
    assertEquals(JSON.parse(new TextDecoder().decode((await bucket.get("device.d1"))?.value)), { ...document, status });
    assertEquals(await store.replaceStatus("Device", "d1", status, version), { ok: false, why: "conflict" });
    const resource = await store.get("Device", "d1");
    assertEquals([written, (await watch.next()).value], [{ ok: true, resource }, { kind: "put", resource }]);
    await bucket.delete("device.d1");
    const late = await store.replaceStatus("Device", "d1", status, resource?.metadata.resourceVersion ?? "");
    assertEquals(late, { ok: false, why: "not-found" });
    await watch.return?.();
  }
});
