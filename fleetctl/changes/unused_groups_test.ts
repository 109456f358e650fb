import { assertEquals } from "@std/assert";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { deployment, release } from "../../testing/samples/operator_samples.ts";
import { unusedGroupWarnings } from "./unused_groups.ts";

Deno.test("a group is unused only if it has no device and nothing targets it", async () => {
  const { store } = await MemoryFleet.open();
  assertEquals(await unusedGroupWarnings(["edge"], store), [], "a new fleet needs no warning");
  const named = { name: "one", labels: {} };
  await store.create("Device", { ...named, spec: { groups: ["lab"] } });
  await store.create("FleetDeployment", { ...named, spec: deployment({ name: "one", allowedGroups: ["shops"] }).spec });
  await store.create("AgentRelease", { ...named, spec: release({ name: "one", allowedGroups: ["edge"] }).spec });
  assertEquals(await unusedGroupWarnings(["lab", "shops", "edge"], store), []);
  assertEquals(await unusedGroupWarnings(["lab", "Shops", "warehouse"], store), [
    "no device, deployment, release or schedule uses group Shops yet; did you mean shops?",
    "no device, deployment, release or schedule uses group warehouse yet",
  ]);
});
