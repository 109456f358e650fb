/**
 * What every bus does for a client that keeps its listings, and downloads only their changes.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { KeptListings, LISTING_AGE_MAX_MS, LISTING_IDLE_MS } from "../../fleet/access/kept_listings.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { bytes } from "../../testing/bytes.ts";
import { type RegisterTest, text } from "../../testing/conformance/bus_subject.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { countDownloads, type Download } from "../../testing/fleetctl/counting_fleet.ts";

const NAME = BUCKETS.desiredState;

export function testKeptListings(test: RegisterTest): void {
  test("a kept listing downloads only changes, and starts over after a loss of data or a long time", async (world) => {
    const [clock, downloads] = [new FakeClock(), [] as Download[]];
    const bucket = countDownloads(await world.bus.bucket(NAME), downloads);
    const listings = new KeptListings({
      bucket: () => Promise.resolve(bucket),
      onStatus: (listener) => world.bus.onStatus(listener),
    }, clock);
    using _ = listings.keep();
    const list = async () => {
      const entries = await snapshotMap(await listings.bucket(NAME), "*.a");
      return [Array.from(entries.values(), text).join(""), downloads.splice(0).length];
    };
    for (const id of "1234") await bucket.put(`d${id}.a`, bytes(id));
    await bucket.put("d1.b", bytes("other"));
    assertEquals([await list(), await list()], [["1234", 4], ["1234", 0]]);

    await bucket.delete("d2.a");
    const revision = await bucket.put("d1.a", bytes("5"));
    assertEquals([await list(), await list()], [["345", 2], ["345", 0]]);

    await world.bus.space.purge(NAME, { key: "d1.a", revision });
    assertEquals(await list(), ["34", 2]);

    await world.bus.space.purge(NAME, { key: "d3.a", revision: 3 });
    for (let ms = 0; ms < LISTING_AGE_MAX_MS; ms += LISTING_IDLE_MS) {
      assertEquals((await list())[0], "34");
      await clock.advance(LISTING_IDLE_MS);
    }
    assertEquals(await list(), ["4", 1]);
  });

  test("a kept listing takes no new snapshot while it is empty, or for a single change", async (world) => {
    const bucket = await world.bus.bucket(NAME);
    const snapshot = bucket.snapshot.bind(bucket);
    let snapshots = 0;
    bucket.snapshot = (...args) => (snapshots++, snapshot(...args));
    const listings = new KeptListings({ bucket: async () => bucket, onStatus: () => () => {} }, new FakeClock());
    using _ = listings.keep();
    const list = async () => [...(await snapshotMap(await listings.bucket(NAME), "*.a")).keys()];
    assertEquals([await list(), await list()], [[], []]);
    await bucket.put("d1.a", bytes("1"));
    assertEquals(await list(), ["d1.a"]);
    await bucket.delete("d1.a");
    assertEquals([await list(), snapshots], [[], 1]);
  });
}
