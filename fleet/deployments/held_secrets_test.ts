import { assertEquals } from "@std/assert";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { containerOf } from "../../testing/samples/workload_samples.ts";
import { heldSecrets } from "./held_secrets.ts";

Deno.test("a retired device may still hold the secrets of the deployments that targeted it", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("sold", ["edge"]);
  for (const group of ["edge", "lab"]) {
    const container = containerOf("db", { image: `${group}.example/db:1`, secrets: [{ name: `${group}-password` }] });
    await fleet.deployment(group, { allowedGroups: [group], podmanV0: { containers: [container] } });
  }
  await runLine(fleet, "device retire sold");
  assertEquals(await heldSecrets(fleet.bus, fleet.access, "sold"), ["login to edge.example", "secret edge-password"]);
});
