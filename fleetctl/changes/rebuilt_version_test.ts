import { assertEquals, assertThrows } from "@std/assert";
import type { AgentRelease, AgentReleaseStatus } from "../../contracts/agent_release.ts";
import type { Device, DeviceStatus } from "../../contracts/device_resource.ts";
import { FleetError } from "../../contracts/errors.ts";
import { API_VERSION } from "../../contracts/resource.ts";
import { sampleDeviceStatus, sampleReleaseStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { ARTIFACT, digest, release } from "../../testing/samples/operator_samples.ts";
import type { ReleaseInput } from "../manifest/decode_manifest.ts";
import { newBinaries, refuseRebuiltVersions } from "./rebuilt_version.ts";

const REBUILT = { ...ARTIFACT, sha256: digest("b") };

function input(changes: Partial<AgentRelease["spec"]> = {}, name = "r"): ReleaseInput {
  return { kind: "AgentRelease", name, spec: { ...release({ name }).spec, ...changes } };
}

function stored(status?: Partial<AgentReleaseStatus>): AgentRelease {
  return { ...release({ name: "r" }), ...(status === undefined ? {} : { status: sampleReleaseStatus(status) }) };
}

function device(changes: Partial<DeviceStatus>): Device {
  const { metadata } = release({ name: "d1" });
  const status = sampleDeviceStatus({ agentVersion: "1.1.0", binarySha256: ARTIFACT.sha256, ...changes });
  return { apiVersion: API_VERSION, kind: "Device", metadata, spec: { groups: [] }, status };
}

/** The error message, if the releases are rejected. */
function refused(wanted: ReleaseInput[], releases: AgentRelease[], devices: Device[] = []): string {
  const inputs = newBinaries(wanted, releases);
  try {
    refuseRebuiltVersions(inputs, releases, devices);
    return "";
  } catch (error) {
    assertEquals((error as FleetError).code, "E_CONFLICT");
    return (error as FleetError).message;
  }
}

Deno.test("a released version cannot get another SHA-256, under any release name", () => {
  const message = "release r has 1.1.0 with another SHA-256 for x86_64, script: raise the version (1.1.0+build.2 is " +
    "enough); or, if no device has that binary, delete that release first";
  assertEquals(refused([input({ artifacts: [REBUILT] })], [stored()]), `Cannot apply agentrelease/r: ${message}`);
  assertEquals(refused([input({ artifacts: [REBUILT] }, "s")], [stored()]), `Cannot apply agentrelease/s: ${message}`);
  assertEquals(refused([input(), input({ artifacts: [REBUILT] }, "s")], []), `Cannot apply agentrelease/s: ${message}`);
});

Deno.test("a running version cannot get another SHA-256, even if its release is deleted", () => {
  const message =
    "Cannot apply agentrelease/r: d1 runs 1.1.0 with another SHA-256: raise the version (1.1.0+build.2 is " +
    "enough)";
  assertEquals(refused([input({ artifacts: [REBUILT] })], [], [device({})]), message);
  assertEquals(refused([input()], [], [device({})]), "");
  // Another version, or another build type.
  assertEquals(refused([input({ artifacts: [REBUILT] })], [], [device({ agentVersion: "1.2.0" })]), "");
  assertEquals(refused([input({ artifacts: [REBUILT] })], [], [device({ form: "compiled" })]), "");
});

Deno.test("a higher version, another architecture and a renewed URL are taken", () => {
  const aarch64 = { ...REBUILT, arch: "aarch64" } as const;
  const renewed = { ...ARTIFACT, url: `${ARTIFACT.url}?signature=tuesday` };
  assertEquals(refused([input({ version: "1.1.0+build.2", artifacts: [REBUILT] })], [stored()], [device({})]), "");
  assertEquals(refused([input({ artifacts: [ARTIFACT, aarch64] })], [stored()]), "");
  assertEquals(refused([input({ artifacts: [renewed] })], [stored()]), "");
});

Deno.test("a wrong SHA-256 can be corrected once it has failed on every target", () => {
  const corrected = [input({ artifacts: [REBUILT] })];
  assertEquals(refused(corrected, [stored({ targets: 3, failed: 2, ineligible: 1 })]), "");
  for (const status of [{ targets: 3, failed: 2 }, { targets: 3, failed: 2, current: 1 }, {}]) {
    assertThrows(() => refuseRebuiltVersions(corrected, [stored(status)], []), FleetError, "raise the version");
  }
});

Deno.test("a wrong SHA-256 can be corrected once it has failed on every canary", () => {
  const corrected = [input({ artifacts: [REBUILT] })];
  const hold = { id: "1", reason: "CanaryFailed", message: "why" };
  const startedAt = "2026-06-01T00:00:00.000Z";
  const rollout = {
    identity: digest("c"),
    rule: "CanariesFirst",
    startedAt,
    canaries: 2,
    canariesPassed: 0,
    hold,
  } as const;
  assertEquals(refused(corrected, [stored({ targets: 9, failed: 2, rollout })]), "");
  for (const counts of [{ failed: 1, upgrading: 1 }, { failed: 1, rolledBack: 1 }, { failed: 2, current: 1 }]) {
    const held = stored({ targets: 9, rollout, ...counts });
    assertThrows(() => refuseRebuiltVersions(corrected, [held], []), FleetError, "raise the version");
  }
});
