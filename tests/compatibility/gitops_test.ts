/**
 * During an upgrade the CRDs come first, so they meet earlier resources, and the previous programs meet them.
 */
import { assertEquals, assertObjectMatch } from "@std/assert";
import { RESOURCE_KINDS } from "../../contracts/resources/resource.ts";
import { collectionPath, INITIAL_STATUSES } from "../../fleet/stores/kubernetes/objects.ts";
import { refusedStatus } from "../../operator/controller/unreadable_resources.ts";
import { deployment, release } from "../../testing/samples/operator_samples.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { clusterFleet, manifest, WAIT_MS } from "../../testing/operator/cluster_fleet.ts";
import { ApiServer, missingApiServer } from "../../testing/servers/kubernetes/api_server.ts";
import { sampleOf } from "../../testing/samples/resource_corpus.ts";
import { adminLogin } from "../../testing/servers/kubernetes/fleet_namespace.ts";
import { type EarlierRelease, importFrom, nameOf } from "../../testing/builds/earlier_release.ts";
import { PREVIOUS_RELEASE, RELEASE_0_1_0, testWithRelease } from "./kept_releases.ts";
import { startChild } from "../../testing/child_process.ts";
import { keptScript } from "../../testing/builds/kept_script.ts";
import { Fleet } from "../../testing/fleet/fleet.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { operatorLogin, runWell, until } from "./mixed_fleet.ts";
import { StoredRelease } from "./stored_release.ts";

testWithRelease("it reads the initial status of every kind, and that of an unreadable resource", async (earlier) => {
  const { KINDS } = await importFrom(earlier, "fleet/kinds/registry.ts");
  for (const kind of RESOURCE_KINDS) {
    const refused = refusedStatus({ ...release({ name: "odd" }), kind, spec: {}, problem: "spec: is odd" }, 0);
    for (const status of [INITIAL_STATUSES[kind], refused]) assertEquals(KINDS[kind].status(status, ""), status);
  }
});

const isPrevious = ({ name }: EarlierRelease) => name === nameOf(PREVIOUS_RELEASE);

/** Stores the release's export under its own CRDs, and replaces those with today's. */
async function upgradeCrds(server: ApiServer, release: EarlierRelease): Promise<void> {
  const applyCrds = async (source: string) => {
    const applied = await server.kubectl(["apply", "--server-side", "-f", `${source}/deploy/kubernetes/crds`]);
    assertEquals(applied.code, 0, applied.stderr);
    for (const kind of RESOURCE_KINDS) {
      await until(kind, async () => (await server.request("GET", collectionPath("default", kind))).status === 200);
    }
  };
  await applyCrds(release.source);
  await using fleet = await Fleet.start({ deviceIds: [] });
  const setup = { ...operatorLogin(fleet), kubeconfig: (await adminLogin(server)).kubeconfig };
  const earlier = await FleetctlProgram.create({ ...setup, program: release.programs.fleetctl.path });
  const importing = ["import", "-f", new StoredRelease(release.name).path("export.json")];
  await runWell(earlier, importing);

  await applyCrds(`${import.meta.dirname}/../..`);
  const today = await FleetctlProgram.create({ ...setup, program: await keptScript("fleetctl") });
  await runWell(today, ["label", "devices", "device-1", "added=today", "--yes"]);
  await runWell(today, importing);
  for (const program of isPrevious(release) ? [today, earlier] : [today]) {
    assertObjectMatch(JSON.parse(await runWell(program, ["export"])), await new StoredRelease(release.name).exported());
  }
}

async function runEarlierOperator(server: ApiServer, { programs }: EarlierRelease): Promise<void> {
  await using undo = new AsyncDisposableStack();
  const fleet = undo.use(await clusterFleet(server));
  const { namespace, nats, world } = fleet;
  const config = `${server.directory}/operator.json`;
  const kubernetes = { kubeconfig: server.kubeconfig, namespace };
  await Deno.writeTextFile(config, JSON.stringify({ nats: { servers: [nats.url] }, kubernetes }));
  const args = ["--config", config];
  undo.use(startChild({ command: [programs["fleet-operator"].path, ...args] }));
  const items = [
    manifest("Device", "d1", { groups: ["edge"] }),
    manifest("AgentRelease", "stable", release({ name: "stable", soakSeconds: 0 }).spec),
    manifest("FleetDeployment", "web", deployment({ name: "web" }).spec),
    manifest("TaskRun", "nobody", runSpec({ allowedGroups: ["empty"] })),
    manifest("TaskSchedule", "weekly", sampleOf("TaskSchedule").spec),
  ];
  await fleet.kubectl("apply -f -", { apiVersion: "v1", kind: "List", items });
  // The operator would create the Device of a running agent itself, in a race with kubectl.
  world.device("d1");
  world.workloads("d1");
  await fleet.kubectl("wait --for=condition=Ready agentrelease/stable fleetdeployment/web --timeout=120s");
  await world.until("TaskRun", "nobody", ({ status }) => status?.reason === "NoTargets", WAIT_MS);
  await world.until("TaskSchedule", "weekly", ({ status }) => status?.nextTick !== undefined, WAIT_MS);
}

testWithRelease(
  "under today's CRDs, custom resources stay readable and valid, and the previous operator handles every kind",
  async (release) => {
    await using stack = new AsyncDisposableStack();
    const server = stack.adopt(await ApiServer.start(), (server) => server.stop());
    await upgradeCrds(server, release);
    if (isPrevious(release)) await runEarlierOperator(server, release);
  },
  { only: [RELEASE_0_1_0, PREVIOUS_RELEASE], skip: missingApiServer() },
);
