/** A whole operator and whole agents on three real servers. Only the updaters and container engines are fakes. */
import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import { containerOf, IMAGE } from "../../../testing/samples/workload_samples.ts";
import {
  type ClusterNode,
  eventually,
  NatsCluster,
  RECOVERY_TIMEOUT_MS,
} from "../../../testing/servers/nats/nats_cluster.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";

const BOUNDS = { requestTimeoutMs: 1_000, watchHeartbeatMs: 500 };

/** Runs an agent that is named after the only server it knows. */
function startAgent(cluster: NatsCluster, node: ClusterNode) {
  const engine = new FakeEngine();
  engine.images.add(IMAGE);
  const stopping = Promise.withResolvers<void>();
  const running = InProcessDevice.use(async (fixture) => {
    const bounds = { ...fixture.config.bounds, natsRetryWindowMs: RECOVERY_TIMEOUT_MS, heartbeatIntervalMs: 500 };
    fixture.config = { ...fixture.config, deviceId: node.name, bounds };
    const life = fixture.start({ engine, connect: () => cluster.connect(node, node.name, BOUNDS) });
    await stopping.promise;
    await life.stop();
  });
  return {
    engine,
    [Symbol.asyncDispose]() {
      stopping.resolve();
      return running;
    },
  };
}

export async function fleetSteps(t: Deno.TestContext): Promise<void> {
  const deviceIds = ["n0", "n1", "n2"];
  await using cluster = await NatsCluster.start({ deviceIds });
  await cluster.ensureBuckets(BUCKET_SPECS, 1_000);
  await using stack = new AsyncDisposableStack();
  const connect = () => cluster.connect(undefined, "operator", BOUNDS);
  const broker = { replicas: 3, connect };
  const world = stack.adopt(await eventually("the store", () => InProcessFleet.open(broker)), (world) => world.close());
  const bounds = { heartbeatIntervalMs: 500, staleAfterMs: RECOVERY_TIMEOUT_MS, lostAfterMs: 2 * RECOVERY_TIMEOUT_MS };
  await eventually("the operator", () => world.operator({ bounds }));
  const engines = cluster.nodes.map((node) => stack.use(startAgent(cluster, node)).engine);
  for (const id of deviceIds) await eventually(`device ${id}`, () => world.groups(id, ["edge"]).then(() => true));

  const deploy = async (name: string) => {
    const spec = { podmanV0: { containers: [containerOf("app")] } };
    await eventually(`deployment ${name}`, () => world.deployment(name, spec).then(() => true));
    await eventually(
      `${name} to run`,
      async () => (await world.store.get("FleetDeployment", name))?.status?.ready === 3,
    );
  };
  const containers = () => engines.flatMap(({ all }) => all);
  await deploy("first");

  for (const node of cluster.nodes) {
    await t.step(`without ${node.name}, a deployment reaches every device and no container is disturbed`, async () => {
      for (const { name } of BUCKET_SPECS) await cluster.leader(name);
      const before = containers();
      await cluster.kill(node);
      const killedAtMs = Date.now();
      await deploy(node.name);
      assertEquals(containers().filter(({ name }) => name !== `${node.name}.app`), before);
      for (const id of deviceIds) {
        await eventually(`a heartbeat of ${id}`, async () => {
          const heartbeat = await (await world.bus.bucket(BUCKETS.deviceHeartbeat)).get(id);
          return heartbeat !== null && heartbeat.receivedAtMs > killedAtMs;
        });
      }
      await cluster.restart(node);
    });
  }
}
