import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { sampleHeartbeat } from "../../testing/fleetctl/memory_fleet.ts";
import { digest } from "../../testing/samples/operator_samples.ts";
import { Interner } from "../runtime/documents.ts";
import { decodeDeviceDocument, type DeviceBucket } from "./device_documents.ts";
import { FleetCache } from "./fleet_cache.ts";

const A1 = "00000000-0000-4000-8000-000000000001";
const INTERNER = new Interner();

function hold<B extends DeviceBucket>(bucket: B, document: unknown, key = "d1") {
  const value = new TextEncoder().encode(typeof document === "string" ? document : JSON.stringify(document));
  return decodeDeviceDocument(bucket, { key, value, revision: 7, receivedAtMs: 9, deleted: false }, INTERNER);
}

const INFO = {
  schema: 1,
  deviceId: "d1",
  agentVersion: "1.0.0",
  form: "script",
  arch: "x86_64",
  os: { name: "Debian", version: "12", kernel: "6.1" },
  updater: { version: "1.0.0", capabilities: ["https"] },
  workloads: { enabled: true, schema: 2 },
  binarySha256: digest("b"),
  step: "updater",
  blocked: "no socket",
  bootId: "b",
  startedAt: "2026-06-01T00:00:00.000Z",
  updatedAt: "2026-06-01T00:00:00.000Z",
};

const STATUS = {
  schema: 1,
  attemptId: A1,
  deviceId: "d1",
  targetVersion: "1.1.0",
  releaseIdentity: digest("1"),
  phase: "failed",
  reason: "SelfTestFailed",
  failureClass: "version",
  error: "bad",
  startedAt: "1970-01-01T00:00:01.000Z",
  updatedAt: "1970-01-01T00:00:02.000Z",
  transitions: [{ phase: "rolling-back", at: "1970-01-01T00:00:02.000Z" }],
  postMortem: { stage: "start", result: "exit-code" },
};

Deno.test("a device info is cached with its receipt, and devices share equal parts in memory", () => {
  const { value } = hold(BUCKETS.deviceInfo, INFO);
  const { schema: _schema, deviceId: _id, bootId: _boot, startedAt: _start, updatedAt: _update, ...rest } = INFO;
  assertEquals<unknown>(value, { ...rest, receivedAtMs: 9, process: value?.process, boot: value?.boot });
  assert(hold(BUCKETS.deviceInfo, { ...INFO, bootId: "another" }).value?.boot !== value?.boot);
  assert(hold(BUCKETS.deviceInfo, { ...INFO, bootId: "another" }).value?.process !== value?.process);
  const other = hold(BUCKETS.deviceInfo, { ...INFO, deviceId: "d2" }, "d2").value;
  assert(value !== null && value.os === other?.os && value.updater === other.updater);
});

Deno.test("an upgrade status is cached without the fields that only the device needs", () => {
  assertEquals(hold(BUCKETS.upgradeStatus, STATUS), {
    revision: 7,
    receivedAtMs: 9,
    value: {
      attemptId: A1,
      targetVersion: "1.1.0",
      releaseIdentity: digest("1"),
      phase: "failed",
      reason: "SelfTestFailed",
      failureClass: "version",
      error: "bad",
      startedAtMs: 1_000,
      rolledBack: true,
      receivedAtMs: 9,
    },
  });
  assertEquals(hold(BUCKETS.upgradeStatus, { ...STATUS, transitions: [] }).value?.rolledBack, false);
});

Deno.test("a rejected intent without a UUID is identified by its revision", () => {
  const { attemptId: _attemptId, ...rejected } = STATUS;
  assertEquals(hold(BUCKETS.upgradeStatus, { ...rejected, rejectedRevision: 3 }).value?.rejectedRevision, 3);
});

Deno.test("a heartbeat is cached as its blockers and deferrals", () => {
  const deferred = { attemptId: A1, reason: "DiskLow", since: "2026-06-01T00:00:00.000Z" };
  assertEquals(hold(BUCKETS.deviceHeartbeat, sampleHeartbeat("d1", { uptimeMs: 1 })).value, {});
  assertEquals(hold(BUCKETS.deviceHeartbeat, sampleHeartbeat("d1", { deferred, blocked: "x" })).value, {
    isSteady: true,
    blocked: "x",
    deferred: { attemptId: A1, reason: "DiskLow" },
  });
});

const ARTIFACT = { url: "https://h/a", maxBytes: 1, sha256: digest("2") };
const INTENT = { schema: 1, attemptId: A1, deviceId: "d1", targetVersion: "1.1.0", arch: "x86_64", artifact: ARTIFACT };

Deno.test("an intent is cached as its identifying fields", () => {
  assertEquals(hold(BUCKETS.upgradeIntent, INTENT).value, {
    attemptId: A1,
    targetVersion: "1.1.0",
    artifactSha256: digest("2"),
  });
});

const BAD: readonly [DeviceBucket, unknown, string][] = [
  [BUCKETS.deviceInfo, "{", "document: is not JSON"],
  [BUCKETS.deviceInfo, { ...INFO, deviceId: "d2" }, "deviceId: is not the device of the key"],
  [BUCKETS.deviceInfo, { ...INFO, arch: "sparc" }, "arch: "],
  [BUCKETS.deviceHeartbeat, {}, "schema: is missing"],
  [BUCKETS.upgradeIntent, { ...INTENT, attemptId: "1" }, "attemptId: is not a lower-case UUID"],
  [BUCKETS.upgradeStatus, { ...STATUS, phase: "done" }, "phase: "],
];

for (const [bucket, document, problem] of BAD) {
  Deno.test(`a document of ${bucket} that cannot be read is kept as its problem: ${problem}`, () => {
    const held = hold(bucket, document);
    assertEquals([held.revision, held.receivedAtMs, held.value], [7, 9, null]);
    assert(held.problem?.startsWith(problem), held.problem);
  });
}

Deno.test("a new address does not make an agent look as if it had just started", () => {
  const cache = new FleetCache();
  const put = (address: string, receivedAtMs: number, changes = {}) => {
    const value = new TextEncoder().encode(
      JSON.stringify({ ...INFO, inventory: { addresses: [address] }, ...changes }),
    );
    const entry = { key: "d1", value, revision: receivedAtMs, receivedAtMs, deleted: false };
    cache.putDocument(BUCKETS.deviceInfo, "d1", decodeDeviceDocument(BUCKETS.deviceInfo, entry, INTERNER));
    const info = cache.device("d1")?.documents[BUCKETS.deviceInfo]?.value;
    return [info?.inventory?.addresses?.[0], info?.receivedAtMs];
  };
  assertEquals(put("192.0.2.1", 10), ["192.0.2.1", 10]);
  assertEquals(put("192.0.2.2", 20), ["192.0.2.2", 10]);
  assertEquals(put("192.0.2.3", 30), ["192.0.2.3", 10]);
  assertEquals(put("192.0.2.4", 40, { bootId: "c" }), ["192.0.2.4", 40]);
});
