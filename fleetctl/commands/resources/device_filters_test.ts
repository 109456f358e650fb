import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { TILL_INVENTORY } from "../../../testing/samples/inventory.ts";
import { EXIT } from "../../errors.ts";

async function shop(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  const joined = { tokenId: "3fa85f64", at: ago(0) };
  const other = { hostName: "till-17\u202e", addresses: ["192.0.2.70"] };
  await fleet.device("a", ["shops"], sampleDeviceStatus({ inventory: TILL_INVENTORY, joined }), { site: "harbour" });
  await fleet.device("b", ["lab"], sampleDeviceStatus({ inventory: other, agentVersion: "2.1.0" }));
  await fleet.device("c", [], sampleDeviceStatus());
  const images = { a: "registry.example/shop/till:1.4", b: "registry.example/shop/till:1.40", c: undefined };
  for (const [deviceId, image] of Object.entries(images)) {
    const head = { schema: 1, deviceId, deploymentId: crypto.randomUUID(), name: "till", generation: 1 };
    const containers = [{ name: "app", state: "running", image }];
    const status = { ...head, phase: "ready", containers, since: ago(0), updatedAt: ago(0) };
    await fleet.reportAt(BUCKETS.deploymentStatus, `${deviceId}.${head.deploymentId}`, status, 0);
  }
  return fleet;
}

async function found(fleet: MemoryFleet, options: string): Promise<string> {
  return (await runLine(fleet, `get devices ${options} -o name`)).out.replaceAll(/device\/|\n/g, "");
}

Deno.test("get devices searches the inventory, and filters by group, agent version and image", async () => {
  const fleet = await shop();
  const cases = {
    "--search TILL": "ab",
    "--search till,7": "a",
    "--search 192.0.2.7": "a",
    "--search 192.0.2.": "ab",
    "--search DC-A6-32-0B-1E-07": "a",
    "--search a3b2c1d7 --search harb": "a",
    "--search 3fa85f64": "a",
    "--search .*": "",
    "--group lab --group shops": "ab",
    "--agent-version 2.1.0": "b",
    "--image till": "ab",
    "--image shop/till:1.4": "a",
    "--image ill": "",
  };
  for (const [options, names] of Object.entries(cases)) assertEquals(await found(fleet, options), names, options);
  assertEquals((await runLine(fleet, "get releases --search a")).code, EXIT.usage);
});

Deno.test("describe shows the machine and the join token, and escapes what a device says", async () => {
  const fleet = await shop();
  assertMatch((await runLine(fleet, "describe device a")).out, /with token 3fa85f64.*Host name: +till-7\n/s);
  assertStringIncludes((await runLine(fleet, "describe device b")).out, "till-17\\u202e");
});

Deno.test("apply keeps annotations until they are set to null, and they are searched and exported", async () => {
  const fleet = await shop();
  const apply = async (annotations: object) => {
    const manifest = {
      apiVersion: API_VERSION,
      kind: "Device",
      metadata: { name: "c", annotations },
      spec: { groups: [] },
    };
    await runLine(fleet, "apply -f -", { readInput: async () => new TextEncoder().encode(JSON.stringify(manifest)) });
    return (await fleet.store.get("Device", "c"))?.metadata.annotations;
  };
  const address = "1 Example Street";
  assertEquals(await apply({ address }), { address });
  assertEquals(await apply({ floor: 3 }), { address, floor: "3" });
  assertEquals(await found(fleet, "--search street"), "c");
  assertStringIncludes((await runLine(fleet, "export")).out, address);
  assertEquals(await apply({ address: null }), { floor: "3" });
  assertEquals(await apply({ large: "x".repeat(70_000) }), { floor: "3" });
});

Deno.test("annotations that no store takes get a warning, and the rest of the manifest is applied", async () => {
  const fleet = await shop();
  const cases = [
    [{ "street address": "1", owners: ["ann"] }, /warning: .*"street address" is not stored/],
    [{ large: "x".repeat(70_000) }, /warning: .*exceed 65536 bytes/],
  ] as const;
  for (const [index, [annotations, warning]] of cases.entries()) {
    const spec = { groups: [`group-${index}`] };
    const manifest = { apiVersion: API_VERSION, kind: "Device", metadata: { name: "c", annotations }, spec };
    const readInput = () => Promise.resolve(new TextEncoder().encode(JSON.stringify(manifest)));
    const { code, err } = await runLine(fleet, "apply -f -", { readInput });
    assertMatch(err, warning);
    const stored = await fleet.store.get("Device", "c");
    assertEquals([code, stored?.spec, stored?.metadata.annotations], [EXIT.ok, spec, { owners: '["ann"]' }]);
  }
});
