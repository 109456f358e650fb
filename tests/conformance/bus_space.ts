/**
 * The part of the bus's conformance suite that measures, enlarges and purges.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { bytes } from "../../testing/bytes.ts";
import { type RegisterTest, SMALL_BUCKET, text, WatchTaker } from "../../testing/conformance/bus_subject.ts";

const { name } = SMALL_BUCKET;

export function testBusSpace(test: RegisterTest): void {
  test("ensureBuckets() does not shrink a bucket at the cost of its values", async ({ bus }) => {
    const bucket = await bus.bucket(name);
    for (let index = 0; index < 10; index++) await bucket.put(`d${index}`, new Uint8Array(1_000));
    const before = await bus.space.usage(name);
    await bus.ensureBuckets([SMALL_BUCKET], 1, 1);
    assertEquals(await bus.space.usage(name), before);
  });

  test("enlarge() only raises a bucket's size, and ensureBuckets() takes that back", async ({ bus }) => {
    await bus.ensureBuckets([SMALL_BUCKET], 1, 1);
    const bucket = await bus.bucket(name);
    await bucket.put("a", bytes("kept"));
    const before = await bus.space.usage(name);
    for (const maxBytes of [before.maxBytes + 1_000, 1]) await bus.space.enlarge(name, maxBytes);
    assertEquals(await bus.space.usage(name), { ...before, maxBytes: before.maxBytes + 1_000 });
    await bus.ensureBuckets([SMALL_BUCKET], 1, 1);
    assertEquals([await bus.space.usage(name), text(await bucket.get("a"))], [before, "kept"]);
  });

  test("purge() frees a value or a marker without disturbing or notifying watches", async ({ bus }) => {
    await bus.ensureBuckets([SMALL_BUCKET], 1, 1);
    const bucket = await bus.bucket(name);
    await bucket.put("a", bytes("1"));
    await bucket.delete("b");
    const watches = ["a", ">"].map((filter) => new WatchTaker(bucket, filter));
    for (const watch of watches) await watch.takeUntil("current");
    assert((await bus.space.usage(name)).usedBytes > 0);
    assert(await bus.space.purge(name, { key: "b", revision: 2 }));
    assert(await bus.space.purge(name, { key: "a", revision: 1 }));
    assertEquals(await bus.space.usage(name), { usedBytes: 0, maxBytes: SMALL_BUCKET.baseBytes });
    assertEquals(await bucket.create("a", bytes("2")), { ok: true, revision: 3 });
    for (const watch of watches) {
      assertEquals(await watch.next(), "a=2@3");
      await watch.end();
    }
  });

  test("extent() and keys() cover values and markers, and follow a purge", async ({ bus }) => {
    const bucket = await bus.bucket(name);
    assertEquals(await bus.space.keys(name), []);
    for (const key of ["a", "b.c", "b.c"]) await bucket.put(key, bytes("1"));
    await bucket.delete("d");
    assertEquals((await bus.space.keys(name)).sort(), ["a", "b.c", "d"]);
    assertEquals(await bus.space.extent(name), { entries: 3, firstRevision: 1, lastRevision: 4 });
    await bus.space.purge(name, { key: "a", revision: 1 });
    assertEquals(await bus.space.extent(name), { entries: 2, firstRevision: 3, lastRevision: 4 });
  });

  test("clear() empties a bucket, whose revisions and watches go on", async ({ bus }) => {
    const bucket = await bus.bucket(name);
    await bucket.put("a", bytes("1"));
    await bucket.delete("b");
    const watch = new WatchTaker(bucket, ">");
    await watch.takeUntil("current");
    await bus.space.clear(name);
    assertEquals(await bus.space.extent(name), { entries: 0, firstRevision: 3, lastRevision: 2 });
    await bucket.put("c", bytes("2"));
    assertEquals([await bucket.get("a"), await watch.next()], [null, "c=2@3"]);
    await watch.end();
  });

  test("purge() removes only the named entry", async ({ bus }) => {
    const bucket = await bus.bucket(name);
    await bucket.delete("a");
    await bucket.put("a", bytes("new"));
    await bucket.put("b", bytes("other"));
    for (
      const entry of [
        { key: "a", revision: 1 },
        { key: "*", revision: 3 },
        // As listed before the bucket was recreated.
        { key: "a", revision: 2, receivedAtMs: 1 },
        { key: "a", revision: 3 },
        { key: "a", revision: 9 },
      ]
    ) assertEquals(await bus.space.purge(name, entry), false);
    assertEquals([text(await bucket.get("a")), text(await bucket.get("b"))], ["new", "other"]);
  });

  test("create() succeeds, and its value stays, while the key's marker is purged", async ({ bus }) => {
    const bucket = await bus.bucket(name);
    for (let round = 0; round < 60; round++) {
      const marker = await bucket.delete("a");
      assert(marker.ok);
      const create = async () => {
        // Varies which of its requests the purge overtakes.
        for (let reads = 0; reads < round % 3; reads++) await bucket.get("a");
        return await bucket.create("a", bytes("new"));
      };
      const [, created] = await Promise.all([bus.space.purge(name, { key: "a", revision: marker.revision }), create()]);
      assertEquals([created.ok, text(await bucket.get("a"))], [true, "new"]);
    }
  });
}
