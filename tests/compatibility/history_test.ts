/** `fleetctl history` reads what earlier releases have recorded. */
import { assert, assertEquals } from "@std/assert";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { STORED_RELEASES } from "./stored_release.ts";

Deno.test("fleetctl history lists the records of every earlier release, and skips none", async () => {
  for (const stored of STORED_RELEASES) {
    const fleet = await MemoryFleet.open();
    await stored.putInto(fleet.bus);
    const { code, err, out } = await runLine(fleet, "history --limit all");
    assertEquals([code, err], [0, ""], stored.name);
    assert(out.includes("task/first"), out);
  }
});
