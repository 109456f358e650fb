import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { ResourceKind } from "../../../contracts/resource.ts";
import { pastTicksIn } from "../../../fleet/schedules/past_ticks.ts";
import { INITIAL_STATUSES } from "../../../fleet/stores/kubernetes/objects.ts";
import { clusterFleet, manifest, WAIT_MS } from "../../../testing/operator/cluster_fleet.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { installCrds } from "../../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";
import { eventually } from "../../../testing/servers/nats/nats_cluster.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const test = sharedApiServer(installCrds);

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
  const { code, err } = await fleet.tryFleetctl("nats resume $K");
  assertEquals([code, ...err.split("\n").slice(1, -1)], [
    0,
    "  start the containers of deployment/web on 1 device (d1)",
    "  start task/new: upgrade and reboot 1 device (d1)",
    "  not heard since the restore, and may have moved on from what the backup shows: 1 device (d1)",
  ]);
  // Schedules in the cluster still know their ticks, so none is skipped.
  assertEquals(await pastTicksIn(() => world.bus.bucket(BUCKETS.taskHistory)).restoredAt(), undefined);
});
