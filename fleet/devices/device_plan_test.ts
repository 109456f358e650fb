import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { holdDocument } from "../../operator/cache/device_documents.ts";
import { Interner } from "../../operator/runtime/documents.ts";
import { sampleHeartbeat } from "../../testing/fleetctl/memory_fleet.ts";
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

/** Conditions of a device that has sent a heartbeat with these vitals. */
function conditions(vitals: Record<string, unknown>): string[] | undefined {
  const beat = sampleHeartbeat("d1", { vitals: { freeBytes: {}, ...vitals } });
  const value = new TextEncoder().encode(JSON.stringify(beat));
  const entry = { key: "d1", value, revision: 1, receivedAtMs: NOW_MS, deleted: false };
  const held = holdDocument(BUCKETS.deviceHeartbeat, entry, new Interner());
  const { status } = planDevice(
    {
      nowMs: NOW_MS,
      watchedSinceMs: NOW_MS,
      device: { ...DEVICE, spec: { groups: [] } },
      info: null,
      heartbeat: { ...held.value, receivedAtMs: NOW_MS },
      intent: null,
      upgrade: null,
      malformed: [],
      idIsShared: false,
      groups: [],
    },
    { releases: [], unreadable: new Set() },
    { heartbeatIntervalMs: 30_000, staleAfterMs: 90_000, lostAfterMs: 900_000 },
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
