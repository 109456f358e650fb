import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { RESOURCE_KINDS, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { deployment, release } from "../../../testing/samples/operator_samples.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import type { ApiServer } from "../../../testing/servers/kubernetes/api_server.ts";
import { changed, sampleOf } from "../../../testing/samples/resource_corpus.ts";
import { adminLogin, installCrds } from "../../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { type ClusterFleet, clusterFleet, manifest, WAIT_MS } from "../../../testing/operator/cluster_fleet.ts";

const DEPLOY = `${import.meta.dirname}/../../../deploy`;
const RELEASE = { ...release({ name: "stable" }).spec, soakSeconds: 0 };
const WORKLOAD = deployment({ name: "web", soakSeconds: 0 }).spec;
const EDGE = { groups: ["edge"] };
const PORT_TWICE = {
  ...WORKLOAD,
  podmanV0: {
    containers: ["a", "b"].map((name) => (
      { name, image: "registry.example/app:2", ports: [{ hostPort: 80, containerPort: 80 }] }
    )),
  },
};

const inDays = (days: number) => new Date(Date.now() + days * 86_400_000).toISOString().replace(/\.\d+/, "");
const heldFor = (days: number) => manifest("Device", "d1", { ...EDGE, hold: { reason: "audit", until: inDays(days) } });
const list = (...items: object[]) => ({ apiVersion: "v1", kind: "List", items });

const test = sharedApiServer(async (server) => {
  await installCrds(server);
  assertEquals((await server.kubectl(["apply", "-f", `${DEPLOY}/kubernetes/admission.yaml`])).stderr, "");
  const path = "/apis/fleet.nationtech.io/v1alpha1/namespaces/default/devices?dryRun=All";
  const refuses = async () => (await server.request("POST", path, heldFor(91))).status === 422;
  await waitUntil("the admission policy", refuses, WAIT_MS, 100);
});

/** Installs or upgrades a chart of these manifests, and waits for them. */
async function helm(server: ApiServer, { namespace }: ClusterFleet, manifests: object[], ...flags: string[]) {
  const chart = `${server.directory}/chart-${namespace}`;
  await Deno.mkdir(`${chart}/templates`, { recursive: true });
  await Deno.writeTextFile(`${chart}/Chart.yaml`, "{apiVersion: v2, name: fleet, version: 1.0.0}");
  const documents = manifests.map((document) => JSON.stringify(document, null, 1));
  await Deno.writeTextFile(`${chart}/templates/all.yaml`, documents.join("\n---\n"));
  const args = ["upgrade", "--install", "fleet", chart, "--namespace", namespace, "--wait", "--timeout=2m", ...flags];
  return await server.run("helm", args);
}

/** `TYPE=STATUS REASON: MESSAGE` per line, once the operator has seen the spec and some line matches. */
function untilConditions(server: ApiServer, fleet: ClusterFleet, kind: ResourceKind, name: string, wanted: RegExp) {
  return waitUntil(
    `${wanted} of ${name}`,
    async () => {
      const { metadata, status } = await server.must("GET", fleet.path(kind, name));
      const lines: string = (status.conditions ?? [])
        .map(({ message, reason, status, type }: Record<string, string>) => `${type}=${status} ${reason}: ${message}`)
        .join("\n");
      return status.observedGeneration === metadata.generation && wanted.test(lines) && lines;
    },
    WAIT_MS,
    50,
  );
}

test("the folders of docs/guides/kubernetes.md make one deployment for staging and one for production", async (server) => {
  await using fleet = await clusterFleet(server);
  const page = await Deno.readTextFile(new URL("../../../docs/guides/kubernetes.md", import.meta.url));
  const repository = `${server.directory}/repository-${fleet.namespace}`;
  for (const [, folder, name, text = ""] of page.matchAll(/```yaml\n# (fleet\/\w+)\/(\S+)\n([^`]*)/g)) {
    await Deno.mkdir(`${repository}/${folder}`, { recursive: true });
    await Deno.writeTextFile(`${repository}/${folder}/${name}`, text);
  }
  for (const [, path] of page.matchAll(/^ {2}path: (.*)/gm)) {
    await fleet.kubectl(`apply --server-side -k ${repository}/${path}`);
  }
  const groupsOf = async (name: string) =>
    (await server.must("GET", fleet.path("FleetDeployment", name))).spec.allowedGroups;
  assertEquals([await groupsOf("web-staging"), await groupsOf("web")], [["staging"], ["production"]]);
});

test("helm --wait fails for a release that fails on its canary, and succeeds for its correction", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  await fleet.operator();
  world.device("c1", { outcome: ({ targetVersion }) => targetVersion === "1.1.0" ? "rolled-back" : "complete" });
  const other = world.device("d1");
  await world.groups("c1", ["edge"], { canary: "true" });
  await world.groups("d1", ["edge"]);

  const bad = await helm(server, fleet, [manifest("AgentRelease", "stable", RELEASE)]);
  assertEquals([bad.code, other.seen], [1, []]);
  assertMatch(bad.stderr, /status: Failed.*CanaryFailed: canary c1 rolled back/);
  assert(!bad.stderr.includes("deadline exceeded"), bad.stderr);

  const good = await helm(server, fleet, [manifest("AgentRelease", "stable", { ...RELEASE, version: "1.2.0" })]);
  assertEquals([good.code, other.version], [0, "1.2.0"], good.stderr);
}, "helm");

test("helm --wait adopts a device and does not wait for an offline one if told so", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  await fleet.operator();
  const device = world.device("d1");
  const workloads = world.workloads("d1");
  await world.untilDevice("d1", ({ liveness }) => liveness === "Online");
  const chart = (more: object) => [
    manifest("Device", "d1", EDGE),
    manifest("Device", "offline", EDGE),
    manifest("AgentRelease", "stable", { ...RELEASE, ...more }),
    manifest("FleetDeployment", "web", { ...WORKLOAD, ...more }),
    manifest("TaskSchedule", "weekly", sampleOf("TaskSchedule").spec),
  ];
  const { code, stderr } = await helm(server, fleet, chart({ waitForOffline: false }), "--take-ownership");
  assertEquals(code, 0, stderr);
  for (const [kind, name] of [["AgentRelease", "stable"], ["FleetDeployment", "web"]] as const) {
    const lines = await untilConditions(server, fleet, kind, name, /Reconciling=False OfflineTargetsLeft: 1 of 2/);
    assert(!lines.includes("Ready="), lines);
  }
  assertEquals([device.version, workloads.history], [RELEASE.version, ["+web"]]);

  const waiting = await helm(server, fleet, chart({}), "--timeout=3s");
  assertEquals(waiting.code, 1);
  await untilConditions(server, fleet, "AgentRelease", "stable", /Ready=False NotAllCurrent/);
  await untilConditions(server, fleet, "FleetDeployment", "web", /Ready=False NotAllReady/);
}, "helm");

test("helm --wait fails for a failed run, a refused schedule and an unreadable deployment", async (server) => {
  await using fleet = await clusterFleet(server);
  await fleet.operator();
  const { code, stderr } = await helm(server, fleet, [
    manifest("TaskRun", "nobody", runSpec()),
    manifest("TaskSchedule", "late", { schedule: { cron: "0 25 * * 0" }, template: runSpec() }),
    manifest("FleetDeployment", "web", PORT_TWICE),
  ]);
  assertEquals(code, 1);
  for (const name of ["nobody", "late", "web"]) assertMatch(stderr, new RegExp(`/${name} .*status: Failed`));
}, "helm");

test("a resource that no operator has seen is behind its generation, and the store shows no status", async (server) => {
  await using fleet = await clusterFleet(server);
  for (const kind of RESOURCE_KINDS) {
    const { metadata, status } = await server.must("POST", fleet.path(kind), sampleOf(kind));
    assertEquals([metadata.generation, status.observedGeneration], [1, 0], kind);
    assertEquals((await fleet.store.get(kind, "sample"))?.status, undefined, kind);
  }
});

test("a misspelt group from kubectl removes nothing until it is confirmed, and undo corrects it", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  const until = (wanted: RegExp) => untilConditions(server, fleet, "FleetDeployment", "web", wanted);
  const apply = (edit: object, command = "apply") =>
    fleet.kubectl(`${command} -f -`, manifest("FleetDeployment", "web", { ...WORKLOAD, ...edit }));
  const stop = await fleet.operator();
  world.device("d1");
  const workloads = world.workloads("d1");
  await world.groups("d1", ["edge"]);
  await apply({});
  await until(/Ready=True AllReady/);

  await apply({ allowedGroups: ["Edge"] });
  const waiting = await until(/Stalled=True RemovalPending/);
  await stop();
  await fleet.operator();
  await fleet.settled();
  assertEquals(await until(/RemovalPending/), waiting);
  await fleet.fleetctl("$K deployment undo web");
  await until(/Ready=True AllReady/);
  await apply({ targetSelector: { matchExpressions: [] } });
  await until(/Stalled=True NotAccepted/);
  await fleet.fleetctl("$K deployment undo web");
  await until(/Ready=True AllReady/);

  // One target remains.
  world.device("d2");
  world.workloads("d2");
  await world.groups("d2", ["pilot"]);
  const serverSide = "apply --server-side --force-conflicts";
  await apply({ allowedGroups: ["pilot", "Edge"] }, serverSide);
  await until(/Ready=False RemovalPending/);
  await apply({ allowedGroups: ["pilot", "Edge"] }, serverSide);
  await fleet.settled();
  await until(/Stalled=True RemovalPending/);
  await fleet.fleetctl("$K deployment undo web");
  await until(/Ready=True AllReady/);
  assertEquals(workloads.history, ["+web"]);

  await apply({ allowedGroups: ["Edge"] });
  const [acknowledgedHold] = /removal-\d+/.exec(await until(/RemovalPending/)) ?? [];
  await apply({ allowedGroups: ["Edge"], acknowledgedHold });
  await world.untilTold("d1", []);
});

test("an unreadable deployment says why, keeps its containers, is exported, and can be overwritten", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  const stop = await fleet.operator();
  world.device("d1");
  const workloads = world.workloads("d1");
  await world.groups("d1", ["edge"]);
  await fleet.kubectl("apply -f -", manifest("FleetDeployment", "web", WORKLOAD));
  await untilConditions(server, fleet, "FleetDeployment", "web", /Ready=True AllReady/);

  await fleet.kubectl("apply -f -", manifest("FleetDeployment", "web", PORT_TWICE));
  const lines = await untilConditions(
    server,
    fleet,
    "FleetDeployment",
    "web",
    /Accepted=False InvalidSpec: spec.*hostPort/,
  );
  assertMatch(lines, /Ready=False NotAccepted[^]*Stalled=True/);
  const versionOf = async () =>
    (await server.must("GET", fleet.path("FleetDeployment", "web"))).metadata.resourceVersion;
  const version = await versionOf();
  await stop();
  await fleet.operator();
  await fleet.settled();
  assertEquals(await versionOf(), version);
  await world.untilTold("d1", ["web 1"]);

  assertMatch(await fleet.fleetctl("$K get deployments"), /web .*NotAccepted/);
  assertStringIncludes(await fleet.fleetctl("$K get deployment web -o yaml"), "hostPort: 80");
  assertMatch(await fleet.fleetctl("$K describe deployment web"), /cannot be read: spec\.podmanV0/);
  assertMatch((await fleet.tryFleetctl("$K status")).out, /deployment\/web[^]*spec\.podmanV0/);
  const exported = await fleet.tryFleetctl("$K export");
  assertEquals(exported.code, 0);
  assertMatch(exported.err, /warning: .*web/);
  const imported = await fleet.tryFleetctl("$K import --prune -f -", exported.out);
  assertEquals(imported.code, 0, imported.err);
  assertMatch(imported.err, /warning: skipping .*web/);

  const corrected = manifest("FleetDeployment", "web", WORKLOAD);
  assertStringIncludes(await fleet.fleetctl("$K apply --dry-run -f -", corrected), "web configured");
  assertStringIncludes(await fleet.fleetctl("$K apply -f -", corrected), "web configured");
  await untilConditions(server, fleet, "FleetDeployment", "web", /Accepted=True[^]*Ready=True AllReady/);
  assert(!workloads.history.includes("-web"), workloads.history.join());
});

test("every kind says why it cannot be read, and fleetctl apply repairs it", async (server) => {
  await using fleet = await clusterFleet(server);
  await fleet.operator();
  const annotations = { "fleet.nationtech.io/identity": "nonsense" };
  for (const kind of RESOURCE_KINDS) {
    const { spec } = sampleOf(kind);
    await server.must("POST", fleet.path(kind), manifest(kind, "odd", spec, { annotations }));
    await untilConditions(
      server,
      fleet,
      kind,
      "odd",
      /Accepted=False InvalidSpec: metadata.annotations[^]*Stalled=True/,
    );
    await fleet.fleetctl("$K apply --yes -f -", manifest(kind, "odd", spec));
    await fleet.world.until(kind, "odd", ({ status }) => !JSON.stringify(status).includes("InvalidSpec"), WAIT_MS);
  }
  // The refusal must not pass for the status of an operator that knew no canaries.
  assertEquals((await fleet.store.get("AgentRelease", "odd"))?.status?.rollout?.rule, "Undecided");
});

test("an unreadable device keeps its containers, and a corrected release stays paused", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  await fleet.operator();
  world.device("d1");
  const workloads = world.workloads("d1");
  await world.groups("d1", ["edge"]);
  await world.deployment("web");
  await world.untilTold("d1", ["web 1"]);
  const hold = { reason: "😀".repeat(100), until: inDays(1) };
  await server.must("PATCH", fleet.path("Device", "d1"), { spec: { hold } });
  await untilConditions(server, fleet, "Device", "d1", /InvalidSpec: spec.hold.reason/);
  await fleet.settled();
  const moved = await fleet.tryFleetctl("import -f -", await fleet.fleetctl("$K export"));
  assertMatch(moved.err, /Cannot import .*spec\.hold\.reason/);
  await fleet.fleetctl("$K apply -f -", manifest("Device", "d1", EDGE));
  await world.untilDevice("d1", ({ conditions }) => conditions === undefined);
  assertEquals(workloads.history, ["+web"]);

  const broken = changed("AgentRelease", "spec.artifacts.0.url", "https://h:99999/a");
  await server.must("POST", fleet.path("AgentRelease"), { ...broken, spec: { ...broken.spec, paused: true } });
  const { paused: _, ...spec } = sampleOf("AgentRelease").spec;
  await fleet.fleetctl("$K apply -f -", manifest("AgentRelease", "sample", spec));
  assertEquals((await fleet.store.get("AgentRelease", "sample"))?.spec.paused, true);
});

test("a server-side apply after fleetctl conflicts only with what a command has overridden", async (server) => {
  await using fleet = await clusterFleet(server);
  await fleet.operator();
  const sync = (...items: object[]) =>
    fleet.tryKubectl("apply --server-side --field-manager=gitops -f -", { stdin: JSON.stringify(list(...items)) });
  const all = (n: number, more = {}) => [
    manifest("Device", "d1", { groups: [`g${n}`] }, { labels: { site: `s${n}` } }),
    manifest("AgentRelease", "stable", { ...RELEASE, version: `1.${n}.0`, priority: n, paused: undefined, ...more }),
    manifest("FleetDeployment", "web", { ...WORKLOAD, allowedGroups: [`g${n}`] }),
  ];
  await fleet.fleetctl("$K apply -f -", list(...all(1)));
  const exported = await fleet.fleetctl("$K export");
  assertEquals((await sync(...all(2))).stderr, "");
  await fleet.fleetctl("$K import -f -", exported);
  assertEquals((await sync(...all(3))).stderr, "");
  await fleet.kubectl("delete fleet --all");
  await fleet.fleetctl("$K import -f -", exported);
  assertEquals((await sync(...all(4))).stderr, "");

  fleet.world.device("new");
  await fleet.world.untilDevice("new", () => true);
  await fleet.fleetctl("$K device hold new --reason audit");
  await fleet.fleetctl("$K label device d1 rack=7");
  await fleet.fleetctl("$K release pause stable");
  await fleet.fleetctl("$K apply -f -", list(...all(5).slice(1)));
  assertEquals((await sync(...all(6), manifest("Device", "new", EDGE))).stderr, "");
  assertEquals((await fleet.store.get("Device", "new"))?.spec.hold?.reason, "audit");
  assertEquals((await fleet.store.get("Device", "d1"))?.metadata.labels?.rack, "7");
  assertMatch((await sync(...all(6, { paused: false }))).stderr, /conflict with "fleetctl".*\.spec\.paused/);
  await fleet.fleetctl("$K release resume stable --yes");
  assertEquals((await sync(...all(6, { paused: true }))).stderr, "");
});

test("undo takes back what a GitOps tool has applied, warns of that tool, and lets it keep its fields", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  await fleet.operator();
  world.device("d1");
  const workloads = world.workloads("d1");
  await world.groups("d1", ["edge"]);
  const podmanV0 = (tag: number) => ({ containers: [{ name: "app", image: `registry.example/app:${tag}` }] });
  const labels = { "kustomize.toolkit.fluxcd.io/name": "fleet" };
  const sync = (tag: number) =>
    fleet.kubectl(
      "apply --server-side --field-manager=gitops -f -",
      manifest("FleetDeployment", "web", { ...WORKLOAD, soakSeconds: 0, podmanV0: podmanV0(tag) }, { labels }),
    );
  for (const generation of [1, 2]) {
    await sync(generation);
    await world.untilDeployment("web", { lastGoodGeneration: generation }, WAIT_MS);
  }
  assertStringIncludes((await fleet.tryFleetctl("$K deployment undo web")).err, "Flux manages this deployment");
  assertEquals((await fleet.store.get("FleetDeployment", "web"))?.spec.podmanV0, podmanV0(1));
  await waitUntil("the earlier workload", () => workloads.running.join() === "web 3", WAIT_MS);
  await sync(4);
});

test("kubectl and fleetctl apply refuse a hold of over 90 days, and kubectl a rebuilt version", async (server) => {
  await using fleet = await clusterFleet(server);
  for (const apply of ["apply -f -", "apply --server-side --force-conflicts -f -"]) {
    const { stderr } = await fleet.tryKubectl(apply, { stdin: JSON.stringify(heldFor(91)) });
    assertStringIncludes(stderr, "spec.hold.until: must be within 90 days");
    await fleet.kubectl(apply, heldFor(90));
  }
  assertMatch((await fleet.store.get("Device", "d1"))?.spec.hold?.until ?? "", /\.000Z$/);
  assertStringIncludes((await fleet.tryFleetctl("$K apply -f -", heldFor(91))).err, "must be within 90 days");
  // A longer hold from before the limit can be imported, and does not block other changes.
  await fleet.fleetctl("$K import -f -", list({ ...heldFor(400), metadata: { name: "d1", labels: {} } }));
  await fleet.kubectl("label device d1 site=lab");

  const path = fleet.path("AgentRelease", "sample");
  const rebuilt = (digit: string) => ({
    spec: changed("AgentRelease", "spec.artifacts.0.sha256", digit.repeat(64)).spec,
  });
  const reach = (counts: object) =>
    server.must("PATCH", `${path}/status`, {
      status: { ...sampleOf("AgentRelease").status, ineligible: 0, ...counts },
    });
  await server.must("POST", fleet.path("AgentRelease"), sampleOf("AgentRelease"));
  await reach({ targets: 2, failed: 2, current: 0 });
  await server.must("PATCH", path, rebuilt("a"));
  const hold = { id: "1", reason: "CanaryFailed", message: "why" };
  const rollout = { ...sampleOf("AgentRelease").status.rollout, canaries: 2, hold };
  await reach({ targets: 9, failed: 2, current: 0, rollout });
  await server.must("PATCH", path, rebuilt("c"));
  await reach({ targets: 9, failed: 1, current: 0, rollout });
  assertStringIncludes((await server.request("PATCH", path, rebuilt("b"))).body.message, "delete the release first");
  await reach({ targets: 2, failed: 1, current: 1, rollout: { ...rollout, hold: null } });
  assertStringIncludes((await server.request("PATCH", path, rebuilt("b"))).body.message, "raise the version");
  await server.must("PATCH", path, { spec: { ...rebuilt("b").spec, version: "9.0.0" } });

  const wait = await fleet.tryFleetctl("$K wait release/sample --for condition=Complete");
  assertEquals(wait.code, EXIT.usage);
  assertStringIncludes(wait.err, "releases have no condition Complete");
});

test("the documented patch gives Argo CD a health check for every kind", async (server) => {
  const { access: { namespace } } = await adminLogin(server);
  const maps = `/api/v1/namespaces/${namespace}/configmaps`;
  await server.must("POST", maps, { metadata: { name: "argocd-cm" }, data: { url: "kept" } });
  const patch = ["--namespace", namespace, "--type", "merge", "--patch-file", `${DEPLOY}/argocd/argocd-cm.yaml`];
  assertEquals((await server.kubectl(["patch", "configmap", "argocd-cm", ...patch])).stderr, "");
  const { data } = await server.must("GET", `${maps}/argocd-cm`);
  assertEquals(data.url, "kept");
  for (const kind of RESOURCE_KINDS) {
    assertStringIncludes(data[`resource.customizations.health.fleet.nationtech.io_${kind}`], "Healthy");
  }
});
