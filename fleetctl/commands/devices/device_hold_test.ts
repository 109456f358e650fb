import { assertEquals, assertMatch } from "@std/assert";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { EXIT } from "../../errors.ts";
import { applyInput } from "../../changes/write.ts";

async function open() {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ capabilities: ["https", "AptFullUpgradeV1"] }), {
    site: "a",
  });
  const spec = async (name = "d1") => (await fleet.store.get("Device", name))?.spec;
  return { fleet, spec, run: (line: string) => runLine(fleet, line) };
}

Deno.test("a hold shows in get, describe and previews, survives apply, and can be ended", async () => {
  const { fleet, run, spec } = await open();
  const { code, out } = await run("device hold device/d1 missing --reason audit --until 3d");
  assertEquals([code, out], [EXIT.notFound, "device/d1 on hold until 2026-06-04T12:00:00.000Z\n"]);
  await applyInput(fleet.store, { kind: "Device", name: "d1", spec: { groups: ["edge"] } });
  assertMatch((await run("get devices")).out, /OnHold +hold, 3d left: audit/);
  assertMatch((await run("describe device d1")).out, /On hold: +until 2026-06-04.*fleetctl device unhold d1/s);
  assertMatch((await run("task run t --group edge --dry-run")).out, /On hold: +1 device/);
  assertEquals([(await run("device unhold d1")).out, await spec()], ["device/d1 hold ended\n", { groups: ["edge"] }]);
});

Deno.test("a hold with bad options is a usage error", async () => {
  const { run, spec } = await open();
  for (const options of ["", "--reason=", "--reason a --until 91d", "--reason a --until soon"]) {
    const { code, err } = await run(`device hold d1 ${options}`);
    assertEquals([code, /--reason|--until/.test(err)], [EXIT.usage, true], err);
  }
  assertEquals(await spec(), { groups: ["edge"] });
});

Deno.test("a local hold shows until its end, hides no failure, and cannot be ended remotely", async () => {
  const { fleet, run } = await open();
  const localHold = { reason: "disk", until: ago(-600_000) };
  await fleet.device("d2", [], sampleDeviceStatus({ localHold, desiredReason: "Failed" }));
  await fleet.device("d3", [], sampleDeviceStatus({ localHold: { ...localHold, until: ago(0) } }));
  assertMatch((await run("get device d2")).out, /Failed +local hold, 10m left: disk/);
  assertEquals(/hold/i.test((await run("get device d3")).out), false);
  assertMatch((await run("device unhold d2")).err, /still on hold .*fleet-updater unhold/);
});

Deno.test("retire previews its effect, keeps the groups, and is undone by reinstate", async () => {
  const { fleet, run, spec } = await open();
  await fleet.deployment("web");
  assertMatch((await run("device retire d1 --dry-run")).out, /would remove containers from 1 device/);
  assertEquals(await spec(), { groups: ["edge"] });
  assertMatch((await run("device retire d1 --reason sold")).err, /login still works/);
  assertEquals((await run("device retire d1")).out, "device/d1 unchanged\n");
  assertMatch((await run("get devices")).out, /Retired +sold/);
  await run("device reinstate d1");
  assertEquals(await spec(), { groups: ["edge"] });
});

Deno.test("replace passes on groups and labels, can be repeated, and refuses mistaken names", async () => {
  const { fleet, run, spec } = await open();
  await fleet.device("busy", ["core"]);
  await fleet.deployment("till", { targetSelector: { matchLabels: { "device-id": "d1" } } });
  assertEquals((await run("device replace d1 d1")).code, EXIT.usage);
  assertMatch((await run("device replace d1 busy")).err, /busy is in use in group core/);
  assertMatch((await run("device replace d1 d9 --dry-run")).err, /never reported.*till selects device-id=d1/s);
  assertEquals([await spec(), await spec("d9")], [{ groups: ["edge"] }, undefined]);
  for (let round = 0; round < 2; round++) assertEquals((await run("device replace d1 d9")).code, EXIT.ok);
  assertEquals([(await spec())?.retired, await spec("d9")], [{ at: ago(0), replacedBy: "d9" }, { groups: ["edge"] }]);
  assertEquals((await fleet.store.get("Device", "d9"))?.metadata.labels, { site: "a", "device-id": "d9" });
  assertMatch((await run("device replace d9 d1")).err, /d1 is retired/);
  assertMatch((await run("device replace d1 d8")).err, /already replaced by d9/);
});
