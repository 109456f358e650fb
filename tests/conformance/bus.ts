/**
 * What every bus does, tried on the real one and on the fake.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { BUCKET_KEY_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { codeOf } from "../../testing/assert/rejection.ts";
import { bytes } from "../../testing/bytes.ts";
import {
  assertNoSkew,
  type BusSubject,
  type RegisterTest,
  SMALL_BUCKET,
  text,
  WatchTaker,
} from "../../testing/conformance/bus_subject.ts";
import { testBusFaults } from "./bus_faults.ts";
import { testBusSpace } from "./bus_space.ts";
import { testKeptListings } from "./bus_kept_listings.ts";
import { testBusWithoutValues } from "./bus_without_values.ts";

const FLEET_SIZE = 10;

/**
 * Registers the suite.
 *
 * @param adapter Name of the adapter, for the tests' names
 * @param open Makes a new world
 */
export function testBus(adapter: string, open: () => Promise<BusSubject>): void {
  const test = (name: string, body: (world: BusSubject) => Promise<void>) => {
    Deno.test(`${adapter}: ${name}`, async () => {
      const world = await open();
      try {
        await world.bus.ensureBuckets(BUCKET_SPECS, FLEET_SIZE, 1);
        await body(world);
      } finally {
        await world.close();
      }
    });
  };
  testWrites(test);
  testReads(test);
  testBuckets(test);
  testBusFaults(test);
  testBusSpace(test);
  testBusWithoutValues(test);
  testKeptListings(test);
}

function infoBucket(world: BusSubject): Promise<KvBucket> {
  return world.bus.bucket(BUCKETS.deviceInfo);
}

function testWrites(test: RegisterTest): void {
  test("put() writes, get() reads the value with its revision and time", async (world) => {
    const bucket = await infoBucket(world);
    assertEquals(bucket.name, BUCKETS.deviceInfo);
    assertEquals(await bucket.get("a"), null);
    const before = Date.now();
    const first = await bucket.put("a", bytes("1"));
    const second = await bucket.put("b.c", bytes(""));
    assert(second > first);
    const entry = await bucket.get("a");
    assertEquals([entry?.key, text(entry), entry?.revision, entry?.deleted], ["a", "1", first, false]);
    assert(entry !== null && entry.receivedAtMs >= before - 1 && entry.receivedAtMs <= Date.now() + 1);
    assertEquals([text(await bucket.get("b.c")), (await bucket.get("b.c"))?.deleted], ["", false]);
  });

  test("last() reads the last write or deletion, of the bucket or under a filter", async (world) => {
    const bucket = await infoBucket(world);
    assertEquals(await bucket.last?.(), null);
    await bucket.put("a.1", bytes("1"));
    await bucket.put("b.1", bytes("2"));
    assertEquals([await bucket.last?.(), await bucket.last?.("a.>")], [
      await bucket.get("b.1"),
      await bucket.get("a.1"),
    ]);
    await bucket.delete("a.1");
    const last = await bucket.last?.();
    assertEquals([last?.key, last?.revision, last?.deleted], ["a.1", 3, true]);
  });

  test("create() writes only if the key is missing or deleted", async (world) => {
    const bucket = await infoBucket(world);
    const created = await bucket.create("a", bytes("1"));
    assert(created.ok);
    assertEquals(await bucket.create("a", bytes("2")), { ok: false });
    assertEquals(text(await bucket.get("a")), "1");
    assert((await bucket.delete("a")).ok);
    assertEquals(await bucket.get("a"), null);
    const again = await bucket.create("a", bytes("3"));
    assert(again.ok && again.revision > created.revision);
    assertEquals(text(await bucket.get("a")), "3");
  });

  test("update() and delete() require the key's newest revision", async (world) => {
    const bucket = await infoBucket(world);
    const first = await bucket.put("a", bytes("1"));
    await bucket.put("b", bytes("other key"));
    const second = await bucket.update("a", bytes("2"), first);
    assert(second.ok);
    assertEquals(await bucket.update("a", bytes("3"), first), { ok: false });
    assertEquals(await bucket.delete("a", first), { ok: false });
    assertEquals(text(await bucket.get("a")), "2");
    const deleted = await bucket.delete("a", second.revision);
    assert(deleted.ok);
    assertEquals(await bucket.update("a", bytes("4"), second.revision), { ok: false });
    assert((await bucket.update("a", bytes("5"), deleted.revision)).ok);
    assertEquals(await bucket.update("never", bytes("1"), 1), { ok: false });
    assert((await bucket.update("never", bytes("1"), 0)).ok);
    assert((await bucket.delete("never-written")).ok);
  });

  test("only one concurrent writer of a revision wins", async (world) => {
    const bucket = await infoBucket(world);
    const revision = await bucket.put("a", bytes("0"));
    const results = await Promise.all(
      Array.from({ length: 8 }, (_, index) => bucket.update("a", bytes(String(index)), revision)),
    );
    assertEquals(results.filter(({ ok }) => ok).length, 1);
    assertEquals(text(await bucket.get("a")), String(results.findIndex(({ ok }) => ok)));
  });

  test("values are accepted up to the bucket's size limit", async (world) => {
    const bucket = await infoBucket(world);
    const limit = documentMaxBytes(BUCKETS.deviceInfo);
    for (const size of [limit - 1, limit]) {
      const revision = await bucket.put("a", new Uint8Array(size));
      assert((await bucket.update("a", new Uint8Array(size), revision)).ok);
      assertEquals((await bucket.get("a"))?.value.length, size);
    }
    assertEquals(await codeOf(() => bucket.put("a", new Uint8Array(limit + 1))), "E_BUS_TOO_LARGE");
    assertEquals((await bucket.get("a"))?.value.length, limit);
  });

  test("invalid keys are refused without a request", async (world) => {
    const bucket = await infoBucket(world);
    for (
      const key of ["", ".a", "a.", "a..b", "a b", "*", "a.>", "ä", "a\r\nb", "x".repeat(BUCKET_KEY_MAX_CHARS + 1)]
    ) {
      assertEquals(await codeOf(() => bucket.get(key)), "E_BUS_KEY", key);
      assertEquals(await codeOf(() => bucket.put(key, bytes(""))), "E_BUS_KEY", key);
      assertEquals(await codeOf(() => bucket.create(key, bytes(""))), "E_BUS_KEY", key);
      assertEquals(await codeOf(() => bucket.delete(key)), "E_BUS_KEY", key);
    }
    for (const length of [BUCKET_KEY_MAX_CHARS - 1, BUCKET_KEY_MAX_CHARS]) {
      assert(await bucket.put("x".repeat(length), bytes("")) > 0);
    }
    for (const filter of ["", "a.>.b", ">.a", "a.*b", ".a", "a b"]) {
      assertEquals(await codeOf(() => bucket.snapshot(filter, () => {})), "E_BUS_KEY", filter);
    }
  });
}

function testReads(test: RegisterTest): void {
  test("snapshot() returns the newest values under its filter, without deletions", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.desiredState);
    for (const key of ["d1.a", "d1.b", "d1.b.c", "d2.a", "d10.a"]) await bucket.put(key, bytes("old"));
    const last = await bucket.put("d1.a", bytes("new"));
    await bucket.delete("d1.b");
    const seen = async (filter: string) => {
      const map = await snapshotMap(bucket, filter);
      return [...map].map(([key, entry]) => `${key}=${text(entry)}`).sort();
    };
    assertEquals(await seen("d1.>"), ["d1.a=new", "d1.b.c=old"]);
    assertEquals(await seen("*.a"), ["d1.a=new", "d10.a=old", "d2.a=old"]);
    assertEquals(await seen(">"), ["d1.a=new", "d1.b.c=old", "d10.a=old", "d2.a=old"]);
    assertEquals(await seen("d2.a"), ["d2.a=old"]);
    assertEquals(await bucket.snapshot("d1.a", () => {}), { entries: 1, lastRevision: last });
  });

  test("snapshot() of an empty bucket is complete and empty", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.desiredState);
    assertEquals(await bucket.snapshot(">", () => {}), { entries: 0, lastRevision: 0 });
    await bucket.put("a", bytes(""));
    const { revision } = await bucket.delete("a") as { revision: number };
    assertEquals(await bucket.snapshot("b", () => {}), { entries: 0, lastRevision: 0 });
    assertEquals(await bucket.snapshot(">", () => {}), { entries: 0, lastRevision: revision });
  });

  test("a snapshot from a revision holds the changes since, including deletions", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.desiredState);
    for (const key of ["a", "b", "c", "d"]) await bucket.put(key, bytes("1"));
    const from = await bucket.put("a", bytes("2"));
    const changes = async (filter: string) => {
      const delivered: string[] = [];
      const { lastRevision } = await bucket.snapshot(filter, (entry) => {
        delivered.push(`${entry.deleted ? "-" : "+"}${entry.key}`);
      }, from);
      return [delivered.join(" "), lastRevision];
    };
    assertEquals(await changes(">"), ["+a", from]);
    await bucket.delete("b");
    const last = await bucket.put("c", bytes("2"));
    assertEquals(await changes(">"), ["+a -b +c", last]);
    assertEquals(await changes("c"), ["+c", last]);
  });

  test("a snapshot during writes holds the state at its last revision", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.desiredState);
    const history: { key: string; revision: number; deleted: boolean }[] = [];
    const write = async (key: string, deleted: boolean) => {
      const result = deleted ? await bucket.delete(key) : { revision: await bucket.put(key, bytes(key)) };
      history.push({ key, revision: (result as { revision: number }).revision, deleted });
    };
    for (let round = 0; round < 10; round++) {
      const keys = Array.from({ length: 300 }, (_, index) => `k${index + 50 * round}`);
      const writing = Promise.all(keys.map((key, index) => write(key, index % 3 === round % 3)));
      const entries = new Map<string, number>();
      const { lastRevision } = await bucket.snapshot(">", ({ key, revision, deleted }) => {
        if (deleted) entries.delete(key);
        else entries.set(key, revision);
      });
      await writing;
      const expected = new Map<string, number>();
      for (const { key, revision, deleted } of history.sort((a, b) => a.revision - b.revision)) {
        if (revision > lastRevision) break;
        if (deleted) expected.delete(key);
        else expected.set(key, revision);
      }
      assertEquals([...entries].sort(), [...expected].sort(), `round ${round}`);
    }
  });

  test("a watch during writes reports current once every existing key has arrived", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.desiredState);
    const keys = Array.from({ length: 300 }, (_, index) => `k${index}`);
    await Promise.all(keys.map((key) => bucket.put(key, bytes("old"))));
    for (let round = 0; round < 10; round++) {
      const writing = Promise.all(keys.map((key) => bucket.put(key, bytes("new"))));
      const seen = new Set<string>();
      const abort = new AbortController();
      for await (const event of bucket.watch(">", abort.signal)) {
        if (event.kind === "current") break;
        if (event.kind === "entry") seen.add(event.entry.key);
      }
      await writing;
      assertEquals(seen.size, keys.length, `round ${round}`);
    }
  });

  test("watch() yields existing entries, then current, then changes", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.desiredState);
    await bucket.put("d1.a", bytes("1"));
    await bucket.put("d2.a", bytes("1"));
    await bucket.delete("d1.gone");
    const watch = new WatchTaker(bucket, "d1.>");
    assertEquals(await watch.take(3), ["d1.a=1@1", "d1.gone deleted@3", "current"]);
    await bucket.put("d2.a", bytes("2"));
    // One by one: a value that is replaced at once may never come.
    await bucket.put("d1.a", bytes("2"));
    assertEquals(await watch.next(), "d1.a=2@5");
    await bucket.delete("d1.a");
    assertEquals(await watch.next(), "d1.a deleted@6");
    await bucket.put("d1.b", bytes("1"));
    assertEquals(await watch.next(), "d1.b=1@7");
    await watch.end();
  });

  test("a watch may skip a replaced write, but keeps the order and delivers the newest of each key", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.desiredState);
    const watch = new WatchTaker(bucket, ">");
    assertEquals(await watch.next(), "current");
    await Promise.all(["a", "b", "a", "c", "a"].map((key) => bucket.put(key, bytes("1"))));
    const events = await watch.takeUntil("a=1@5");
    const replaced = ["a=1@1", "a=1@3"];
    const written = ["a=1@1", "b=1@2", "a=1@3", "c=1@4", "a=1@5"];
    assertEquals(events, written.filter((event) => !replaced.includes(event) || events.includes(event)));
    await watch.end();
  });

  test("watch() of an empty bucket reports current, and ends on abort", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.upgradeIntent);
    const [one, two] = [new WatchTaker(bucket, "device-1"), new WatchTaker(bucket, ">")];
    assertEquals([await one.next(), await two.next()], ["current", "current"]);
    await bucket.put("device-1", bytes("x"));
    assertEquals([await one.next(), await two.next()], ["device-1=x@1", "device-1=x@1"]);
    await one.end();
    await bucket.put("device-2", bytes("y"));
    assertEquals(await two.next(), "device-2=y@2");
    await two.end();
    const aborted = bucket.watch(">", AbortSignal.abort())[Symbol.asyncIterator]();
    assertEquals((await aborted.next()).done, true);
  });

  test("leaving a watch releases its consumer", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.upgradeIntent);
    for await (const event of bucket.watch(">", new AbortController().signal)) {
      assertEquals(event.kind, "current");
      break;
    }
  });

  test("a watch sees both an update and an immediate deletion of another key", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.upgradeIntent);
    const watch = new WatchTaker(bucket, ">");
    assertEquals(await watch.next(), "current");
    for (let round = 0; round < 100; round++) {
      const written = bucket.put("a", bytes(String(round)));
      const deleted = bucket.delete("b");
      await Promise.all([written, deleted]);
      assertEquals(await watch.take(2), [`a=${round}@${2 * round + 1}`, `b deleted@${2 * round + 2}`]);
    }
    await watch.end();
  });
}

function testBuckets(test: RegisterTest): void {
  test("a repeated ensureBuckets() keeps data, applies new sizes, and rejects another storage", async (world) => {
    const bucket = await infoBucket(world);
    await bucket.put("a", bytes("1"));
    await world.bus.ensureBuckets(BUCKET_SPECS, FLEET_SIZE, 1);
    await world.bus.ensureBuckets(BUCKET_SPECS, 2 * FLEET_SIZE, 1);
    assertEquals(text(await bucket.get("a")), "1");
    const other = BUCKET_SPECS.map((spec) => ({ ...spec, storage: "memory" as const }));
    assertEquals(await codeOf(() => world.bus.ensureBuckets(other, FLEET_SIZE, 1)), "E_BUS_BUCKET_CONFLICT");
    assertEquals(text(await bucket.get("a")), "1");
  });

  test("a full bucket rejects a new key, but accepts a smaller value and a deletion", async (world) => {
    await world.deleteBucket(SMALL_BUCKET.name);
    await world.bus.ensureBuckets([SMALL_BUCKET], 0, 1);
    const bucket = await world.bus.bucket(SMALL_BUCKET.name);
    const fill = async () => {
      for (let index = 0; index < 100; index++) await bucket.put(`k${index}`, new Uint8Array(1_000));
    };
    assertEquals(await codeOf(fill), "E_BUS_FULL");
    assertEquals(await codeOf(() => bucket.create("another", new Uint8Array(1_000))), "E_BUS_FULL");
    await bucket.put("k0", new Uint8Array(10));
    assert((await bucket.delete("k1")).ok);
    await bucket.put("another", new Uint8Array(1_000));
  });

  test("a missing bucket cannot be bound, read or written", async (world) => {
    const bucket = await infoBucket(world);
    await world.deleteBucket(BUCKETS.deviceInfo);
    const noBucket = "E_BUS_NO_BUCKET";
    assertEquals(await codeOf(() => world.bus.bucket(BUCKETS.deviceInfo)), noBucket);
    assertEquals(await codeOf(() => bucket.get("a")), noBucket);
    assertEquals(await codeOf(() => bucket.put("a", bytes("1"))), noBucket);
    assertEquals(await codeOf(() => bucket.create("a", bytes("1"))), noBucket);
    assertEquals(await codeOf(() => bucket.delete("a")), noBucket);
    assertEquals(await codeOf(() => bucket.snapshot(">", () => {})), noBucket);
    const others: BucketName[] = [BUCKETS.desiredState, BUCKETS.upgradeIntent];
    for (const name of others) assertEquals((await world.bus.bucket(name)).name, name);
  });

  test("close() ends watches and rejects later calls", async (world) => {
    const bucket = await infoBucket(world);
    const watch = new WatchTaker(bucket, ">");
    assertEquals(await watch.next(), "current");
    await world.bus.close();
    await world.bus.close();
    assertEquals(await watch.next(), "end");
    assertEquals(world.bus.connected, false);
    assertEquals(await codeOf(() => bucket.get("a")), "E_BUS_CLOSED");
    assertEquals(await codeOf(() => bucket.put("a", bytes("1"))), "E_BUS_CLOSED");
    assertEquals(await codeOf(() => bucket.snapshot(">", () => {})), "E_BUS_CLOSED");
    assertEquals(await world.bus.clockSkewMs(), null);
  });

  test("flush() returns, and the clock skew on one machine is small", async (world) => {
    await world.bus.flush(5_000);
    await assertNoSkew(world.bus);
  });
}
