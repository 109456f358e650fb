import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS, systemUpgradeKey } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { planDocuments } from "../../fleet/tasks/plan.ts";
import { FleetCache } from "../cache/fleet_cache.ts";
import { deviceSpecGroups } from "../cache/group_source.ts";
import { IntentCache, RunCache } from "./caches.ts";
import { type ReleasedRun, releaseWave } from "./intents.ts";
import { RELEASE_BATCH } from "./placement.ts";
import { RunProgress } from "./progress.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { scriptedGroups } from "../../testing/scripted/scripted_groups.ts";

const START_MS = Date.parse("2026-06-01T00:00:00.000Z");

/** A run over some devices whose authorization a test decides, question by question. */
async function world(deviceCount: number) {
  const broker = new MemoryBroker(() => START_MS);
  for (const spec of BUCKET_SPECS) broker.createBucket(spec, 100);
  const bus = broker.connect();
  const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
  const ids = Array.from({ length: deviceCount }, (_, index) => `d${String(index).padStart(3, "0")}`);
  const fleet = new FleetCache();
  for (const id of ids) {
    const created = await store.create("Device", { name: id, labels: {}, spec: { groups: ["edge"] } });
    if (created.ok) fleet.putDevice(created.resource);
  }
  const created = await store.create("TaskRun", { name: "upgrade", labels: {}, spec: runSpec() });
  assert(created.ok);
  const { resourceVersion } = created.resource.metadata;
  const counts = { targets: deviceCount, canaries: 0, released: 0, succeeded: 0, failed: 0, incapable: 0 };
  const started = await store.replaceStatus("TaskRun", "upgrade", { phase: "Running", ...counts }, resourceVersion);
  assert(started.ok);
  const { manifest } = planDocuments({
    run: created.resource,
    nonce: crypto.randomUUID(),
    targets: { canaries: [], others: ids, incapable: 0 },
    createdAtMs: START_MS,
    expiresAtMs: START_MS + 1_000,
  });
  const plan = { manifest, canaries: [], others: ids };
  const released: ReleasedRun = { plan, progress: new RunProgress(plan), checkedWave: null };
  // The cached groups, and the source's, which default to the cached ones.
  type Groups = (id: string) => string[];
  const source = { groupsOf: ((_id) => ["edge"]) as Groups, read: null as Groups | null, nowMs: START_MS };
  const runs = new RunCache();
  const context = {
    fleet,
    runs,
    intents: new IntentCache(),
    bucket: (name: BucketName) => bus.bucket(name),
    store,
    groups: scriptedGroups(
      ({ metadata }) => Promise.resolve(source.groupsOf(metadata.name)),
      ({ metadata }) => Promise.resolve((source.read ?? source.groupsOf)(metadata.name)),
    ),
    clock: new FakeClock(),
    time: { nowMs: () => source.nowMs },
  };
  const run: TaskRun = started.resource;
  const written = () =>
    broker.stream(BUCKETS.systemUpgradeIntent)?.matching("*.*").map(({ key }) => key.slice(0, 4)) ?? [];
  return {
    broker,
    bus,
    context,
    fleet,
    ids,
    plan,
    release: () => releaseWave(context, run, released, "others"),
    run,
    store,
    source,
    written,
  };
}

Deno.test("release: a whole wave is checked before its first intent", async () => {
  const { release, source, written } = await world(RELEASE_BATCH + 10);
  // The last of them, far behind the first batch.
  source.groupsOf = (id) => id === "d073" ? ["core"] : ["edge"];
  assertEquals(await release(), { kind: "revoked", deviceId: "d073" });
  assertEquals(written(), []);
});

Deno.test("release: each device is checked again right before its own intent", async () => {
  const { release, source, written } = await world(5);
  // Authorized while the wave is checked, and not any more when its own turn comes.
  let asked = 0;
  source.groupsOf = (id) => ++asked > 5 && id === "d003" ? [] : ["edge"];
  assertEquals(await release(), { kind: "revoked", deviceId: "d003" });
  assert(!written().includes("d003"));
});

Deno.test("release: a device that was revoked at the source gets no intent, even if the cache is stale", async () => {
  const { ids, release, source, written } = await world(3);
  source.read = (id) => id === "d001" ? [] : ["edge"];
  assertEquals((await assertRejects(release, FleetError)).code, "E_TASK_GROUPS_UNKNOWN");
  source.groupsOf = source.read;
  assertEquals(await release(), { kind: "revoked", deviceId: "d001" });
  assertEquals(written(), ids.filter((id) => id !== "d001"));
});

Deno.test("release: a watch that lags behind a new authorization ends no run", async () => {
  const { ids, release, source, written } = await world(3);
  source.read = () => ["edge"];
  source.groupsOf = (id) => id === "d001" ? [] : ["edge"];
  const error = await assertRejects(release, FleetError);
  assertEquals([error.code, error.retry, written()], ["E_TASK_GROUPS_UNKNOWN", "transient", []]);
  source.groupsOf = source.read;
  assertEquals([await release(), written()], [{ kind: "released" }, ids]);
});

Deno.test("release: intents go out in batches, and later batches are also checked right before", async () => {
  const { ids, release, source, written } = await world(RELEASE_BATCH + 3);
  assertEquals(await release(), { kind: "released" });
  assertEquals(written(), ids.slice(0, RELEASE_BATCH));
  source.groupsOf = (id) => id === "d065" ? [] : ["edge"];
  assertEquals(await release(), { kind: "revoked", deviceId: "d065" });
});

Deno.test("release: the stored run is cached, unless the watch has reported a newer one meanwhile", async () => {
  for (const isOvertaken of [false, true]) {
    const { context: { runs }, release, run, store } = await world(1);
    const at = (resourceVersion: string) => ({ ...run, metadata: { ...run.metadata, resourceVersion } });
    runs.put(at("older"));
    const get = store.get.bind(store);
    store.get = async (kind, name) => {
      const stored = await get(kind, name);
      if (kind === "TaskRun" && isOvertaken) runs.put(at("newer"));
      return stored;
    };
    await release();
    assertEquals(runs.run(run.metadata.uid), isOvertaken ? at("newer") : run);
  }
});

Deno.test("release: a failing group source writes nothing, and is retried", async () => {
  const { context, release, written } = await world(2);
  const { groupsOf } = context.groups;
  context.groups.groupsOf = () => Promise.reject(new FleetError("away", { code: "E_GROUPS", retry: "transient" }));
  const error = await assertRejects(release, FleetError);
  assertEquals([error.code, error.retry, written()], ["E_TASK_GROUPS_UNKNOWN", "transient", []]);
  context.groups.groupsOf = groupsOf;
  assertEquals(await release(), { kind: "released" });
});

Deno.test("release: a deleted device is revoked, and an unreadable one is unknown", async () => {
  const { fleet, release, store } = await world(2);
  fleet.dropDevice("d001", "schema: is 2");
  assertEquals((await assertRejects(release, FleetError)).code, "E_TASK_GROUPS_UNKNOWN");
  fleet.dropDevice("d001", null);
  await store.delete("Device", "d001");
  assertEquals(await release(), { kind: "revoked", deviceId: "d001" });
});

Deno.test("release: a group removed while the watch was down authorizes no device", async () => {
  const { context, fleet, ids, release, store, written } = await world(3);
  context.groups = deviceSpecGroups;
  const device = await store.get("Device", "d001");
  assert(device !== null);
  const input = { name: "d001", labels: {}, spec: { groups: ["core"] } };
  const changed = await store.replace("Device", input, device.metadata.resourceVersion);
  assert(changed.ok);
  assertEquals((await assertRejects(release, FleetError)).code, "E_TASK_GROUPS_UNKNOWN");
  fleet.putDevice(changed.resource);
  assertEquals(await release(), { kind: "revoked", deviceId: "d001" });
  assertEquals(written(), ids.filter((id) => id !== "d001"));
});

Deno.test("release: a device that was deleted while the watch was lost gets no intent", async () => {
  const { fleet, release, store, written } = await world(1);
  await store.delete("Device", "d000");
  assertEquals((await assertRejects(release, FleetError)).code, "E_TASK_GROUPS_UNKNOWN");
  fleet.dropDevice("d000", null);
  assertEquals([await release(), written()], [{ kind: "revoked", deviceId: "d000" }, []]);
});

Deno.test("release: a run stops if someone else has ended, deleted or recreated it", async () => {
  for (const what of ["ended", "deleted", "made anew"]) {
    const { release, run, store, written } = await world(2);
    if (what === "ended" && run.status !== undefined) {
      const status = { ...run.status, phase: "Failed", reason: "TargetRevoked" } as const;
      await store.replaceStatus("TaskRun", "upgrade", status, run.metadata.resourceVersion);
    } else await store.delete("TaskRun", "upgrade");
    if (what === "made anew") await store.create("TaskRun", { name: "upgrade", labels: {}, spec: runSpec() });
    assertEquals([await release(), written()], [{ kind: "over" }, []], what);
  }
});

Deno.test("release: a run whose deletion was reported is over, even if a lagging replica still has it", async () => {
  const { context: { runs }, release, run, store, written } = await world(2);
  runs.put(run);
  const read = store.get.bind(store);
  store.get = async (kind, name) => {
    const found = await read(kind, name);
    if (kind === "TaskRun") runs.delete(name, "deleted");
    return found;
  };
  assertEquals([await release(), written()], [{ kind: "over" }, []]);
  assertEquals([runs.run(run.metadata.uid), runs.isDeleted(run.metadata.uid)], [undefined, true]);
});

Deno.test("release: no intent is written at the deadline", async () => {
  for (const [nowMs, kind] of [[START_MS + 999, "released"], [START_MS + 1_000, "over"]] as const) {
    const { release, source } = await world(1);
    source.nowMs = nowMs;
    assertEquals((await release()).kind, kind);
  }
});

Deno.test("release: an intent is never written twice, even after its removal", async () => {
  const { bus, plan: { manifest }, release, run, written } = await world(3);
  const intents = await bus.bucket(BUCKETS.systemUpgradeIntent);
  const { uid } = run.metadata;
  await intents.put(systemUpgradeKey("d000", uid), new TextEncoder().encode("of another operator"));
  await intents.put(systemUpgradeKey("d001", uid), new TextEncoder().encode("of an earlier life"));
  await intents.delete(systemUpgradeKey("d001", uid));
  assertEquals(await release(), { kind: "released" });
  const texts = await Promise.all(["d000", "d001", "d002"].map(async (id) => {
    const entry = await intents.get(systemUpgradeKey(id, uid));
    return entry === null ? null : new TextDecoder().decode(entry.value).slice(0, 20);
  }));
  assertEquals([texts[0], texts[1]], ["of another operator", null]);
  assert(texts[2]?.startsWith("{") && manifest.runId === uid && written().length === 3);
});
