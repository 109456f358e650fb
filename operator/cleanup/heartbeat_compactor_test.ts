import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { readHeartbeatTimes } from "../../fleet/access/read_buckets.ts";
import { alarmKey } from "../../fleet/ports/alarms.ts";
import { CLOCK_STEP_KEY } from "../../fleet/liveness/clock_step.ts";
import { copyKey, copyValue, getHeartbeat, listHeartbeats } from "../../fleet/access/heartbeat_copies.ts";
import { busError } from "../../lib/bus/bus_error.ts";
import type { BucketSpace, BusEntry } from "../../lib/bus/port.ts";
import { silentLogger } from "../../lib/log.ts";
import { bytes } from "../../testing/bytes.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { HeartbeatCompactor, REBUILD_EXCESS, spanLimit } from "./heartbeat_compactor.ts";

const NAME = BUCKETS.deviceHeartbeat;
const LIMIT = spanLimit(0);
const AGES = { compaction: LIMIT, rebuild: LIMIT + REBUILD_EXCESS };

async function open() {
  const clock = new FakeClock();
  const bus = new MemoryBroker(() => clock.nowMs()).connect();
  await bus.ensureBuckets(BUCKET_SPECS, 100, 1);
  const bucket = await bus.bucket(NAME);
  const stream = bus.stream(NAME, "test");
  return {
    bus,
    bucket,
    clock,
    stream,
    compactor: (space: Partial<BucketSpace> = {}) =>
      new HeartbeatCompactor({ bucket: (name) => bus.bucket(name), clock, log: silentLogger }, {
        ...bus.space,
        ...space,
      }),
    /** The device `on` sends that many heartbeats. */
    async age(revisions: number) {
      await clock.advance(3_600_000);
      stream.skipRevisions(revisions - 1);
      await bucket.put("on", bytes("alive"));
    },
    span: () => stream.extent.lastRevision - stream.extent.firstRevision,
    keys: () => stream.matching(">").map(({ key }) => key).sort(),
    async listed() {
      const found = new Map<string, BusEntry>();
      await listHeartbeats(bucket, (entry) => found.set(entry.key, entry));
      return found;
    },
  };
}

Deno.test("the heartbeats are compacted only once they span more revisions than the limit", async () => {
  for (const [span, key] of [[LIMIT - 1, "off"], [LIMIT, "off"], [LIMIT + 1, copyKey("off")]] as const) {
    const world = await open();
    await world.bucket.put("off", bytes("last"));
    await world.age(span);
    await world.compactor().check();
    assertEquals(world.keys(), [key, "on"]);
  }
});

Deno.test("the limit grows with the fleet, so that a metered device's heartbeat is not old before its next", () => {
  assertEquals([1_000, 100_000].map(spanLimit), [250_000, 25_000_000]);
});

for (const [way, revisions] of Object.entries(AGES)) {
  Deno.test(`${way} keeps a silent device's heartbeat and the mark of a clock step, time after time`, async () => {
    const world = await open();
    await world.bucket.put("off", bytes("last"));
    await world.clock.advance(1_000);
    await world.bucket.put(CLOCK_STEP_KEY, bytes("{}"));
    await world.bucket.put("later", bytes("after the step"));
    const [entries, times] = [await world.listed(), await readHeartbeatTimes(world.bus, ["off", "later"])];
    for (let round = 0; round < 3; round++) {
      await world.age(revisions + 1);
      await world.compactor().check();
      assert(world.span() < 10, `${world.span()}`);
      const listed = await world.listed();
      for (const [key, entry] of entries) {
        assertEquals([listed.get(key), await getHeartbeat(world.bucket, key)], [entry, entry]);
      }
      assertEquals(await readHeartbeatTimes(world.bus, ["off", "later"]), times);
    }
  });

  Deno.test(`${way} drops alarms, markers, and the copy of a device that has returned or was removed`, async () => {
    const world = await open();
    for (const key of ["back", "removed", alarmKey("disk"), copyKey("junk")]) await world.bucket.put(key, bytes("{}"));
    await world.age(revisions + 1);
    await world.compactor().check();
    await world.bucket.put("back", bytes("again"));
    await world.bucket.delete("removed");
    await world.age(revisions + 1);
    await world.compactor().check();
    assertEquals(world.keys().filter((key) => !key.endsWith("on")), [copyKey("back")]);
    assertEquals((await getHeartbeat(world.bucket, "back"))?.value, bytes("again"));
  });

  Deno.test(`${way} by two operators at once loses no heartbeat`, async () => {
    for (let lead = 0; lead < 40; lead++) {
      const world = await open();
      for (let index = 0; index < 40; index++) await world.bucket.put(`d${index}`, bytes(`${index}`));
      await world.age(revisions + 1);
      const before = await world.listed();
      const late = async () => {
        for (let reads = 0; reads < lead; reads++) await world.bucket.get("on");
        // Its reads fail if the other operator has just emptied the bucket.
        const compactor = world.compactor();
        await compactor.check().catch(() => compactor.check());
      };
      await Promise.all([world.compactor().check(), late()]);
      assertEquals(await world.listed(), before);
    }
  });
}

Deno.test("a heartbeat that arrives while its predecessor is copied wins", async () => {
  const world = await open();
  await world.bucket.put("back", bytes("old"));
  const old = await world.bucket.get("back");
  assert(old);
  await world.bucket.put("back", bytes("new"));
  await world.bucket.put(copyKey("back"), copyValue(old));
  assertEquals((await world.listed()).get("back")?.value, bytes("new"));
  await world.age(LIMIT + 1);
  await world.compactor().check();
  assertEquals((await getHeartbeat(world.bucket, "back"))?.value, bytes("new"));
});

Deno.test("a copy from before a restart of the server is ignored", async () => {
  const world = await open();
  const lost = { key: "off", value: bytes("last"), revision: LIMIT, receivedAtMs: 1, deleted: false };
  await world.bucket.put(copyKey("off"), copyValue(lost));
  assertEquals([await getHeartbeat(world.bucket, "off"), (await world.listed()).size], [null, 0]);
});

Deno.test("a heartbeat that is too large to copy keeps its time", async () => {
  const world = await open();
  await world.bucket.put("off", new Uint8Array(documentMaxBytes(NAME)));
  const before = await readHeartbeatTimes(world.bus, ["off"]);
  await world.age(LIMIT + 1);
  await world.compactor().check();
  assertEquals([world.keys(), await readHeartbeatTimes(world.bus, ["off"])], [[copyKey("off"), "on"], before]);
});

Deno.test("a rebuild keeps a heartbeat that arrives while it reads the keys", async () => {
  const world = await open();
  await world.bucket.put("off", bytes("last"));
  await world.age(AGES.rebuild + 1);
  await world.compactor({
    async keys(name) {
      const keys = await world.bus.space.keys(name);
      await world.bucket.put("metered", bytes("rare"));
      return keys;
    },
  }).check();
  assertEquals([...(await world.listed()).keys()].sort(), ["metered", "off", "on"]);
});

Deno.test("a rebuild writes its copies although the answer to its purge was lost", async () => {
  const world = await open();
  await world.bucket.put("off", bytes("last"));
  await world.age(AGES.rebuild + 1);
  const before = await world.listed();
  const compactor = world.compactor();
  world.bus.loseNextAnswer = "applied";
  await assertRejects(() => compactor.check());
  assertEquals(world.keys(), []);
  await compactor.check();
  assertEquals(await world.listed(), before);
});

Deno.test("an operator that may not purge starts all the same, and loses nothing", async () => {
  const world = await open();
  await world.bucket.put("off", bytes("last"));
  await world.age(AGES.rebuild + 1);
  const clear = () => Promise.reject(busError("E_BUS_AUTH", "denied"));
  await world.compactor({ clear }).recover(new AbortController().signal);
  assertEquals(world.keys(), ["off", "on"]);
});
