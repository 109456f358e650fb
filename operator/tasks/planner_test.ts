import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { TASK_DEADLINE_MAX_S } from "../../contracts/core/limits.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { loadLeftOut, loadPlan } from "../../fleet/tasks/plan.ts";
import { silentLogger } from "../../lib/log.ts";
import { decodeDeviceDocument } from "../cache/device_documents.ts";
import { FleetCache } from "../cache/fleet_cache.ts";
import { Interner } from "../runtime/documents.ts";
import { planRun } from "./planner.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { info as deviceInfo } from "../../testing/samples/fleet_documents.ts";
import { RUN_ID, taskRun } from "../../testing/samples/task_samples.ts";
import { scriptedGroups } from "../../testing/scripted/scripted_groups.ts";

const START_MS = Date.parse("2026-06-01T00:00:00.000Z");
const CAPABLE = ["https", "AptFullUpgradeV1"];

/** What a planner works with; devices as `id site canary`. */
async function planner(devices: readonly string[]) {
  const broker = new MemoryBroker(() => START_MS);
  for (const spec of BUCKET_SPECS) broker.createBucket(spec, 100);
  const bus = broker.connect();
  const bucket = (name: BucketName) => bus.bucket(name);
  const store = new EmbeddedStore(await bucket(BUCKETS.resources));
  const fleet = new FleetCache();
  const interner = new Interner();
  /** What a device says of itself, and what the operator has heard of it. */
  const say = async (name: string, capabilities: string[] | undefined, isHeard = true) => {
    const infos = await bucket(BUCKETS.deviceInfo);
    const { updater: _, ...info } = deviceInfo;
    const updater = capabilities === undefined ? {} : { updater: { version: "1.0.0", capabilities } };
    await infos.put(name, new TextEncoder().encode(JSON.stringify({ ...info, deviceId: name, ...updater })));
    const entry = await infos.get(name);
    if (isHeard && entry !== null) {
      fleet.putDocument(BUCKETS.deviceInfo, name, decodeDeviceDocument(BUCKETS.deviceInfo, entry, interner));
    }
  };
  for (const device of devices) {
    const [name = "", site = "", canary] = device.split(" ");
    const labels: Record<string, string> = { site, ...(canary === undefined ? {} : { canary: "true" }) };
    const created = await store.create("Device", { name, labels, spec: { groups: ["edge"] } });
    if (created.ok) {
      fleet.putDevice(created.resource);
      fleet.watchedVersion = created.resource.metadata.resourceVersion;
    }
    await say(name, CAPABLE);
  }
  const asked: string[] = [];
  const failing = new Set<string>();
  return {
    asked,
    failing,
    broker,
    say,
    /** Puts something that cannot be read in the place of a device. */
    corrupt: async (name: string) => {
      await (await bucket(BUCKETS.resources)).put(`device.${name}`, new TextEncoder().encode("{}"));
    },
    plans: await bucket(BUCKETS.taskPlan),
    context: {
      fleet,
      bucket,
      store,
      groups: scriptedGroups(() => Promise.reject(new Error("the watch is not asked")), ({ metadata, spec }) => {
        asked.push(metadata.name);
        return failing.has(metadata.name)
          ? Promise.reject(new Error("the directory is away"))
          : Promise.resolve(spec.groups);
      }),
      clock: new FakeClock(),
      time: { nowMs: () => START_MS },
      log: silentLogger,
    },
  };
}

/** The groups of the devices, and the labels that make one a canary, in the store. */
async function change(store: EmbeddedStore, name: string, labels: Record<string, string>, groups = ["edge"]) {
  const device = await store.get("Device", name);
  assert(device !== null);
  assert((await store.replace("Device", { name, labels, spec: { groups } }, device.metadata.resourceVersion)).ok);
}

const BASEL = { targetSelector: { matchLabels: { site: "basel" } } };

Deno.test("planning: canaries and other targets are frozen as they are, sorted by ID", async () => {
  const { context, plans } = await planner(["d2 basel", "d10 basel canary", "d1 basel", "d3 bern"]);
  const planned = await planRun(context, taskRun({ createdAtMs: START_MS, spec: BASEL }));
  assert(planned.kind === "frozen");
  assertEquals([planned.plan.canaries, planned.plan.others], [["d10"], ["d1", "d2"]]);
  assertEquals(await loadPlan(plans, RUN_ID), planned.plan);
});

Deno.test("planning: a device that the labels exclude is not looked up, and cannot block a run", async () => {
  const { asked, context, failing } = await planner(["d1 basel", "d2 bern"]);
  failing.add("d2");
  assertEquals((await planRun(context, taskRun({ createdAtMs: START_MS, spec: BASEL }))).kind, "frozen");
  assertEquals(asked, ["d1"]);
  failing.add("d1");
  const run = taskRun({ createdAtMs: START_MS, uid: crypto.randomUUID(), spec: BASEL });
  assertEquals((await assertRejects(() => planRun(context, run), FleetError)).code, "E_TASK_GROUPS_UNKNOWN");
});

Deno.test("planning: an unreadable canary prevents the freeze, so no run loses its canaries", async () => {
  const { context, corrupt, plans } = await planner(["c1 basel canary", "d1 basel"]);
  await corrupt("c1");
  const run = taskRun({ createdAtMs: START_MS, spec: BASEL });
  assertEquals((await assertRejects(() => planRun(context, run), FleetError)).code, "E_TASK_GROUPS_UNKNOWN");
  assertEquals(await loadPlan(plans, RUN_ID), null);
  await context.store.delete("Device", "c1");
  const labels = { site: "basel", canary: "true" };
  await context.store.create("Device", { name: "c1", labels, spec: { groups: ["edge"] } });
  const planned = await planRun(context, run);
  assert(planned.kind === "frozen");
  assertEquals(planned.plan.canaries, ["c1"]);
});

Deno.test("planning: an unreadable device does not block a run that selects another by ID", async () => {
  const { context, corrupt } = await planner(["d1 basel", "d2 basel"]);
  await corrupt("d2");
  const runFor = (id: string) =>
    taskRun({
      createdAtMs: START_MS,
      uid: crypto.randomUUID(),
      spec: { targetSelector: { matchLabels: { "device-id": id } } },
    });
  assertEquals((await planRun(context, runFor("d1"))).kind, "frozen");
  assertEquals((await assertRejects(() => planRun(context, runFor("d2")), FleetError)).code, "E_TASK_GROUPS_UNKNOWN");
});

Deno.test("planning: the second planner loads the first one's plan, even if the fleet has changed", async () => {
  const first = await planner(["d1 basel", "d2 basel"]);
  const run = taskRun({ createdAtMs: START_MS, spec: BASEL });
  const frozen = await planRun(first.context, run);
  await first.context.store.delete("Device", "d2");
  const again = await planRun(first.context, run);
  assert(frozen.kind === "frozen" && again.kind === "frozen");
  assertEquals([again.plan.others, again.plan.manifest], [["d1", "d2"], frozen.plan.manifest]);
});

Deno.test("planning: chunks without a manifest are not a plan", async () => {
  const { broker, context, plans } = await planner(["d1 basel"]);
  const dying = await broker.connect().bucket(BUCKETS.taskPlan);
  dying.update = () => Promise.reject(new Error("killed"));
  const bucket = () => Promise.resolve(dying);
  await assertRejects(() => planRun({ ...context, bucket }, taskRun({ createdAtMs: START_MS })), Error, "killed");
  assertEquals((await plans.snapshot(">", () => {})).entries, 1);
  assertEquals(await loadPlan(plans, RUN_ID), null);
  assertEquals((await planRun(context, taskRun({ createdAtMs: START_MS }))).kind, "frozen");
});

Deno.test("planning: an attempt lasts at most a week, even if the run's creator had a fast clock", async () => {
  const { context } = await planner(["d1 basel"]);
  const createdAtMs = START_MS + 5_000;
  const planned = await planRun(context, taskRun({ createdAtMs, spec: { deadlineSeconds: TASK_DEADLINE_MAX_S } }));
  assert(planned.kind === "frozen");
  const { createdAt, expiresAt } = planned.plan.manifest;
  assertEquals(Date.parse(expiresAt) - Date.parse(createdAt), TASK_DEADLINE_MAX_S * 1_000);
  assertEquals(Date.parse(createdAt), createdAtMs);
});

Deno.test("planning: NoTargets counts the incapable devices, and the deadline takes precedence", async () => {
  const { context } = await planner(["d1 basel"]);
  const none = await planRun(context, taskRun({ createdAtMs: START_MS, spec: { allowedGroups: ["core"] } }));
  assert(none.kind === "failed");
  assertEquals([none.reason, none.incapable], ["NoTargets", 0]);
  const late = await planRun(context, taskRun({ createdAtMs: START_MS - 60_000, spec: { deadlineSeconds: 60 } }));
  assertEquals(late.kind === "failed" ? late.reason : late.kind, "DeadlineExceeded");
});

Deno.test("planning: changes made before the run count, even if the cache is stale", async () => {
  const { context } = await planner(["c1 basel", "d1 basel", "d2 basel", "d3 bern", "d4 basel"]);
  await change(context.store, "c1", { site: "basel", canary: "true" });
  await change(context.store, "d2", { site: "basel" }, ["core"]);
  await change(context.store, "d3", { site: "basel" });
  await context.store.delete("Device", "d4");
  const planned = await planRun(context, taskRun({ createdAtMs: START_MS, spec: BASEL }));
  assert(planned.kind === "frozen");
  assertEquals([planned.plan.canaries, planned.plan.others], [["c1"], ["d1", "d3"]]);
});

Deno.test("planning: a store that is behind the run's own version freezes nothing", async () => {
  const { context, plans } = await planner(["d1 basel"]);
  const run = taskRun({ createdAtMs: START_MS });
  const newer = { ...run, metadata: { ...run.metadata, resourceVersion: "1000" } };
  assertEquals((await assertRejects(() => planRun(context, newer), FleetError)).code, "E_STORE_BEHIND");
  assertEquals(await loadPlan(plans, RUN_ID), null);
});

Deno.test("planning: an unknown updater is awaited, and then left out with its reason", async () => {
  const { context, plans, say } = await planner(["d1 basel", "d2 basel", "d3 basel"]);
  await say("d2", undefined);
  await say("d3", ["https"]);
  const run = taskRun({ createdAtMs: START_MS });
  assertEquals(await planRun(context, run, true), { kind: "waiting", devices: ["d2"] });
  assertEquals(await loadPlan(plans, RUN_ID), null);
  const planned = await planRun(context, run);
  assert(planned.kind === "frozen");
  assertEquals([planned.plan.others, planned.plan.manifest.incapable], [["d1"], 2]);
  assertEquals(await loadLeftOut(plans, RUN_ID, planned.plan.manifest), [
    { id: "d2", isCanary: false, reason: "UpdaterUnavailable" },
    { id: "d3", isCanary: false, reason: "CannotUpgradeSystem" },
  ]);
});

Deno.test("planning: an updater's report counts at once, even if the cache is stale", async () => {
  const { context, say } = await planner(["d1 basel", "d2 basel"]);
  await say("d1", undefined);
  await say("d2", ["https"]);
  await say("d1", CAPABLE, false);
  await say("d2", CAPABLE, false);
  const planned = await planRun(context, taskRun({ createdAtMs: START_MS }), true);
  assert(planned.kind === "frozen");
  assertEquals(planned.plan.others, ["d1", "d2"]);
});

Deno.test("planning: the run fails and names the canary if one of two cannot be upgraded", async () => {
  const { context, plans, say } = await planner(["c1 basel canary", "c2 basel canary", "d1 basel"]);
  await say("c2", ["https"]);
  const planned = await planRun(context, taskRun({ createdAtMs: START_MS }), true);
  assertEquals(planned, {
    kind: "failed",
    reason: "CanaryIncapable",
    error: "canaries that cannot be upgraded: c2 (CannotUpgradeSystem)",
    incapable: 1,
  });
  assertEquals(await loadPlan(plans, RUN_ID), null);
  assertEquals(await loadLeftOut(plans, RUN_ID, null), [{ id: "c2", isCanary: true, reason: "CannotUpgradeSystem" }]);
});
