import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { RESOURCE_KINDS } from "../../contracts/resources/resource.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { EXIT } from "../errors.ts";
import { onlyContainer } from "./device_lookup.ts";

async function fleetOf(hostNames: Record<string, string>): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  for (const [id, hostName] of Object.entries(hostNames)) {
    await fleet.device(id, ["edge"], sampleDeviceStatus({ inventory: { hostName } }));
  }
  return fleet;
}

Deno.test("describe takes a host name that exactly one device reports, but never in place of an id", async () => {
  const fleet = await fleetOf({ a: "Till_1.local", b: "till-2", c: "till-2", d: "a" });
  const described = async (names: string) => {
    const { code, err, out } = await runLine(fleet, `describe device ${names}`);
    return { code, err, ids: out.match(/(?<=^Name: +)\w+/gm) };
  };
  const err = "fleetctl: showing a, which reports the host name till_1.LOCAL\n";
  assertEquals(await described("till_1.LOCAL"), { code: EXIT.ok, err, ids: ["a"] });
  assertEquals(await described("a"), { code: EXIT.ok, err: "", ids: ["a"] });
  const shared = await described("till-2 d");
  assertEquals([shared.code, shared.ids], [EXIT.notFound, ["d"]]);
  assertStringIncludes(shared.err, "2 devices report that host name (b, c)");
  assertEquals([(await described("till-9")).code, (await described("Bad_Name")).code], [EXIT.notFound, EXIT.usage]);

  await runLine(fleet, "device retire b --yes");
  assertEquals((await described("till-2")).ids, ["c"]);
  assertEquals((await runLine(fleet, "device reboot till-2 --yes")).code, EXIT.notFound);
});

Deno.test("a deployment stands for its only container, and otherwise the error lists the containers", async () => {
  const fleet = await fleetOf({ a: "till-1" });
  await fleet.deployment("new");
  for (const [name, names] of Object.entries({ pos: ["app"], shop: ["db", "web"], new: [] })) {
    const head = { schema: 1, deviceId: "a", deploymentId: crypto.randomUUID(), name, generation: 1 };
    const containers = names.map((name) => ({ name, state: "running" }));
    const status = { ...head, phase: "ready", containers, since: ago(0), updatedAt: ago(0) };
    await fleet.reportAt(BUCKETS.deploymentStatus, `a.${head.deploymentId}`, status, 0);
  }
  const only = (deployment: string) => onlyContainer("a", deployment, fleet.access);
  assertEquals(await only("pos"), "app");
  assertEquals(await only("new"), (await fleet.store.get("FleetDeployment", "new"))?.spec.podmanV0.containers[0]?.name);
  await assertRejects(() => only("shop"), FleetError, "name one of shop/db, shop/web");
  await assertRejects(() => only("app"), FleetError, "the device has pos/app, shop/db, shop/web");
});

Deno.test("a search for a shop and a till finds that one till", async () => {
  const fleet = await MemoryFleet.open();
  for (const shop of [2, 20, 12]) {
    for (const till of ["01", "10", "11"]) {
      const status = sampleDeviceStatus({ inventory: { hostName: `till-${till}` } });
      await fleet.device(`shop-2k${shop}x${till}`, [], status, { site: `shop-${shop}` });
    }
  }
  const found = async (words: string) => (await runLine(fleet, `device list --search ${words} -o name`)).out;
  assertEquals(await found("shop-2,till-1"), "device/shop-2k2x01\n");
  await fleet.device("mirrored", [], sampleDeviceStatus({ inventory: { hostName: "till-12" } }), { site: "shop-10" });
  assertEquals(await found("shop,12,till,10"), "device/shop-2k12x10\n");
  assertEquals(await found("mirrored,12"), "device/mirrored\n");
  assertEquals(await found("shop-2k2x0"), "device/shop-2k2x01\n");
});

Deno.test("KIND list prints what get prints, also in the plural", async () => {
  const fleet = await fleetOf({ a: "till-1" });
  for (const { plural, singular } of RESOURCE_KINDS.map((kind) => KINDS[kind])) {
    assertEquals(await runLine(fleet, `${singular} list`), await runLine(fleet, `get ${plural}`));
    assertEquals(await runLine(fleet, `${plural} list -o json`), await runLine(fleet, `get ${plural} -o json`));
  }
});
