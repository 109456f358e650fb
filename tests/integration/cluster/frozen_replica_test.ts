import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { operatorPermissions } from "../../../fleetctl/nats/accounts.ts";
import { FrozenBuckets, LEADERLESS_FROZEN_AFTER_MS } from "../../../operator/control_plane/frozen_buckets.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { failOneWrite, whyNoFrozenBuckets } from "../../../testing/servers/nats/failed_write.ts";
import { eventually, NatsCluster } from "../../../testing/servers/nats/nats_cluster.ts";

const REPLICATED: BucketName[] = [BUCKETS.deploymentStatus, BUCKETS.taskHistory];
const missing = await whyNoFrozenBuckets();

Deno.test({
  name: `a cluster's frozen copies of a bucket are found${missing === undefined ? "" : ` (skipped: ${missing})`}`,
  ignore: missing !== undefined,
}, async (t) => {
  await using cluster = await NatsCluster.start({ programs: [{ user: "narrow", permissions: operatorPermissions() }] });
  await cluster.ensureBuckets(BUCKET_SPECS.filter(({ name }) => REPLICATED.includes(name)), 1);
  const bus = await cluster.connect(undefined, "narrow", { requestTimeoutMs: 2_000 });
  const reports = await bus.bucket(BUCKETS.deploymentStatus);
  const clock = new FakeClock();
  const frozen = new FrozenBuckets(bus.servers, clock);
  const later = () => clock.advance(LEADERLESS_FROZEN_AFTER_MS).then(() => frozen.describe());
  const untilWorking = (bucket: BucketName) =>
    eventually(`${bucket} to work`, async () => (await bus.servers.writeState(bucket)).kind === "working");
  const leader = await cluster.leader(reports.name);
  const first = cluster.other(leader);
  const second = cluster.other(leader, first);

  await t.step("one frozen follower counts as offline, and the bucket goes on working", async () => {
    await failOneWrite(reports, first.server);
    await eventually("the replica to be offline", async () => {
      const replicas = await bus.servers.replicas(reports.name);
      return replicas.some(({ isOffline, name }) => isOffline && name === first.name);
    });
    await untilWorking(reports.name);
  });

  await t.step("a bucket whose majority is frozen is found until those servers restart", async () => {
    await failOneWrite(reports, second.server);
    assertStringIncludes(
      await eventually("the alarm", later) ?? "",
      "copy of bucket deployment-status finds no leader",
    );
    for (const node of [first, second]) await cluster.restart(node);
    await eventually("a write", () => reports.put("d1.later", new Uint8Array(1)));
    await eventually("the alarm to end", async () => await later() === undefined);
  });

  await t.step("a bucket with a single copy is found at once", async () => {
    const specs = BUCKET_SPECS.filter(({ name }) => name === BUCKETS.taskPlan);
    await eventually("the bucket", () => bus.ensureBuckets(specs, 1, 1).then(() => true));
    await untilWorking(BUCKETS.taskPlan);
    const { cluster: placed } = await (await bus.manager()).streams.info("KV_task-plan");
    await failOneWrite(await bus.bucket(BUCKETS.taskPlan), cluster.node(placed?.leader).server);
    const state = await eventually("the state", () => bus.servers.writeState(BUCKETS.taskPlan));
    assertEquals(state?.kind, "frozen");
  });
});
