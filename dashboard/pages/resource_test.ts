import { assert, assertEquals, assertMatch, assertNotMatch } from "@std/assert";
import { silentLogger } from "../../lib/log.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { addGoodRollout, heldRollout } from "../../testing/fleetctl/troubled_fleet.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { LiveFleet } from "../model/live_fleet.ts";
import { Visit } from "../model/visit.ts";
import { h } from "../parts/markup.ts";
import { resourcePage } from "./resource.ts";

Deno.test("a release's page has an Undo button only if there is a good version to go back to", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.store.create("AgentRelease", { name: "agent", labels: {}, spec: release({ name: "agent" }).spec });
  const first = await fleet.store.get("AgentRelease", "agent");
  assert(first !== null);
  const hasUndo = async () => {
    const live = new LiveFleet(fleet.access, silentLogger);
    live.view.releases.set("agent", { ...first, metadata: { ...first.metadata, generation: 2 } });
    const { body } = await resourcePage(new Visit(live, new URL("http://localhost/"), true), "AgentRelease", "agent");
    const page = String(await h`${body}`);
    assert(page.includes("Pause…"));
    return page.includes("Undo…");
  };
  assertEquals(await hasUndo(), false);
  await addGoodRollout(fleet, "AgentRelease", "agent");
  assertEquals(await hasUndo(), true);
});

async function pageText(live: LiveFleet, kind: "Device" | "FleetDeployment", name: string): Promise<string> {
  const { body } = await resourcePage(new Visit(live, new URL("http://localhost/"), false), kind, name);
  return String(await h`${body}`).replaceAll(/(<[^>]*>|\s)+/g, " ");
}

Deno.test("a device's page has its host name and site under the heading", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("edge-77", ["edge"], sampleDeviceStatus({ inventory: { hostName: "till-7" } }), {
    site: "shop-12",
  });
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const device of await fleet.store.list("Device")) live.view.putDevice("edge-77", device);
  assertMatch(await pageText(live, "Device", "edge-77"), /edge-77 Device till-7 in shop-12 /);
});

Deno.test("a deployment's page names its image and its state once under the heading", async () => {
  const fleet = await MemoryFleet.open();
  const podmanV0 = { containers: [{ name: "app", image: "registry.example/shop/app:1.5" }] };
  await fleet.deployment("web", { podmanV0 }, { targets: 2, ready: 0, pending: 2, failed: 0, observedGeneration: 1 });
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const one of await fleet.store.list("FleetDeployment")) live.view.deployments.set("web", one);
  const text = await pageText(live, "FleetDeployment", "web");
  assertMatch(text, /web Deployment of app:1\.5 · Pending Commands/);
  assertNotMatch(text, /State Pending/);
});

Deno.test("a deployment's page begins with its window only while devices wait for it", async () => {
  const fleet = await MemoryFleet.open();
  const spec = { window: { start: "02:00", end: "05:00" } };
  const counts = { targets: 2, ready: 0, pending: 2, failed: 0, observedGeneration: 1 };
  const openings = [{ timeZone: "UTC", devices: 2, opensAt: ago(-14 * 3_600_000), closesAt: ago(-17 * 3_600_000) }];
  await fleet.deployment("waits", spec, { ...counts, window: { waiting: 2, downloaded: 1, openings } });
  await fleet.deployment("goes", spec, counts);
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const one of await fleet.store.list("FleetDeployment")) live.view.deployments.set(one.metadata.name, one);
  assertMatch(
    await pageText(live, "FleetDeployment", "waits"),
    /Waiting for the change window .*2 devices from .*Details/,
  );
  assertNotMatch(await pageText(live, "FleetDeployment", "goes"), /Waiting for the change window/);
});

Deno.test("a held rollout's main button is Undo and never Proceed, and Delete stands apart", async () => {
  const fleet = await MemoryFleet.open();
  const counts = { targets: 2, ready: 0, pending: 1, waiting: 1, failed: 1, observedGeneration: 2 };
  await fleet.deployment("web", {}, { ...counts, rollout: heldRollout("CanaryFailed") });
  const held = await fleet.store.get("FleetDeployment", "web");
  assert(held !== null);
  const render = async (...undoable: string[]) => {
    const live = new LiveFleet(fleet.access, silentLogger);
    live.view.deployments.set("web", { ...held, metadata: { ...held.metadata, generation: 2 } });
    live.view.undoable = new Set(undoable);
    const visit = new Visit(live, new URL("http://localhost/deployments/web"), true);
    return String(await h`${(await resourcePage(visit, "FleetDeployment", "web")).body}`);
  };
  assertNotMatch(await render(), /primary/);
  await addGoodRollout(fleet, "FleetDeployment", "web");
  assertMatch(
    await render(held.metadata.uid),
    /"controls"><a class="button primary"[^>]*>Undo….*Proceed….*"apart"><a[^>]*>Delete…/,
  );
});
