import { testWithCluster } from "../../../testing/servers/nats/nats_cluster.ts";
import { failoverSteps } from "./failover_steps.ts";
import { fleetSteps } from "./fleet_steps.ts";
import { replicasSteps } from "./replicas_steps.ts";

testWithCluster("a cluster of three servers", async (t) => {
  // Sanitizers cannot tell concurrent steps apart. They still check the test as a whole.
  const step = (name: string, fn: (t: Deno.TestContext) => Promise<void>) =>
    t.step({ name, fn, sanitizeOps: false, sanitizeResources: false, sanitizeExit: false });
  // Each has its own cluster. They overlap because they mostly wait for elections, whose timing is not configurable.
  await Promise.all([
    step("a fleet keeps working through the loss of each server", fleetSteps),
    step("failover", failoverSteps).then(() => step("replicated buckets", replicasSteps)),
  ]);
});
