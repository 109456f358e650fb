import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { DeviceInfo, Heartbeat } from "../../contracts/devices/device.ts";
import { CLOCK_SKEW_MAX_MS, INSTALL_RESERVE_BYTES } from "../../contracts/core/limits.ts";
import { decodeDeviceDocument, type DeviceBucket } from "../../operator/cache/device_documents.ts";
import { FleetCache } from "../../operator/cache/fleet_cache.ts";
import { Interner } from "../../operator/runtime/documents.ts";
import { ago, FLEET_NOW_MS, sampleDeviceStatus, sampleHeartbeat } from "../../testing/fleetctl/memory_fleet.ts";
import { AGENT_STEADY_AFTER_MS, heartbeatFacts, nextVitals } from "./vitals.ts";

function beat(changes: Partial<Heartbeat>) {
  return { ...heartbeatFacts(sampleHeartbeat("d1", changes)), receivedAtMs: FLEET_NOW_MS };
}

const FACTS = { nowMs: FLEET_NOW_MS, info: { agentVersion: "1.0.0" }, heartbeat: null };

Deno.test("a status shows a full disk and a wrong clock past their limits, also once the heartbeat is lost", () => {
  const after = (extra: number) => {
    const freeBytes = { "/var": INSTALL_RESERVE_BYTES - extra, "/boot": 0 };
    const heartbeat = beat({ vitals: { freeBytes, clockSkewMs: -CLOCK_SKEW_MAX_MS - extra } });
    return nextVitals(sampleDeviceStatus({ fullDisks: ["/usr"] }), { ...FACTS, heartbeat });
  };
  assertEquals([after(-1), after(0), after(1)], [{}, {}, { fullDisks: ["/var"], clockWrong: true }]);
  assertEquals(nextVitals(sampleDeviceStatus(after(1)), FACTS), after(1));
});

Deno.test("a status follows a disk that fills up and changes only when a verdict or the picture does", () => {
  const use = { mount: "/var", volumes: 600, other: 400 } as const;
  const shifted = (byMiB: number) => ({ ...use, volumes: 600 - byMiB, other: 400 + byMiB });
  let status = {};
  const after = (vitals: Partial<Heartbeat["vitals"]> | null) => {
    const heartbeat = vitals && beat({ vitals: { freeBytes: {}, ...vitals } });
    return status = nextVitals(sampleDeviceStatus(status), { ...FACTS, heartbeat });
  };
  assertEquals([after({ diskPct: 89 }), after({ diskPct: 90 }), after({ diskPct: 91 })], [{}, {}, {
    diskNearlyFull: true,
  }]);
  const measured = { diskNearlyFull: true, diskUse: use };
  for (const vitals of [{ diskPct: 91, diskUse: use }, { diskPct: 89 }, null, { diskPct: 99, diskUse: shifted(50) }]) {
    assertEquals(after(vitals), measured);
  }
  assertEquals(after({ diskPct: 99, diskUse: shifted(51) }), { ...measured, diskUse: shifted(51) });
  assertEquals(after({ diskPct: 88 }), {});
  const strained = { memoryLow: true, tooHot: true };
  assertEquals([after({ lowMiB: 0, hotC: 81 }), after(null), after({ memMiB: 1, tempC: 99 })], [
    strained,
    strained,
    {},
  ]);
});

Deno.test("the figures of a healthy machine give the operator nothing to reconcile or to keep", () => {
  const factsOf = (value: number) =>
    heartbeatFacts(
      sampleHeartbeat("d1", { vitals: { freeBytes: {}, diskPct: value, memMiB: value, tempC: value, upS: value } }),
    );
  assert(factsOf(1) === factsOf(88));
});

Deno.test("four restarts mark an agent until it runs steadily or is replaced, whichever operator looks", () => {
  const young = { ...FACTS, heartbeat: beat({ uptimeMs: AGENT_STEADY_AFTER_MS - 1 }) };
  assertEquals(nextVitals(sampleDeviceStatus(), { ...young, restarts: 3 }), {});
  assertEquals(nextVitals(sampleDeviceStatus(), { ...young, restarts: 4 }), { restartingSince: ago(0) });
  const marked = sampleDeviceStatus({ restartingSince: ago(9) });
  assertEquals(nextVitals(marked, young), { restartingSince: ago(9) });
  assertEquals(nextVitals(marked, { ...FACTS, heartbeat: beat({ uptimeMs: AGENT_STEADY_AFTER_MS }) }), {});
  assertEquals(nextVitals(marked, { ...young, info: { agentVersion: "1.1.0" } }), {});
});

Deno.test("the cache counts new processes of one version, and forgets them after a steady heartbeat", async () => {
  const info = JSON.parse(
    await Deno.readTextFile(new URL("../../tests/golden/wire/device_info.json", import.meta.url)),
  );
  const cache = new FleetCache();
  const put = (bucket: DeviceBucket, document: DeviceInfo | Heartbeat) => {
    const value = new TextEncoder().encode(JSON.stringify(document));
    const entry = { key: info.deviceId, value, revision: 1, receivedAtMs: 0, deleted: false };
    cache.putDocument(bucket, entry.key, decodeDeviceDocument(bucket, entry, new Interner()));
    return cache.device(entry.key)?.restarts ?? 0;
  };
  const start = (at: number, changes = {}) => put(BUCKETS.deviceInfo, { ...info, startedAt: ago(at), ...changes });
  const runFor = (uptimeMs: number) => put(BUCKETS.deviceHeartbeat, sampleHeartbeat(info.deviceId, { uptimeMs }));
  assertEquals([start(1), start(1, { step: "podman" }), start(2), runFor(9), start(3)], [0, 0, 1, 1, 2]);
  assertEquals([runFor(AGENT_STEADY_AFTER_MS), start(4), start(5, { agentVersion: "9.0.0" })], [0, 1, 0]);
});
