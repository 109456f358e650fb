import { assertEquals, assertMatch, assertNotMatch, assertRejects } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { ENTRY_SCHEMA_V6, OPERATOR_INFO_KEY } from "../../../contracts/resources/operator_info.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { siteWith } from "../../../testing/samples/checkout_samples.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { applyCommand } from "./apply.ts";

Deno.test("apply refuses init and checkout while an older operator runs, and warns if the operator is unknown", async () => {
  const fleet = await MemoryFleet.open();
  const record = (capabilities: string[]) =>
    fleet.reportAt(BUCKETS.resources, OPERATOR_INFO_KEY, { version: "0.3.0", form: "script", capabilities }, 0);
  const apply = async (name: string, fields: Partial<WorkloadContainer>, dryRun = false) => {
    const { spec } = deployment({
      name,
      podmanV0: { containers: [{ name: "app", image: "localhost/a:1", ...fields }] },
    });
    const inputs = [{ kind: "FleetDeployment", name, labels: {}, spec } as const];
    const terminal = new MemoryTerminal();
    await applyCommand({ inputs, output: "table", dryRun }, { fleet: fleet.access, terminal });
    return terminal.stderr;
  };
  assertMatch(await apply("early", { init: true }), /warning: the operator's version is unknown; .*init and checkout/);

  await record(["ChangeWindowV1"]);
  const refusal = "Cannot apply fleetdeployment/web: fleet-operator is too old for init and checkout";
  for (const fields of [{ init: true }, { volumes: [siteWith({})] }]) {
    for (const dryRun of [false, true]) await assertRejects(() => apply("web", fields, dryRun), Error, refusal);
  }
  assertEquals(await fleet.access.store.get("FleetDeployment", "web"), null);
  assertNotMatch(await apply("web", { init: false }), /operator/);

  await record([ENTRY_SCHEMA_V6]);
  assertNotMatch(await apply("web", { init: true }), /too old/);
});
