import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { streamName } from "../../../contracts/subjects.ts";
import { WATCH_HEARTBEAT_MS } from "../../../lib/bus/nats_settings.ts";
import type { KvBucket } from "../../../lib/bus/port.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { CLUSTER_WATCH_HEARTBEAT_MS } from "../../../lib/bus/buckets/watch.ts";
import { eventually, NatsCluster, RECOVERY_TIMEOUT_MS } from "../../../testing/servers/nats/nats_cluster.ts";
import type { TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const BUCKET = BUCKETS.deviceInfo;
const VALUE = new Uint8Array(1);

/** Watches one key until the bus closes. */
async function watch(bus: TestBus, key: string) {
  const bucket = await bus.bucket(BUCKET);
  let seen = 0;
  (async () => {
    for await (const event of bucket.watch(key, bus.core.closing)) {
      if (event.kind === "entry") seen = event.entry.revision;
    }
  })();
  const followsWrite = async () => {
    const revision = await eventually("a write", () => bucket.put(key, VALUE));
    await waitUntil("the watch", () => seen >= revision, RECOVERY_TIMEOUT_MS);
  };
  await followsWrite();
  const { consumers } = await bus.manager();
  const consumer = await eventually("the consumer", async () => {
    const all = await Array.fromAsync(consumers.list(streamName(BUCKET)));
    return all.find(({ config, push_bound }) => push_bound && config.filter_subject?.endsWith(`.${key}`));
  });
  return { consumer, followsWrite };
}

/** The first definite outcome of a write. One that races with a server's death has none. */
function writeOutcome(bucket: KvBucket): Promise<string> {
  return eventually("an outcome", async () => {
    const outcome: string = await bucket.put("a", VALUE).then(() => "written", ({ code }) => code);
    return outcome !== "E_BUS_UNKNOWN_OUTCOME" && outcome;
  });
}

export async function failoverSteps(t: Deno.TestContext): Promise<void> {
  await using cluster = await NatsCluster.start({ deviceIds: ["a"] });
  await cluster.ensureBuckets(BUCKET_SPECS.filter(({ name }) => name === BUCKET), 1);

  await t.step("a watch asks for frequent heartbeats, and goes on when the leader changes", async () => {
    const bus = await cluster.connect(undefined, "operator", { watchHeartbeatMs: WATCH_HEARTBEAT_MS });
    const { consumer, followsWrite } = await watch(bus, "kept");
    assertEquals(consumer.config.idle_heartbeat, CLUSTER_WATCH_HEARTBEAT_MS * 1e6);
    await cluster.changeLeader(BUCKET);
    await followsWrite();
  });

  const leader = await cluster.leader(BUCKET);
  const survivor = cluster.other(leader);
  const orphan = await cluster.connect(leader);
  const bus = await cluster.connect(survivor, "operator", {
    leaderWaitMs: RECOVERY_TIMEOUT_MS,
    watchHeartbeatMs: 1_000,
  });
  const bucket = await bus.bucket(BUCKET);
  const revision = await bucket.put("kept", VALUE);
  const doomed = await eventually("a consumer on the leader", async () => {
    const watching = await watch(bus, crypto.randomUUID());
    return watching.consumer.cluster?.leader === leader.name && watching;
  });
  await cluster.kill(leader);

  await t.step("a read waits for the next leader", async () => {
    assertEquals((await bucket.get("kept"))?.revision, revision);
  });

  await t.step("snapshots succeed although the cluster may place their consumers on the dead server", async () => {
    const read = async () => assertEquals((await snapshotMap(bucket, "kept")).size, 1);
    await Promise.all(Array.from({ length: 8 }, read));
  });

  await t.step("a watch whose consumer died with another server recovers", doomed.followsWrite);

  await t.step("a client that knows only the dead server moves to another", async () => {
    await eventually("a read", async () => await (await orphan.bucket(BUCKET)).get("kept"));
  });

  await t.step("without a quorum, a write reports that there is no leader", async () => {
    const { streams } = await bus.manager();
    const findLeader = async () => (await streams.info(streamName(BUCKET))).cluster?.leader;
    const next = cluster.node(await eventually("the leader", findLeader));
    const last = cluster.other(leader, next);
    const buckets = await Promise.all(["operator", "a"].map(async (user) => {
      const client = await cluster.connect(last, user, { requestTimeoutMs: 1_000 });
      return await eventually("the bucket", () => client.bucket(BUCKET));
    }));
    await cluster.kill(next);
    assertEquals(await Promise.all(buckets.map(writeOutcome)), ["E_BUS_NO_LEADER", "E_BUS_NO_LEADER"]);
  });
}
