import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import type { FleetDeploymentSpec } from "../../../contracts/deployments/fleet_deployment.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { type FleetctlOnNats, fleetctlTest } from "../../../testing/fleetctl/fleetctl_on_nats.ts";
import type { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import type { WorkloadScript } from "../../../testing/scripted/scripted_workloads.ts";
import { withOperator } from "./with_operator.ts";

const RUNS_ON_D1 = /\nd1 +web\/app .* running/;

/** Applies the deployment `web` with this tag of its image, and waits. */
function applyWeb(world: FleetctlOnNats, tag: number, timeout = "1m", changes: Partial<FleetDeploymentSpec> = {}) {
  const podmanV0 = { containers: [{ name: "app", image: `registry.example/app:${tag}` }] };
  const { spec } = deployment({ name: "web", soakSeconds: 0, podmanV0, ...changes });
  const stdin = JSON.stringify({ apiVersion: API_VERSION, kind: "FleetDeployment", metadata: { name: "web" }, spec });
  return world.command(["apply", "-f", "-", "--wait", "--timeout", timeout], { stdin });
}

async function join(fleet: InProcessFleet, id: string, script: WorkloadScript = {}): Promise<void> {
  fleet.device(id);
  fleet.workloads(id, { containers: [{ name: "app", state: "running" }], ...script });
  await fleet.groups(id, ["edge"]);
}

fleetctlTest("apply --wait waits for a first device that joins later", async (world) => {
  await withOperator(world, async (fleet) => {
    const applying = applyWeb(world, 1);
    await fleet.untilDeployment("web", { targets: 0 });
    await join(fleet, "d1");
    const { code, out } = await applying;
    assertEquals(code, EXIT.ok);
    assertMatch(out, RUNS_ON_D1);
  });
});

fleetctlTest("apply --wait waits for a device that has its groups but has never reported", async (world) => {
  await withOperator(world, async (fleet) => {
    await fleet.store.create("Device", { name: "d1", labels: {}, spec: { groups: ["edge"] } });
    const applying = applyWeb(world, 1);
    await fleet.untilDeployment("web", { targets: 1, ready: 0 });
    await join(fleet, "d1");
    const { code, out } = await applying;
    assertEquals(code, EXIT.ok);
    assertMatch(out, RUNS_ON_D1);
  });
});

fleetctlTest("apply --wait fails with its canary, also when repeated, and passes after a fix", async (world) => {
  await withOperator(world, async (fleet) => {
    await join(fleet, "d1", { outcome: (_, generation) => generation === 2 ? "failed" : "ready" });
    await fleet.groups("d1", ["edge"], { canary: "true" });
    assertEquals((await applyWeb(world, 1)).code, EXIT.ok);
    for (const action of ["configured", "unchanged"]) {
      const { code, out } = await applyWeb(world, 2);
      assertEquals(code, EXIT.blocked);
      assertStringIncludes(out, `fleetdeployment/web ${action}\n`);
      assertMatch(out, /\nfleetdeployment\/web failed on d1: app: no image for web\n$/);
    }
    const { code, out } = await applyWeb(world, 3);
    assertEquals(code, EXIT.ok);
    assertMatch(out, RUNS_ON_D1);
  });
});

fleetctlTest("apply --wait names the closed window for which a change waits", async (world) => {
  await withOperator(world, async (fleet) => {
    await join(fleet, "d1");
    assertEquals((await applyWeb(world, 1)).code, EXIT.ok);
    const hour = String((new Date().getUTCHours() + 12) % 24).padStart(2, "0");
    const window = { start: `${hour}:00`, end: `${hour}:30`, timeZone: "UTC" };
    await applyWeb(world, 2, "0", { window });
    await fleet.until("FleetDeployment", "web", ({ status }) => status?.window?.waiting === 1);
    const { code, err } = await applyWeb(world, 2, "0", { window });
    assertEquals(code, EXIT.unfinished);
    assertMatch(err, /timed out waiting for fleetdeployment\/web: .*window/);
  });
});

fleetctlTest("apply --wait times out if no operator runs", async (world) => {
  const { code, err } = await applyWeb(world, 1, "0");
  assertEquals(code, EXIT.unfinished);
  assertStringIncludes(err, "timed out waiting for fleetdeployment/web: the operator has not processed this spec yet");
});
