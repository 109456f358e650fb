import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS, deploymentStatusKey } from "../../../contracts/buckets.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { DEFER_REASONS } from "../../../contracts/devices/device_blockers.ts";
import type { Device, DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import { LONG_STOPS_V1 } from "../../../contracts/updater/updater_protocol.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleHeartbeat } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { conditionSince, MINUTE_MS } from "../../../testing/fleetctl/troubled_fleet.ts";
import { deploymentFailed } from "../../../testing/samples/deployment_documents.ts";
import { HELD_BACK_TRIAL } from "../../../testing/samples/fleet_documents.ts";
import { NEW_EDIT_DAYS } from "../../deployments/new_saved_edits.ts";
import { UPGRADE_STALLED_AFTER_MS } from "../health/health.ts";
import type { ProblemCode } from "./problem_record.ts";
import { PROBLEM_RECORDS } from "./problems.ts";

const DAY_MS = 24 * 60 * MINUTE_MS;

/** A device, as changes to a healthy one. A field that is set to undefined is removed from its status. */
interface Sample {
  readonly status: { readonly [Key in keyof DeviceStatus]?: DeviceStatus[Key] | undefined };
  readonly spec?: Partial<Device["spec"]>;
  readonly labels?: Record<string, string>;
}

function withCondition(type: string, reason: string): Sample {
  return { status: { conditions: [{ ...conditionSince(type, "True", 1), reason }] } };
}

function upgradingFor(durationMs: number): Sample {
  const at = ago(durationMs);
  return { status: { livenessSince: ago(DAY_MS), upgrade: { phase: "preparing", startedAt: at, updatedAt: at } } };
}

const UNDONE_SETTINGS = { undoneSettings: { version: "7", verdict: "rejected", cause: "apt failed" } } as const;
const UNDONE_PACKAGES = { upgradeTrial: { undone: HELD_BACK_TRIAL.undone } };
const CANARY = { canary: "true" };

/** A device with each problem, and with no other. None has a heartbeat, as after a restart of NATS. */
const SAMPLES: Readonly<Record<ProblemCode, Sample>> = {
  DevicesSilent: { status: { liveness: "Unknown" } },
  ReportsUnreadable: withCondition("DocumentsReadable", "Malformed"),
  DevicesNeverSeen: { status: { liveness: "Unknown", agentVersion: undefined, updaterVersion: undefined } },
  DisksFull: { status: { fullDisks: ["/var"] } },
  AgentsNotReady: { status: { step: "podman", blocked: "it does not answer" } },
  UpdatersUnreachable: { status: { updaterVersion: undefined } },
  AgentsRestarting: { status: { restartingSince: ago(MINUTE_MS) } },
  AgentsBlocked: { status: { blocked: "podman: it does not answer" } },
  ServerWentBack: { status: { blocked: "server-went-back: it has", blockedBy: ["server-went-back"] } },
  ClocksWrong: { status: { clockWrong: true } },
  DevicesQuarantined: { status: { quarantined: true } },
  ReleaseFailing: { status: { desiredReason: "Failed" } },
  DevicesIneligible: { status: { desiredReason: "NoArtifact" } },
  Conflict: { status: { desiredReason: "Conflict", tiedReleases: ["a", "b"] } },
  Unreadable: { status: { desiredReason: "ReleaseUnreadable" } },
  UpdaterPackageFailed: { status: { packageProblem: "it failed its self-test" } },
  CanarySettingsUndone: { status: UNDONE_SETTINGS, labels: CANARY },
  SettingsUndone: { status: UNDONE_SETTINGS },
  SettingsNotApplied: { status: { settingsProblem: "a grant is invalid" } },
  CanaryPackagesUndone: { status: UNDONE_PACKAGES, labels: CANARY },
  PackagesUndone: { status: UNDONE_PACKAGES },
  UpgradeTrialUnavailable: { status: { upgradeTrial: { obstacle: HELD_BACK_TRIAL.obstacle } } },
  AgentsDamaged: withCondition("AgentDamaged", "FileDamaged"),
  DisksNearlyFull: { status: { diskNearlyFull: true } },
  MemoryLow: { status: { memoryLow: true } },
  DevicesHot: { status: { tooHot: true } },
  SharedId: { status: { sharedIdSince: ago(MINUTE_MS) } },
  GroupsUnknown: withCondition("GroupsKnown", "GroupSourceFailed"),
  DevicesUngrouped: { status: { desiredReason: "NoGroups" } },
  LoginInClear: withCondition("LoginInClear", "NoTls"),
  DevicesOutdated: { status: { agentReleaseNumber: 1 } },
  UnknownState: { status: { desiredReason: "FromTheFuture" } },
  UpgradesStalled: upgradingFor(UPGRADE_STALLED_AFTER_MS + 1),
};

async function fleetWith({ labels = {}, spec, status }: Sample): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  const created = await fleet.store.create("Device", { name: "till", labels, spec: { groups: ["edge"], ...spec } });
  assert(created.ok);
  const stored = defined({ ...sampleDeviceStatus(), ...status }) as DeviceStatus;
  await fleet.store.replaceStatus("Device", "till", stored, created.resource.metadata.resourceVersion);
  return fleet;
}

/** The codes that `status` and `describe device` give. Each piece of advice must have a step, and complete texts. */
async function codesOf(fleet: MemoryFleet): Promise<{ findings: string[]; advice: string[] }> {
  const { findings } = JSON.parse((await runLine(fleet, "status -o json")).out);
  const { advice } = JSON.parse((await runLine(fleet, "describe device till -o json")).out);
  for (const { code, problem, steps } of advice) {
    assert(steps.length > 0, code);
    assert(![problem, ...steps].join().includes("undefined"), code);
  }
  const codeOf = ({ code }: { code: string }) => code;
  return { findings: findings.map(codeOf), advice: advice.map(codeOf) };
}

Deno.test("describe advises on each problem that status reports, with the code of the problem's record", async () => {
  for (const code of Object.keys(SAMPLES) as ProblemCode[]) {
    const found = await codesOf(await fleetWith(SAMPLES[code]));
    assertEquals(found, { findings: [code], advice: [PROBLEM_RECORDS[code].adviceCode] });
  }
});

Deno.test("describe advises on the cause of each deferred upgrade that status reports", async () => {
  for (const reason of DEFER_REASONS) {
    const { advice, findings } = await codesOf(await fleetWith(withCondition("UpgradeDeferred", reason)));
    assertEquals(advice, findings.map((code) => PROBLEM_RECORDS[code as ProblemCode].adviceCode), reason);
  }
});

Deno.test("a server that has gone back is urgent, with the restore's checklist, whatever else ails a device", async () => {
  const blocked = { blocked: "podman: it does not answer", blockedBy: ["podman", "server-went-back"] };
  const fleet = await fleetWith({ status: { ...blocked, fullDisks: ["/var"] } });
  const [first] = JSON.parse((await runLine(fleet, "status -o json")).out).findings;
  assertEquals([first.code, first.urgent, first.command], ["ServerWentBack", true, "fleetctl nats resume"]);
  const { out } = await runLine(fleet, "status");
  for (const text of ["1 device: till", "Revocations of join tokens", "removed administrators"]) {
    assertStringIncludes(out, text);
  }
  const offline = await codesOf(await fleetWith({ status: { ...blocked, liveness: "Stale" } }));
  assertEquals(offline.findings, ["ServerWentBack", "DevicesSilent"]);
});

Deno.test("describe points to the Podman socket of the agent's user, not to that of the system", async () => {
  for (const sample of [SAMPLES.AgentsNotReady, SAMPLES.AgentsBlocked]) {
    const { out } = await runLine(await fleetWith(sample), "describe device till");
    assertStringIncludes(out, "systemctl --user -M fleet-agent@ status podman.socket");
  }
});

Deno.test("describe tells a device that the operator cannot read from a release that it cannot read", async () => {
  const found = await codesOf(await fleetWith(withCondition("Accepted", "InvalidSpec")));
  assertEquals(found, { findings: ["Unreadable"], advice: ["Unreadable"] });
});

Deno.test("describe also advises on the symptoms and the old warnings that status leaves out", async () => {
  const status: Sample["status"] = { liveness: "Stale", step: "podman", fullDisks: ["/usr", "/var"], tooHot: true };
  assertEquals(await codesOf(await fleetWith({ status })), {
    findings: ["DevicesSilent"],
    advice: ["Stale", "NotReady", "DiskFull", "TooHot"],
  });
});

/** The lines with which `describe device` begins each piece of advice. */
async function shownProblems(fleet: MemoryFleet): Promise<string[]> {
  const { out } = await runLine(fleet, "describe device till");
  const [, advice = ""] = out.split("What to do next:\n");
  return advice.match(/(?<=^ {2})\w.*/gm) ?? [];
}

Deno.test("describe shows a stopped updater once, and gives scripts both of its codes", async () => {
  for (const blockedBy of [["updater"], undefined]) {
    const fleet = await fleetWith({ status: { updaterVersion: undefined, blocked: "updater: no socket", blockedBy } });
    assertEquals(await shownProblems(fleet), ["UpdaterUnavailable: The agent cannot reach its updater: no socket"]);
    assertEquals((await codesOf(fleet)).advice, ["Blocked", "UpdaterUnavailable"]);
  }
});

Deno.test("describe still shows what else blocks an agent whose updater has stopped", async () => {
  const blocked = "podman: no answer; updater: no socket";
  for (const blockedBy of [["podman", "updater"], undefined]) {
    const fleet = await fleetWith({ status: { updaterVersion: undefined, blocked, blockedBy } });
    assertStringIncludes((await shownProblems(fleet)).join(), "podman: no answer");
  }
});

Deno.test("describe shows a full disk once, although the agent reports two of its folders", async () => {
  const fleet = await fleetWith({
    status: { fullDisks: ["/usr", "/var"], diskUse: { mount: "/var", images: 900, other: 0 } },
  });
  assertEquals(await shownProblems(fleet), ["DiskFull: /usr and /var had less free space than the 64.0 MiB reserve"]);
  const vitals = { freeBytes: { "/usr": 1_024, "/var": 0 } };
  await fleet.report(BUCKETS.deviceHeartbeat, "till", sampleHeartbeat("till", { vitals }), 0);
  const { advice } = JSON.parse((await runLine(fleet, "describe device till -o json")).out);
  assertEquals(advice, [{
    code: "DiskFull",
    problem: "/usr and /var have at most 1.0 KiB free, below the 64.0 MiB reserve",
    steps: ["use smaller images, or images that share their layers"],
  }]);
});

Deno.test("status and describe agree that an upgrade has not stalled up to the limit", async () => {
  for (const durationMs of [UPGRADE_STALLED_AFTER_MS - 1, UPGRADE_STALLED_AFTER_MS]) {
    assertEquals(await codesOf(await fleetWith(upgradingFor(durationMs))), { findings: [], advice: [] });
  }
});

Deno.test("describe warns of expiring credentials if the device's heartbeat is lost", async () => {
  const found = await codesOf(await fleetWith({ status: { credentialsExpireAt: ago(-DAY_MS) } }));
  assertEquals(found, { findings: ["CredentialsExpire"], advice: ["CredentialsExpire"] });
});

/** The codes of the advice on a device that has reported this about a pending deployment, `ageMs` ago. */
async function adviceOnReport(sample: Sample, changes: object, ageMs = 0): Promise<string[]> {
  const fleet = await fleetWith(sample);
  const report = { ...deploymentFailed, deviceId: "till", phase: "pending", updatedAt: ago(ageMs), ...changes };
  await fleet.reportAt(BUCKETS.deploymentStatus, deploymentStatusKey("till", report.deploymentId), report, ageMs);
  return (await codesOf(fleet)).advice;
}

Deno.test("describe advises on a registry's limit while the device is online", async () => {
  const limited = { limitedBy: "docker.io" };
  assertEquals(await adviceOnReport({ status: {} }, limited), ["RegistryLimits"]);
  const offline = await adviceOnReport({ status: { liveness: "Stale" } }, limited);
  assertEquals(offline.includes("RegistryLimits"), false);
});

Deno.test("describe names the containers whose stop an older updater would cut short at a shutdown", async () => {
  const problemsWith = async (capabilities: string[], stopTimeoutSeconds: number) => {
    const fleet = await fleetWith({ status: { capabilities } });
    const containers = [{ name: "api", image: "localhost/api:1", stopTimeoutSeconds }];
    await fleet.deployment("shop", { podmanV0: { containers } });
    return (await shownProblems(fleet)).filter((line) => line.startsWith("ShutdownCutsStops"));
  };
  assertStringIncludes((await problemsWith(["https"], 61)).join(), "too old for the stopTimeoutSeconds of shop/api");
  assertEquals([await problemsWith(["https"], 60), await problemsWith([LONG_STOPS_V1], 600)], [[], []]);
});

Deno.test("describe advises on a saved edit for as long as the edit is new", async () => {
  const adviceAfter = (ageMs: number) => {
    const savedEdits = [{ volume: "site", path: "/flows", copy: "/2/flows", savedAt: ago(ageMs) }];
    return adviceOnReport({ status: {} }, { savedEdits }, ageMs);
  };
  assertEquals(await adviceAfter(NEW_EDIT_DAYS * DAY_MS - 1), ["EditsSaved"]);
  assertEquals(await adviceAfter(NEW_EDIT_DAYS * DAY_MS), []);
});
