import { assert, assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { WORKLOAD_MAX_BYTES } from "../../../contracts/core/limits.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { recordingStore } from "../../../fleet/history/changes.ts";
import { openFleet } from "../../../fleetctl/connection/open_fleet.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { documentBytes } from "../../../operator/runtime/documents.ts";
import { MemoryFleet, sampleHeartbeat } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { largeWorkload } from "../../../testing/samples/large_workload.ts";
import { ARTIFACT, deployment, digest } from "../../../testing/samples/operator_samples.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import type { NatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

async function fleetctl({ url }: NatsServer, line: string) {
  return await runLine(await MemoryFleet.open(), line, {
    openFleet: (settings, onMalformed) => openFleet({ ...settings, servers: [url], timeoutMs: 30_000 }, onMalformed),
    environment: (name) => name === "USER" ? "oncall" : undefined,
  });
}

async function untilPrinted(server: NatsServer, line: string, pattern: RegExp): Promise<void> {
  let out = "";
  await waitUntil(line, async () => pattern.test(out = (await fleetctl(server, line)).out), 30_000).catch((cause) => {
    throw new Error(`${line} does not print ${pattern}:\n${out}`, { cause });
  });
}

testOnNats("a release's outcome survives its replacement, two operators and a restart", async (world, server) => {
  const stops = [await world.operator(), await world.operator()];
  world.device("good");
  world.device("bad", { outcome: ({ targetVersion }) => targetVersion === "1.1.0" ? "rolled-back" : "complete" });
  for (const id of ["good", "bad"]) await world.groups(id, ["edge"]);
  await world.release("first");
  await world.untilRelease("first", { current: 1, rolledBack: 1 });
  assertMatch((await fleetctl(server, "status")).out, /release\/first: .*\n.*SelfTestFailed on bad: 1.1.0 is bad/);
  await fleetctl(server, "release pause first");

  await world.release("second", { version: "1.2.0", priority: 1, artifacts: [{ ...ARTIFACT, sha256: digest("b") }] });
  await world.untilRelease("second", { current: 2 });
  await untilPrinted(
    server,
    "release history first",
    /changed by oncall[^]*created by an unknown author[^]*\(Replaced\) +1\/2 +no +1 SelfTestFailed/,
  );
  await untilPrinted(server, "get releases", /first .* Replaced +was 1\/2 +0 +1 rolled-back/);
  assertStringIncludes((await fleetctl(server, "describe release first")).out, "1 SelfTestFailed");
  await untilPrinted(server, "release history second", /2\/2/);

  for (const stop of stops) await stop();
  await world.store.delete("AgentRelease", "second");
  await world.release("third", { priority: 2 });
  await world.operator();
  await untilPrinted(server, "release history second", /\(Deleted\) +2\/2/);
  // The device has upgraded since, but still knows why this binary failed.
  await world.untilRelease("third", { rolledBack: 1, lastError: "bad: 1.1.0 is bad" });
  assertMatch(
    (await fleetctl(server, "release devices third")).out,
    /bad .* RolledBack +SelfTestFailed .* 1.1.0 is bad/,
  );
  assertStringIncludes((await fleetctl(server, "describe device bad")).out, "earlier (SelfTestFailed, as first)");
  const { changes, rollouts } = JSON.parse((await fleetctl(server, "release history first -o json")).out);
  const { succeeded, failed } = rollouts[0].progress.at(-1);
  assertEquals([changes.length, rollouts.length, succeeded, failed], [2, 1, 1, 1]);
});

testOnNats(
  "a rollout's workload is stored once, and is renewed when the rollout's record ends",
  async (world, server) => {
    await world.operator();
    world.device("a");
    await world.groups("a", ["edge"]);
    const podmanV0 = largeWorkload("1", WORKLOAD_MAX_BYTES);
    const { spec } = deployment({ name: "web", podmanV0 });
    assert((await world.store.create("FleetDeployment", { name: "web", labels: {}, spec })).ok);
    await untilPrinted(server, "deployment history web", /IMAGES\n.*localhost\/app:1/);
    await world.store.delete("FleetDeployment", "web");
    await untilPrinted(server, "deployment history web", /deleted by[^]*\(Deleted\)/);
    const history = await world.bus.bucket(BUCKETS.taskHistory);
    await waitUntil("the workload to be the newest entry, and the only large one", async () => {
      const entries = [...(await snapshotMap(history, ">")).values()].filter(({ key }) =>
        key.startsWith("deployment-")
      );
      const large = entries.filter(({ value }) => value.length > 10_000);
      return large.length === 1 && large[0]?.revision === Math.max(...entries.map(({ revision }) => revision));
    });
    const { changes, rollouts } = JSON.parse((await fleetctl(server, "deployment history web -o json")).out);
    assertEquals([changes[0].previous, changes[1].spec, rollouts[0].podmanV0], [spec, spec, podmanV0]);
  },
);

testOnNats("a full history drops its oldest changes, and keeps its runs and ticks", async (world, server) => {
  const history = await world.bus.bucket(BUCKETS.taskHistory);
  const kept = [crypto.randomUUID(), "tick.nightly.1", "restore.latest"];
  for (const key of kept) await history.put(key, documentBytes({}));
  const filler = new Uint8Array(100_000);
  const fill = async () => {
    for (let index = 0;; index++) await history.put(`deployment-change.old.${index}`, filler);
  };
  assertEquals((await assertRejects(fill, FleetError)).code, "E_BUS_FULL");
  await world.operator();
  const hasRoom = async () => {
    const { maxBytes, usedBytes } = await world.bus.space.usage(BUCKETS.taskHistory);
    return usedBytes < 0.8 * maxBytes;
  };
  await waitUntil("room in the history", hasRoom);

  // These edits are more than the bucket holds, and take less than the minute between two checks of the sweeper.
  const fleet = busFleet(world.bus, world.store, Date.now);
  const store = recordingStore(fleet, { command: "apply" }, (_kind, _name, problem) => Promise.reject(problem));
  const edits = Math.ceil((await world.bus.space.usage(BUCKETS.taskHistory)).maxBytes / filler.length);
  const workload = (edit: number) => largeWorkload(`${edit}`, filler.length);
  for (let edit = 0; edit <= edits; edit++) {
    const { spec } = deployment({ name: "web", podmanV0: workload(edit) });
    assert((await store.create("FleetDeployment", { name: `web-${edit}`, labels: {}, spec })).ok);
    await world.store.delete("FleetDeployment", `web-${edit}`);
    await waitUntil("room in the history", hasRoom);
  }
  assertEquals((await fleet.deploymentChanges("web-0")).found, []);
  const { found } = await fleet.deploymentChanges(`web-${edits}`);
  assertEquals(found.find(({ author }) => author)?.spec?.podmanV0, workload(edits));
  for (const key of kept) assert(await history.get(key), key);
  assertEquals((await fleetctl(server, "status")).out.includes("BucketFull"), false);
});

testOnNats("a deleted schedule keeps its runs' reasons and curves, and its skips", async (world, server) => {
  const tasks = new FleetTasks(world);
  const gate = Promise.withResolvers<void>();
  try {
    await world.operator();
    await tasks.devices(["good"], { gate: () => gate.promise });
    await tasks.devices(["bad"], { outcome: () => "failed" });
    const spec = { schedule: { daily: { at: "02:00" } }, template: runSpec(), suspend: true };
    await world.store.create("TaskSchedule", { name: "nightly", labels: {}, spec });
    for (const result of [/Started/, /Skipped \(RunActive\)/]) {
      await waitUntil("a request", async () => {
        const version = (await world.store.get("TaskSchedule", "nightly"))?.metadata.resourceVersion ?? "";
        const request = { runRequestedAt: new Date().toISOString() };
        return (await world.store.changeSpec("TaskSchedule", "nightly", request, version)).ok;
      });
      await untilPrinted(server, "schedule history nightly", result);
    }
    await world.store.delete("TaskSchedule", "nightly");
    gate.resolve();
    await untilPrinted(server, "schedule history nightly", /DevicesFailed +1\/2 +1 IndexRefreshFailed/);
    const { items: [{ progress }] } = JSON.parse((await fleetctl(server, "task history -o json")).out);
    assertEquals([progress.at(-1).succeeded, progress.at(-1).failed], [1, 1]);
    assertStringIncludes((await fleetctl(server, "status")).out, "IndexRefreshFailed on bad: the mirror is away");
  } finally {
    gate.resolve();
    await tasks.close();
  }
});

testOnNats("expiring credentials are urgent until a heartbeat reports new ones", async (world, server) => {
  await world.operator();
  assert((await world.store.create("Device", { name: "a", labels: {}, spec: { groups: [] } })).ok);
  for (const [days, code] of [[1, EXIT.urgent], [90, EXIT.ok]] as const) {
    const credentialsExpireAt = new Date(Date.now() + days * 86_400_000).toISOString();
    const beat = sampleHeartbeat("a", { vitals: { freeBytes: {}, credentialsExpireAt } });
    await (await world.bus.bucket(BUCKETS.deviceHeartbeat)).put("a", documentBytes(beat));
    await world.untilDevice("a", (status) => status.credentialsExpireAt === credentialsExpireAt);
    const shown = await fleetctl(server, "status -o json");
    assertEquals([shown.code, JSON.parse(shown.out).unchecked], [code, []]);
  }
});
