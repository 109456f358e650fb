import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { FLEET_SIZE_DEFAULT } from "../../contracts/core/limits.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { makeReadOnly, OBSERVED_WRITES_BASE, OBSERVED_WRITES_PER_DEVICE, wasObserved } from "./observe.ts";
import { bytesOf } from "../../testing/bytes.ts";

const DEVICE = { name: "d1", labels: {}, spec: { groups: [] } };

async function world() {
  const broker = new MemoryBroker(() => 0);
  for (const spec of BUCKET_SPECS) broker.createBucket(spec, 10);
  const bus = broker.connect();
  const real = { bus, store: new EmbeddedStore(await bus.bucket(BUCKETS.resources)) };
  const lines: unknown[] = [];
  return { real, lines, ...makeReadOnly(real, (line) => lines.push(JSON.parse(line))) };
}

Deno.test("observe: every bucket can be read, and none can be changed", async () => {
  const { bus, real } = await world();
  for (const { name } of BUCKET_SPECS) {
    const revision = await (await real.bus.bucket(name)).put("old", bytesOf({}));
    const bucket = await bus.bucket(name);
    await bucket.put("old", bytesOf({}));
    assert(wasObserved(await bucket.create("new", bytesOf({}))));
    assert(wasObserved(await bucket.update("old", bytesOf({}), revision)));
    assert(wasObserved(await bucket.delete("old")));
    assertEquals([(await bucket.get("old"))?.revision, await bucket.get("new")], [revision, null]);
  }
});

Deno.test("observe: the line for a delivered secret has no value", async () => {
  const { bus, lines } = await world();
  await (await bus.bucket(BUCKETS.deviceSecrets)).create("d1.0123", bytesOf({ schema: 1, base64: "aHVudGVyMg==" }));
  assertEquals(lines, [{ write: "deliverSecret", name: "d1.0123" }]);
});

Deno.test("observe: the store can be read and not changed, and a real conflict is distinct from a refusal", async () => {
  const { real, store } = await world();
  const created = await real.store.create("Device", DEVICE);
  assert(created.ok);
  const { resourceVersion } = created.resource.metadata;
  assert(wasObserved(await store.create("Device", { ...DEVICE, name: "d2" })));
  assert(wasObserved(await store.replace("Device", { ...DEVICE, labels: { a: "b" } }, resourceVersion)));
  assert(wasObserved(await store.changeSpec("Device", "d1", { groups: ["edge"] }, resourceVersion)));
  assert(wasObserved(await store.delete("Device", "d1")));
  assertEquals(await store.list("Device"), [created.resource]);
  assert(!wasObserved(await real.store.delete("Device", "d1", "999")));
});

Deno.test("observe: a write is printed once, even if its id or timestamps differ on each try", async () => {
  const { bus, lines, store } = await world();
  const intents = await bus.bucket(BUCKETS.upgradeIntent);
  const attempt = (targetVersion: string) => bytesOf({ schema: 1, attemptId: crypto.randomUUID(), targetVersion });
  const status = { liveness: "Online" as const, quarantined: false, failedIdentities: [] };
  const counts = { targets: 0, canaries: 0, released: 0, succeeded: 0, failed: 0, incapable: 0 };
  for (const time of ["first", "second"]) {
    await intents.create("d1", attempt("1.1.0"));
    await store.create("Device", DEVICE);
    await store.replaceStatus("Device", "d1", { ...status, livenessSince: time }, "1");
    await store.replaceStatus("TaskRun", "run", { phase: "Failed", ...counts, completedAt: time }, "1");
  }
  await intents.update("d1", attempt("1.2.0"), 7);
  assertEquals(lines, [
    { write: "writeAttempt", name: "d1", overRevision: null, attempt: { targetVersion: "1.1.0" } },
    { write: "createDevice", name: "d1" },
    { write: "writeDeviceStatus", name: "d1", status: { ...status, livenessSince: "first" } },
    { write: "writeRunStatus", name: "run", status: { phase: "Failed", ...counts } },
    { write: "writeAttempt", name: "d1", overRevision: 7, attempt: { targetVersion: "1.2.0" } },
  ]);
});

Deno.test("observe: desired state and plans are summarized, and chunks get no line", async () => {
  const { bus, lines } = await world();
  const put = async (name: BucketName, key: string, value: object) => (await bus.bucket(name)).put(key, bytesOf(value));
  await put(BUCKETS.desiredState, "d1.uid", { name: "web", generation: 3, podmanV0: {} });
  await put(BUCKETS.desiredState, "d1._generation", { generation: 9, entries: 1 });
  await put(BUCKETS.taskPlan, "run.nonce.0", { runId: "run" });
  await put(BUCKETS.taskPlan, "run", { runId: "run", nonce: "nonce", targets: 2 });
  await put(BUCKETS.taskPlan, "run.left-out", { runId: "run", documents: 1 });
  assertEquals(lines, [
    { write: "putEntry", name: "d1.uid", deployment: "web", generation: 3 },
    { write: "putGeneration", name: "d1._generation", entries: 1 },
    { write: "writePlan", name: "run", targets: 2 },
    { write: "writeLeftOut", name: "run", documents: 1 },
  ]);
});

Deno.test("observe: only a bounded number of printed writes is remembered", async () => {
  const { lines, store } = await world();
  const limit = OBSERVED_WRITES_BASE + OBSERVED_WRITES_PER_DEVICE * FLEET_SIZE_DEFAULT;
  for (let index = 0; index <= limit; index++) await store.delete("Device", `d${index % limit}`);
  assertEquals(lines.length, limit);
  for (const name of ["another", "d0"]) await store.delete("Device", name);
  assertEquals(lines.length, limit + 2);
});
