import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { ResourceKind } from "../../../contracts/resource.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { installCrds } from "../../../testing/servers/kubernetes/fleet_namespace.ts";
import { sharedApiServer } from "../../../testing/servers/kubernetes/shared_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { clusterFleet, manifest, WAIT_MS } from "../../../testing/operator/cluster_fleet.ts";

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
