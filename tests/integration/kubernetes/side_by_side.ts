import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { openStore } from "../../../fleet/access/open_store.ts";
import { BRAKE_FAILURES_MIN } from "../../../fleet/rollout/groups.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { sampleReleaseStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { teamPage } from "../../../testing/fleetctl/team_page.ts";
import { type ClusterFleet, clusterFleet, manifest, WAIT_MS } from "../../../testing/operator/cluster_fleet.ts";
import { CAPABLE, FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { deployment, release } from "../../../testing/samples/operator_samples.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { installCrds } from "../../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const test = sharedApiServer(installCrds);

const RELEASE = { ...release({ name: "stable" }).spec, soakSeconds: 0 };
const WORKLOAD = deployment({ name: "web", soakSeconds: 0 }).spec;
const EDGE = { groups: ["edge"] };

function web(tag: number) {
  const containers = [{ name: "app", image: `registry.example/app:${tag}` }];
  return manifest("FleetDeployment", "web", { ...WORKLOAD, podmanV0: { containers } });
}

function tasksOf({ world }: ClusterFleet) {
  const tasks = new FleetTasks(world);
  return Object.assign(tasks, { [Symbol.asyncDispose]: () => tasks.close() });
}

test("kubectl applies a run, waits for it, and cannot edit it; two operators upgrade each device once", async (server) => {
  await using fleet = await clusterFleet(server);
  await using tasks = tasksOf(fleet);
  await fleet.operator();
  await fleet.operator();
  await tasks.devices(["d1", "d2", "d3"], {}, 1);
  await fleet.kubectl("apply -f -", manifest("TaskRun", "upgrade", runSpec({ deadlineSeconds: 3_600 })));
  await fleet.kubectl("wait --for=condition=Complete taskrun/upgrade --timeout=120s");
  assertEquals([...tasks.systems.values()].map(({ executed }) => executed.length), [1, 1, 1]);
  assertEquals([tasks.written.length, tasks.written[0]?.deviceId], [3, "d1"]);

  const edit = await fleet.tryKubectl("edit taskrun/upgrade", {
    env: { KUBE_EDITOR: "sed -i /deadlineSeconds:/s/3600/7200/" },
  });
  assertEquals(edit.code, 1);
  assertStringIncludes(edit.stderr, '"upgrade" is invalid');
  const changed = JSON.stringify(manifest("TaskRun", "upgrade", runSpec({ deadlineSeconds: 7_200 })));
  assertStringIncludes((await fleet.tryKubectl("apply -f -", { stdin: changed })).stderr, "cannot be changed");
  assertEquals((await fleet.store.get("TaskRun", "upgrade"))?.spec.deadlineSeconds, 3_600);
});

test("label, JSONPath, get --watch and completion agree with kubectl", async (server) => {
  await using fleet = await clusterFleet(server);
  for (const name of ["d1", "d2", "d3"]) await fleet.store.create("Device", { name, labels: {}, spec: EDGE });
  const terminal = new MemoryTerminal();
  const out = terminal.out.bind(terminal);
  // Like `| grep -m1 rack=7`. An interrupt would leave the connections open.
  terminal.out = (text) =>
    text.includes("rack=7") ? Promise.reject(new FleetError("Closed", { code: "E_OUTPUT_CLOSED" })) : out(text);
  const watching = fleet.tryFleetctl("$K get fdev -w -o wide --show-labels", "", terminal);
  await waitUntil("the list", () => terminal.stdout.includes("d3"), WAIT_MS);
  await fleet.fleetctl("$K label device.fleet.nationtech.io/d2 example.com/rack=7");
  assertEquals((await watching).code, EXIT.outputClosed);
  const template = [
    "{.items[*].metadata.name}",
    "{.items[-1].spec}",
    "{.items[0:3:2]['metadata.name','kind']}",
    '{.items[?(@.metadata.labels.example\\.com/rack=="7")].metadata.name}',
    "{.items[?(@.metadata.generation>=1)].spec.groups}",
    "{..groups[0]}{.missing}",
  ].join('|{"\\n"}');
  const get = `get devices -o=jsonpath=${template}`;
  assertEquals(await fleet.fleetctl(`$K ${get}`), await fleet.kubectl(get));
  assertEquals(await fleet.fleetctl("$K __complete fleetctl\tget\tdevice\td"), "d1\nd2\nd3\n");
  assertStringIncludes(await fleet.fleetctl("$K version"), "Operator:");
});

test("the manifest and commands of docs/guides/kubernetes.md upgrade a first device", async (server) => {
  await using fleet = await clusterFleet(server);
  await using tasks = tasksOf(fleet);
  await fleet.operator();
  fleet.world.device("device-7", { capabilities: CAPABLE });
  const system = tasks.system("device-7");
  await fleet.world.untilDevice("device-7", ({ desiredReason }) => desiredReason === "NoGroups");
  // The page's device has got this group from its join token.
  await fleet.world.groups("device-7", ["edge"]);
  await fleet.world.untilDevice("device-7", ({ desiredReason }) => desiredReason === "NoRelease");
  const page = await Deno.readTextFile(new URL("../../../docs/guides/kubernetes.md", import.meta.url));
  const file = `${server.directory}/first.yaml`;
  await Deno.writeTextFile(file, /```yaml\n(apiVersion[^`]*)/.exec(page)?.[1] ?? "");
  for (const [, line = ""] of page.matchAll(/\$ kubectl (.*)/g)) {
    await fleet.kubectl(line.replace("=2h", "=2m").replace("first.yaml", file));
  }
  assertEquals(system.executed.length, 1);
});

test("a canary that kubectl labels after the release goes first, and holds it until kubectl acknowledges", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  await fleet.operator();
  world.device("c1", { outcome: () => "rolled-back" });
  const other = world.device("d1");
  for (const id of ["c1", "d1"]) await world.groups(id, ["edge"]);
  await world.untilDevice("d1", ({ desiredReason }) => desiredReason === "NoRelease");
  const canary = { ...manifest("Device", "c1", EDGE), metadata: { name: "c1", labels: { canary: "true" } } };
  const items = [manifest("AgentRelease", "stable", RELEASE), canary];
  await fleet.kubectl("apply -f -", { apiVersion: "v1", kind: "List", items });
  await fleet.kubectl("wait --for=condition=Held agentrelease/stable --timeout=120s");
  const { code, out } = await fleet.tryFleetctl("$K wait release/stable --for condition=Ready --timeout 2m");
  assertEquals([code, other.seen], [EXIT.blocked, []]);
  assertStringIncludes(out, "canary c1 rolled back");
  const acknowledgedHold = await fleet.kubectl("get agentrelease/stable -o jsonpath={.status.rollout.hold.id}");
  await fleet.kubectl(`patch agentrelease/stable --type merge -p ${JSON.stringify({ spec: { acknowledgedHold } })}`);
  await fleet.fleetctl("$K wait device/d1 --for jsonpath={.status.agentVersion}=1.1.0 --timeout 2m");
});

test("kubectl label, edit and delete take effect, and server-side apply never meets the operator", async (server) => {
  await using fleet = await clusterFleet(server);
  const { world } = fleet;
  await fleet.operator();
  const device = world.device("d1");
  world.workloads("d1");
  await world.untilDevice("d1", () => true);
  const items = [
    manifest("Device", "d1", EDGE),
    manifest("AgentRelease", "stable", RELEASE),
    manifest("FleetDeployment", "web", { ...web(1).spec, targetSelector: { matchLabels: { site: "basel" } } }),
  ];
  const sync = () =>
    fleet.kubectl("apply --server-side --field-manager=gitops -f -", { apiVersion: "v1", kind: "List", items });
  await sync();
  await fleet.kubectl("label device d1 site=basel");
  await fleet.kubectl("wait --for=condition=Ready agentrelease/stable fleetdeployment/web --timeout=120s");
  assertEquals(device.version, RELEASE.version);
  await sync();
  for (const { kind, metadata: { name } } of items) {
    const { generation, managedFields } = (await server.must("GET", fleet.path(kind, name))).metadata;
    assertEquals(generation, kind === "Device" ? 2 : 1);
    for (const { fieldsV1, manager } of managedFields) assertEquals("f:spec" in fieldsV1, manager === "gitops");
  }
  await fleet.tryKubectl("edit fleetdeployment/web", { env: { KUBE_EDITOR: "sed -i s/app:1/app:2/" } });
  await world.untilTold("d1", ["web 2"]);
  await fleet.kubectl("delete fleetdeployment web");
  await world.untilTold("d1", []);
});

test("a forged status is dropped from a manifest, and corrected if it is written directly", async (server) => {
  await using fleet = await clusterFleet(server);
  const status = sampleReleaseStatus({ targets: 99, current: 99 });
  await server.must("POST", fleet.path("AgentRelease"), { ...manifest("AgentRelease", "stable", RELEASE), status });
  assertEquals((await fleet.store.get("AgentRelease", "stable"))?.status, undefined);
  await fleet.operator();
  await fleet.world.untilRelease("stable", { targets: 0 });
  await server.must("PATCH", fleet.path("AgentRelease", "stable/status"), { status });
  await fleet.world.untilRelease("stable", { targets: 0, current: 0 });
});

test("fleetctl's commands work on a cluster, and keep what other tools have written", async (server) => {
  await using fleet = await clusterFleet(server);
  await using tasks = tasksOf(fleet);
  const { fleetctl, namespace, world } = fleet;
  await fleet.operator();
  await tasks.devices(["d1"]);
  world.workloads("d1");
  const annotations = { "example.com/owner": "edge" };
  await server.must("POST", fleet.path("AgentRelease"), manifest("AgentRelease", "stable", RELEASE, { annotations }));
  await fleetctl("$K apply -f -", web(1));
  await fleetctl("$K task run upgrade --group edge --yes");
  await tasks.until("upgrade", { phase: "Complete" });
  await world.untilRelease("stable", { current: 1 });
  await world.untilDeployment("web", { ready: 1 });
  for (
    const line of [
      "get devices",
      "describe device d1",
      "release devices stable",
      "deployment devices web",
      "task devices upgrade",
    ]
  ) {
    assertStringIncludes(await fleetctl(`$K ${line}`), "d1", line);
  }
  for (const line of ["confirm d1", "hold d1 --reason repair", "unhold d1"]) await fleetctl(`$K device ${line}`);
  await fleetctl("$K status");
  await fleetctl("$K wait deployment web --for=condition=Ready");
  await fleetctl("$K release pause stable");
  const { metadata, spec } = await server.must("GET", fleet.path("AgentRelease", "stable"));
  assertEquals([metadata.annotations, spec.paused], [annotations, true]);
  const printed = await fleet.kubectl("get agentrelease stable -o yaml");
  assertEquals(await fleetctl("$K apply -f -", printed), "agentrelease/stable unchanged\n");
  const exported = await fleetctl("$K get device d1 -o yaml");
  await fleetctl("$K label device d1 rack=7");
  assertStringIncludes((await fleet.tryFleetctl("$K apply -f -", exported)).err, "(rack: (none) -> 7)");
  await fleetctl("$K label device d1 rack-");
  assertEquals(await fleetctl("$K apply -f -", exported), "device/d1 unchanged\n");
  await fleetctl("$K delete deployment web");
  await world.untilTold("d1", []);

  assertEquals((await fleet.tryFleetctl("$K get device d2")).code, EXIT.notFound);
  const stray = await fleet.tryFleetctl("$K -n default apply -f -", printed);
  assertEquals(stray.code, EXIT.badDocument);
  assertStringIncludes(stray.err, `metadata.namespace is ${namespace}, but fleetctl uses default`);
  assertStringIncludes(
    (await fleet.tryFleetctl("$K -n absent apply -f -", web(1))).err,
    'namespaces "absent" not found',
  );
  const stranger = await server.writeKubeconfig(namespace, { token: "unknown" });
  assertEquals((await fleet.tryFleetctl(`--kubeconfig ${stranger} get devices`)).code, EXIT.refused);
  assertStringIncludes(
    (await fleet.tryFleetctl("get devices")).err,
    `the fleet is in the Kubernetes namespace ${namespace}`,
  );
  assertStringIncludes(stray.err, "this command uses the Kubernetes namespace default");
});

test("apply --wait follows each version of a deployment in the cluster", async (server) => {
  await using fleet = await clusterFleet(server);
  await fleet.operator();
  fleet.world.device("d1");
  fleet.world.workloads("d1", {
    outcome: (_, generation) => generation === 2 ? "failed" : "ready",
    containers: [{ name: "app", state: "running" }],
  });
  await fleet.world.groups("d1", ["edge"], { canary: "true" });
  const apply = "$K apply -f - --wait --timeout 2m";
  assertMatch(await fleet.fleetctl(apply, web(1)), /d1 +web\/app .* running/);
  const { code, out } = await fleet.tryFleetctl(apply, web(2));
  assertEquals(code, EXIT.blocked);
  assertStringIncludes(out, "fleetdeployment/web failed on d1: app: no image for web");
});

test("a schedule applied with kubectl starts a run, which outlives it", async (server) => {
  await using fleet = await clusterFleet(server);
  await using tasks = tasksOf(fleet);
  await fleet.operator();
  await fleet.operator();
  await tasks.devices(["d1"]);
  const spec = { schedule: { weekly: { day: "Saturday", at: "23:00" } }, suspend: true, template: runSpec() };
  await fleet.kubectl("apply -f -", manifest("TaskSchedule", "weekly", spec));
  await fleet.world.until("TaskSchedule", "weekly", ({ status }) => status !== undefined);
  await fleet.fleetctl("$K schedule run-now weekly --yes");
  await fleet.world.until("TaskSchedule", "weekly", ({ status }) => status?.lastRun?.phase === "Complete", WAIT_MS);
  const ticks = () => fleet.fleetctl("$K schedule history weekly");
  await waitUntil("the tick's record", async () => (await ticks()).includes("1/1"), WAIT_MS, 200);
  await fleet.fleetctl("import -f -", await fleet.fleetctl("$K export"));
  assertStringIncludes(await fleet.fleetctl("get schedule weekly -o json"), '"lastRequest"');
  await fleet.operator("embedded");
  const access = busFleet(fleet.world.bus, fleet.store, Date.now);
  await waitUntil("the moved tick", async () => (await access.ticks("weekly")).found.length === 2, WAIT_MS);
  assertEquals((await ticks()).match(/run-now/g)?.length, 1);
  await fleet.fleetctl("$K delete schedule weekly");
  assertEquals([(await fleet.store.list("TaskRun")).length, tasks.written.length], [1, 1]);
});

test("a fleet moves into a cluster and back without a restart or a second upgrade", async (server) => {
  await using fleet = await clusterFleet(server);
  const { fleetctl, world } = fleet;
  const embedded = await openStore({ bus: world.bus });
  const reaches = (desiredReason: string) =>
    waitUntil(
      desiredReason,
      async () => (await embedded.get("Device", "d1"))?.status?.desiredReason === desiredReason,
      WAIT_MS,
    );
  let stop = await fleet.operator("embedded");
  const device = world.device("d1", {
    outcome: ({ targetVersion }) => targetVersion === "1.1.0" ? "failed" : "complete",
  });
  const workloads = world.workloads("d1");
  const runs = (...wanted: string[]) =>
    waitUntil(wanted.join(), () => workloads.running.join() === wanted.join(), WAIT_MS);
  const old = manifest("FleetDeployment", "old", WORKLOAD);
  for (const input of [web(1), web(2), old, manifest("AgentRelease", "bad", RELEASE), manifest("Device", "d1", EDGE)]) {
    await fleetctl("apply -f -", input);
  }
  await reaches("Failed");
  // If `good` took the device over before the rollout of `bad` had recorded the failure, cleaning up that record would
  // take two more writes. The second could come after the move, and change the bucket's revision.
  await waitUntil("the rollout to record the failure", async () => {
    const rollout = (await embedded.get("AgentRelease", "bad"))?.status?.rollout;
    return rollout?.waves?.[0]?.started === 1 && rollout.soaking === undefined;
  }, WAIT_MS);
  // From here on, only the device's status remembers the failure.
  await fleetctl("apply -f -", manifest("AgentRelease", "good", { ...RELEASE, version: "1.2.0", priority: 1 }));
  await reaches("UpToDate");
  await runs("old 1", "web 2");
  for (const name of ["release/good", "deployment/web", "deployment/old"]) {
    await fleetctl(`wait ${name} --for condition=Ready --timeout 2m`);
  }
  await fleet.settled();
  await stop();
  await embedded.create("TaskRun", { name: "upgrade", labels: {}, spec: runSpec() });
  workloads.history.length = 0;
  const revisions = () =>
    Promise.all(
      [BUCKETS.desiredState, BUCKETS.upgradeIntent, BUCKETS.releaseRollout].map((name) => world.revision(name)),
    );
  const before = await revisions();

  const config = { nats: { servers: [fleet.nats.url] } };
  await using oldPage = await teamPage(config);
  await oldPage.shows("/devices", "/devices/d1");

  await fleetctl("$K import -f -", await fleetctl("export"));
  stop = await fleet.operator();
  await fleet.kubectl("wait --for=condition=Ready fleetdeployment/web agentrelease/good --timeout=120s");
  await fleet.settled();
  assertEquals([await revisions(), await fleet.store.list("TaskRun")], [before, []]);
  assertMatch(await fleetctl("$K deployment devices web"), /d1 .* ready +ready/);
  await using page = await teamPage(config, fleet.access);
  await page.shows("/deployments/web?phase=ready", "/devices/d1");
  for (const path of ["/", "/runs", "/releases/good", "/devices/d1"]) await page.shows(path, "Live at");
  await oldPage.shows("/", "that the operator does not use");
  await fleetctl("$K delete release good");
  await world.untilDevice("d1", ({ desiredReason }) => desiredReason === "Failed");
  await fleetctl("$K delete deployment old");
  await runs("web 2");
  for (const generation of [3, 4]) {
    await fleet.kubectl("apply -f -", web(generation));
    await runs(`web ${generation}`);
  }
  await fleet.settled();
  await stop();

  assertStringIncludes(await fleetctl("import --prune -f -", await fleetctl("$K export")), "taskrun/upgrade deleted");
  await fleet.operator("embedded");
  await fleetctl("apply -f -", manifest("FleetDeployment", "new", WORKLOAD));
  await runs("new 1", "web 4");
  assertEquals(workloads.history, ["-old", "~web", "~web", "+new"]);
  assertEquals(device.executed.map(({ targetVersion }) => targetVersion), ["1.1.0", "1.2.0"]);
  assert(!(await fleet.tryFleetctl("get devices")).err.includes("Kubernetes"));
});

test("only the active store's operator works, and held releases keep their holds and history in a move", async (server) => {
  await using fleet = await clusterFleet(server);
  const { fleetctl, world } = fleet;
  const embedded = await openStore({ bus: world.bus });
  await using old = await fleet.program("embedded");
  const join = async (name: string, group: string, labels = {}) => {
    await embedded.create("Device", { name, labels, spec: { groups: [group] } });
    return world.device(name, { heartbeatMs: 1_000, outcome: () => name === "d1" ? "complete" : "rolled-back" });
  };
  const devices = [await join("c1", "canary", { canary: "true" }), await join("d1", "canary")];
  for (let index = 0; index <= BRAKE_FAILURES_MIN; index++) devices.push(await join(`b${index}`, "brake"));
  for (const name of ["brake", "canary"]) {
    const spec = { ...RELEASE, allowedGroups: [name], maxInFlight: 1, paused: true };
    await fleetctl("apply -f -", manifest("AgentRelease", name, spec));
    await fleetctl(`release resume ${name}`);
  }
  const holds = async (store = embedded) =>
    (await store.list("AgentRelease")).map(({ status }) => status?.rollout?.hold);
  const reasons = async () => (await holds()).map((hold) => hold?.reason).join();
  await waitUntil("both holds", async () => await reasons() === "BrakeApplied,CanaryFailed", WAIT_MS);
  const history = async () => (await busFleet(world.bus, embedded, Date.now).rollouts("canary")).found;
  await waitUntil("the history", async () => (await history())[0]?.rolledBack === 1, WAIT_MS);
  const before = await holds();

  await using moved = await fleet.program("cluster");
  await moved.answers("/readyz", /standing by: the fleet is in the embedded store/);
  assertEquals(await fleet.store.list("Device"), []);
  await fleetctl("$K import -f -", await fleetctl("export"));
  await old.answers("/readyz", /standing by: the fleet is in the Kubernetes namespace/);
  await moved.answers("/metrics", /release_held.*"brake".* 1\n/);
  const { out } = await fleet.tryFleetctl("$K status");
  for (const hold of before) assertStringIncludes(out.replaceAll(/\s+/g, " "), String(hold?.message));
  assertEquals(await holds(fleet.store), before);

  await fleetctl("$K release proceed canary --yes");
  await waitUntil("the rollout", async () => (await history()).some(({ current }) => current === 1), WAIT_MS);
  assertEquals((await history()).map(({ end }) => end), [undefined]);
  assertStringIncludes(await fleetctl("$K release history canary"), "acknowledgedHold");
  assertEquals(devices.flatMap(({ executed }) => executed).length, 2 + BRAKE_FAILURES_MIN);
  assertEquals((await holds(fleet.store))[0], before[0]);
});
