import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS, runKey, systemUpgradeKey } from "../../../contracts/buckets.ts";
import { silentLogger } from "../../../lib/log.ts";
import { deviceSpecGroups } from "../../../operator/devices/group_source.ts";
import { planDocuments } from "../../../fleet/tasks/plan.ts";
import { FleetCache } from "../../../operator/devices/fleet_cache.ts";
import { WriteThrottle } from "../../../operator/runtime/status_write.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { EndedRuns } from "../../../operator/tasks/ended_runs.ts";
import { IntentIndex } from "../../../operator/tasks/intent_index.ts";
import { RunView } from "../../../operator/tasks/run_view.ts";
import type { TaskContext } from "../../../operator/tasks/task_context.ts";
import { TaskRunReconciler } from "../../../operator/tasks/task_run_reconciler.ts";
import { StoredTaskWrites } from "../../../operator/tasks/task_writes.ts";
import { FakeClock } from "../../fakes/fake_clock.ts";
import { MemoryBroker } from "../../fakes/memory_bus.ts";
import { RUN_ID, runSpec, taskRun } from "../../fakes/task_samples.ts";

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
    runs: new RunView(),
    intents: new IntentIndex({ onIntent: () => {}, share: (id) => id, log: silentLogger }),
    store,
    bucket,
    writes: new StoredTaskWrites(store, bucket),
    groups: deviceSpecGroups,
    time: clock,
    clock,
    log: silentLogger,
    retry: { minMs: 1, maxMs: 1 },
    settleMs: SETTLE_MS,
    look: () => {},
  };
  const ending = new AbortController();
  const ended = new EndedRuns(context, new WriteThrottle(0, clock), ending.signal);
  const reconciler = new TaskRunReconciler(context, new WriteThrottle(0, clock), ended, ending.signal);
  const close = async () => {
    ending.abort();
    await Promise.all([reconciler.close(), ended.close()]);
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
    runs.takeEvent({ kind: "delete", name });
    return Promise.resolve(created.resource as never);
  };
  await reconciler.reconcile(uid);
  assertEquals([runs.run(uid), runs.isDeleted(uid)], [undefined, true]);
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
    intents.put(RUN_ID, "d1", { revision, receivedAtMs: clock.nowMs() });
    runs.takeEvent({ kind: "malformed", name: unreadable, problem: "x" });
    assertEquals(await reconciler.reconcile(RUN_ID), SETTLE_MS);
    await clock.advance(SETTLE_MS);
    await reconciler.reconcile(RUN_ID);
    assertEquals(await (await bucket(BUCKETS.systemUpgradeIntent)).get(key) === null, isWithdrawn);
    await close();
  });
}
