/**
 * What every bus does for a reader that downloads only the values that it lacks.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { BUCKETS, desiredStateFilter } from "../../contracts/buckets.ts";
import type { KvBucket, ReadAnnounced } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { bytes } from "../../testing/bytes.ts";
import { type RegisterTest, text, WatchTaker } from "../../testing/conformance/bus_subject.ts";
import { waitUntil } from "../../testing/wait_until.ts";

function keysOf(bucket: KvBucket, readAnnounced?: ReadAnnounced): KvBucket {
  assert(bucket.withoutValues !== undefined);
  return bucket.withoutValues(readAnnounced);
}

export function testBusWithoutValues(test: RegisterTest): void {
  test("withoutValues() lists and watches each write with an empty value, which get() still reads", async (world) => {
    const bucket = await world.bus.bucket(BUCKETS.desiredState);
    const keys = keysOf(bucket);
    for (const key of ["d1.a", "d1.b"]) await bucket.put(key, bytes("1"));
    await bucket.delete("d1.b");
    const whole = await keys.get("d1.a");
    assertEquals(text(whole), "1");
    const listed = [...(await snapshotMap(keys, "d1.>")).values()];
    assertEquals(listed.map((entry) => [entry.key, text(entry), entry.revision, entry.receivedAtMs]), [
      ["d1.a", "", 1, whole?.receivedAtMs ?? 0],
    ]);

    const watch = new WatchTaker(keys, "d1.>");
    assertEquals(await watch.take(3), ["d1.a=@1", "d1.b deleted@3", "current"]);
    await bucket.put("d1.a", bytes("2"));
    assertEquals(await watch.next(), "d1.a=@4");
    await watch.end();
    assertEquals(text((await snapshotMap(bucket, "d1.>")).get("d1.a")), "2");
  });

  test("withoutValues() lets a device's watch read each change through the reader's function", async (world) => {
    await using stack = new AsyncDisposableStack();
    const bucket = await world.bus.bucket(BUCKETS.desiredState);
    const device = stack.adopt(await world.connectDevice("d1"), (bus) => bus.close());
    const asked: Parameters<ReadAnnounced>[] = [];
    const keys = keysOf(await device.bucket(BUCKETS.desiredState), async (key, announced) => {
      asked.push([key, announced]);
      return await bucket.last?.(key) ?? null;
    });
    await bucket.put("d1.a", bytes("1"));
    const watch = new WatchTaker(keys, desiredStateFilter("d1"));
    assertEquals([await watch.take(2), asked], [["d1.a=@1", "current"], []]);

    // The listing's consumer delivers changes, without their values, until the device knows that notices will come.
    let revision = 1;
    await waitUntil("a change to arrive by a notice", async () => {
      await bucket.put("d1.b", bytes("2"));
      const event = await watch.next();
      revision++;
      assertMatch(event, new RegExp(`^d1.b=2?@${revision}$`));
      return event.includes("=2") && asked.at(-1)?.[1].revision === revision;
    });
    const receivedAtMs = (await bucket.get("d1.b"))?.receivedAtMs ?? 0;
    assertEquals(asked.at(-1), ["d1.b", { revision, receivedAtMs }]);
    await bucket.delete("d1.a");
    assertEquals(await watch.next(), `d1.a deleted@${revision + 1}`);
    await watch.end();
  });
}
