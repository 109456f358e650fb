/**
 * Image pulls of the sandboxed agent and its rootless Podman, from a real registry behind a link that breaks.
 *
 * @module
 */
import { assertEquals, assertLess, assertStringIncludes } from "@std/assert";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { noiseLayer, RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { appLayer, askPodman, trustRegistry } from "../lab_podman.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const MIB = 1_024 * 1_024;
const WAIT_MS = 180_000;

async function deploy({ fleet }: LabFleet, generation: number, image: string): Promise<void> {
  const app = containerOf("app", { image, command: ["/bin/sleep", "3600"], stopTimeoutSeconds: 0 });
  await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([entryDocument(1, [app], generation)]);
}

function untilStatus({ fleet }: LabFleet, status: string) {
  return untilReported(fleet.bus, [`web-1 ${status}`], DEVICE_ID, WAIT_MS);
}

export const RESUMED_PULLS: Scenario = {
  name: "workloads-resumed-pull",
  title: "a pull resumes after cuts, an outage, a restart and a power cut, and is left to Podman under a strict policy",
  options: WORKLOAD_OPTIONS,
  tools: ["docker-registry"],
  async run(lab, note) {
    const { device, fleet, kind } = lab;
    await using registry = await RealRegistry.start(`${fleet.directory}/registry`, kind.hostAddress);
    await trustRegistry(device, registry);
    const base = await appLayer(device, "base");
    const noise = (mib: number) => noiseLayer(fleet.directory, mib * MIB);
    const first = await registry.push("app:1", [base], { format: "docker" });
    // More layers than Podman asks for at once.
    const layers = [base];
    for (const mib of [12, 1, 1, 1, 1, 1, 1, 1, 1]) layers.push(await noise(mib));
    const second = await registry.push("app:2", layers, { isIndexed: true });
    const third = await registry.push("app:3", [base, await noise(2)]);
    await deploy(lab, 1, first.reference);
    await untilStatus(lab, "1 ready");

    const missingBytes = second.layerBytes.slice(1).reduce((sum, bytes) => sum + bytes);
    const byDigest = second.reference.replace(/:2$/, `@${second.digest}`);
    const untilOutage = () => waitUntil("the outage", () => registry.isDown, WAIT_MS);
    registry.cutEvery(2 * MIB, 5 * MIB);
    await deploy(lab, 2, byDigest);
    const [failed] = await untilStatus(lab, "2 failed ImageUnavailable");
    assertEquals(failed?.containers[0]?.pull?.totalBytes, missingBytes);
    registry.endOutage(10 * MIB);
    await untilOutage();
    await device.sh("systemctl restart fleet-agent");
    registry.endOutage(15 * MIB);
    await untilOutage();
    await device.cut();
    await device.boot();
    registry.endOutage();
    await untilStatus(lab, "2 ready");
    note("pull_bytes_percent", Math.round(100 * registry.link.sentBytes / missingBytes));
    // The power cut may cost two MiB, and each cut of the link a TLS record and a handshake.
    assertLess(registry.link.sentBytes, missingBytes + 3 * MIB);
    const { ImageDigest } = JSON.parse(await askPodman(device, "GET /libpod/containers/web-1.app/json"));
    const { Digest, RepoDigests } = JSON.parse(await askPodman(device, `GET /libpod/images/${byDigest}/json`));
    assertEquals([Digest, ImageDigest ?? Digest, RepoDigests.includes(byDigest)], [second.digest, second.digest, true]);
    assertEquals(JSON.parse(await askPodman(device, "GET /libpod/images/json?all=true")).length, 2);
    assertEquals(await device.sh("ls /var/lib/harmony-fleet/agent/downloads"), "");

    const docker = { [registry.host]: [{ type: "insecureAcceptAnything" }] };
    const policy = { default: [{ type: "reject" }], transports: { docker } };
    await device.write("/etc/containers/policy.json", JSON.stringify(policy));
    registry.cutEvery(MIB, MIB);
    await deploy(lab, 3, third.reference);
    await untilStatus(lab, "3 failed ImageUnavailable");
    assertStringIncludes(await device.sh("journalctl -u fleet-agent --no-pager"), "leaving a pull to Podman");
    registry.cutEvery(8 * MIB);
    await deploy(lab, 4, third.reference);
    await untilStatus(lab, "4 ready");
  },
};
