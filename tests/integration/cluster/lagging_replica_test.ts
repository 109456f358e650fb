import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { withControlPlane } from "../../../fleet/status/control_plane_findings.ts";
import { replicaCheck } from "../../../operator/control_plane/checks.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { eventually, NatsCluster, testWithCluster } from "../../../testing/servers/nats/nats_cluster.ts";

testWithCluster("status names a server whose replica stays behind or is offline, until it has caught up", async () => {
  await using cluster = await NatsCluster.start();
  await cluster.ensureBuckets(BUCKET_SPECS.filter(({ name }) => name === BUCKETS.desiredState), 10);
  const leader = await cluster.leader(BUCKETS.desiredState);
  const follower = cluster.other(leader, cluster.node("n0"));
  const bus = await cluster.connect(leader, "operator", { requestTimeoutMs: 1_000 });
  const bucket = await eventually("the bucket", () => bus.bucket(BUCKETS.desiredState));
  const clock = new FakeClock();
  const check = replicaCheck(bus.servers, clock);
  const reports = (...expected: string[]) =>
    eventually(`the findings [${expected}]`, async () => {
      await clock.advance(60_000);
      const findings = withControlPlane([], { replicas: await check() }, clock.nowMs());
      assertEquals(findings.map(({ code, subject }) => `${code} ${subject}`), expected);
      return true;
    });
  await reports();
  {
    using _ = cluster.lag(follower);
    await eventually("a write", () => bucket.put("d1.web", new Uint8Array(1)));
    await reports(`ReplicaBehind nats/${follower.name}`);
  }
  await reports();
  await cluster.kill(follower);
  await reports(`ReplicaOffline nats/${follower.name}`);
});
