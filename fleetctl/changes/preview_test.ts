import { assertEquals, assertThrows } from "@std/assert";
import type { AgentRelease, AgentReleaseStatus } from "../../contracts/releases/agent_release.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { sampleDeviceStatus, sampleReleaseStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { ARTIFACT, digest, release } from "../../testing/samples/operator_samples.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { renderProblems } from "../commands/resources/apply.ts";
import type { ReleaseInput } from "../manifest/decode_manifest.ts";
import { FLEETCTL_PROBLEMS_MAX } from "../manifest/read_manifest.ts";
import { plainPaint } from "../render/terminal.ts";
import type { FleetImpact } from "./impact.ts";
import { FIELD_CHANGE_MAX_CHARS, newBinaries, refuseRebuiltVersions, renderPreview } from "./preview.ts";
import { previewRun } from "./task_preview.ts";

const NO_IMPACT: FleetImpact = {
  groupsFrom: "Device.spec.groups",
  releases: [],
  deployments: [],
  devices: [],
  rollouts: [],
  newAttempts: 0,
  workloadsChanged: 0,
};

Deno.test("renderPreview() shows a changed field whole up to its limit", () => {
  const line = (chars: number) => {
    const to = "x".repeat(chars - '+ spec.a: ""'.length);
    const result = {
      kind: "Device",
      name: "d",
      action: "configured",
      changes: [{ path: "spec.a", to }],
      warnings: [],
    } as const;
    return renderPreview([result], NO_IMPACT, plainPaint).split("\n")[1]?.slice(2) ?? "";
  };
  for (const chars of [FIELD_CHANGE_MAX_CHARS - 1, FIELD_CHANGE_MAX_CHARS]) {
    assertEquals(line(chars).endsWith('x"'), true);
  }
  assertEquals([line(FIELD_CHANGE_MAX_CHARS + 1).length, line(FIELD_CHANGE_MAX_CHARS + 1).at(-1)], [
    FIELD_CHANGE_MAX_CHARS,
    "…",
  ]);
});

Deno.test("renderPreview() shows gained, lost, tied and unaffected devices", () => {
  const release = { release: "r", targets: 1, wouldUpgrade: 0, others: { Paused: 1 }, gained: 1, lost: 2, tied: 3 };
  const result = { kind: "AgentRelease", name: "r", action: "unchanged", changes: [], warnings: [] } as const;
  assertEquals(
    renderPreview([result], { ...NO_IMPACT, releases: [{ ...release, canaries: 0, canariesOnline: 0 }] }, plainPaint),
    [
      "agentrelease/r unchanged (dry run)",
      "  targets 1 device: 0 would upgrade; would not: 1 Paused",
      "  1 device would move to this release",
      "  2 devices would leave this release",
      "  3 devices would also match a release of the same priority, and install neither",
      "nothing was changed; applying this would start no upgrades and change no containers",
      "",
    ].join("\n"),
  );
});

Deno.test("renderPreview() counts reboots apart from system upgrades", () => {
  const upgrade = { ...previewRun(runSpec(), []), task: "patch", targets: 1, devices: ["a"] };
  const reboot = { ...upgrade, task: "restart", reboot: true, targets: 2, devices: ["b", "c"] } as const;
  assertEquals(
    renderPreview([], NO_IMPACT, plainPaint, [upgrade, reboot]),
    "nothing was changed; applying this would upgrade the operating system on 1 device and start a reboot on 2 devices\n",
  );
});

Deno.test("renderProblems() escapes control characters", () => {
  const problem = {
    file: "f\u001b[2J",
    line: 3,
    document: 1,
    subject: "Device/d",
    path: "a",
    message: "a: is\nwrong",
    hint: "try b",
  };
  assertEquals(renderProblems([problem]), "f\\u001b[2J:3: document 1 (Device/d): a: is\\nwrong; try b\n");
  assertEquals(
    renderProblems([{ file: "f", path: "", message: "file: has no documents" }]),
    "f: file: has no documents\n",
  );
});

Deno.test("renderProblems() lists problems up to the limit, and counts the rest", () => {
  for (const extra of [-1, 0, 1]) {
    const problems = Array.from(
      { length: FLEETCTL_PROBLEMS_MAX + extra },
      () => ({ file: "f", path: "", message: "m" }),
    );
    const listed = "f: m\n".repeat(FLEETCTL_PROBLEMS_MAX + Math.min(extra, 0));
    assertEquals(renderProblems(problems), listed + (extra > 0 ? "and 1 more\n" : ""));
  }
});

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

Deno.test("a higher version, another architecture and a renewed URL are accepted", () => {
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
