import { assert, assertEquals } from "@std/assert";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import type { DiskUse, MachineReadings } from "../../contracts/devices/machine_health.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { silentLogger } from "../../lib/log.ts";
import { DISK_USE_ONE_IN, DiskWatch, MEASURE_GAP_MS } from "./disk_watch.ts";
import { gatherVitals } from "./vitals.ts";

const USE: DiskUse = {
  mount: "/var",
  images: 4_100,
  volumes: 19_000,
  containers: 1_200,
  logs: 900,
  agents: 250,
  other: 3_000,
};
const METERED_MS = 15 * 60_000;
const DAY_MS = 86_400_000;

function watched(measure = () => Promise.resolve(USE)) {
  const device = { nowMs: 0, percent: 0, measuredAtMs: [] as number[] };
  const watch = new DiskWatch({
    read: () => ({ mount: "/var", usedBytes: 1, percent: device.percent }),
    measure: () => (device.measuredAtMs.push(device.nowMs), measure()),
    settleMs: 60_000,
    clock: { monotonicMs: () => device.nowMs },
    log: silentLogger,
  });
  async function beats(count: number, percent: number, intervalMs = HEARTBEAT_INTERVAL_MS) {
    device.percent = percent;
    const sent = [];
    for (let beat = 0; beat < count; beat++) {
      sent.push(watch.takeVitals());
      await Promise.resolve().then(() => {}).then(() => {});
      device.nowMs += intervalMs;
    }
    return sent;
  }
  return { beats, measuredAtMs: device.measuredAtMs };
}

Deno.test("DiskWatch measures only above 90%, and at most hourly although the disk fills up again and again", async () => {
  const { beats, measuredAtMs } = watched();
  for (const percent of [89, 90]) assertEquals(await beats(200, percent), Array(200).fill({ diskPct: percent }));
  assertEquals(measuredAtMs, []);
  assertEquals(await beats(3, 91), [{ diskPct: 91 }, { diskPct: 91, diskUse: USE }, { diskPct: 91 }]);
  for (let round = 0; round < 100; round++) {
    await beats(1, 88);
    assert((await beats(2, 91)).some(({ diskUse }) => diskUse));
  }
  assertEquals(measuredAtMs.length, 3);
  assert(measuredAtMs.slice(1).every((atMs, index) => atMs - (measuredAtMs[index] ?? 0) >= MEASURE_GAP_MS));
});

Deno.test("DiskWatch does not measure in an agent's first minute, and never holds a heartbeat up", async () => {
  for (const measure of [() => new Promise<DiskUse>(() => {}), () => Promise.reject(new Error("no"))]) {
    const { beats, measuredAtMs } = watched(measure);
    assertEquals(await beats(2 * DISK_USE_ONE_IN, 99), Array(2 * DISK_USE_ONE_IN).fill({ diskPct: 99 }));
    assertEquals(measuredAtMs, [60_000]);
  }
});

Deno.test("machine health adds at most 60 bytes to an idle heartbeat on average, also on a strained machine", async () => {
  const root = "/nonexistent";
  const unknown = { clockSkewMs: null, restarts: undefined, credentialsExpireAt: undefined, loginInClear: false };
  const sizeOf = (more: object) =>
    canonicalJson({ ...gatherVitals({ root, paths: managedPaths(root), ...unknown, ...more }), rssBytes: 0 }).length;
  async function addedBytes(
    percent: number,
    intervalMs: number,
    readings: MachineReadings,
    days: number,
  ): Promise<number> {
    const sent = await watched().beats(DAY_MS / intervalMs, percent, intervalMs);
    const sizes = sent.map((disk) => sizeOf({ machine: { ...readings, ...disk }, uptimeMs: days * DAY_MS }));
    return Math.round(sizes.reduce((sum, size) => sum + size) / sizes.length) - sizeOf({});
  }
  assertEquals(await addedBytes(45, HEARTBEAT_INTERVAL_MS, { memMiB: 1_400, tempC: 55 }, 30), 52);
  // A large machine that has run for three years is the worst case.
  const large = { memMiB: 64_000, tempC: 55 };
  assertEquals(await addedBytes(100, HEARTBEAT_INTERVAL_MS, large, 1_100), 58);
  assertEquals(await addedBytes(100, METERED_MS, large, 1_100), 59);
  assertEquals(await addedBytes(100, METERED_MS, { lowMiB: 500, hotC: 100 }, 1_100), 57);
});
