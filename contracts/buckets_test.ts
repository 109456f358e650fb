import { assert, assertEquals } from "@std/assert";
import {
  BUCKET_SPECS,
  bucketMaxBytes,
  BUCKETS,
  desiredEntryKey,
  desiredStateFilter,
  deviceKey,
  generationKey,
  leftOutKey,
  planChunkKey,
  runFilter,
  runKey,
  splitSystemUpgradeKey,
  systemUpgradeFilter,
  systemUpgradeKey,
} from "./buckets.ts";
import { BUCKET_HEADERS_MAX_BYTES, FLEET_SIZE_MAX, STATUS_MAX_BYTES, TASK_DEADLINE_MAX_S } from "./core/limits.ts";
import { pure } from "../testing/pure.ts";

pure("every bucket has a spec, a valid stream name and a size limit", () => {
  assertEquals(BUCKET_SPECS.map(({ name }) => name).sort(), Object.values(BUCKETS).sort());
  for (const { name, storage, maxValueBytes, bytesPerDevice, baseBytes } of BUCKET_SPECS) {
    assert(/^[a-z]+(?:-[a-z]+)*$/.test(name), name);
    assertEquals(storage, name === BUCKETS.deviceHeartbeat ? "memory" : "file", name);
    // The base alone takes many of the largest values, so that one busy device does not fill a small fleet's bucket.
    assert(baseBytes >= 32 * maxValueBytes, name);
    assert(Number.isSafeInteger(bytesPerDevice), name);
  }
});

pure("a bucket accepts a maximum-size document together with its headers", () => {
  const status = BUCKET_SPECS.find(({ name }) => name === BUCKETS.upgradeStatus);
  assertEquals(status?.maxValueBytes, STATUS_MAX_BYTES + BUCKET_HEADERS_MAX_BYTES);
});

pure("bucketMaxBytes() grows with the fleet by the device's share", () => {
  for (const spec of BUCKET_SPECS) {
    assertEquals(bucketMaxBytes(spec, 0), spec.baseBytes);
    assertEquals(bucketMaxBytes(spec, 11) - bucketMaxBytes(spec, 10), spec.bytesPerDevice);
    assert(Number.isSafeInteger(bucketMaxBytes(spec, FLEET_SIZE_MAX)));
  }
});

pure("keys begin with the device's id as a whole token", () => {
  const deployment = "5b0f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4d";
  assertEquals(deviceKey("device-1"), "device-1");
  assertEquals(generationKey("device-1"), "device-1._generation");
  assertEquals(desiredEntryKey("device-1", deployment), `device-1.${deployment}`);
  assertEquals(desiredStateFilter("device-1"), "device-1.>");
});

pure("a system upgrade's key has one token each for device and run, and parses back", () => {
  const run = "7d2f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4d";
  assertEquals(systemUpgradeKey("device-1", run), `device-1.${run}`);
  assertEquals(systemUpgradeFilter("device-1"), "device-1.*");
  assertEquals(runFilter(run), `*.${run}`);
  assertEquals(splitSystemUpgradeKey(`device-1.${run}`), { deviceId: "device-1", runId: run });
  for (const key of ["device-1", "device-1.", `.${run}`, `a.${run}.b`, ""]) {
    assertEquals(splitSystemUpgradeKey(key), null, key);
  }
  assertEquals([runKey(run), planChunkKey(run, "nonce", 7)], [run, `${run}.nonce.7`]);
  assertEquals([leftOutKey(run, "nonce", 7), leftOutKey(run, null, 0)], [`${run}.nonce.left-out.7`, `${run}.left-out`]);
});

pure("only the buckets of runs expire, and they outlast the longest run", () => {
  const aged = BUCKET_SPECS.filter(({ maxAgeS }) => maxAgeS !== undefined);
  assertEquals(aged.map(({ name }) => name), [
    BUCKETS.systemUpgradeIntent,
    BUCKETS.systemUpgradeStatus,
    BUCKETS.taskPlan,
    BUCKETS.taskHistory,
  ]);
  for (const { name, maxAgeS = 0 } of aged) assert(maxAgeS > TASK_DEADLINE_MAX_S, name);
});
