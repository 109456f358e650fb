/**
 * During an upgrade the CRDs come first, so earlier programs meet the statuses that exist for GitOps tools.
 */
import { assertEquals } from "@std/assert";
import { RESOURCE_KINDS } from "../../contracts/resource.ts";
import { INITIAL_STATUSES } from "../../fleet/stores/kubernetes/objects.ts";
import { refusedStatus } from "../../operator/controller/unreadable_resources.ts";
import { deployment, release } from "../../testing/samples/operator_samples.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { clusterFleet, manifest, WAIT_MS } from "../../testing/operator/cluster_fleet.ts";
import { ApiServer, missingApiServer } from "../../testing/servers/kubernetes/api_server.ts";
import { sampleOf } from "../../testing/samples/resource_corpus.ts";
import { installCrds } from "../../testing/servers/kubernetes/fleet_namespace.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { LATER_RELEASES, testWithRelease } from "./kept_releases.ts";
import { startChild } from "../../testing/child_process.ts";

testWithRelease("it reads the initial status of every kind, and that of an unreadable resource", async (earlier) => {
  const { KINDS } = await importFrom(earlier, "fleet/kinds/registry.ts");
  for (const kind of RESOURCE_KINDS) {
    const refused = refusedStatus({ ...release({ name: "odd" }), kind, spec: {}, problem: "spec: is odd" }, 0);
    for (const status of [INITIAL_STATUSES[kind], refused]) assertEquals(KINDS[kind].status(status, ""), status);
  }
}, { only: LATER_RELEASES });

testWithRelease("its operator handles every kind under today's CRDs", async ({ programs }) => {
  await using undo = new AsyncDisposableStack();
  const server = undo.adopt(await ApiServer.start(), (started) => started.stop());
  await installCrds(server);
  const fleet = undo.use(await clusterFleet(server));
  const { namespace, nats, world } = fleet;
  const config = `${server.directory}/operator.json`;
  const kubernetes = { kubeconfig: server.kubeconfig, namespace };
  await Deno.writeTextFile(config, JSON.stringify({ nats: { servers: [nats.url] }, kubernetes }));
  const args = ["--config", config];
  undo.use(startChild({ command: [programs["fleet-operator"].path, ...args] }));
  world.device("d1");
  world.workloads("d1");
  const items = [
    manifest("Device", "d1", { groups: ["edge"] }),
    manifest("AgentRelease", "stable", release({ name: "stable" }).spec),
    manifest("FleetDeployment", "web", deployment({ name: "web" }).spec),
    manifest("TaskRun", "nobody", runSpec({ allowedGroups: ["empty"] })),
    manifest("TaskSchedule", "weekly", sampleOf("TaskSchedule").spec),
  ];
  await fleet.kubectl("apply -f -", { apiVersion: "v1", kind: "List", items });
  await fleet.kubectl("wait --for=condition=Ready agentrelease/stable fleetdeployment/web --timeout=120s");
  await world.until("TaskRun", "nobody", ({ status }) => status?.reason === "NoTargets", WAIT_MS);
  await world.until("TaskSchedule", "weekly", ({ status }) => status?.nextTick !== undefined, WAIT_MS);
}, { only: LATER_RELEASES, skip: missingApiServer() });
