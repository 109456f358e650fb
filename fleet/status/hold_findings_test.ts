import { assertEquals, assertMatch } from "@std/assert";
import type { FleetDeploymentStatus } from "../../contracts/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { FLEET_NOW_MS, MemoryFleet, sampleReleaseStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { addGoodRollout, conditionSince, heldRollout } from "../../testing/fleetctl/troubled_fleet.ts";
import { DeploymentTally } from "./fleet_view.ts";
import { readFleetView } from "./read_view.ts";
import { statusReport } from "./report.ts";

const READY = { targets: 3, ready: 3, failed: 0, pending: 0, observedGeneration: 1 };
const FAILED = { ...READY, ready: 0, failed: 3, conditions: [conditionSince("Degraded", "True", 20)] };

/** @param reason Why each of the deployment's failed devices has failed */
async function reportOn(status: FleetDeploymentStatus, reason = "ContainerFailed", error = "") {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web", {}, status);
  const { view } = await readFleetView(fleet.access);
  const tally = new DeploymentTally();
  for (let index = 0; index < status.failed; index++) {
    tally.add(`d${index}`, { outcome: { kind: "failed", atMs: 1, reason, error } });
  }
  for (const { metadata } of view.deployments.values()) {
    view.deploymentTallies.set(resourceIdentity(metadata).uid, tally);
  }
  const report = statusReport(view, FLEET_NOW_MS);
  return { ...report, codes: report.findings.map(({ code, urgent }) => urgent ? `${code}!` : code) };
}

for (const reason of ["DevicesSilent", "DevicesRestarting"] as const) {
  Deno.test(`status names an undo, if there is one, for a change that is everywhere and held for ${reason}`, async () => {
    const fleet = await MemoryFleet.open();
    const rollout = heldRollout(reason);
    await fleet.release("agent", {}, sampleReleaseStatus({ targets: 3, current: 3, rollout }));
    await fleet.deployment("web", {}, { ...READY, rollout });
    const read = async () => statusReport((await readFleetView(fleet.access)).view, FLEET_NOW_MS).findings;
    assertEquals((await read()).map(({ command }) => String(command)), [
      "fleetctl describe release agent",
      "fleetctl describe deployment web",
    ]);
    await addGoodRollout(fleet, "AgentRelease", "agent");
    await addGoodRollout(fleet, "FleetDeployment", "web");
    const findings = await read();
    assertEquals(findings.map(({ code, command, urgent }) => [code, urgent, String(command)]), [
      ["ReleaseDying", true, "fleetctl release undo agent"],
      ["DeploymentDying", true, "fleetctl deployment undo web"],
    ]);
    assertMatch(findings.map(({ what }) => what).join(), /^Version \S+ is held: .*,Workload \w+ is held: /);
  });
}

Deno.test("a held deployment is not urgent unless containers are down on many devices", async () => {
  const rollout = heldRollout("BrakeApplied");
  assertEquals((await reportOn({ ...FAILED, rollout }, "RolledBack")).codes, ["DeploymentHeld"]);
  assertEquals((await reportOn({ ...FAILED, rollout })).codes, ["DeploymentFailing!", "DeploymentHeld"]);
});

Deno.test("status reports devices that have gone back to the previous workload, but not as urgent", async () => {
  assertEquals((await reportOn(FAILED, "RolledBack")).codes, ["DeploymentRolledBack"]);
});

Deno.test("status names the command that shows what a failed container printed", async () => {
  const { findings } = await reportOn(FAILED, "ContainerFailed", "app: exited with code 1");
  assertEquals(findings[0]?.why.at(-1), "See what it printed: fleetctl logs d0 web/app");
});

Deno.test("a deployment is under way while devices wait for it", async () => {
  const { underWay } = await reportOn({ ...READY, ready: 1, pending: 2 });
  assertEquals(underWay.map(({ subject, succeeded, targets }) => [subject, succeeded, targets]), [[
    "deployment/web",
    1,
    3,
  ]]);
  assertEquals((await reportOn(READY)).underWay, []);
});
