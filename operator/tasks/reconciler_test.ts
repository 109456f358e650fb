import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS, runKey, systemUpgradeKey } from "../../contracts/buckets.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { planDocuments } from "../../fleet/tasks/plan.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { systemUpgrade } from "../../fleet/tasks/system_upgrade.ts";
import { silentLogger } from "../../lib/log.ts";
import { FleetCache } from "../cache/fleet_cache.ts";
import { deviceSpecGroups } from "../cache/group_source.ts";
import { IntentCache, RunCache } from "./caches.ts";
import type { TaskContext } from "./context.ts";
import { RunReconciler } from "./reconciler.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { systemSucceeded } from "../../testing/samples/task_documents.ts";
import { RUN_ID, runSpec, taskRun } from "../../testing/samples/task_samples.ts";

const SETTLE_MS = 1_000;

/** What reconciles runs, over an empty fleet. */
async function world() {
  const clock = new FakeClock();
  const broker = new MemoryBroker(() => clock.nowMs());
  for (const spec of BUCKET_SPECS) broker.createBucket(spec, 10);
  const bus = broker.connect({ nowMs: () => clock.nowMs() });
  const bucket = (name: BucketName) => bus.bucket(name);
  const store = new EmbeddedStore(await bucket(BUCKETS.resources), { nowMs: () => clock.nowMs() });
  const context: TaskContext = {
    fleet: new FleetCache(),
    runs: new RunCache(),
    intents: new IntentCache(),
    store,
    bucket,
    groups: deviceSpecGroups,
    time: clock,
    clock,
    log: silentLogger,
    retry: { minMs: 1, maxMs: 1 },
    settleMs: SETTLE_MS,
    statusWriteIntervalMs: 0,
    enqueue: () => {},
  };
  const reconciler = new RunReconciler(context);
  const close = async () => {
    await reconciler.close();
    await bus.close();
  };
  return { bucket, clock, close, context, reconciler, store };
}

Deno.test("deleted run: a lost race does not bring it back from a replica that lags", async () => {
  const { close, context: { runs }, reconciler, store } = await world();
  const created = await store.create("TaskRun", { name: "upgrade", labels: {}, spec: runSpec() });
  assert(created.ok);
  const { uid } = created.resource.metadata;
  runs.put(created.resource);
  await store.delete("TaskRun", "upgrade");
  store.get = (_kind, name) => {
    runs.delete(name, "deleted");
    return Promise.resolve(created.resource as never);
  };
  await reconciler.reconcile(uid);
  assertEquals([runs.run(uid), runs.isDeleted(uid)], [undefined, true]);
  await close();
});

Deno.test("deleted run: a late list neither brings it back nor evicts a new run of its name", async () => {
  for (const isReplaced of [false, true]) {
    const { clock, close, context: { intents, runs }, reconciler, store } = await world();
    const run = taskRun();
    const { name, uid } = run.metadata;
    const successor = { ...run, metadata: { ...run.metadata, uid: crypto.randomUUID() } };
    intents.put(systemUpgrade, { runId: uid, deviceId: "d1" }, { revision: 1, receivedAtMs: clock.nowMs() });
    store.list = () => {
      runs.put(run);
      runs.delete(name, "deleted");
      if (isReplaced) runs.put(successor);
      return Promise.resolve([run] as never);
    };
    await reconciler.reconcile(uid);
    await clock.advance(SETTLE_MS);
    await reconciler.reconcile(uid);
    assertEquals([runs.isDeleted(uid), [...runs.runIds]], [true, isReplaced ? [successor.metadata.uid] : []]);
    await close();
  }
});

Deno.test("a run that changed during a status write is not replaced by the write's response", async () => {
  const { close, context: { runs }, reconciler, store } = await world();
  const created = await store.create("TaskRun", { name: "upgrade", labels: {}, spec: runSpec() });
  assert(created.ok);
  const { metadata } = created.resource;
  const newer = { ...created.resource, metadata: { ...metadata, resourceVersion: "99" } };
  runs.put(created.resource);
  const replaceStatus = store.replaceStatus.bind(store);
  store.replaceStatus = async (kind, name, status, version) => {
    const written = await replaceStatus(kind, name, status, version);
    runs.put(newer);
    return written;
  };
  await reconciler.reconcile(metadata.uid);
  assertEquals(runs.run(metadata.uid), newer);
  await close();
});

for (
  const [what, unreadable, hasManifest, isWithdrawn] of [
    ["is withdrawn though another run cannot be read", "other", true, true],
    ["waits while the run of its name cannot be read", "upgrade", true, false],
    ["waits while a run cannot be read and its own name neither", "other", false, false],
  ] as const
) {
  Deno.test(`deleted run: an orphan ${what}`, async () => {
    const { bucket, clock, close, context: { intents, runs }, reconciler } = await world();
    const { manifest } = planDocuments({
      run: taskRun(),
      nonce: crypto.randomUUID(),
      targets: { canaries: [], others: ["d1"], incapable: 0 },
      createdAtMs: clock.nowMs(),
      expiresAtMs: clock.nowMs() + 3_600_000,
    });
    const text = hasManifest ? JSON.stringify(manifest) : "{}";
    await (await bucket(BUCKETS.taskPlan)).put(runKey(RUN_ID), new TextEncoder().encode(text));
    const key = systemUpgradeKey("d1", RUN_ID);
    const revision = await (await bucket(BUCKETS.systemUpgradeIntent)).put(key, new Uint8Array());
    intents.put(systemUpgrade, { runId: RUN_ID, deviceId: "d1" }, { revision, receivedAtMs: clock.nowMs() });
    runs.putMalformed(unreadable);
    assertEquals(await reconciler.reconcile(RUN_ID), SETTLE_MS);
    await clock.advance(SETTLE_MS);
    await reconciler.reconcile(RUN_ID);
    assertEquals(await (await bucket(BUCKETS.systemUpgradeIntent)).get(key) === null, isWithdrawn);
    await close();
  });
}

Deno.test("deleted run: the search for aged intents is repeated after an hour, although the clock was set back", async () => {
  const { bucket, clock, close, context: { intents }, reconciler } = await world();
  const { deviceId } = systemSucceeded;
  // The device is not back online yet, so it keeps its intent.
  const busy = bytesOf({ ...systemSucceeded, firstHeartbeat: undefined });
  await (await bucket(BUCKETS.systemUpgradeStatus)).put(systemUpgradeKey(deviceId, RUN_ID), busy);
  const receivedAtMs = clock.nowMs() - systemUpgrade.intentMaxAgeMs + 2 * SETTLE_MS;
  intents.put(systemUpgrade, { runId: RUN_ID, deviceId }, { revision: 1, receivedAtMs });
  await reconciler.reconcile(RUN_ID);
  await clock.advance(SETTLE_MS);
  assertEquals(await reconciler.reconcile(RUN_ID), 3_600_000);
  clock.setNowMs(clock.nowMs() - 60_000);
  await clock.advance(3_600_000);
  assertEquals([await reconciler.reconcile(RUN_ID), intents.of(RUN_ID).size], [null, 0]);
  await close();
});

Deno.test("running run: keeps its phase and counts while a restarted operator cannot read its plan", async () => {
  const { close, context, store } = await world();
  const created = await store.create("TaskRun", { name: "upgrade", labels: {}, spec: runSpec() });
  assert(created.ok);
  const { resourceVersion, uid } = created.resource.metadata;
  const status = {
    phase: "Running",
    targets: 3,
    canaries: 0,
    released: 3,
    succeeded: 1,
    failed: 0,
    incapable: 0,
  } as const;
  const running = await store.replaceStatus("TaskRun", "upgrade", status, resourceVersion);
  assert(running.ok);
  context.runs.put(running.resource);
  const bucket = () => Promise.reject(new FleetError("timed out", { code: "E_BUS_TIMEOUT", retry: "transient" }));
  await assertRejects(() => new RunReconciler({ ...context, bucket }).reconcile(uid), FleetError, "timed out");
  assertEquals((await store.get("TaskRun", "upgrade"))?.status, status);
  await close();
});
