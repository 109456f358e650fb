import { assert, assertEquals } from "@std/assert";
import { silentLogger } from "../../lib/log.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { addGoodRollout } from "../../testing/fleetctl/troubled_fleet.ts";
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
