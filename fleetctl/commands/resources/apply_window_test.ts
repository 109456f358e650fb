import { assertEquals, assertMatch, assertNotMatch } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { FleetDeploymentSpec } from "../../../contracts/deployments/fleet_deployment.ts";
import { OPERATOR_INFO_KEY } from "../../../contracts/resources/operator_info.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { applyCommand } from "./apply.ts";

Deno.test("apply warns of a change window unless the operator says that it keeps to windows", async () => {
  const fleet = await MemoryFleet.open();
  const record = (capabilities?: string[]) =>
    fleet.reportAt(BUCKETS.resources, OPERATOR_INFO_KEY, { version: "0.2.0", form: "script", capabilities }, 0);
  const warnings = async (changes: Partial<FleetDeploymentSpec>) => {
    const { spec } = deployment({ name: "web", ...changes });
    const inputs = [{ kind: "FleetDeployment", name: "web", labels: {}, spec } as const];
    const terminal = new MemoryTerminal();
    await applyCommand({ inputs, output: "table" }, { fleet: fleet.access, terminal });
    return terminal.stderr;
  };
  const window = { start: "02:00", end: "04:00" };
  assertMatch(await warnings({ window }), /version is unknown.*ignores spec.window/);
  await record();
  assertMatch(await warnings({ window }), /fleet-operator is too old for change windows.*upgrade fleet-operator/);
  assertNotMatch(await warnings({}), /operator/);
  await record(["ChangeWindowV1"]);
  assertNotMatch(await warnings({ window }), /too old/);
});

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
