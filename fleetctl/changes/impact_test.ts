import { assertEquals, assertStringIncludes, assertThrows } from "@std/assert";
import { type AgentRelease, releaseIdentity } from "../../contracts/releases/agent_release.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { ARTIFACT, deployment, release } from "../../testing/samples/operator_samples.ts";
import type { InputOf, ManifestInput, ReleaseInput } from "../manifest/decode_manifest.ts";
import type { FleetState } from "./plan.ts";
import { impactText, previewApply, renderPreview, whyNothingStarts } from "./preview.ts";

function device(name: string, groups: string[], status: Partial<DeviceStatus> | null = {}): Device {
  return {
    apiVersion: API_VERSION,
    kind: "Device",
    metadata: {
      name,
      labels: { "device-id": name },
      uid: "3f1d7a52-1f0e-4c77-9f5e-6d6a4f0c9b11",
      resourceVersion: "1",
      generation: 1,
      creationTimestamp: "2026-06-01T00:00:00.000Z",
    },
    spec: { groups },
    ...(status === null ? {} : { status: sampleDeviceStatus(status) }),
  };
}

function input(changes: Partial<AgentRelease["spec"]> = {}, name = "r"): ReleaseInput {
  const { revision: _revision, paused: _paused, ...spec } = release({ name }).spec;
  return { kind: "AgentRelease", name, spec: { ...spec, ...changes } };
}

function preview(inputs: readonly ManifestInput[], fleet: Record<string, FleetState>) {
  return previewApply(inputs, Object.values(fleet).flat());
}

const NO_DEPLOYMENTS = { gained: [], lost: [], changed: [] };
const IDENTITY = releaseIdentity({ version: "1.1.0", revision: 1, artifact: ARTIFACT });
const FLEET: readonly Device[] = [
  device("d1", ["edge"]),
  device("d2", ["edge"]),
  device("d3", ["edge"], { agentVersion: "1.1.0" }),
  device("d4", ["edge"], { arch: "aarch64" }),
  device("d5", ["edge"], { capabilities: [] }),
  device("d6", ["edge"], { failedIdentities: [IDENTITY] }),
  device("d7", ["edge"], { quarantined: true }),
  device("d8", ["edge"], null),
  device("d9", []),
];

Deno.test("previewApply() counts what a new release would do, by the operator's own rules", () => {
  const { results, impact } = preview([input()], { devices: FLEET, deployments: [], releases: [] });
  assertEquals(results.map(({ action }) => action), ["created"]);
  assertEquals(impact.releases, [{
    release: "r",
    targets: 8,
    wouldUpgrade: 2,
    others: { UpToDate: 1, NoArtifact: 1, UpdaterTooOld: 1, Failed: 1, Quarantined: 1, NoDeviceInfo: 1 },
    canaries: 0,
    canariesOnline: 0,
    gained: 8,
    lost: 0,
    tied: 0,
  }]);
  assertEquals(impact.newAttempts, 2);
});

Deno.test("previewApply() sees that a document changes nothing", () => {
  const { results, impact } = preview([input()], {
    devices: FLEET,
    deployments: [],
    releases: [release({ name: "r" })],
  });
  assertEquals(results.map(({ action, changes }) => [action, changes.length]), [["unchanged", 0]]);
  assertEquals([impact.newAttempts, impact.releases[0]?.gained], [0, 0]);
});

Deno.test("previewApply() calls it a downgrade when devices fall to an older release", () => {
  const releases = [release({ name: "old", version: "1.0.5" }), release({ name: "r", priority: 1 })];
  const devices = [
    device("d1", ["edge"], { agentVersion: "1.1.0" }),
    device("d2", ["edge"], { agentVersion: "1.0.0" }),
  ];
  const { impact } = preview([input({ priority: 1, allowedGroups: ["egde"] })], { devices, releases });
  assertEquals([impact.newAttempts, impact.downgrades], [2, 1]);
  assertEquals(impactText(impact), "downgrade the agent on 1 device and start an upgrade on 1 device");
});

Deno.test("previewApply() names the release that keeps the devices by its priority", () => {
  const releases = [release({ name: "first", priority: 1 })];
  const { impact, results } = preview([input()], { devices: FLEET, releases });
  const higher = "follow a release of higher priority (first)";
  assertEquals([...whyNothingStarts(impact).values()], [`its devices ${higher}`]);
  assertStringIncludes(renderPreview(results, impact, (text) => text), `some matching devices would ${higher}`);
  const elsewhere = preview([input({ allowedGroups: ["core"] })], { devices: FLEET, releases }).impact;
  assertEquals([...whyNothingStarts(elsewhere).values()], ["it targets no device"]);
});

Deno.test("previewApply() counts a device on hold as a target and a downgrade, but not one that is retired or in another group", () => {
  const running = device("d1", ["edge"], { agentVersion: "1.1.0" });
  const having = (spec: Partial<Device["spec"]>): Device => ({ ...running, spec: { ...running.spec, ...spec } });
  const cases = [
    [running, 1, 1, ["first"]],
    [having({ hold: { until: "2999-01-01T00:00:00.000Z", reason: "repair" } }), 1, 1, ["first"]],
    [having({ retired: { at: "2026-06-01T00:00:00.000Z" } }), 0, undefined, undefined],
    [having({ groups: ["core"] }), 0, undefined, undefined],
    [having({ groups: [] }), 0, undefined, undefined],
  ] as const;
  const first = release({ name: "first", priority: 1, allowedGroups: ["edge", "core"] });
  for (const [one, targets, downgrades, outrankedBy] of cases) {
    const older = preview([input({ version: "1.0.5" })], { devices: [one] }).impact;
    const lower = preview([input()], { devices: [one], releases: [first] }).impact;
    assertEquals<unknown>(
      [older.releases[0]?.targets, older.downgrades, lower.releases[0]?.outrankedBy],
      [targets, downgrades, outrankedBy],
      JSON.stringify(one.spec),
    );
  }
});

Deno.test("previewApply() counts devices that are taken from another release, and ties", () => {
  const old = release({ name: "old", version: "1.0.0" });
  const higher = preview([input({ priority: 1 })], { devices: FLEET, deployments: [], releases: [old] }).impact;
  assertEquals([higher.releases[0]?.gained, higher.releases[0]?.tied, higher.newAttempts], [8, 0, 2]);
  const tie = preview([input()], { devices: FLEET, deployments: [], releases: [old] }).impact;
  assertEquals([tie.releases[0]?.targets, tie.releases[0]?.tied, tie.newAttempts], [0, 8, 0]);
  const leaves = preview([input({ targetSelector: { matchLabels: { "device-id": "d1" } } })], {
    devices: FLEET,
    deployments: [],
    releases: [release({ name: "r" })],
  }).impact;
  assertEquals([leaves.releases[0]?.targets, leaves.releases[0]?.lost], [1, 7]);
});

Deno.test("previewApply() accounts for paused and retried releases", () => {
  const state = { devices: FLEET, deployments: [], releases: [release({ name: "r", paused: true })] };
  const paused = preview([input()], state).impact.releases[0];
  assertEquals([paused?.wouldUpgrade, paused?.others.Paused], [0, 2]);
  const retried =
    preview([input({ revision: 2 })], { devices: FLEET, deployments: [], releases: [release({ name: "r" })] })
      .impact;
  assertEquals([retried.releases[0]?.others.Failed, retried.newAttempts], [undefined, 1]);
});

Deno.test("previewApply() shows each device's release before and after", () => {
  const inputs: ManifestInput[] = [
    { kind: "Device", name: "d9", spec: { groups: ["edge"] } },
    { kind: "Device", name: "d1", spec: { groups: [] } },
    { kind: "Device", name: "new", spec: { groups: ["edge"] } },
  ];
  const { impact } = preview(inputs, { devices: FLEET, deployments: [], releases: [release({ name: "r" })] });
  assertEquals(impact.devices, [
    {
      device: "d1",
      before: "r (upgrade to 1.1.0)",
      after: "none (NoGroups)",
      wouldUpgrade: false,
      deployments: NO_DEPLOYMENTS,
    },
    {
      device: "d9",
      before: "none (NoGroups)",
      after: "r (upgrade to 1.1.0)",
      wouldUpgrade: true,
      deployments: NO_DEPLOYMENTS,
    },
    { device: "new", before: "not there", after: "r (NoDeviceInfo)", wouldUpgrade: false, deployments: NO_DEPLOYMENTS },
  ]);
  assertEquals(impact.newAttempts, 1);
});

Deno.test("previewApply() combines all documents, in any order", () => {
  const inputs: ManifestInput[] = [input(), { kind: "Device", name: "d9", spec: { groups: ["edge"] } }];
  for (const order of [inputs, inputs.toReversed()]) {
    const { impact } = preview(order, { devices: FLEET, deployments: [], releases: [] });
    assertEquals([impact.releases[0]?.targets, impact.releases[0]?.wouldUpgrade, impact.newAttempts], [9, 3, 3]);
  }
});

Deno.test("previewApply() refuses what apply would refuse", () => {
  const state = { devices: FLEET, deployments: [], releases: [release({ name: "r" })] };
  const error = assertThrows(() => preview([{ ...input(), generation: 2 }], state), FleetError);
  assertEquals(error.code, "E_CONFLICT");
});

function workload(name: string, image = "r.example/app:1", groups = ["edge"]): InputOf<"FleetDeployment"> {
  const podmanV0 = { containers: [{ name: "app", image }] };
  return {
    kind: "FleetDeployment",
    name,
    spec: { ...deployment({ name }).spec, allowedGroups: groups, podmanV0 },
  };
}

Deno.test("previewApply() counts on how many devices containers would change, by the operator's own rule", () => {
  const web = { ...deployment({ name: "web" }), spec: workload("web").spec };
  const state = { devices: [device("d1", ["edge"]), device("d2", ["edge", "core"]), device("d3", [])], releases: [] };
  const created = preview([workload("web")], { ...state, deployments: [] });
  assertEquals(created.results.map(({ action }) => action), ["created"]);
  assertEquals(created.impact.deployments, [
    { deployment: "web", targets: 2, gained: 2, lost: 0, changed: 0, podmanDisabled: 0, agentTooOld: 0 },
  ]);
  assertEquals([created.impact.workloadsChanged, created.impact.newAttempts], [2, 0]);
  const edited = preview([workload("web", "r.example/app:2", ["core"])], { ...state, deployments: [web] }).impact;
  assertEquals(edited.deployments, [
    { deployment: "web", targets: 1, gained: 0, lost: 1, changed: 1, podmanDisabled: 0, agentTooOld: 0 },
  ]);
  assertEquals(edited.workloadsChanged, 2);
  const unchanged = preview([workload("web")], { ...state, deployments: [web] });
  assertEquals([unchanged.results[0]?.action, unchanged.impact.workloadsChanged], ["unchanged", 0]);
  // The document changes, and no container does.
  const spelt = workload("web").spec.podmanV0.containers.map((app) => ({ ...app, restartPolicy: "always" as const }));
  const spec = { ...workload("web").spec, podmanV0: { containers: spelt } };
  const written = preview([{ ...workload("web"), spec }], { ...state, deployments: [web] });
  assertEquals([written.results[0]?.action, written.impact.workloadsChanged], ["configured", 0]);
  const closed = workload("web");
  const warned = preview([{ ...closed, spec: { ...closed.spec, targetSelector: { matchExpressions: [] } } }], {
    ...state,
    deployments: [web],
  });
  assertEquals(warned.impact.deployments[0]?.lost, 0);
  assertEquals(warned.results[0]?.warnings, [
    "targetSelector.matchExpressions is not supported and matches no device; use matchLabels",
  ]);
});

Deno.test("previewApply() counts no change where Podman is disabled or the agent is too old", () => {
  const devices = [
    device("old", ["edge"]),
    device("disabled", ["edge"], { workloads: { enabled: false, schema: 2 } }),
    device("new", ["edge"], { workloads: { enabled: true, schema: 2 } }),
  ];
  const web = { ...deployment({ name: "web" }), spec: workload("web").spec };
  const state = { devices, releases: [], deployments: [web] };
  const plain = preview([workload("web", "r.example/app:2")], state).impact;
  assertEquals([plain.workloadsChanged, plain.deployments[0]?.changed, plain.deployments[0]?.podmanDisabled], [
    2,
    2,
    1,
  ]);
  const limited = workload("web");
  const containers = limited.spec.podmanV0.containers.map((app) => ({ ...app, limits: { memoryMiB: 64 } }));
  const inputs = [{ ...limited, spec: { ...limited.spec, podmanV0: { containers } } }];
  const neverSeen = preview(inputs, { devices: [device("new", ["edge"], null)] });
  assertEquals(neverSeen.impact.deployments.map(({ targets, unfit }) => [targets, unfit]), [[1, undefined]]);
  const { impact, results } = preview(inputs, state);
  assertEquals(impact.workloadsChanged, 1);
  const unfit = impact.deployments[0]?.unfit ?? [];
  assertEquals(unfit.map(({ reason }) => reason), ["UnknownWorkload", "PodmanDisabled"]);
  assertEquals(impact.deployments, [
    { deployment: "web", targets: 3, gained: 0, lost: 0, changed: 1, podmanDisabled: 1, agentTooOld: 1, unfit },
  ]);
  assertStringIncludes(
    renderPreview(results, impact, (text) => text),
    `  targets 3 devices: 0 would newly get it, 1 would change containers
  1 of them cannot run it (old): the agent is too old for some fields of the workload
  1 of them cannot run it (disabled): containers are off on the device; it needs install.sh --podman
`,
  );
});

Deno.test("previewApply() names the devices that lack a label which a container reads", () => {
  const web = workload("web");
  const deviceEnv = { SITE: { from: "label", label: "site" } } as const;
  const containers = web.spec.podmanV0.containers.map((app) => ({ ...app, deviceEnv }));
  const devices = [device("bare", ["edge"], { workloads: { enabled: true, schema: 4 } })];
  const state = { devices, releases: [], deployments: [] };
  const { impact } = preview([{ ...web, spec: { ...web.spec, podmanV0: { containers } } }], state);
  assertEquals(impact.workloadsChanged, 0);
  assertEquals(impact.deployments[0]?.unfit?.map(({ devices, reason }) => [reason, devices]), [["LabelMissing", [
    "bare",
  ]]]);
});

Deno.test("previewApply() says which deployments a device would get, change and lose", () => {
  const deployments = ["web", "db"].map((name) => ({ ...deployment({ name }), spec: workload(name).spec }));
  const state = { devices: [device("d1", ["edge"]), device("d2", ["core"])], releases: [], deployments };
  const inputs: ManifestInput[] = [
    workload("web", "r.example/app:2"),
    { kind: "Device", name: "d1", spec: { groups: ["edge"] } },
    { kind: "Device", name: "d2", spec: { groups: ["edge"] } },
  ];
  const { impact } = preview(inputs, state);
  assertEquals(impact.devices.map(({ device, deployments }) => [device, deployments]), [
    ["d1", { gained: [], lost: [], changed: ["web"] }],
    ["d2", { gained: ["db", "web"], lost: [], changed: [] }],
  ]);
  const left = preview([{ kind: "Device", name: "d1", spec: { groups: [] } }], state).impact;
  assertEquals(left.devices[0]?.deployments.lost, ["db", "web"]);
});

Deno.test("previewApply() counts a device that is waiting for one version and would get another", () => {
  const fleet = { devices: [device("d1", ["edge"])], releases: [release({ name: "r" })] };
  assertEquals(preview([input({ version: "1.2.0" })], fleet).impact.newAttempts, 1);
});
