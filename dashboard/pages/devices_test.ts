import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { silentLogger } from "../../lib/log.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { HELD_BACK_TRIAL } from "../../testing/samples/fleet_documents.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { LiveFleet } from "../model/live_fleet.ts";
import { Visit } from "../model/visit.ts";
import { h } from "../parts/markup.ts";
import { devicesPage } from "./devices.ts";

/** Three tills, of which the last has an agent that reports no images. */
async function shop(changes: (access: FleetAccess) => Partial<FleetAccess> = () => ({})): Promise<LiveFleet> {
  const fleet = await MemoryFleet.open();
  const images = { "shop-a": "registry.example/till:1.4", "shop-b": "registry.example/till:1.5", "shop-c": undefined };
  const deploymentId = crypto.randomUUID();
  for (const [deviceId, image] of Object.entries(images)) {
    await fleet.device(deviceId, ["shops"], sampleDeviceStatus());
    const head = { schema: 1, deviceId, deploymentId, name: "till", phase: "ready", since: ago(0), updatedAt: ago(0) };
    const status = { ...head, containers: [{ name: "app", state: "running", image }] };
    await fleet.reportAt(BUCKETS.deploymentStatus, `${deviceId}.${deploymentId}`, status, 0);
  }
  const live = new LiveFleet({ ...fleet.access, ...changes(fleet.access) }, silentLogger);
  for (const device of await fleet.store.list("Device")) live.view.putDevice(device.metadata.name, device);
  return live;
}

/** A page does not wait for a slow read, so this asks until it shows containers. */
function listed(live: LiveFleet, query: string) {
  return waitUntil("the containers", async () => {
    const visit = new Visit(live, new URL(`http://localhost/devices?${query}`), false);
    const page = String(await h`${(await devicesPage(visit)).body}`);
    return page.includes("1/1")
      ? { names: [...new Set(page.match(/shop-[a-c]/g))], notes: [...visit.notes] }
      : undefined;
  });
}

Deno.test("the device list filters by image", async () => {
  assertEquals(await listed(await shop(), "image=till:1.5"), {
    names: ["shop-b"],
    notes: [],
  });
});

Deno.test("the device list filters by package, and never takes a query without an answer for no match", async () => {
  const found = new Map([["shop-a", ["3.0.14-1"]], ["shop-b", ["3.0.15-1"]]]);
  const live = await shop(() => ({
    packageVersions: (name) => Promise.resolve({ found: name === "openssl" ? found : new Map([["shop-a", []]]) }),
  }));
  const pageWith = (query: string, text: string) =>
    waitUntil(text, async () => {
      const visit = new Visit(live, new URL(`http://localhost/devices?package=${query}`), false);
      const page = String(await h`${(await devicesPage(visit)).body}`);
      return page.includes(text) ? page : undefined;
    });
  const page = await pageWith("openssl < 3.0.15-1", "1 not reported (shop-c)");
  assertEquals(["shop-a", "3.0.14-1", "shop-b"].map((text) => page.includes(text)), [true, true, false]);
  for (
    const [query, problem] of [["libssl3", "no source package is named"], ["openssl<", "expected a source"]] as const
  ) {
    assertEquals((await pageWith(query, problem)).includes("No device matches"), false);
  }
});

Deno.test("the devices are sorted by site, and again when a device moves to another site", async () => {
  const [fleet, stop] = [await MemoryFleet.open(), new AbortController()];
  await fleet.device("a", ["shops"], sampleDeviceStatus(), { site: "shop-10" });
  await fleet.device("b", ["shops"], sampleDeviceStatus(), { site: "shop-9" });
  const live = new LiveFleet(fleet.access, silentLogger);
  const running = live.run(stop.signal);
  const listedAs = (order: string) =>
    waitUntil(order, () => live.devices().map(({ metadata }) => metadata.name).join() === order || undefined);
  try {
    await listedAs("b,a");
    await runLine(fleet, "label device a site=shop-1 --overwrite");
    await listedAs("a,b");
  } finally {
    stop.abort();
    await running;
  }
});

Deno.test("the device list finds the devices that have undone packages, or cannot use their trial", async () => {
  const live = await shop();
  const { obstacle, undone } = HELD_BACK_TRIAL;
  for (const [name, upgradeTrial] of Object.entries({ "shop-a": { undone }, "shop-b": { obstacle }, "shop-c": {} })) {
    const device = live.view.devices.get(name);
    assert(device !== undefined);
    live.view.putDevice(name, { ...device, status: sampleDeviceStatus({ upgradeTrial }) });
  }
  assertEquals((await listed(live, "finding=PackagesUndone")).names, ["shop-a"]);
  assertEquals((await listed(live, "finding=UpgradeTrialUnavailable")).names, ["shop-b"]);
});
