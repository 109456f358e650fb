import { assertEquals, assertMatch } from "@std/assert";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { applyInput } from "../../changes/write.ts";
import { EXIT } from "../../errors.ts";

async function open() {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus(), { uplink: "sim" });
  await fleet.device("d2", ["edge"], sampleDeviceStatus());
  const metered = async (name: string) => (await fleet.store.get("Device", name))?.spec.metered;
  return { fleet, metered, run: (line: string) => runLine(fleet, line) };
}

Deno.test("meter takes names or a selector, survives apply and replace, and is undone by unmeter", async () => {
  const { fleet, metered, run } = await open();
  assertEquals((await run("device meter")).code, EXIT.usage);
  assertEquals((await run("device meter -l uplink=none")).code, EXIT.notFound);
  assertEquals((await run("device meter -l uplink=sim")).out, "device/d1 metered\n");
  const { code, out } = await run("device meter d1 missing");
  assertEquals([code, out], [EXIT.notFound, "device/d1 unchanged\n"]);
  await applyInput(fleet.store, { kind: "Device", name: "d1", spec: { groups: ["edge"] } });
  await run("device replace d1 d9");
  assertEquals(await Promise.all(["d1", "d2", "d9"].map(metered)), [true, undefined, true]);
  await run("device unmeter --all");
  assertEquals(await Promise.all(["d1", "d9"].map(metered)), [undefined, undefined]);
});

Deno.test("describe shows what is asked and what the device does", async () => {
  const { fleet, run } = await open();
  const report = async (changes: { metered?: boolean }) => {
    const { generation = 0, resourceVersion = "" } = (await fleet.store.get("Device", "d1"))?.metadata ?? {};
    const status = sampleDeviceStatus({ ...changes, observedGeneration: generation });
    await fleet.store.replaceStatus("Device", "d1", status, resourceVersion);
    return (await run("describe device d1")).out;
  };
  assertEquals((await report({})).includes("Metered"), false);
  await run("device meter d1");
  assertMatch(await report({ metered: false }), /Metered: +requested; the device has not confirmed/);
  assertMatch(await report({ metered: true }), /Metered: +yes\n/);
  await run("device unmeter d1");
  assertMatch(await report({ metered: true }), /Metered: +yes, until/);
});
