import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { keySubject } from "../../../contracts/subjects.ts";
import { openStore } from "../../../fleet/access/open_store.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { MARKER_MIN_AGE_MS } from "../../../operator/cleanup/retention.ts";
import { bytes } from "../../../testing/bytes.ts";
import { text } from "../../../testing/conformance/bus_subject.ts";
import { startControllers } from "../../../testing/operator/start_operator.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { ScriptedWorkloads } from "../../../testing/scripted/scripted_workloads.ts";
import {
  eventually,
  NatsCluster,
  RECOVERY_TIMEOUT_MS,
  testWithCluster,
} from "../../../testing/servers/nats/nats_cluster.ts";

const SPECS = BUCKET_SPECS.map((spec) => ({ ...spec, baseBytes: 16_000, bytesPerDevice: 1_000 }));
const PATIENT = { leaderWaitMs: RECOVERY_TIMEOUT_MS, requestTimeoutMs: 30_000, watchHeartbeatMs: 5_000 };

async function fill(write: (uid: string) => Promise<unknown>): Promise<void> {
  try {
    for (;;) await write(crypto.randomUUID());
  } catch (error) {
    if (!isFleetError(error, "E_BUS_FULL")) throw error;
  }
}

/** Its clock is ahead, so every marker is old enough to be swept. */
async function startSweeper(cluster: NatsCluster): Promise<AsyncDisposable> {
  const bus = await cluster.connect(undefined, "operator", PATIENT);
  return startControllers(bus, {
    buckets: { specs: SPECS, fleetSize: 1, replicas: 3 },
    store: await openStore({ bus }),
    clock: { ...systemClock, nowMs: () => Date.now() + 2 * MARKER_MIN_AGE_MS },
  });
}

testWithCluster("two operators recover full replicated buckets", async (t) => {
  await using cluster = await NatsCluster.start();
  await cluster.ensureBuckets(SPECS, 1);
  const bus = await cluster.connect(undefined, "operator", PATIENT);
  const reports = await bus.bucket(BUCKETS.deploymentStatus);
  await reports.put("d1.kept", bytes("report"));
  await fill((uid) => reports.delete(`d1.${uid}`));
  const results = await bus.bucket(BUCKETS.systemUpgradeStatus);
  await results.put("d1.kept", bytes("result"));
  // A faulty client need not keep to the syntax of keys.
  await bus.core.connection.request(keySubject(results.name, "d2.$%"), new Uint8Array(5_000), { timeout: 30_000 });
  await fill((uid) => results.put(`d2.${uid}`, new Uint8Array(200)));
  await using _first = await startSweeper(cluster);
  await using _second = await startSweeper(cluster);
  const untilSwept = (name: BucketName) =>
    eventually(`room in ${name}`, async () => (await bus.space.usage(name)).usedBytes < 2_000);

  await t.step("a bucket that is full of delete markers recovers", async () => {
    await untilSwept(reports.name);
    assertEquals(text(await reports.get("d1.kept")), "report");
    assert((await reports.create("d1.new", new Uint8Array(1_000))).ok);
  });

  await t.step("a bucket that a single device has filled recovers", async () => {
    await untilSwept(results.name);
    assertEquals(text(await results.get("d1.kept")), "result");
    assert((await results.create("d1.new", new Uint8Array(1_000))).ok);
  });

  await t.step("a bucket with no room to remove a deleted deployment recovers", async () => {
    const store = await openStore({ bus });
    const desired = await bus.bucket(BUCKETS.desiredState);
    const untilEntries = (count: number) =>
      eventually(`${count} entries`, async () => {
        const held = await snapshotMap(desired, "d1.>");
        return held.size === count + 1 && JSON.parse(text(held.get("d1._generation")) ?? "{}").entries === count;
      });
    await store.create("Device", { name: "d1", labels: {}, spec: { groups: ["edge"] } });
    await store.create("FleetDeployment", { name: "web", labels: {}, spec: deployment({ name: "web" }).spec });
    await eventually("the entry", async () => (await snapshotMap(desired, "d1.>")).size > 0);
    await new ScriptedWorkloads(bus, "d1").take();
    await untilEntries(1);
    for (const size of [2_000, 1]) await fill((uid) => desired.put(`other.${uid}`, new Uint8Array(size)));
    await store.delete("FleetDeployment", "web");
    await untilEntries(0);
  });
});
