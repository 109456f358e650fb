import { assert, assertEquals, assertMatch } from "@std/assert";
import { BUCKETS, systemUpgradeKey } from "../../../contracts/buckets.ts";
import { FleetCounts } from "../../../fleet/status/fleet_counts.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { RUN_ID } from "../../../testing/samples/task_samples.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { BUILDS } from "./changes.ts";
import { World } from "./world.ts";

const DAY_MS = 86_400_000;
const TRAITS = { build: BUILDS[0], installS: 10 };

const unpatched = async (world: World, span: string) =>
  (await world.command(`get devices --unpatched-for ${span} -o name`)).match(/d\d/g);

Deno.test("a device remembers when it was last patched after the task's records have expired", async () => {
  await using world = new World(100);
  await world.add("d1", TRAITS, { ring: "early" });
  await world.add("d2", TRAITS);
  await world.startOperator();
  await world.run(10);
  await world.command("task run patch --group edge -l ring=early --yes");
  await world.run(90);
  assertEquals(await unpatched(world, "30d"), ["d2"]);

  await world.stopOperators();
  await world.restore(new Map([...world.backUp()].filter(([bucket]) => bucket === BUCKETS.resources)));
  for (const machine of world.machines.values()) machine.hasNetwork = false;
  await world.clock.advance(31 * DAY_MS);
  await world.startOperator();
  await world.run(10);
  assertMatch(await world.command("get devices"), /PATCHED +AGE +HOST\nd1 .* 31d +31d +-\nd2 .* never +31d/);
  assertEquals([await unpatched(world, "30d"), await unpatched(world, "32d")], [["d1", "d2"], ["d2"]]);
  const counts = new FleetCounts();
  for (const device of await world.store.list("Device")) counts.replace(null, device);
  assertEquals([30, 32].map((days) => counts.unpatchedSince(world.nowMs() - days * DAY_MS)), [2, 1]);
});

Deno.test("the first operator that records patches takes them from the results that are still stored", async () => {
  await using world = new World(100);
  for (const [deviceId, phase] of [["d1", "succeeded"], ["d2", "failed"]] as const) {
    await world.add(deviceId, TRAITS);
    const status = systemStatus({ attemptId: RUN_ID, runId: RUN_ID, deviceId }, phase, {
      firstHeartbeat: FIRST_HEARTBEAT,
    });
    world.publish(BUCKETS.systemUpgradeStatus, systemUpgradeKey(deviceId, RUN_ID), bytesOf(status));
  }
  await world.startOperator();
  await world.run(10);
  assertEquals(await unpatched(world, "1d"), ["d2"]);
});

async function unpatchedLines(world: World): Promise<readonly string[]> {
  const finding = (await world.status()).findings.find(({ code }) => code === "DevicesUnpatched");
  assert(!finding?.urgent);
  return finding?.why ?? [];
}

async function skip(world: World, ms: number): Promise<void> {
  await world.skip(ms);
  await world.startOperator();
  await world.run(10);
}

Deno.test("status lists a device that has gone unpatched for 35 days, once the fleet uses system upgrades", async () => {
  await using world = new World(100);
  await world.add("d1", TRAITS, { ring: "early" });
  await world.add("d2", TRAITS);
  await skip(world, 100 * DAY_MS);
  assertEquals(await unpatchedLines(world), []);

  await world.command("task run patch --group edge -l ring=early --yes");
  await world.run(90);
  await world.command("delete task patch --yes");
  await skip(world, 35 * DAY_MS - 180_000);
  await world.add("new", TRAITS);
  assertEquals(await unpatchedLines(world), ["d2: never patched"]);
  await world.run(180);
  assertEquals(await unpatchedLines(world), ["d2: never patched", "d1: last patched 35d ago"]);

  await world.command("task run all --group edge --yes");
  await world.run(90);
  assertEquals(await unpatchedLines(world), []);
});

Deno.test("an upgrade that keeps packages back, or has no source, leaves its device unpatched", async () => {
  await using world = new World(100);
  const summaries = { d1: { kept: { count: 2, names: ["libssl3", "openssl"] } }, d2: { withoutSources: true } };
  for (const [deviceId, summary] of Object.entries(summaries)) {
    await world.add(deviceId, TRAITS);
    const result = { reason: "NothingToDo", firstHeartbeat: FIRST_HEARTBEAT, summary };
    const status = systemStatus({ attemptId: RUN_ID, runId: RUN_ID, deviceId }, "succeeded", result);
    world.publish(BUCKETS.systemUpgradeStatus, systemUpgradeKey(deviceId, RUN_ID), bytesOf(status));
  }
  await world.startOperator();
  await world.run(10);
  await skip(world, 10 * DAY_MS);
  assertEquals(await unpatchedLines(world), ["d1: last patched 10d ago, with 2 packages kept back"]);
  assertMatch(await world.command("get devices -o wide"), /\nd1 .* 10d, 2 kept .*\nd2 .* never /);

  await world.command("task run patch --group edge --yes");
  await world.run(90);
  assertEquals(await unpatchedLines(world), []);
});

Deno.test("--unpatched-for takes a duration, and only devices", async () => {
  await using world = new World(100);
  for (const span of ["month", "30"]) {
    assert((await world.fleetctl(`get devices --unpatched-for ${span}`)).err.includes("such as 30d"));
  }
  assert((await world.fleetctl("get releases --unpatched-for 30d")).err.includes("only for devices"));
});
