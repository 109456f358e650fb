import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { API_PREFIX, DEVICE_API_PREFIX } from "../../../contracts/subjects.ts";
import { openStore } from "../../../fleet/access/open_store.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { createLogger } from "../../../lib/log.ts";
import { FleetCache } from "../../../operator/cache/fleet_cache.ts";
import { BucketGroupSource } from "../../../operator/cache/group_source.ts";
import { deviceMatchesStore } from "../../../operator/cache/stored_device.ts";
import { codeOf } from "../../../testing/assert/rejection.ts";
import { bytes } from "../../../testing/bytes.ts";
import { WatchTaker } from "../../../testing/conformance/bus_subject.ts";
import { release } from "../../../testing/samples/operator_samples.ts";
import { eventually, NatsCluster, RECOVERY_TIMEOUT_MS } from "../../../testing/servers/nats/nats_cluster.ts";

const specsOf = (...names: BucketName[]) => BUCKET_SPECS.filter(({ name }) => names.includes(name));
const PATIENT = { leaderWaitMs: RECOVERY_TIMEOUT_MS };
const WITHOUT_LEADER_READS = {
  publish: { allow: ["$KV.>", "$JS.FC.>", "$JS.API.DIRECT.GET.>", "$JS.API.CONSUMER.>"] },
  subscribe: { allow: ["_INBOX_fleet.>"] },
};

export async function replicasSteps(t: Deno.TestContext): Promise<void> {
  const programs = [{ user: "narrow", permissions: WITHOUT_LEADER_READS }];
  await using cluster = await NatsCluster.start({ programs, deviceIds: ["a"] });
  await cluster.ensureBuckets(specsOf(BUCKETS.deviceInfo, BUCKETS.deviceGroups, BUCKETS.resources), 1);
  const bus = await cluster.connect(undefined, "operator", PATIENT);
  const info = await bus.bucket(BUCKETS.deviceInfo);

  await t.step("exactly one of many concurrent writers wins, and the others see a conflict", async () => {
    const revision = await info.put("race", bytes("0"));
    for (const write of [() => info.update("race", bytes("1"), revision), () => info.create("new", bytes("1"))]) {
      const results = await Promise.all(Array.from({ length: 20 }, write));
      assertEquals(results.filter(({ ok }) => ok).length, 1);
    }
  });

  await t.step("a login that may not ask the leader reads the same from a replica, and is warned once", async () => {
    const narrow = await cluster.connect(undefined, "narrow");
    const warnings: string[] = [];
    narrow.onStatus((status) => status.kind === "error" && warnings.push(status.message));
    const bucket = await eventually("a replica", () => narrow.bucket(BUCKETS.deviceInfo));
    for (const value of [new Uint8Array(0), Uint8Array.from({ length: 256 }, (_, byte) => byte)]) {
      const revision = await bucket.put("b", value);
      const entry = await eventually("the value", () => bucket.get("b").then((e) => e?.revision === revision && e));
      assertEquals([entry.value, await info.get("b")], [value, entry]);
    }
    assert((await snapshotMap(bucket, "*")).has("race"));
    assertEquals(warnings.filter((text) => text.includes("stale")), [
      "Cannot read device-info from its leader, so reads may be stale: allow $JS.API.STREAM.MSG.GET.KV_device-info",
    ]);
  });

  await t.step("a device reads only its own keys, and may not ask the leader", async () => {
    const device = await cluster.connect(undefined, "a");
    const bucket = await device.bucket(BUCKETS.deviceInfo);
    await bucket.put("a", bytes("own"));
    await eventually("its own key", () => bucket.get("a"));
    assertEquals(await codeOf(() => bucket.get("b")), "E_BUS_AUTH");
    for (const prefix of [API_PREFIX, DEVICE_API_PREFIX]) {
      const body = { last_by_subj: "$KV.device-info.b" };
      const read = () => device.core.apiCall(`${prefix}.STREAM.MSG.GET.KV_device-info`, body, "read");
      assertEquals(await codeOf(read), "E_BUS_AUTH");
    }
  });

  await t.step("a full bucket names its remedy, loses nothing, and takes writes again once it is larger", async () => {
    const specs = specsOf(BUCKETS.taskPlan).map((spec) => ({ ...spec, baseBytes: 0, bytesPerDevice: 1_000 }));
    await cluster.ensureBuckets(specs, 1);
    const bucket = await bus.bucket(BUCKETS.taskPlan);
    const full = "Cannot write task-plan: the bucket is full; raise the operator's fleetSize";
    let count = 0;
    const fill = async () => {
      for (; count < 100; count++) await bucket.put(`k${count}`, bytes("old"));
    };
    assertEquals((await assertRejects(fill, FleetError, full)).code, "E_BUS_FULL");
    await assertRejects(() => bucket.put("k1", bytes("longer")), FleetError, full);
    await assertRejects(() => bucket.delete("k2"), FleetError, full);
    const entries = await snapshotMap(bucket, "*");
    assertEquals([entries.get("k1")?.value, entries.size], [bytes("old"), count]);
    await cluster.ensureBuckets(specs, 2);
    await bucket.put("k1", bytes("newer"));
    assert((await bucket.delete("k3")).ok);
  });

  await t.step("a deleted bucket is not mistaken for one without a leader", async () => {
    const bucket = await bus.bucket(BUCKETS.taskPlan);
    await bus.deleteBucket(BUCKETS.taskPlan);
    for (const work of [() => bucket.get("a"), () => bucket.put("a", bytes("1"))]) {
      await eventually("the bucket to be gone", async () => await codeOf(work) === "E_BUS_NO_BUCKET");
    }
  });

  await t.step("a device without a consumer gets every write, although its server lags", async () => {
    const name = BUCKETS.upgradeIntent;
    await cluster.ensureBuckets(specsOf(name), 1);
    const behind = cluster.other(await cluster.leader(name));
    const device = await cluster.connect(behind, "a", { watchHeartbeatMs: 60_000 });
    const intents = await bus.bucket(name);
    const watch = new WatchTaker(await eventually("the bucket", () => device.bucket(name)), "a");
    await watch.takeUntil("current");
    await eventually("the consumer to go", async () => (await bus.consumerNames(name)).length === 0);
    for (const value of ["1", "2", "3"]) {
      const next = watch.next();
      {
        using _ = cluster.lag(behind);
        await intents.put("a", bytes(value));
      }
      assertEquals(await next, `a=${value}@${value}`);
    }
    await watch.end();
  });

  await t.step("reads through a lagging server return current values", async () => {
    const behind = cluster.other(await cluster.leader(BUCKETS.resources), await cluster.leader(BUCKETS.deviceGroups));
    const reader = await cluster.connect(behind, "operator", { ...PATIENT, snapshotStallMs: 200 });
    const store = await openStore({ bus: reader });
    const bucket = await reader.bucket(BUCKETS.deviceGroups);
    const device = await store.create("Device", { name: "a", labels: {}, spec: { groups: [] } });
    const created = await store.create("AgentRelease", {
      name: "r",
      labels: {},
      spec: release({ name: "r", paused: true }).spec,
    });
    assert(device.ok && created.ok);
    await bucket.put("a", bytes('{"schema":1,"groups":["edge"]}'));
    const groups = new BucketGroupSource({ bus: reader, log: createLogger({ sink: () => {}, format: "json" }) });
    const isAuthorized = () =>
      deviceMatchesStore({ store, groups, fleet: new FleetCache() }, "a", device.resource, ["edge"]);
    assert(await isAuthorized());

    // A replica answers direct gets only after it has been current for a while.
    using _ = await eventually("a stale direct get", async () => {
      await cluster.leader(BUCKETS.deviceGroups);
      const lag = cluster.lag(behind);
      const revision = await bucket.put("probe", bytes("{}"));
      for (let read = 0; read < 20; read++) {
        if ((await reader.core.directGet(BUCKETS.deviceGroups, "probe"))?.revision !== revision) return lag;
      }
      lag[Symbol.dispose]();
      return null;
    });
    await store.changeSpec("AgentRelease", "r", { paused: false }, created.resource.metadata.resourceVersion);
    await bucket.delete("a");
    // The cluster picks the replica for each request.
    await Promise.all(Array.from({ length: 20 }, async () => {
      assertEquals(await isAuthorized(), false);
      assertEquals((await store.get("AgentRelease", "r"))?.spec.paused, false);
      await snapshotMap(bucket, "*").then(
        (entries) => assertEquals([...entries.keys()], ["probe"]),
        (error) => assertEquals(error.code, "E_BUS_SNAPSHOT_INCOMPLETE"),
      );
    }));
    assert((await bucket.create("a", bytes("{}"))).ok);
  });
}
