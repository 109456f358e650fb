import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import type { FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import {
  ago,
  FLEET_NOW_MS,
  MemoryFleet,
  sampleDeviceStatus,
  sampleReleaseStatus,
} from "../../testing/fleetctl/memory_fleet.ts";
import {
  addDevices,
  addGoodRollout,
  conditionSince,
  heldRollout,
  MINUTE_MS,
  silentFor,
  target,
} from "../../testing/fleetctl/troubled_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { checkedReport } from "../../testing/fleetctl/checked_report.ts";
import { isUnhealthy } from "../deployments/health.ts";
import { deploymentAdvice, deploymentState } from "../deployments/kind.ts";
import { releaseAdvice } from "../releases/kind.ts";
import { DeploymentTally } from "./fleet_view.ts";
import { readFleetView } from "./read_view.ts";

const READY = { targets: 3, ready: 3, failed: 0, pending: 0, observedGeneration: 1 };
const FAILED = { ...READY, ready: 0, failed: 3, unhealthy: 3, conditions: [conditionSince("Degraded", "True", 20)] };

/** @param reason Why each of the deployment's failed devices has failed */
async function reportOn(
  status: FleetDeploymentStatus,
  reason = "ContainerFailed",
  error = "",
  serving: "desired" | "restored" = "desired",
) {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web", {}, status);
  if (error !== "") await fleet.device("d0", ["edge"], sampleDeviceStatus());
  const { view } = await readFleetView(fleet.access);
  const tally = new DeploymentTally();
  for (let index = 0; index < status.failed; index++) {
    const outcome = { kind: "failed", atMs: 1, reason, error, serving, failedContainer: "app" } as const;
    tally.add(`d${index}`, { outcome });
    if (isUnhealthy(undefined, { phase: "failed", reason, serving, receivedAtMs: 1 })) {
      tally.unhealthy.add(`d${index}`, { outcome });
    }
  }
  for (const { metadata } of view.deployments.values()) {
    view.deploymentTallies.set(resourceIdentity(metadata).uid, tally);
  }
  const report = checkedReport(view, FLEET_NOW_MS);
  return { ...report, codes: report.findings.map(({ code, urgent }) => urgent ? `${code}!` : code) };
}

for (const reason of ["DevicesSilent", "DevicesRestarting"] as const) {
  Deno.test(`status names an undo, if there is one, for a change that is everywhere and held for ${reason}`, async () => {
    const fleet = await MemoryFleet.open();
    const rollout = heldRollout(reason);
    await fleet.release("agent", {}, sampleReleaseStatus({ targets: 3, current: 3, rollout }));
    await fleet.deployment("web", {}, { ...READY, rollout });
    const read = async () => checkedReport((await readFleetView(fleet.access)).view, FLEET_NOW_MS).findings;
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
    assertMatch(findings.map(({ what }) => what).join(), /^Version \S+ is held: .*,\S+:\S+ \(workload \w+\) is held: /);
  });
}

Deno.test("status says that an overdue container may be migrating data, and names the undo", async () => {
  const fleet = await MemoryFleet.open();
  const { hold: _, ...record } = heldRollout("CanaryFailed");
  const waitingFor = [{ reason: "FirstHealthCheck", devices: 1 }];
  const rollout = { ...record, phase: "Canaries" as const, waitingFor };
  await fleet.deployment("web", {}, { ...READY, ready: 2, pending: 1, unhealthy: 1, rollout });
  await addGoodRollout(fleet, "FleetDeployment", "web");
  const [finding] = checkedReport((await readFleetView(fleet.access)).view, FLEET_NOW_MS).findings;
  assertStringIncludes(String(finding?.why), "may be migrating data, which an undo would interrupt");
  assertStringIncludes(
    String(finding?.next),
    "if the change is at fault, 'fleetctl deployment undo web' rolls it back",
  );
});

Deno.test("a hold for crashes can wait once its devices have recovered for long enough, and names the retry", async () => {
  const findingAt = async (urgentUntil: string) => {
    const hold = { id: "1", reason: "DevicesRestarting", message: "the cause", urgentUntil };
    const { codes, findings } = await reportOn({ ...READY, rollout: { ...heldRollout("DevicesRestarting"), hold } });
    return [...codes, String(findings[0]?.command)];
  };
  assertEquals(await findingAt(ago(-1)), ["DeploymentDying!", "fleetctl describe deployment web"]);
  assertEquals(await findingAt(ago(0)), ["DeploymentHeld", "fleetctl deployment retry web"]);
});

Deno.test("a held deployment is not urgent unless containers are down on many devices", async () => {
  const rollout = heldRollout("BrakeApplied");
  assertEquals((await reportOn({ ...FAILED, unhealthy: 0, rollout }, "RolledBack", "", "restored")).codes, [
    "DeploymentHeld",
  ]);
  assertEquals((await reportOn({ ...FAILED, rollout })).codes, ["DeploymentFailing!", "DeploymentHeld"]);
});

Deno.test("devices that are down stay urgent while they wait for a fix that has failed on the canary", async () => {
  const counts = { targets: 20, ready: 0, failed: 1, pending: 19, waiting: 19, unhealthy: 20 };
  const status = { ...READY, ...counts, rollout: heldRollout("CanaryFailed"), outageSince: ago(15 * MINUTE_MS) };
  const { codes, findings: [finding] } = await reportOn(status);
  assertEquals(codes, ["DeploymentFailing!", "DeploymentHeld"]);
  assertEquals(finding?.what, "It is unhealthy on 20 of 20 devices");
  assertEquals(finding?.command, "fleetctl deployment devices web --phase unhealthy");
  assertEquals((await reportOn({ ...status, outageSince: ago(14 * MINUTE_MS) })).codes, [
    "DeploymentFailing",
    "DeploymentHeld",
  ]);
  assertEquals((await reportOn({ ...status, observedGeneration: 0 })).codes.at(0), "DeploymentFailing!");
});

Deno.test("status reports devices that have gone back to the previous workload, but not as urgent", async () => {
  assertEquals((await reportOn({ ...FAILED, unhealthy: 0 }, "RolledBack", "", "restored")).codes, [
    "DeploymentRolledBack",
  ]);
});

Deno.test("status calls a device that is back on its previous container rolled back, and not dying", async () => {
  const { hold: _hold, ...unheld } = heldRollout("BrakeApplied");
  const status = { ...FAILED, targets: 1, failed: 1, unhealthy: 0, rollout: unheld };
  const dying = { ...status, rollout: { ...unheld, dying: 1 } };
  const error = "app: rolled back to the previous container: exited with code 1 right after starting";
  const findingOn = async (...given: Parameters<typeof reportOn>) =>
    (await reportOn(...given)).findings.find(({ subject }) => subject === "deployment/web");
  const finding = await findingOn(status, "ContainerFailed", error, "restored");
  assertEquals(finding?.code, "DeploymentRolledBack");
  assertMatch(finding?.what ?? "", /^\S+:\S+ \(workload \w+\) was rolled back on 1 of 1 device$/);
  assertStringIncludes(finding?.next ?? "", "They run the previous workload, and try this one again after an hour");
  assertEquals((await findingOn(dying, "ContainerRestarts", "app: restarted 4 times"))?.code, "DeploymentDying");
  const unhealthy = await findingOn(dying, "ContainerUnhealthy", "app: its health check fails");
  assertEquals(unhealthy?.why[0], "1 device fell silent or began to fail soon after the change");
  const withSilent = { ...status, targets: 2, ready: 1, rollout: { ...unheld, dying: 2 } };
  assertEquals((await findingOn(withSilent, "ContainerFailed", error, "restored"))?.code, "DeploymentDying");
});

Deno.test("status says what ends a hold for absent canaries, before it offers to proceed", async () => {
  const status = { ...READY, ready: 0, pending: 3, waiting: 3, rollout: heldRollout("NoCanaryOnline") };
  const [finding] = (await reportOn(status)).findings;
  assertStringIncludes(finding?.next ?? "", "until a canary is online and not on hold, or someone runs");
});

Deno.test("status names the command that shows what a failed container printed", async () => {
  const { findings } = await reportOn(FAILED, "ContainerFailed", "app: exited with code 1");
  assertEquals(findings[0]?.why.at(-1), "See what it printed: fleetctl logs d0 web/app");
});

Deno.test("status gives the error of a failed pull in full, because the cause and the cure come last", async () => {
  const error = `app: Cannot pull registry.example/shop/app@sha256:${"a".repeat(64)}: ` +
    "/app/node_modules/buffer-equal-constant-time/package.json has the owner 718322462:454177323, which is outside " +
    "Podman's user IDs; waiting does not help, so chown the file";
  for (const status of [FAILED, { ...FAILED, rollout: heldRollout("CanaryFailed") }]) {
    const { findings } = await reportOn(status, "ImageUnavailable", error);
    assertStringIncludes(findings.flatMap(({ why }) => why).join("\n"), error);
  }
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

async function findingsOn(fleet: MemoryFleet) {
  return checkedReport((await readFleetView(fleet.access)).view, FLEET_NOW_MS).findings;
}

Deno.test("findings name the label of silent devices, and a rollout's count only those that fell silent in it", async () => {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "new", 12, target("UpToDate"), { model: "new" });
  await addDevices(fleet, "old", 4, { ...target("UpToDate"), ...silentFor(5) }, { model: "old" });
  await addDevices(fleet, "shipped", 1, { ...target("Pending"), ...silentFor(600) }, { model: "new" });
  const rollout = heldRollout("DevicesSilent");
  await fleet.release("agent", {}, sampleReleaseStatus({ targets: 17, current: 16, rollout }));
  await fleet.deployment("web", {}, { ...READY, rollout });
  const lines = (await findingsOn(fleet)).map(({ code, why }) => [code, why.find((line) => line.includes("model"))]);
  const rest = "have label model=old, against 0 of the 12 that are online";
  assertEquals(lines, [
    ["ReleaseDying", `All 4 ${rest}`],
    ["DeploymentDying", `All 4 ${rest}`],
    ["DevicesSilent", `4 of 5 ${rest}`],
  ]);
});

Deno.test("failed downloads call for a retry of a release and for a look at a deployment's error, before any undo", async () => {
  const fleet = await MemoryFleet.open();
  const { upgrade } = target("RolledBack");
  assert(upgrade !== undefined);
  await addDevices(fleet, "d", 3, { ...target("Failed"), upgrade: { ...upgrade, reason: "FetchConnect" } });
  const rollout = heldRollout("WaveFailed");
  await fleet.release("agent", {}, sampleReleaseStatus({ targets: 3, failed: 3, rollout }));
  await addGoodRollout(fleet, "AgentRelease", "agent");
  assertMatch(
    (await findingsOn(fleet))[0]?.next ?? "",
    /; once .* 'fleetctl release retry agent' tries again; if the change is at fault, .*undo/,
  );
  const { findings } = await reportOn({ ...FAILED, rollout }, "ImageUnavailable");
  assertEquals(findings.map(({ next }) => next.includes("fix the cause that the devices' error names")), [true, true]);
});

for (const reason of ["DevicesSilent", "DevicesRestarting", "BrakeApplied"] as const) {
  Deno.test(`${reason} after a rollout has succeeded blames no change and advises no undo`, async () => {
    const fleet = await MemoryFleet.open();
    const rollout = { ...heldRollout(reason), phase: "Succeeded", dying: 3 } as const;
    await fleet.release("agent", {}, sampleReleaseStatus({ targets: 4, current: 3, rollout }));
    await fleet.deployment("web", {}, { ...FAILED, rollout });
    await fleet.deployment("everywhere", {}, { ...READY, rollout });
    await addGoodRollout(fleet, "AgentRelease", "agent");
    await addGoodRollout(fleet, "FleetDeployment", "web");
    const findings = await findingsOn(fleet);
    assertEquals(findings.map(({ code }) => code), ["DeploymentFailing", "ReleaseHeld", "DeploymentHeld"]);
    const deployments = await fleet.store.list("FleetDeployment");
    assertEquals(deployments.map(deploymentState), ["Ready", "Held"]);
    const advice = [
      ...(await fleet.store.list("AgentRelease")).map((one) => releaseAdvice(one, true)),
      ...deployments.map((one) => deploymentAdvice(one, true)),
    ];
    assertEquals(JSON.stringify([findings, advice]).match(/undo|Version \d|[Ww]orkload [0-9a-f]{12}/g), null);
  });
}

Deno.test("findings and advice name the secret that is being rolled out, whatever the trouble", async () => {
  const valueChange = { type: "secret", name: "db-password", group: "edge" } as const;
  const { hold: _hold, ...open } = heldRollout("BrakeApplied");
  const statuses = [
    { ...FAILED, rollout: open },
    { ...FAILED, rollout: heldRollout("BrakeApplied") },
    { ...READY, rollout: { ...open, dying: 2 } },
  ];
  for (const status of statuses) {
    const fleet = await MemoryFleet.open();
    await fleet.deployment("web", {}, { ...status, valueChange });
    const findings = await findingsOn(fleet);
    assert(findings.length > 0);
    for (const { what, why } of findings) assertStringIncludes([what, ...why].join(), "db-password");
    const [advice] = (await fleet.store.list("FleetDeployment")).flatMap((one) => deploymentAdvice(one));
    assertStringIncludes(advice?.problem ?? "", "db-password");
  }
});

Deno.test("failures that hold no rollout do not count as the fault of the change that is under way", async () => {
  const { hold: _hold, ...rollout } = heldRollout("BrakeApplied");
  const valueChange = { type: "secret", name: "key", group: "edge" } as const;
  const { codes, findings } = await reportOn({ ...FAILED, rollout, valueChange }, "ContainerUnhealthy");
  assertEquals(codes, ["DeploymentFailing!"]);
  assertStringIncludes(findings[0]?.next ?? "", "; if the change is at fault, 'fleetctl secret undo key --group edge'");
});

Deno.test("proceed is offered only if devices wait, or if the hold keeps the change from counting as a success", async () => {
  const offers = async (reason: "BrakeApplied" | "DevicesSilent", counts: object) => {
    const fleet = await MemoryFleet.open();
    await fleet.release("agent", {}, sampleReleaseStatus({ ...counts, rollout: heldRollout(reason) }));
    const outputs = [await runLine(fleet, "status"), await runLine(fleet, "release status agent")];
    return outputs.map(({ out }) => /release\s+proceed/.test(out));
  };
  assertEquals(await offers("BrakeApplied", { targets: 4, rolledBack: 3 }), [true, true]);
  assertEquals(await offers("BrakeApplied", { targets: 3, rolledBack: 3 }), [false, false]);
  assertEquals(await offers("DevicesSilent", { targets: 3, current: 3 }), [true, true]);
});

Deno.test("advice offers a retry once, however many problems it would help with", async () => {
  for (const held of [{}, { rollout: heldRollout("CanaryFailed") }, { rollout: heldRollout("BrakeApplied") }]) {
    const fleet = await MemoryFleet.open();
    await fleet.release("agent", {}, sampleReleaseStatus({ targets: 9, failed: 1, rolledBack: 1, ...held }));
    assertEquals((await runLine(fleet, "release status agent")).out.match(/release retry/g)?.length, 1);
  }
});

Deno.test("a secret that was deleted during its rollout must be set again, because an undo would be refused", async () => {
  const { findings } = await reportOn({
    ...FAILED,
    rollout: heldRollout("DevicesRestarting"),
    valueChange: { type: "secret", name: "key", group: "edge" },
    secretProblems: [{ reason: "NotSet", secret: "key", devices: 3 }],
  });
  assertEquals(String(findings[0]?.command), "fleetctl secret set key --group edge");
});

Deno.test("a deployment's advice offers proceed only if devices wait", async () => {
  for (const waiting of [0, 1]) {
    const fleet = await MemoryFleet.open();
    const counts = { ...FAILED, targets: 3 + waiting, pending: waiting, waiting };
    await fleet.deployment("web", {}, { ...counts, rollout: heldRollout("BrakeApplied") });
    assertEquals((await runLine(fleet, "deployment status web")).out.includes("proceed"), waiting > 0);
  }
});
