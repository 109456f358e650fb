import { assert, assertEquals, assertMatch } from "@std/assert";
import { BUCKETS, systemUpgradeKey } from "../../../contracts/buckets.ts";
import { FleetCounts } from "../../../fleet/status/fleet_counts.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { RUN_ID } from "../../../testing/samples/task_samples.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { BUILDS } from "./changes.ts";
import { World } from "./world.ts";

const DAY_MS = 86_400_000;
const TRAITS = { build: BUILDS[0], isOld: true, installS: 10 };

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

Deno.test("--unpatched-for takes a duration, and only devices", async () => {
  await using world = new World(100);
  for (const span of ["month", "30"]) {
    assert((await world.fleetctl(`get devices --unpatched-for ${span}`)).err.includes("such as 30d"));
  }
  assert((await world.fleetctl("get releases --unpatched-for 30d")).err.includes("only for devices"));
});
