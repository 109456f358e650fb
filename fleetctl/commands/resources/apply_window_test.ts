import { assertEquals } from "@std/assert";
import type { FleetDeploymentSpec } from "../../../contracts/deployments/fleet_deployment.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { applyCommand } from "./apply.ts";

Deno.test("apply says when it removes a window or adds targets, but not when it narrows them", async () => {
  const limited = { targetSelector: { matchLabels: { site: "lab" } }, window: { start: "02:00", end: "04:00" } };
  const warnings = async (changes: Partial<FleetDeploymentSpec>, dryRun = false) => {
    const fleet = await MemoryFleet.open();
    await fleet.deployment("web", limited);
    const { spec } = deployment({ name: "web", ...changes });
    const inputs = [{ kind: "FleetDeployment", name: "web", labels: {}, spec } as const];
    const terminal = new MemoryTerminal();
    await applyCommand({ inputs, output: "table", dryRun }, { fleet: fleet.access, terminal });
    return terminal.stderr.match(/(?<=warning: fleetdeployment\/web: this ).*/g) ?? [];
  };
  for (const dryRun of [false, true]) {
    assertEquals(await warnings({ targetSelector: {} }, dryRun), [
      "removes its window (02:00 to 04:00), so devices change at any time",
      "can add targets: its selector no longer requires site=lab",
    ]);
  }
  assertEquals(await warnings({ ...limited, allowedGroups: ["edge", "lab"] }), [
    "can add targets: its groups now include lab",
  ]);
  assertEquals(await warnings({ ...limited, targetSelector: { matchLabels: { site: "lab", rack: "7" } } }), []);
});
