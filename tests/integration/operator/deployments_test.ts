import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKETS, deploymentStatusKey, desiredEntryKey } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { SecretStore } from "../../../fleet/secrets/secret_store.ts";
import { connectAdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { ScriptedWorkloads } from "../../../testing/scripted/scripted_workloads.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

testOnNats("a deployment reaches the devices that it is placed on, and is counted", async (world) => {
  await world.operator();
  for (const id of ["d1", "d2", "d3"]) world.device(id);
  const [first, second] = [world.workloads("d1"), world.workloads("d2")];
  world.workloads("d3");
  await world.groups("d1", ["edge"], { site: "basel" });
  await world.groups("d2", ["edge"], { site: "bern" });
  await world.groups("d3", ["core"], { site: "basel" });
  for (const id of ["d1", "d2", "d3"]) await world.untilTold(id, []);
  await world.deployment("web");
  await world.deployment("local", { targetSelector: { matchLabels: { site: "basel" } } });
  await world.untilTold("d1", ["local 1", "web 1"]);
  await world.untilTold("d2", ["web 1"]);
  await world.untilDeployment("web", { targets: 2, ready: 2, failed: 0, pending: 0 });
  await world.untilDeployment("local", { targets: 1, ready: 1 });
  assertEquals((await world.told("d3")).entries, []);
  assertEquals([first.running, second.running], [["local 1", "web 1"], ["web 1"]]);
  const { metadata, status } = await world.until(
    "FleetDeployment",
    "web",
    ({ status }) => status?.conditions?.find(({ type }) => type === "Ready")?.status === "True",
  );
  assertEquals(status?.observedGeneration, metadata.generation);

  // Another spec is another generation.
  await world.deployment("web", { podmanV0: { containers: [{ name: "app", image: "registry.example/app:2" }] } });
  await world.untilTold("d1", ["local 1", "web 2"]);
  await world.untilDeployment("web", { targets: 2, ready: 2, observedGeneration: 2 });
  // Joining, leaving, other labels, and a group that it does not allow.
  await world.groups("d3", ["core", "edge"], { site: "basel" });
  await world.untilTold("d3", ["local 1", "web 2"]);
  await world.groups("d1", ["edge"], { site: "chur" });
  await world.untilTold("d1", ["web 2"]);
  await world.groups("d2", [], { site: "bern" });
  await world.untilTold("d2", []);
  await world.untilDeployment("web", { targets: 2, ready: 2 });
  await waitUntil("d2 to be empty", () => second.running.length === 0);
  assertEquals(second.history, ["+web", "~web", "-web"]);

  // Deleted: gone everywhere, the other one stays.
  await world.store.delete("FleetDeployment", "web");
  await world.untilTold("d1", []);
  await world.untilTold("d3", ["local 1"]);
  await world.untilDeployment("local", { targets: 1, ready: 1 });
  await waitUntil("d1 to be empty", () => first.running.length === 0);
});

testOnNats(
  "failures are counted with the latest error, and an unsupported selector removes nothing",
  async (world) => {
    await world.operator();
    for (const id of ["d1", "d2"]) {
      world.device(id);
      world.workloads(id, { outcome: (name) => id === "d2" && name === "web" ? "failed" : "ready" });
      await world.groups(id, ["edge"]);
    }
    await world.deployment("web");
    await world.untilDeployment("web", { targets: 2, ready: 1, failed: 1, lastError: "d2: app: no image for web" });
    const { status } = await world.until(
      "FleetDeployment",
      "web",
      ({ status }) => status?.conditions?.some(({ reason }) => reason === "NothingLeft") === true,
    );
    assertEquals(status?.conditions?.map(({ type, status, reason }) => `${type} ${status} ${reason}`), [
      "Accepted True Accepted",
      "Ready False NotAllReady",
      "Progressing False NothingLeft",
      "Degraded True DevicesFailed",
      "Held False NotHeld",
    ]);
    await world.deployment("web", { targetSelector: { matchExpressions: [] } });
    await world.untilDeployment("web", { targets: 0, ready: 0, failed: 0 });
    await world.groups("d2", []);
    await world.untilTold("d2", []);
    await world.untilTold("d1", ["web 1"]);
    const closed = await world.until("FleetDeployment", "web", ({ status }) => status?.observedGeneration === 2);
    assertEquals(closed.status?.conditions?.[0]?.reason, "MatchExpressionsUnsupported");
  },
);

testOnNats("changes made while no operator runs are applied at the next start", async (world) => {
  const stop = await world.operator();
  for (const id of ["d1", "d2"]) {
    world.device(id);
    await world.groups(id, ["edge"]);
  }
  const device = world.workloads("d1");
  await world.deployment("old");
  await world.deployment("kept");
  await world.untilTold("d2", ["kept 1", "old 1"]);
  await world.untilTold("d1", ["kept 1", "old 1"]);
  await stop();
  await world.store.delete("FleetDeployment", "old");
  // A new one of the same name is another deployment.
  await world.store.delete("FleetDeployment", "kept");
  await world.deployment("kept");
  await world.deployment("new");
  await world.groups("d2", []);
  await world.operator();
  await world.untilTold("d1", ["kept 1", "new 1"]);
  await world.untilTold("d2", []);
  await waitUntil("d1", () => device.running.join() === "kept 1,new 1");
});

testOnNats("the keys of a deleted, offline device are deleted too", async (world) => {
  await world.operator();
  const device = world.device("d1");
  world.workloads("d1");
  await world.groups("d1", ["edge"]);
  await world.deployment("web");
  await world.untilDeployment("web", { targets: 1, ready: 1 });
  assert(device !== undefined);
  // Gone for good: nobody will say again who it is.
  await (await world.bus.bucket(BUCKETS.deviceInfo)).delete("d1");
  await world.store.delete("Device", "d1");
  const [desired, reports] = [
    await world.bus.bucket(BUCKETS.desiredState),
    await world.bus.bucket(BUCKETS.deploymentStatus),
  ];
  const uid = (await world.store.get("FleetDeployment", "web"))?.metadata.uid ?? "";
  await waitUntil("its keys to go", async () =>
    await desired.get(desiredEntryKey("d1", uid)) === null &&
    await reports.get(deploymentStatusKey("d1", uid)) === null);
  // If it comes back after all, it must run nothing.
  await waitUntil("its count", async () => (await world.told("d1")).count === 0);
  await world.untilDeployment("web", { targets: 0 });
});

Deno.test("operator on NATS: deployments work on a server that denies the buckets of secrets", async () => {
  const deny = ["fleet-secrets", "device-secrets"].flatMap((
    name,
  ) => [`$JS.API.*.*.KV_${name}`, `$JS.API.*.*.KV_${name}.>`]);
  const user = `{ user: a, password: b, permissions: { publish: { deny: ${JSON.stringify(deny)} } } }`;
  const server = await startNatsServer({ config: `accounts: { A: { jetstream: enabled, users: [${user}] } }` });
  const auth = { kind: "password", user: "a", password: { value: "b" } } as const;
  const connect = () => connectAdminBus({ servers: [server.url], name: "test", auth });
  await using world = await InProcessFleet.open({ connect, close: () => server.stop() });
  await world.operator();
  world.device("d1");
  await world.groups("d1", ["edge"]);
  await world.deployment("web");
  await world.untilTold("d1", ["web 1"]);
  await assertRejects(() => new SecretStore(world.bus).list(), FleetError, "install.sh --control-plane");
});

testOnNats("a device that only waits for a deployment is not blocked, unless more is amiss", async (world) => {
  await world.deployment("till", { paused: true });
  await world.operator();
  const [device, workloads] = [new ScriptedDevice(world.bus, "d1"), new ScriptedWorkloads(world.bus, "d1")];
  const report = (text: string) =>
    device.heartbeat({ blocked: `desired-state: ${text}; disk: full`, blockedBy: ["desired-state", "disk"] });
  const blockedBy = (...causes: string[]) =>
    world.until("Device", "d1", ({ status }) => status?.blockedBy?.join() === causes.join());
  await device.publishInfo();
  await report("removing nothing");
  await world.groups("d1", ["edge"]);
  assertEquals((await blockedBy("disk")).status?.blocked, "disk: full");

  // The device runs a deployment that somebody has yet to apply again.
  await workloads.publish(crypto.randomUUID(), "ready", { name: "sign", generation: 1 });
  await blockedBy("desired-state", "disk");
  await world.deployment("sign");
  await blockedBy("disk");

  await waitUntil("the entry", async () => (await world.told("d1")).entries.length === 1);
  let failures = 0;
  await waitUntil("the failed download", async () => {
    await report(`a download keeps failing (${++failures})`);
    return (await world.store.get("Device", "d1"))?.status?.blockedBy?.length === 2;
  });
  await workloads.take();
  await blockedBy("disk");
  assertEquals(await world.told("d1"), { entries: ["sign 1"], count: null });
});
