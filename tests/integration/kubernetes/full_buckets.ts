import { clusterFleet, manifest, WAIT_MS } from "../../../testing/operator/cluster_fleet.ts";
import { fillBuckets, SMALL_SPECS } from "../../../testing/operator/full_buckets.ts";
import { deployment, workloadOfSize } from "../../../testing/samples/operator_samples.ts";
import { installCrds } from "../../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";

const test = sharedApiServer(installCrds);

test("kubectl reverts and deletes a deployment although the buckets are full", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  await fleet.operator("cluster", { buckets: { specs: SMALL_SPECS, fleetSize: 1, replicas: 1 } });
  world.device("d1", { workloads: { enabled: true, schema: 4 } });
  world.workloads("d1");
  await world.groups("d1", ["edge"]);
  const apply = (name: string, sizeKiB: number) => {
    const { spec } = deployment({ name, podmanV0: workloadOfSize(sizeKiB, 1), soakSeconds: 0 });
    return fleet.kubectl("apply -f -", manifest("FleetDeployment", name, spec));
  };
  await apply("shop", 60);
  await world.untilDeployment("shop", { lastGoodGeneration: 1 }, WAIT_MS);
  await apply("shop", 1);
  await world.untilDeployment("shop", { lastGoodGeneration: 2 }, WAIT_MS);

  await fillBuckets(world.bus);
  await apply("kiosk", 60);
  await apply("shop", 60);
  await world.untilTold("d1", ["shop 3"], WAIT_MS);

  await fillBuckets(world.bus);
  await fleet.kubectl("delete fleetdeployment kiosk shop");
  await world.untilTold("d1", [], WAIT_MS);
});
