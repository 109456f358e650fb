import { assert, assertEquals } from "@std/assert";
import type { UpgradePhase } from "../../contracts/releases/agent_upgrade.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import { decodeDeviceDocument } from "../../operator/cache/device_documents.ts";
import { Interner } from "../../operator/runtime/documents.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { sampleHeartbeat } from "../../testing/fleetctl/memory_fleet.ts";
import { attemptOf, statusOf } from "../../testing/samples/agent_samples.ts";
import { planDevice } from "./device_plan.ts";

const NOW_MS = Date.parse("2026-11-30T08:00:00.000Z");
const DEVICE = {
  apiVersion: "fleet.nationtech.io/v1alpha1",
  kind: "Device",
  metadata: {
    name: "d1",
    uid: "00000000-0000-4000-8000-000000000001",
    resourceVersion: "1",
    generation: 1,
    creationTimestamp: "2026-11-30T07:00:00.000Z",
  },
  spec: { groups: [] },
} as const;

const BOUNDS = { heartbeatIntervalMs: 30_000, staleAfterMs: 90_000, lostAfterMs: 900_000 };

function entryOf(document: unknown, receivedAtMs: number) {
  return { key: "d1", value: bytesOf(document), revision: 1, receivedAtMs, deleted: false };
}

function heartbeatAt(receivedAtMs: number, vitals: Record<string, unknown> = {}) {
  const beat = sampleHeartbeat("d1", { vitals: { freeBytes: {}, ...vitals } });
  const held = decodeDeviceDocument(BUCKETS.deviceHeartbeat, entryOf(beat, receivedAtMs), new Interner());
  return { ...held.value, receivedAtMs };
}

function upgradeAt(receivedAtMs: number, phase: UpgradePhase) {
  const status = statusOf(attemptOf(1, { deviceId: "d1" }), phase);
  const { value } = decodeDeviceDocument(BUCKETS.upgradeStatus, entryOf(status, receivedAtMs), new Interner());
  assert(value);
  return { ...value, receivedAtMs };
}

/** Conditions of a device that has sent a heartbeat with these vitals. */
function conditions(vitals: Record<string, unknown>): string[] | undefined {
  const { status } = planDevice(
    {
      nowMs: NOW_MS,
      watchedSinceMs: NOW_MS,
      device: { ...DEVICE, spec: { groups: [] } },
      info: null,
      heartbeat: heartbeatAt(NOW_MS, vitals),
      intent: null,
      upgrade: null,
      malformed: [],
      idIsShared: false,
      groups: [],
    },
    { releases: [], unreadable: new Set() },
    BOUNDS,
  );
  return status.conditions?.map(({ type, status, reason, message }) => `${type} ${status} ${reason}: ${message}`);
}

Deno.test("planDevice() shows an unencrypted login as a condition, while the device says so", () => {
  assertEquals(conditions({}), undefined);
  assertEquals(conditions({ loginInClear: false }), undefined);
  assertEquals(conditions({ loginInClear: true }), [
    "LoginInClear True NoTls: the device's login is sent to NATS unencrypted, so anyone on the network path can steal it",
  ]);
});

Deno.test("a device that falls silent late in a long download is Stale, and Lost only after the usual time", () => {
  const livenessAfter = (silenceMs: number, phase: UpgradePhase) => {
    const facts = {
      nowMs: NOW_MS,
      watchedSinceMs: 0,
      device: { ...DEVICE, spec: { groups: [] } },
      info: null,
      heartbeat: heartbeatAt(NOW_MS - silenceMs),
      intent: null,
      upgrade: upgradeAt(NOW_MS - 10 * BOUNDS.lostAfterMs, phase),
      malformed: [],
      idIsShared: false,
      groups: [],
    };
    return planDevice(facts, { releases: [], unreadable: new Set() }, BOUNDS).status.liveness;
  };
  assertEquals(livenessAfter(BOUNDS.lostAfterMs, "preparing"), "Stale");
  assertEquals(livenessAfter(BOUNDS.lostAfterMs + 1, "preparing"), "Lost");
  assertEquals(livenessAfter(BOUNDS.lostAfterMs, "starting"), "Lost");
});
