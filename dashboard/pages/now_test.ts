import { assertEquals, assertStringIncludes } from "@std/assert";
import { silentLogger } from "../../lib/log.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { addDevices, target } from "../../testing/fleetctl/troubled_fleet.ts";
import { LiveFleet } from "../model/live_fleet.ts";
import { Visit } from "../model/visit.ts";
import { h } from "../parts/markup.ts";
import { devicesPage } from "./devices.ts";
import { nowPage } from "./now.ts";

Deno.test("the front page says which of its counts are about agents, and marks a site that is down", async () => {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "till", 3, target("UpToDate", 60), { site: "harbour" });
  const applications = { reason: "Unhealthy", since: "2026-06-01T12:00:00.000Z" };
  await addDevices(fleet, "kiosk", 2, { applications }, { site: "airport" });
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const device of await fleet.store.list("Device")) live.view.putDevice(device.metadata.name, device);
  live.states.set("current", 3);
  const page = String(await h`${(await nowPage(new Visit(live, new URL("http://localhost/"), false))).body}`);
  for (
    const text of [
      "agent up to date <b>3</b>",
      "down <b>2</b>",
      'class="tile bad"',
      "2 devices: 2 down</span></li></ul>",
      "Agent versions",
      "Devices by site",
    ]
  ) {
    assertStringIncludes(page, text);
  }
});

Deno.test("a device that was never seen is silent on the front page, and both filters for that find it", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.store.create("Device", { name: "boxed", labels: {}, spec: { groups: ["edge"] } });
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const device of await fleet.store.list("Device")) live.view.putDevice("boxed", device);
  const visit = (query: string) => new Visit(live, new URL(`http://localhost/?${query}`), false);
  assertStringIncludes(String(await h`${(await nowPage(visit(""))).body}`), "silent <b>1</b>");
  for (const query of ["liveness=Silent", "health=silent"]) {
    assertStringIncludes(String(await h`${(await devicesPage(visit(query))).body}`), "/devices/boxed");
  }
});

Deno.test("the front page counts the devices on hold, and its link lists only those", async () => {
  const fleet = await MemoryFleet.open();
  const held = { type: "OnHold", status: "True", reason: "InSpec", message: "", lastTransitionTime: ago(0) } as const;
  await fleet.device("till-held", ["edge"], sampleDeviceStatus({ conditions: [held] }));
  await fleet.device("till-ended", ["edge"], sampleDeviceStatus());
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const device of await fleet.store.list("Device")) {
    const { name } = device.metadata;
    const hold = { reason: "repair", until: ago(name === "till-held" ? -60_000 : 60_000) };
    live.view.putDevice(name, { ...device, spec: { ...device.spec, hold } });
  }
  const visit = (query: string) => new Visit(live, new URL(`http://localhost/?${query}`), false);
  assertStringIncludes(String(await h`${(await nowPage(visit(""))).body}`), '/devices?state=onHold">1 device on hold');
  const list = String(await h`${(await devicesPage(visit("state=onHold"))).body}`);
  assertEquals(new Set(list.match(/till-(held|ended)/g)), new Set(["till-held"]));
});
