import { assertRejected, assertStrictDecoder } from "../../testing/assert/strict_decoder.ts";
import { device, HELD_BACK_TRIAL, HELD_SETTINGS } from "../../testing/samples/fleet_documents.ts";
import { TILL_INVENTORY } from "../../testing/samples/inventory.ts";
import { DEVICE_ID_LABEL, deviceSpec, deviceStatus, LIVENESS } from "./device_resource.ts";
import {
  CAPABILITIES_MAX,
  CONDITIONS_MAX,
  FAILED_IDENTITIES_MAX,
  NOT_RETRIED_MAX,
  RESOURCE_NAME_MAX_CHARS,
} from "../core/limits.ts";
import { assertEquals } from "@std/assert";
import { pure } from "../../testing/pure.ts";

const { status } = device;

pure("a device's spec and status validate every field", () => {
  const time = status.livenessSince;
  const hold = { reason: "audit", until: time };
  const retired = { at: time, reason: "sold", replacedBy: "device-2", revokedAt: time };
  assertStrictDecoder(deviceSpec, { ...device.spec, confirmedAt: time, hold, metered: true, retired });
  const binary = { targetVersion: "1.1.0", artifactSha256: "a".repeat(64), releaseName: "agent" };
  const earlierFailures = [{
    ...binary,
    reason: "NeverReady",
    error: "no READY",
    updatedAt: time,
    blocking: true,
    rolledBack: true,
  }];
  const workloads = {
    enabled: true,
    schema: 4,
    allowedDevices: ["/dev/ttyS*"],
    schemaInUse: 4,
    lowestPort: 80,
    windows: true,
    missingPackages: ["a"],
    missingFeatures: ["sharedNetwork"],
  };
  assertStrictDecoder(deviceStatus, {
    ...status,
    inventory: TILL_INVENTORY,
    joined: { tokenId: "3fa85f64", at: time },
    workloads,
    tiedReleases: ["a", "b"],
    metered: true,
    earlierAbsences: [{ from: "2026-11-28T20:00:00.000Z", until: "2026-11-29T07:00:00.000Z" }],
    shortAbsences: [{ from: "2026-11-29T12:00:00.000Z", until: "2026-11-29T12:05:00.000Z" }],
    absences: [{ from: "2026-11-29T20:00:00.000Z", until: "2026-11-30T07:00:00.000Z" }],
    applications: { reason: "Unhealthy", since: "2026-06-01T12:00:00.000Z" },
    blockedBy: ["podman"],
    heartbeatIntervalMs: 900_000,
    systemUpgradedAt: time,
    keptPackages: 100_000,
    systemChangedAt: time,
    rebootOrderedAt: time,
    lastOutage: { from: time, until: time, periods: 1, downMs: 0 },
    sharedIdSince: time,
    fullDisks: ["/var"],
    diskNearlyFull: true,
    diskUse: {
      mount: "/var",
      podmanDisk: true,
      inodesPct: 95,
      images: 1,
      volumes: 2,
      containers: 3,
      logs: 4,
      agents: 5,
      other: 6,
    },
    memoryLow: true,
    tooHot: true,
    clockWrong: true,
    restartingSince: time,
    localHold: hold,
    upgrade: { ...status.upgrade, downloadedBytes: 1, rolledBack: true },
    goodBinaries: [binary.artifactSha256],
    earlierAgents: [{ version: "0.9.0", schema: 3 }],
    agentReleaseNumber: 6,
    updaterReleaseNumber: 6,
    packageProblem: "it did not start",
    undoneSettings: HELD_SETTINGS,
    settingsProblem: "apply_grants failed",
    upgradeTrial: { ...HELD_BACK_TRIAL, nextTrial: "long" },
    supportProblem: "it is not JSON",
    credentialsExpireAt: time,
    earlierFailures,
  });
});

pure("a device's ID label is what releases select by", () => assertEquals(DEVICE_ID_LABEL, "device-id"));

pure("a device's liveness is one of four values", () => {
  for (const liveness of LIVENESS) deviceStatus({ ...status, liveness }, "");
  assertRejected(deviceStatus, { ...status, liveness: "Offline" }, "liveness");
});

pure("a device status limits its lists", () => {
  const of = (field: string, count: number, item: unknown) => ({ ...status, [field]: Array(count).fill(item) });
  const lists: [string, number, unknown][] = [
    ["failedIdentities", FAILED_IDENTITIES_MAX, "ab".repeat(32)],
    ["notRetried", NOT_RETRIED_MAX, "ab".repeat(32)],
    ["capabilities", CAPABILITIES_MAX, "https"],
    ["conditions", CONDITIONS_MAX, status.conditions[0]],
  ];
  for (const [field, limit, item] of lists) {
    for (const count of [0, limit - 1, limit]) deviceStatus(of(field, count, item), "");
    assertRejected(deviceStatus, of(field, limit + 1, item), field);
  }
});

pure("a device status accepts the longest release name", () => {
  const named = (chars: number) => ({ ...status, desiredRelease: "r".repeat(chars) });
  for (const chars of [1, RESOURCE_NAME_MAX_CHARS]) deviceStatus(named(chars), "");
  assertRejected(deviceStatus, named(RESOURCE_NAME_MAX_CHARS + 1), "desiredRelease");
});
