import { assertEquals } from "@std/assert";
import { defined } from "../../contracts/core/defined.ts";
import { HELD_BACK_TRIAL } from "../../testing/samples/fleet_documents.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { type DeviceStatus, deviceStatus } from "../../contracts/membership/device_resource.ts";
import {
  type DeviceStatusFacts,
  nextDeviceStatus,
  nextQuarantined,
  type UpgradeReport,
} from "../../fleet/devices/device_status.ts";
import { digest } from "../../testing/samples/operator_samples.ts";

const NOW = Date.UTC(2026, 5, 1);
const A1 = "00000000-0000-4000-8000-000000000001";
const A2 = "00000000-0000-4000-8000-000000000002";

const UPGRADE: UpgradeReport = {
  attemptId: A1,
  releaseIdentity: digest("1"),
  targetVersion: "1.1.0",
  phase: "preparing",
  startedAtMs: NOW - 500,
  receivedAtMs: NOW - 400,
};

const INFO = {
  agentVersion: "1.0.0",
  form: "script",
  arch: "x86_64",
  os: { name: "Debian", version: "12", kernel: "6.1.0" },
  updater: { version: "1.0.0", capabilities: ["https"] },
  step: "ready",
} as const;

function facts(changes: Partial<DeviceStatusFacts> = {}): DeviceStatusFacts {
  return {
    nowMs: NOW,
    generation: 1,
    info: { ...INFO, updater: { version: "1.0.0", capabilities: ["https"] } },
    liveness: { liveness: "Online", sinceMs: NOW - 1_000, recheckAtMs: null },
    upgrade: UPGRADE,
    desired: { reason: "Upgrading", releaseName: "stable", releaseIdentity: digest("1") },
    failures: { failedIdentities: [], notRetried: [] },
    conditions: [],
    ...changes,
  };
}

Deno.test("a status reports the device's identity, liveness and activity", () => {
  const status = nextDeviceStatus(undefined, facts());
  assertEquals(status, {
    agentVersion: "1.0.0",
    form: "script",
    arch: "x86_64",
    os: { name: "Debian", version: "12", kernel: "6.1.0" },
    updaterVersion: "1.0.0",
    capabilities: ["https"],
    liveness: "Online",
    livenessSince: "2026-05-31T23:59:59.000Z",
    upgrade: {
      attemptId: A1,
      releaseName: "stable",
      releaseIdentity: digest("1"),
      targetVersion: "1.1.0",
      phase: "preparing",
      startedAt: "2026-05-31T23:59:59.500Z",
      updatedAt: "2026-05-31T23:59:59.600Z",
    },
    quarantined: false,
    desiredRelease: "stable",
    desiredReason: "Upgrading",
    failedIdentities: [],
    observedGeneration: 1,
  });
  assertEquals(decodeBytes(deviceStatus, new TextEncoder().encode(JSON.stringify(status)), 10_000), status);
});

Deno.test("the same facts give the same status at a later time", () => {
  const conditions = [{ type: "Conflict", status: "True", reason: "PriorityTie", message: "a and b" } as const];
  const first = nextDeviceStatus(undefined, facts({ conditions }));
  assertEquals(nextDeviceStatus(first, facts({ conditions, nowMs: NOW + 60_000 })), first);
});

Deno.test("a republished status changes nothing", () => {
  const first = nextDeviceStatus(undefined, facts());
  const again = { ...UPGRADE, receivedAtMs: NOW + 5_000 };
  assertEquals(nextDeviceStatus(first, facts({ upgrade: again })), first);
  const moved = nextDeviceStatus(first, facts({ upgrade: { ...again, phase: "stopping" } }));
  assertEquals(moved.upgrade?.updatedAt, "2026-06-01T00:00:05.000Z");
  assertEquals(moved.upgrade?.startedAt, first.upgrade?.startedAt);
});

Deno.test("a device clock that runs ahead does not put the start after its receipt", () => {
  const status = nextDeviceStatus(undefined, facts({ upgrade: { ...UPGRADE, startedAtMs: NOW + 9_000_000 } }));
  assertEquals(status.upgrade?.startedAt, status.upgrade?.updatedAt);
});

Deno.test("an upgrade keeps the name of its release when another one takes over", () => {
  const first = nextDeviceStatus(undefined, facts());
  const desired = { reason: "Pending", releaseName: "next", releaseIdentity: digest("2") } as const;
  assertEquals(nextDeviceStatus(first, facts({ desired })).upgrade?.releaseName, "stable");
  const newer = { ...UPGRADE, attemptId: A2 };
  assertEquals(nextDeviceStatus(first, facts({ desired, upgrade: newer })).upgrade?.releaseName, undefined);
});

Deno.test("fields that cannot be read or planned keep their previous values", () => {
  const first = nextDeviceStatus(undefined, facts());
  const unknown = facts({ info: null, upgrade: null, desired: null });
  assertEquals(nextDeviceStatus(first, unknown), first);
  const empty = nextDeviceStatus(undefined, unknown);
  assertEquals(empty.agentVersion, undefined);
  assertEquals(empty.desiredReason, undefined);
});

Deno.test("a waiting start shows its step and blocker; after READY, blockers come from the heartbeat", () => {
  const { info } = facts();
  if (info === null) throw new Error("the sample has a device info");
  const starting = nextDeviceStatus(undefined, facts({ info: { ...info, step: "updater", blocked: "no socket" } }));
  assertEquals([starting.step, starting.blocked], ["updater", "no socket"]);
  const running = nextDeviceStatus(starting, facts({ blocked: "podman is away" }));
  assertEquals([running.step, running.blocked], [undefined, "podman is away"]);
  assertEquals(nextDeviceStatus(running, facts()).blocked, undefined);
  const listed = nextDeviceStatus(running, facts({ blocked: "podman: away", blockedBy: ["podman"] }));
  assertEquals([listed.blockedBy, nextDeviceStatus(listed, facts()).blockedBy], [["podman"], undefined]);
});

Deno.test("quarantine is set by rollback-failed and lifted by any other report", () => {
  const quarantined = { quarantined: true };
  assertEquals(nextQuarantined(undefined, { phase: "rollback-failed" }), true);
  assertEquals(nextQuarantined(quarantined, null), true);
  for (const phase of ["failed", "complete", "preparing"] as const) {
    assertEquals(nextQuarantined(quarantined, { phase }), false);
  }
  assertEquals(nextQuarantined(undefined, null), false);
});

Deno.test("a condition keeps its time while its status stays, whatever its message", () => {
  const stated = (
    status: "True" | "False",
    message: string,
  ) => [{ type: "Conflict" as const, status, reason: "PriorityTie" as const, message }];
  const time = (status: DeviceStatus) => status.conditions?.[0]?.lastTransitionTime;
  const first = nextDeviceStatus(undefined, facts({ conditions: stated("True", "x") }));
  const second = nextDeviceStatus(first, facts({ conditions: stated("True", "y"), nowMs: NOW + 1_000 }));
  assertEquals([second.conditions?.[0]?.message, time(second)], ["y", time(first)]);
  const third = nextDeviceStatus(second, facts({ conditions: stated("False", "y"), nowMs: NOW + 1_000 }));
  assertEquals(time(third), "2026-06-01T00:00:01.000Z");
  assertEquals(nextDeviceStatus(third, facts()).conditions, undefined);
});

Deno.test("a starting agent keeps its updater's capabilities; one that cannot reach it drops them", () => {
  const before = nextDeviceStatus(undefined, facts());
  const { updater: _, ...silent } = INFO;
  const capabilitiesAt = (changes: Partial<NonNullable<DeviceStatusFacts["info"]>>) =>
    nextDeviceStatus(before, facts({ info: { ...silent, ...changes } })).capabilities;
  assertEquals(capabilitiesAt({ step: "device-info" }), ["https"]);
  assertEquals(capabilitiesAt({ step: "podman", blocked: "no socket" }), ["https"]);
  assertEquals(capabilitiesAt({ step: "updater", blocked: "no socket" }), undefined);
  assertEquals(capabilitiesAt({ step: "ready" }), undefined);
});

Deno.test("a status has the problems of the settings for as long as the device reports them", () => {
  const undoneSettings = { version: "7", verdict: "undecided", cause: "it was offline" } as const;
  const updater = { version: "1.0.0", capabilities: [], undoneSettings, settingsProblem: "no grant" };
  const support = { exec: false, ports: [], problem: "no JSON" };
  const problems = ({ undoneSettings, settingsProblem, supportProblem }: DeviceStatus) => {
    return [undoneSettings, settingsProblem, supportProblem];
  };
  const troubled = nextDeviceStatus(undefined, facts({ info: { ...INFO, updater, support } }));
  assertEquals(problems(troubled), [undoneSettings, "no grant", "no JSON"]);
  assertEquals(problems(nextDeviceStatus(troubled, facts({ info: null }))), problems(troubled));
  assertEquals(problems(nextDeviceStatus(troubled, facts())), [undefined, undefined, undefined]);
});

Deno.test("a status keeps the trial's report while the agent starts, and drops it when the trial is off", () => {
  const updater = { version: "1.0.0", capabilities: [], upgradeTrial: HELD_BACK_TRIAL };
  const undone = nextDeviceStatus(undefined, facts({ info: { ...INFO, updater } }));
  const starting = defined({ ...INFO, updater: undefined, step: "device-info" as const });
  const reports = [null, starting, facts().info].map((info) => nextDeviceStatus(undone, facts({ info })).upgradeTrial);
  assertEquals(reports, [HELD_BACK_TRIAL, HELD_BACK_TRIAL, undefined]);
});

Deno.test("a status keeps the release numbers while the device info is lost, and drops them after a downgrade", () => {
  const updater = { version: "1.0.0", releaseNumber: 6, capabilities: [] };
  const numbered = nextDeviceStatus(undefined, facts({ info: { ...INFO, releaseNumber: 7, updater } }));
  const starting = defined({ ...INFO, releaseNumber: 8, updater: undefined, step: "device-info" as const });
  const numbers = [null, starting, facts().info].map((info) => nextDeviceStatus(numbered, facts({ info })))
    .map(({ agentReleaseNumber, updaterReleaseNumber }) => [agentReleaseNumber, updaterReleaseNumber]);
  assertEquals(numbers, [[7, 6], [8, 6], [undefined, undefined]]);
});
