import { assert, assertEquals, assertMatch } from "@std/assert";
import type { Device, DeviceStatus, DeviceUpgrade } from "../../../contracts/membership/device_resource.ts";
import type { DeploymentReason } from "../../../contracts/deployments/fleet_deployment.ts";
import { CLOCK_SKEW_MAX_MS, INSTALL_RESERVE_BYTES } from "../../../contracts/core/limits.ts";
import { READINESS_STEPS } from "../../../contracts/devices/readiness.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import {
  ago,
  FLEET_NOW_MS,
  MemoryFleet,
  sampleDeviceStatus,
  sampleHeartbeat,
  sampleReleaseStatus,
} from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { addDevices, target } from "../../../testing/fleetctl/troubled_fleet.ts";
import { digest } from "../../../testing/samples/operator_samples.ts";
import type { Failure } from "../../deployments/rolled_back.ts";
import { DESIRED_REASONS } from "../../releases/attempt.ts";
import { stepText } from "../../display/suggestions.ts";
import { CREDENTIALS_EXPIRY_WARNING_MS, deviceAdvice, INTENT_PENDING_WARNING_MS } from "./advice.ts";
import type { DeviceDetails } from "../description/sections.ts";
import { workloadAdvice } from "./workload_advice.ts";

function view(status: Partial<DeviceStatus> | null, changes: Partial<DeviceDetails> = {}): DeviceDetails {
  const device: Device = {
    apiVersion: API_VERSION,
    kind: "Device",
    metadata: {
      name: "d1",
      labels: { "device-id": "d1" },
      uid: "3f1d7a52-1f0e-4c77-9f5e-6d6a4f0c9b11",
      resourceVersion: "1",
      generation: 1,
      creationTimestamp: ago(1_000),
    },
    spec: { groups: ["edge"] },
    ...(status === null ? {} : { status: sampleDeviceStatus(status) }),
  };
  return {
    device,
    heartbeat: { kind: "absent" },
    upgradeStatus: { kind: "absent" },
    upgradeIntent: { kind: "absent" },
    deployments: { found: [] },
    placed: [],
    isReleaseStopped: false,
    systemUpgrades: { found: [] },
    nowMs: FLEET_NOW_MS,
    ...changes,
  };
}

function upgrade(changes: Partial<DeviceUpgrade> = {}): DeviceUpgrade {
  return {
    releaseName: "r",
    targetVersion: "1.1.0",
    phase: "failed",
    reason: "NeverReady",
    startedAt: ago(60_000),
    updatedAt: ago(30_000),
    ...changes,
  };
}

const codes = (...args: Parameters<typeof view>) => deviceAdvice(view(...args)).map(({ code }) => code);
const text = (...args: Parameters<typeof view>) => JSON.stringify(deviceAdvice(view(...args)));

Deno.test("deviceAdvice() is empty for a healthy device", () => {
  assertEquals(codes({ desiredReason: "UpToDate", desiredRelease: "r" }), []);
  assertEquals(codes({ desiredReason: "Upgrading", desiredRelease: "r", upgrade: upgrade({ phase: "starting" }) }), []);
});

Deno.test("deviceAdvice() explains a device that is down without a failed deployment", () => {
  const problems = (reason: string) =>
    deviceAdvice(view({ applications: { reason, since: ago(20 * 60_000) } })).map(({ problem }) => problem);
  assertEquals(problems("Installing"), []);
  assertEquals(problems("Unhealthy"), ["An application has been down for 20m: a deployment is unhealthy"]);
  assertEquals(problems("InstallOverdue"), [
    "An application has been down for 20m: the device has been installing its first deployment for over an hour",
  ]);
});

Deno.test("deviceAdvice() excuses an intermittent device for a week", () => {
  for (const [days, code] of [[6, "Intermittent"], [7, "Stale"]] as const) {
    const { device } = view({ liveness: "Stale", livenessSince: ago(days * 86_400_000) });
    const metadata = { ...device.metadata, labels: { intermittent: "true" } };
    assertEquals(codes({}, { device: { ...device, metadata } }), [code]);
  }
});

Deno.test("deviceAdvice() covers every unhealthy reason", () => {
  const well = new Set(["UpToDate", "NoRelease", "Upgrading", "Pending", "OnHold", "Retired"]);
  for (const desiredReason of DESIRED_REASONS) {
    const found = codes({ desiredReason, desiredRelease: "r", tiedReleases: ["a", "b"] });
    assertEquals(found, well.has(desiredReason) ? [] : [desiredReason], desiredReason);
  }
});

Deno.test("deviceAdvice() says that two machines have one id, whatever else is wrong", () => {
  const shared = { sharedIdSince: ago(60_000), desiredReason: "NoGroups" };
  assertEquals(codes(shared), ["SharedId", "NoGroups"]);
  assert(text(shared).includes("fleetctl device confirm"));
});

Deno.test("deviceAdvice() warns that a new id does not give a clone's containers new host names", () => {
  assert(text({ sharedIdSince: ago(60_000) }).includes("a clone also keeps its containers' host names"));
});

Deno.test("deviceAdvice() covers every startup step", () => {
  for (const step of READINESS_STEPS) {
    const advice = deviceAdvice(view({ step, blocked: "it waits" }));
    if (step === "ready") assertEquals(advice.map(({ code }) => code), ["Blocked"]);
    else {
      assert(advice[0]?.problem.includes(`waiting at step ${step}: it waits`), step);
      assert((advice[0]?.steps.length ?? 0) > 0, step);
    }
  }
  assertEquals(codes({ step: "updater", desiredReason: "UpdaterUnavailable" }), ["UpdaterUnavailable"]);
});

Deno.test("deviceAdvice() points to the updater when a running agent has lost it", () => {
  const details = view({ step: "ready", blocked: "it waits" });
  const { updaterVersion: _, ...status } = sampleDeviceStatus({ step: "ready", blocked: "it waits" });
  const steps = (device: Device) => deviceAdvice({ ...details, device })[0]?.steps.map(stepText).join("\n") ?? "";
  assert(steps({ ...details.device, status }).includes("systemctl status fleet-updater"));
  assert(steps(details.device).includes("--host agent"));
});

Deno.test("deviceAdvice() points to the repair guide when the updater's link or records block the agent", () => {
  const steps = (blocked: string) =>
    deviceAdvice(view({ step: "ready", blocked }))[0]?.steps.map(stepText).join("\n") ?? "";
  for (const blocked of ["link: it does not exist", "podman: it waits; ledger: it is corrupt"]) {
    assert(steps(blocked).includes("docs/troubleshooting/repair.md"), blocked);
  }
  assert(steps("podman: cannot read link: it waits").includes("--host agent"));
});

Deno.test("deviceAdvice() lists problems that need a site visit first", () => {
  const status = {
    quarantined: true,
    liveness: "Lost",
    desiredReason: "Quarantined",
    upgrade: upgrade({ phase: "rollback-failed" }),
  } as const;
  assertEquals(codes(status), ["Quarantined", "Lost"]);
  assert(text(status).includes("fleet-updater repair"));
});

Deno.test("deviceAdvice() gives different steps for each failure class", () => {
  const failed = (failureClass: DeviceUpgrade["failureClass"]) => ({
    desiredRelease: "r",
    desiredReason: "Failed",
    upgrade: upgrade(failureClass === undefined ? {} : { failureClass }),
  });
  assert(text(failed("version")).includes("fleetctl release pause r"));
  assert(text(failed("environment")).includes("fleetctl release retry r"));
  assert(text(failed("policy")).includes("fleetctl get release r -o yaml"));
  assert(text(failed("internal")).includes("--host updater"));
  assert(text(failed(undefined)).includes("--host updater"));
  assert(text({ desiredRelease: "r", desiredReason: "Failed" }).includes("failed here earlier"));
  assertEquals(codes({ ...failed("version"), desiredReason: "RolledBack" }), ["RolledBack"]);
});

Deno.test("no command advises pausing a release that is already paused or held", async () => {
  const hold = { id: "h", reason: "BrakeApplied", message: "3 of 3 finished upgrades failed" };
  const rollout = {
    identity: digest("a"),
    rule: "AllAtOnce",
    startedAt: ago(0),
    canaries: 0,
    canariesPassed: 0,
  } as const;
  for (const state of ["running", "paused", "held"]) {
    const fleet = await MemoryFleet.open();
    const failed = upgrade({ releaseName: "agent", failureClass: "version" });
    await fleet.device("d1", ["edge"], sampleDeviceStatus({ ...target("RolledBack"), upgrade: failed }));
    await addDevices(fleet, "broken", 2, target("Quarantined"));
    await addDevices(fleet, "next", 1, target("Pending"));
    const status = { targets: 4, quarantined: 2, rollout: state === "held" ? { ...rollout, hold } : rollout };
    await fleet.release("agent", { paused: state === "paused" }, sampleReleaseStatus(status));
    for (const line of ["describe device d1", "describe release agent", "status"]) {
      const { out } = await runLine(fleet, line);
      assertEquals(out.includes("fleetctl release pause agent"), state === "running", `${line}, ${state}:\n${out}`);
    }
  }
});

Deno.test("deviceAdvice() reports the age of a silent device's last heartbeat", () => {
  const heartbeat = { kind: "value", value: sampleHeartbeat("d1"), receivedAtMs: FLEET_NOW_MS - 200_000 } as const;
  assert(text({ liveness: "Stale" }, { heartbeat }).includes("last heartbeat 3m ago"));
  assert(
    text({ liveness: "Lost", upgrade: upgrade({ phase: "starting" }) }, { heartbeat }).includes(
      "(starting) that should have ended by now; last heartbeat 3m ago",
    ),
  );
  assert(text({ liveness: "Stale" }).includes("no heartbeat on record"));
});

Deno.test("deviceAdvice() reads the vitals at their limits", () => {
  const with_ = (vitals: Record<string, unknown>) => {
    const value = sampleHeartbeat("d1", { vitals: { freeBytes: {}, ...vitals } });
    return codes({}, { heartbeat: { kind: "value", value, receivedAtMs: FLEET_NOW_MS } });
  };
  assertEquals(with_({ clockSkewMs: CLOCK_SKEW_MAX_MS }), []);
  assertEquals(with_({ clockSkewMs: -CLOCK_SKEW_MAX_MS - 1 }), ["ClockWrong"]);
  assertEquals(with_({ freeBytes: { "/usr": INSTALL_RESERVE_BYTES, "/boot": 1, "/boot/firmware": 1 } }), []);
  assertEquals(with_({ freeBytes: { "/usr": INSTALL_RESERVE_BYTES - 1 } }), ["DiskFull"]);
  const at = (ms: number) => new Date(FLEET_NOW_MS + ms).toISOString();
  assertEquals(with_({ credentialsExpireAt: at(CREDENTIALS_EXPIRY_WARNING_MS) }), []);
  assertEquals(with_({ credentialsExpireAt: at(CREDENTIALS_EXPIRY_WARNING_MS - 1) }), ["CredentialsExpire"]);
});

Deno.test("deviceAdvice() reports an attempt that an online device ignores", () => {
  const attempt = {
    schema: 1,
    attemptId: "00000000-0000-4000-8000-0000000000a1",
    deviceId: "d1",
    targetVersion: "1.1.0",
    arch: "x86_64",
    artifact: { url: "https://a.example/b", maxBytes: 1, sha256: "a".repeat(64) },
  } as const;
  const waits = (ageMs: number, changes: Partial<DeviceDetails> = {}) =>
    codes({ desiredReason: "Pending" }, {
      upgradeIntent: { kind: "value", value: attempt, receivedAtMs: FLEET_NOW_MS - ageMs },
      ...changes,
    });
  assertEquals(waits(INTENT_PENDING_WARNING_MS - 1), []);
  assertEquals(waits(INTENT_PENDING_WARNING_MS), ["Pending"]);
  const deferred = { attemptId: attempt.attemptId, reason: "ClockInsane", since: ago(1_000) };
  const value = sampleHeartbeat("d1", { deferred });
  assertEquals(waits(INTENT_PENDING_WARNING_MS, { heartbeat: { kind: "value", value, receivedAtMs: 0 } }), [
    "Deferred",
  ]);
});

Deno.test("deviceAdvice() reports a device without a status", () => {
  assertEquals(codes(null), ["NoStatus"]);
});

const UID = "3f1d7a52-1f0e-4c77-9f5e-6d6a4f0c9b11";

/** What is advised about one deployment that failed for a reason. */
function adviceFor(
  reason: DeploymentReason,
  failure: Failure = {},
): { readonly problem: string; readonly step: string | undefined } {
  const value = {
    schema: 1,
    deviceId: "d1",
    deploymentId: UID,
    name: "web",
    phase: "failed",
    reason,
    ...failure,
    containers: [],
    since: ago(1_000),
    updatedAt: ago(1_000),
  } as const;
  const found = [{ deviceId: "d1", deploymentId: UID, desired: { kind: "absent" }, status: { kind: "value", value } }];
  const [advice] = workloadAdvice({ device: {}, deployments: { found } } as unknown as DeviceDetails);
  return { problem: advice?.problem ?? "", step: advice?.steps.map(stepText)[0] };
}

Deno.test("workloadAdvice() names the setting, agent, manifest or secret to fix", () => {
  const cases: readonly [DeploymentReason, string, boolean][] = [
    [
      "PodmanDisabled",
      "on the device, as root: run install.sh --podman",
      false,
    ],
    ["UnknownWorkload", "upgrade its agent: fleetctl apply -f RELEASE.yaml", false],
    ["FeatureMissing", "for init: on the device, as root: install the package catatonit", false],
    [
      "InvalidWorkload",
      "find the error in the manifest: fleetctl apply --dry-run -f DEPLOYMENT.yaml",
      false,
    ],
    ["SecretMissing", "see whether it is set under another name or for another group: fleetctl secret list", true],
    [
      "ImageUnavailable",
      "check the image's name in the manifest, and the device's login if the registry needs one",
      true,
    ],
    ["ContainerFailed", "on the device, as the agent's user: podman ps --all; podman logs NAME", false],
    ["StartFailed", "on the device, as the agent's user: podman ps --all; podman logs NAME", true],
  ];
  for (const [reason, step, triesAgain] of cases) {
    const { problem, step: first } = adviceFor(reason);
    assertEquals([first, problem.includes("keeps retrying")], [step, triesAgain], reason);
  }
});

Deno.test("workloadAdvice() points to the output of the container that failed, or was rolled back", () => {
  const step = (reason: DeploymentReason, serving: Failure["serving"]) =>
    adviceFor(reason, { failedContainer: "app", serving }).step;
  const logs = "see what it printed: fleetctl logs d1 web/app";
  assertEquals(step("ContainerRestarts", "desired"), logs);
  assertEquals(step("ContainerFailed", "none"), `${logs} --previous`);
  assertEquals(step("RolledBack", "restored"), `${logs} --previous`);
  assert(!step("StartFailed", "desired")?.includes("fleetctl logs"));
});

Deno.test("advice on undone settings names the version, its cause, whom they block, and the cure", () => {
  const undoneSettings = { version: "7", verdict: "undecided", cause: "apt failed" } as const;
  const details = view({ undoneSettings });
  const metadata = { ...details.device.metadata, labels: { canary: "true" } };
  const [other, canary] = [details.device, { ...details.device, metadata }].map((device) => {
    const [advice] = deviceAdvice({ ...details, device });
    return [advice?.code, advice?.problem, ...advice?.steps.map(stepText) ?? []].join("\n");
  });
  assertMatch(
    other ?? "",
    /^SettingsUndone\n.*version 7 was undone \(undecided\), because apt failed.*blocks no other/,
  );
  assertMatch(canary ?? "", /patch no other device\n.*tries the version again\n.*new build/);
});
