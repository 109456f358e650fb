import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS, deploymentStatusKey, desiredEntryKey, generationKey } from "../../../contracts/buckets.ts";
import type { DeploymentStatus, FleetDeploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import type { Labels } from "../../../fleet/resources/kind.ts";
import { readFleetView } from "../../../fleet/status/read_view.ts";
import { assertGolden } from "../../../testing/assert/golden.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleHeartbeat } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import type { OutputFormat } from "../../render/output.ts";
import { deploymentDevicesCommand } from "./deployment.ts";
import { describeCommand } from "../resources/describe.ts";
import { getCommand } from "../resources/get.ts";
import { watchCommand } from "../resources/watch.ts";

const ERROR = "app: Cannot pull registry.example/shop/app:1.4: the registry does not know the image";

function status(changes: Partial<FleetDeploymentStatus> = {}): FleetDeploymentStatus {
  return {
    targets: 3,
    ready: 1,
    failed: 1,
    pending: 1,
    lastError: `device-2: ${ERROR}`,
    lastFailure: { device: "device-2" },
    conditions: [{
      type: "Ready",
      status: "False",
      reason: "NotAllReady",
      message: "1 of 3 targets are ready",
      lastTransitionTime: ago(600_000),
      observedGeneration: 1,
    }],
    observedGeneration: 1,
    ...changes,
  };
}

/** One deployment on three devices, one in each count, and on one that the store does not know. */
async function sampleFleet(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web", {
    targetSelector: { matchLabels: { site: "lab" } },
    podmanV0: {
      containers: [
        {
          name: "app",
          image: "registry.example/shop/app:1.4",
          ports: [{ containerPort: 8080, hostPort: 80 }, { containerPort: 53, hostPort: 53, protocol: "udp" }],
        },
        { name: "metrics", image: "localhost/metrics:1", restartPolicy: "on-failure" },
      ],
    },
  }, status());
  const uid = await fleet.uidOf("web");
  for (const [index, id] of ["device-1", "device-2", "device-3"].entries()) {
    await fleet.device(id, ["edge"], sampleDeviceStatus({ liveness: index === 2 ? "Stale" : "Online" }), {
      site: "lab",
    });
    await tell(fleet, id, uid, 1);
  }
  await fleet.report(BUCKETS.deviceHeartbeat, "device-1", sampleHeartbeat("device-1"), 12_000);
  await say(fleet, "device-1", uid, {});
  await say(fleet, "device-2", uid, {
    phase: "failed",
    reason: "ImageUnavailable",
    error: ERROR,
    containers: [{ name: "app", state: "failed", reason: "ImageUnavailable" }, { name: "metrics", state: "running" }],
    since: ago(300_000),
  });
  return fleet;
}

async function tell(fleet: MemoryFleet, id: string, uid: string, generation: number): Promise<void> {
  const { podmanV0 } = (await fleet.access.store.get("FleetDeployment", "web"))?.spec ?? {};
  const entry = { schema: 1, deploymentId: uid, name: "web", generation, podmanV0 };
  await fleet.reportAt(BUCKETS.desiredState, desiredEntryKey(id, uid), entry, 3_600_000);
  const counted = { schema: 1, generation: 1, entries: 1, updatedAt: ago(3_600_000) };
  await fleet.reportAt(BUCKETS.desiredState, generationKey(id), counted, 3_600_000);
}

async function say(
  fleet: MemoryFleet,
  id: string,
  uid: string,
  changes: Partial<DeploymentStatus>,
  ageMs = 300_000,
): Promise<void> {
  const document: DeploymentStatus = {
    schema: 1,
    deviceId: id,
    deploymentId: uid,
    name: "web",
    generation: 1,
    phase: "ready",
    containers: [{ name: "app", state: "running" }, { name: "metrics", state: "running" }],
    since: ago(3_500_000),
    updatedAt: ago(3_500_000),
    ...changes,
  };
  await fleet.reportAt(BUCKETS.deploymentStatus, deploymentStatusKey(id, uid), document, ageMs);
}

async function devices(
  fleet: MemoryFleet,
  options: { phase?: string; output?: OutputFormat; selector?: Labels; name?: string } = {},
) {
  const terminal = new MemoryTerminal();
  const { phase = "targets", output = "table", selector = {}, name = "web" } = options;
  const invocation = { name, phase, output, selector } as const;
  const code = await deploymentDevicesCommand(invocation, { fleet: fleet.access, terminal });
  return { code, out: terminal.stdout, err: terminal.stderr };
}

Deno.test("deployments are listed, described and watched", async () => {
  const fleet = await sampleFleet();
  const [listed, described] = [new MemoryTerminal(), new MemoryTerminal()];
  const query = { kind: "FleetDeployment", names: [], selector: {}, output: "table" } as const;
  await getCommand({ ...query }, { fleet: fleet.access, terminal: listed });
  await assertGolden("fleetctl/get_deployments.txt", listed.stdout);
  const one = { kind: "FleetDeployment", names: ["web"], output: "table" } as const;
  await describeCommand(one, { fleet: fleet.access, terminal: described });
  await assertGolden("fleetctl/describe_deployment.txt", described.stdout);

  const [terminal, stop] = [new MemoryTerminal(), new AbortController()];
  const watching = watchCommand({ ...query }, { fleet: fleet.access, terminal }, stop.signal);
  await terminal.shows("Degraded");
  const stored = await fleet.store.get("FleetDeployment", "web");
  const next = status({ ready: 3, failed: 0, pending: 0 });
  await fleet.store.replaceStatus("FleetDeployment", "web", next, stored?.metadata.resourceVersion ?? "");
  await terminal.shows("3/3");
  await fleet.store.delete("FleetDeployment", "web");
  await terminal.shows("deleted");
  stop.abort();
  assertEquals(await watching, 0);
});

Deno.test("deployment devices lists the online devices that are unhealthy, whichever workload they have", async () => {
  const fleet = await sampleFleet();
  const uid = await fleet.uidOf("web");
  await tell(fleet, "device-1", uid, 2);
  await say(fleet, "device-1", uid, { phase: "failed", reason: "ContainerUnhealthy" });
  await say(fleet, "device-2", uid, { phase: "failed", reason: "ImageUnavailable", healthy: true });
  await say(fleet, "device-3", uid, { phase: "failed", reason: "ContainerUnhealthy" });
  assertEquals((await devices(fleet, { phase: "unhealthy", output: "name" })).out, "device/device-1\n");
});

Deno.test("deployment devices lists the devices in a phase, with their reports", async () => {
  const fleet = await sampleFleet();
  const all = await devices(fleet);
  await assertGolden("fleetctl/deployment_devices.txt", all.out);
  assertEquals((await devices(fleet, { phase: "failed", output: "name" })).out, "device/device-2\n");
  assertEquals((await devices(fleet, { phase: "pending", output: "name" })).out, "device/device-3\n");
  assertEquals(
    (await devices(fleet, { phase: "ready", selector: { site: "hall" } })).err,
    [
      "fleetctl: web has no matching devices in phase ready\n",
    ].join(),
  );
  const json = JSON.parse((await devices(fleet, { phase: "failed", output: "json" })).out);
  assertEquals([json.deployment, json.generation, json.items.length], ["web", 1, 1]);
  const [{ device, state, told, status: said }] = json.items;
  assertEquals([device, state, told, said.reason], ["device-2", "failed", 1, "ImageUnavailable"]);
  const missing = await devices(fleet, { name: "wbe" });
  assertEquals([missing.code, missing.err], [3, 'fleetctl: deployment "wbe" not found; did you mean web?\n']);
});

Deno.test("a target on another generation is pending, and a deleted device is still listed", async () => {
  const fleet = await sampleFleet();
  const uid = await fleet.uidOf("web");
  await tell(fleet, "device-1", uid, 2);
  await tell(fleet, "gone", uid, 1);
  await say(fleet, "elsewhere", uid, {});
  const { out } = await devices(fleet, { phase: "pending", output: "name" });
  assertEquals(out, "device/device-1\ndevice/device-3\ndevice/gone\n");
  fleet.lose(BUCKETS.deploymentStatus);
  const lost = await devices(fleet);
  assertEquals([lost.code, lost.out], [1, ""]);
  assert(lost.err.startsWith("fleetctl: cannot list the deployment's devices: "), lost.err);
});

Deno.test("describe device shows its deployments, and what to do about one that failed", async () => {
  const fleet = await sampleFleet();
  const terminal = new MemoryTerminal();
  const one = { kind: "Device", names: ["device-2"], output: "table" } as const;
  await describeCommand(one, { fleet: fleet.access, terminal });
  const text = terminal.stdout;
  assertEquals(text.slice(text.indexOf("Deployments:")).split("\n").slice(0, 4), [
    "Deployments:",
    "  NAME  DESIRED       PHASE   REASON            SINCE   OK  ERROR",
    `  web   generation 1  failed  ImageUnavailable  5m     1/2  ${ERROR}`,
    "",
  ]);
  assert(
    text.includes(`DeploymentFailed: The device cannot run web (app) and keeps retrying: ${ERROR}`),
    text,
  );
});

Deno.test("status gives the devices' reasons for a failing deployment", async () => {
  const fleet = await sampleFleet();
  const version = (await fleet.store.get("FleetDeployment", "web"))?.metadata.resourceVersion ?? "";
  await fleet.store.replaceStatus("FleetDeployment", "web", status({ unhealthy: 1 }), version);
  const { findings: [finding] } = JSON.parse((await runLine(fleet, "status -o json")).out);
  const why = [
    `ImageUnavailable on device-2: ${ERROR}`,
    "Their previous containers are failing too, or they have none",
  ];
  assertEquals([finding.subject, finding.why], ["deployment/web", why]);
});

Deno.test("status does not read a deployment's reports if it waits only for offline devices", async () => {
  const tallied = async (online: string[]) => {
    const fleet = await MemoryFleet.open();
    await fleet.deployment("web", {}, status({ failed: 0, pending: 1 + online.length, conditions: [] }));
    const uid = await fleet.uidOf("web");
    for (const id of ["off", ...online]) {
      await fleet.device(id, ["edge"], sampleDeviceStatus({ liveness: id === "off" ? "Stale" : "Online" }));
      await tell(fleet, id, uid, 1);
    }
    return (await readFleetView(fleet.access)).view.deploymentTallies.has(uid);
  };
  assertEquals([await tallied([]), await tallied(["on"])], [false, true]);
});

Deno.test("a pull shows how much has arrived, and is stuck only when it has reported nothing for an hour", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web", {}, status({ failed: 0, pending: 2, conditions: [] }));
  const uid = await fleet.uidOf("web");
  const containers = [
    { name: "app", state: "pulling" as const, pull: { receivedBytes: 12 << 20, totalBytes: 100 << 20 } },
    { name: "metrics", state: "pulling" as const },
  ];
  for (const [id, ageMs] of [["moving", 3_599_000], ["silent", 3_600_000]] as const) {
    await fleet.device(id, ["edge"], sampleDeviceStatus({ livenessSince: ago(7_200_000) }));
    await tell(fleet, id, uid, 1);
    await say(fleet, id, uid, { phase: "progressing", reason: "Pulling", containers }, ageMs);
  }
  assertStringIncludes((await runLine(fleet, "describe device moving")).out, "Pulling (12.0 MiB of 100.0 MiB)");
  assertStringIncludes((await runLine(fleet, "status")).out, "Still not ready on 1 online device: silent");
});

Deno.test("deployment devices lists a device that waits for its first workload as pending", async () => {
  const fleet = await sampleFleet();
  await fleet.device("new", ["edge"], sampleDeviceStatus(), { site: "lab" });
  const { metadata, status } = await fleet.access.store.get("FleetDeployment", "web") ?? {};
  assert(metadata && status);
  await fleet.access.store.replaceStatus("FleetDeployment", "web", { ...status, waiting: 1 }, metadata.resourceVersion);
  assertEquals((await devices(fleet, { phase: "pending", output: "name" })).out, "device/device-3\ndevice/new\n");
});
