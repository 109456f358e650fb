import { cp } from "node:fs/promises";
import { assertEquals, assertGreater, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import { openStore } from "../../../fleet/access/open_store.ts";
import { pastTicksIn } from "../../../fleet/schedules/past_ticks.ts";
import { KubeClient } from "../../../fleet/stores/kubernetes/client.ts";
import { definitionPath, INITIAL_STATUSES } from "../../../fleet/stores/kubernetes/objects.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { EventTaker } from "../../../testing/conformance/store_subject.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { type ClusterFleet, clusterFleet, manifest, WAIT_MS } from "../../../testing/operator/cluster_fleet.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import type { ApiServer } from "../../../testing/servers/kubernetes/api_server.ts";
import { installCrds } from "../../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";
import { eventually } from "../../../testing/servers/nats/nats_cluster.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const test = sharedApiServer(installCrds);

/** A fleet whose device `d1` runs the deployment `web`. */
async function runningFleet(server: ApiServer) {
  const fleet = await clusterFleet(server);
  const stop = await fleet.operator();
  fleet.world.device("d1", { heartbeatMs: 1_000 });
  await fleet.world.groups("d1", ["edge"]);
  await deploy(fleet, "web", []);
  return { ...fleet, stop };
}

/** Its arrival shows that the operator has reconciled `d1` again, and what it has kept. */
async function deploy({ world }: ClusterFleet, name: string, kept: readonly string[]): Promise<void> {
  await world.deployment(name);
  await world.untilTold("d1", [name, ...kept].sort().map((name) => `${name} 1`), WAIT_MS);
}

test("a secret rolls out to a deployment in the cluster, and its loss shows in the status", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  await fleet.operator();
  world.device("d1", { workloads: { enabled: true, schema: 4 } });
  world.workloads("d1");
  await world.groups("d1", ["edge"]);
  const containers = [{ name: "app", image: "registry.example/app:1", secrets: [{ name: "key" }] }];
  await world.deployment("web", { podmanV0: { containers }, soakSeconds: 0 });
  await world.until("FleetDeployment", "web", ({ status }) => status?.lastGoodGeneration === 1, WAIT_MS);
  await fleet.fleetctl("secret set key --group edge $K", "hunter2");
  const listed = async () => /key +secret +group edge +1 +0/.test(await fleet.fleetctl("secret list $K"));
  await waitUntil("the device to run with it", listed, WAIT_MS, 100);
  assertEquals(/hunter2|aHVudGVyMg/.test(await fleet.fleetctl("export $K")), false);
  const secrets = await world.bus.bucket(BUCKETS.secrets);
  for (const key of (await snapshotMap(secrets, ">")).keys()) await secrets.delete(key);
  await world.until(
    "FleetDeployment",
    "web",
    ({ status }) => status?.secretProblems?.[0]?.reason === "NotSet",
    WAIT_MS,
  );
  assertEquals((await snapshotMap(await world.bus.bucket(BUCKETS.deviceSecrets), ">")).size, 1);
});

const KINDS: ResourceKind[] = ["Device", "FleetDeployment", "TaskRun"];

test("resources that come back with new UIDs repeat no run, and keep a pinned deployment", async (server) => {
  await using fleet = await clusterFleet(server);
  const { store, world } = fleet;
  await using stack = new AsyncDisposableStack();
  const tasks = stack.adopt(new FleetTasks(world), (tasks) => tasks.close());
  const stop = await fleet.operator();
  await tasks.devices(["d1"]);
  await world.deployment("web");
  await world.untilTold("d1", ["web 1"], WAIT_MS);
  const deployed = async () => (await world.told("d1")).entries;
  const run = manifest("TaskRun", "once", runSpec());
  await fleet.kubectl("create -f -", run);
  const { metadata: first } = await tasks.until("once", { phase: "Complete" }, WAIT_MS);
  await tasks.history(first.uid);
  await stop();
  await fleet.fleetctl("import -f - $K", await fleet.fleetctl("export $K"));

  const items = [];
  for (const kind of KINDS) {
    for (const { metadata: { annotations, labels, name }, spec } of await store.list(kind)) {
      items.push(manifest(kind, name, spec, { annotations, labels }));
      await store.delete(kind, name);
    }
  }
  // An API server's times are whole seconds.
  await waitUntil("the next second", () => Date.now() >= Date.parse(first.creationTimestamp) + 1_000);
  const keys = async () => {
    const found: string[] = [];
    await (await world.bus.bucket(BUCKETS.desiredState)).snapshot("d1.*", ({ key }) => found.push(key));
    return found.sort();
  };
  const before = [await deployed(), await keys()];
  await fleet.kubectl("create -f -", { apiVersion: "v1", kind: "List", items });
  await fleet.operator();
  const { status } = await tasks.until("once", { phase: "Failed" }, WAIT_MS);
  assertStringIncludes(status?.lastError ?? "", "has already run under another UID");
  await fleet.settled();
  assertEquals([await deployed(), await keys()], before);
  assertEquals(tasks.written.length, 1);

  await tasks.history((await store.get("TaskRun", "once"))?.metadata.uid ?? "");
  await fleet.kubectl("delete taskrun once");
  await fleet.kubectl("create -f -", run);
  await tasks.until("once", { phase: "Complete", succeeded: 1 }, WAIT_MS);
});

test("after a restore of NATS, resume previews what the cluster's resources would do", async (server) => {
  await using fleet = await clusterFleet(server);
  await using temporary = await tempFolder();
  const { store, world } = fleet;
  await using stack = new AsyncDisposableStack();
  const tasks = stack.adopt(new FleetTasks(world), (tasks) => tasks.close());
  const stop = await fleet.operator();
  await tasks.devices(["d1"]);
  await stop();
  await fleet.fleetctl(`nats backup ${temporary.dir}`);
  await world.deployment("web");
  for (const name of ["new", "planned"]) await store.create("TaskRun", { name, labels: {}, spec: runSpec() });
  // The backup lacks its plan, so the operator will fail it.
  const running = { ...INITIAL_STATUSES.TaskRun, phase: "Running" } as const;
  const { resourceVersion = "" } = (await store.get("TaskRun", "planned"))?.metadata ?? {};
  assertEquals((await store.replaceStatus("TaskRun", "planned", running, resourceVersion)).ok, true);
  await eventually("the operator's watches to end", () => fleet.fleetctl(`nats restore ${temporary.dir} --replace`));

  assertStringIncludes((await fleet.tryFleetctl("nats resume --dry-run")).err, "--namespace selects the store");
  // Until the device's next heartbeat arrives, the preview cannot say what the device runs.
  await waitUntil("the device's heartbeat", async () => {
    const { err, out } = await fleet.tryFleetctl("nats resume --dry-run $K");
    return /nothing new to report.*: 1 device/.test(out + err);
  }, WAIT_MS);
  const { code, err } = await fleet.tryFleetctl("nats resume $K");
  assertEquals([code, ...err.split("\n").slice(1, -2)], [
    0,
    "  start the containers of deployment/web on 1 device (d1)",
    "  start task/new: upgrade and reboot 1 device (d1)",
  ]);
  assertMatch(err, /nothing new to report.*: 1 device/);
  // Schedules in the cluster still know their ticks, so none is skipped.
  assertEquals(await pastTicksIn(() => world.bus.bucket(BUCKETS.taskHistory)).restoredAt(), undefined);
});

test("after a snapshot, resume empties what devices follow, and the running operator writes it anew", async (server) => {
  await using fleet = await clusterFleet(server);
  const { store, world } = fleet;
  await using _operator = await fleet.program("cluster");
  const device = world.device("d1", { capabilities: ["https", "AptFullUpgradeV1"] });
  await world.groups("d1", ["edge"]);
  await deploy(fleet, "web", []);
  await store.create("TaskRun", { name: "patch", labels: {}, spec: runSpec() });
  await world.until("TaskRun", "patch", ({ status }) => status?.phase === "Running", WAIT_MS);
  await device.publishInfo({ serverWentBack: true });
  const { lastRevision } = await world.bus.space.extent(BUCKETS.desiredState);
  const { code, err } = await fleet.tryFleetctl("nats resume $K");
  assertEquals(code, 0, err);
  assertStringIncludes(err, "stop task/patch");
  await world.untilTold("d1", ["web 1"], WAIT_MS);
  assertGreater((await world.bus.space.extent(BUCKETS.desiredState)).firstRevision, lastRevision);
  await world.until("TaskRun", "patch", ({ status }) => status?.phase === "Failed", WAIT_MS);
  assertEquals(await world.bus.space.keys(BUCKETS.systemUpgradeIntent), []);
});

test("a deployment or device deleted while the operator was away loses its containers", async (server) => {
  await using fleet = await runningFleet(server);
  const { access: cluster, store, world } = fleet;
  await deploy(fleet, "other", ["web"]);
  await fleet.stop();
  await store.delete("FleetDeployment", "web");

  // An observer stores nothing. The operator stores the deletion, and stops before it has acted on it.
  for (const role of ["observer", "operator"] as const) {
    const revision = await world.revision(BUCKETS.resources);
    const other = await openStore({ bus: world.bus, cluster, role });
    const events = new EventTaker(other, "FleetDeployment");
    assertEquals(await events.takeUntil("current"), ["put other 1", "delete web", "current"]);
    await events.end();
    other.close?.();
    assertEquals(await world.revision(BUCKETS.resources) === revision, role === "observer");
  }
  const stop = await fleet.operator();
  await world.untilTold("d1", ["other 1"]);

  await stop();
  await store.delete("Device", "d1");
  await fleet.operator();
  await world.untilTold("d1", []);
  assertEquals((await store.get("Device", "d1"))?.spec.groups, []);
});

test("deleting the namespace removes no container", async (server) => {
  await using fleet = await runningFleet(server);
  await server.must("DELETE", `/api/v1/namespaces/${fleet.namespace}`);
  // What the namespace controller would do.
  await server.must("DELETE", fleet.path("FleetDeployment"));
  const refusals = () => fleet.failures.filter((failure) => failure.includes("their namespace is being deleted"));
  await waitUntil("the watch and a new list to stop", () => refusals().length > 1, WAIT_MS);
  assertEquals((await fleet.world.told("d1")).entries, ["web 1"]);
});

test("kubectl delete crd removes no container, nor does installing the CRDs again", async (server) => {
  await using fleet = await runningFleet(server);
  const { store, world } = fleet;
  const backup = await fleet.fleetctl("$K export");
  const revision = await world.revision(BUCKETS.desiredState);
  // First the devices alone: if they came back without groups, the deployment would leave them.
  for (const kind of ["Device", "FleetDeployment"] as const) {
    await fleet.kubectl(`delete crd ${definitionPath(kind).split("/").at(-1)}`);
    const isReported = (error: FleetError) => error.code === "E_STORE_NOT_INSTALLED";
    await waitUntil("the CRD to be missed", () => store.get(kind, "d1").then(() => false, isReported), WAIT_MS, 100);
    await installCrds(server, [kind]);
    const warning = kind === "Device" ? "a device's resource is missing" : "a deployment is missing";
    await waitUntil(warning, () => world.lines.some((line) => line.includes(warning)), WAIT_MS);
  }
  await fleet.stop();
  await fleet.operator();
  await store.create("Device", { name: "d1", labels: {}, spec: { groups: ["edge"] } });
  await world.untilDevice("d1", () => true);
  await fleet.fleetctl("$K import -f -", backup);
  await world.untilDeployment("web", { targets: 1 });
  await fleet.settled();
  assertEquals(await world.revision(BUCKETS.desiredState), revision);
});

test("watches survive a restart of the API server, and a restored etcd removes no container", async (server) => {
  await using running = await runningFleet(server);
  await using away = await runningFleet(server);
  const terminal = new MemoryTerminal();
  const watching = new AbortController();
  const watch = running.tryFleetctl("$K watch deployments -o name", "", terminal, watching.signal);
  await waitUntil("the first list", () => terminal.stdout.includes("web"), WAIT_MS);
  const [data, backup] = [`${server.directory}/etcd`, `${server.directory}/backup`];
  const restart = async (whileDown: () => Promise<void>) => {
    await server.restart(whileDown);
    await running.settled();
  };

  await restart(() => cp(data, backup, { recursive: true }));
  for (const fleet of [running, away]) await deploy(fleet, "later", ["web"]);
  await waitUntil(
    "fleetctl to follow",
    () => terminal.stdout.includes("later") && terminal.stderr.includes("reconnected"),
    WAIT_MS,
  );
  watching.abort();
  assertStringIncludes((await watch).err, "connection lost");
  const client = new KubeClient(running.access);
  const fromBefore = () => client.watch("watch", running.path("Device"), "1", new AbortController().signal).next();
  assertEquals((await assertRejects(fromBefore, FleetError)).code, "E_STORE_EXPIRED");
  client.close();

  await away.stop();
  const tick = async () => {
    const made = await server.must("POST", "/api/v1/namespaces/default/configmaps", {
      metadata: { generateName: "x" },
    });
    return Number(made.metadata.resourceVersion);
  };
  const lostRevision = await tick();
  await restart(() => Deno.remove(data, { recursive: true }).then(() => Deno.rename(backup, data)));
  assertEquals(await running.store.get("FleetDeployment", "later"), null);
  // By the time this operator returns, the revision no longer gives the restore away.
  while (await tick() <= lostRevision);
  await away.store.delete("FleetDeployment", "web");
  await away.operator();
  await deploy(away, "probe", ["later"]);
  await deploy(running, "probe", ["later", "web"]);
});
