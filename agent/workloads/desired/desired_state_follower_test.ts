import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { DESIRED_ENTRIES_MAX } from "../../../contracts/core/limits.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../../testing/fakes/memory_bus.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { DEVICE_ID, STARTED_AT, uuidOf } from "../../../testing/samples/agent_samples.ts";
import { Blockers } from "../../reporting/heartbeat.ts";
import { NO_GUARD } from "../../../testing/agent/no_guard.ts";
import type { Order } from "../../reporting/rewind_guard.ts";
import { DesiredStateFollower } from "./desired_state_follower.ts";

class Fixture {
  readonly clock = new FakeClock();
  readonly broker = new MemoryBroker(() => this.clock.nowMs());
  readonly bus = this.broker.connect();
  readonly blockers = new Blockers();
  readonly fileSystem = new MemoryFileSystem();
  readonly ending = new AbortController();
  /** The keys whose values have been read. */
  readonly downloads: string[] = [];
  generation = 0;
  snapshots = 0;
  /** Snapshots come from a replica that has nothing yet. */
  isLagging = false;

  async prepare(): Promise<void> {
    await this.bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  }

  async follower(guard = NO_GUARD): Promise<DesiredStateFollower> {
    const bucket = await this.bus.bucket(BUCKETS.desiredState);
    const [last, withoutValues] = [bucket.last?.bind(bucket), bucket.withoutValues?.bind(bucket)];
    assert(last !== undefined && withoutValues !== undefined);
    bucket.last = (key = ">") => {
      this.downloads.push(key);
      return last(key);
    };
    bucket.withoutValues = (readAnnounced) => {
      const keys = withoutValues(readAnnounced);
      const snapshot = keys.snapshot.bind(keys);
      keys.snapshot = (...args) => {
        this.snapshots++;
        return this.isLagging ? Promise.resolve({ entries: 0, lastRevision: 0 }) : snapshot(...args);
      };
      return keys;
    };
    return new DesiredStateFollower({
      deviceId: DEVICE_ID,
      bucket,
      folder: { fileSystem: this.fileSystem, directory: "/desired-state" },
      blockers: this.blockers,
      guard,
      clock: this.clock,
      log: silentLogger,
      onProgress: () => {},
    });
  }

  /** Writes what the operator writes: entries first, then the generation that counts them. */
  async desire(...digits: number[]): Promise<void> {
    const bucket = await this.bus.bucket(BUCKETS.desiredState);
    for (const digit of digits) {
      const deploymentId = uuidOf(digit);
      const entry = { schema: 1, deploymentId, name: "web", generation: 1 };
      await bucket.put(`${DEVICE_ID}.${deploymentId}`, bytesOf(entry));
    }
    const count = { schema: 1, generation: ++this.generation, entries: digits.length, updatedAt: STARTED_AT };
    await bucket.put(`${DEVICE_ID}._generation`, bytesOf(count));
  }

  async remove(digit: number): Promise<void> {
    await (await this.bus.bucket(BUCKETS.desiredState)).delete(`${DEVICE_ID}.${uuidOf(digit)}`);
  }
}

async function following(test: (fixture: Fixture, entryDigits: () => string) => Promise<void>): Promise<void> {
  const fixture = new Fixture();
  await fixture.prepare();
  const follower = await fixture.follower();
  const running = follower.run(fixture.ending.signal);
  const entryDigits = () => [...follower.current.entries.keys()].map(([first]) => first).sort().join("");
  try {
    await test(fixture, entryDigits);
  } finally {
    fixture.ending.abort();
    await running;
  }
}

Deno.test("DesiredStateFollower takes a complete snapshot or fails", async () => {
  const fixture = new Fixture();
  await fixture.prepare();
  await fixture.desire(1, 2);
  const follower = await fixture.follower();
  fixture.bus.breakNextSnapshot = true;
  const error = await assertRejects(() => follower.take(), FleetError);
  assertEquals([error.code, follower.current.entries.size], ["E_BUS_SNAPSHOT_INCOMPLETE", 0]);
  assertEquals((await follower.take())?.added.length, 2);
});

Deno.test("DesiredStateFollower follows additions and removals", () =>
  following(async (fixture, entryDigits) => {
    await fixture.desire(1, 2);
    await fixture.clock.advance(1_000);
    assertEquals(entryDigits(), "12");
    await fixture.remove(1);
    await fixture.desire(2);
    await fixture.clock.advance(1_000);
    assertEquals([entryDigits(), fixture.blockers.text()], ["2", undefined]);
  }));

Deno.test("DesiredStateFollower downloads each write once, also across an outage", () =>
  following(async (fixture, entryDigits) => {
    await fixture.desire(1, 2);
    await fixture.clock.advance(1_000);
    fixture.bus.disconnect();
    await fixture.clock.advance(60_000);
    fixture.bus.reconnect();
    await fixture.remove(2);
    await fixture.desire(1);
    await fixture.clock.advance(60_000);
    const countOf = (key: string) => fixture.downloads.filter((each) => each === `${DEVICE_ID}.${key}`).length;
    assertEquals([entryDigits(), countOf(uuidOf(1)), countOf("_generation")], ["1", 2, 2]);
  }));

Deno.test("DesiredStateFollower removes nothing when the bucket is recreated, says so, and recovers", () =>
  following(async (fixture, entryDigits) => {
    await fixture.desire(1, 2);
    await fixture.clock.advance(1_000);
    fixture.broker.deleteBucket(BUCKETS.desiredState);
    await fixture.clock.advance(60_000);
    assertEquals(entryDigits(), "12");
    await fixture.prepare();
    await fixture.clock.advance(60_000);
    assertEquals(entryDigits(), "12");
    assertEquals(fixture.blockers.text()?.startsWith("desired-state: removing nothing because"), true);
    await fixture.desire(2, 3);
    await fixture.clock.advance(60_000);
    assertEquals([entryDigits(), fixture.blockers.text()], ["23", undefined]);
  }));

Deno.test("DesiredStateFollower keeps its state through an outage and catches up afterwards", () =>
  following(async (fixture, entryDigits) => {
    await fixture.desire(1);
    await fixture.clock.advance(1_000);
    fixture.bus.disconnect();
    await fixture.clock.advance(600_000);
    assertEquals(entryDigits(), "1");
    fixture.bus.reconnect();
    await fixture.desire(1, 2);
    await fixture.clock.advance(60_000);
    assertEquals(entryDigits(), "12");
  }));

Deno.test("DesiredStateFollower reports entries that cannot be read", () =>
  following(async (fixture, entryDigits) => {
    const bucket = await fixture.bus.bucket(BUCKETS.desiredState);
    await bucket.put(`${DEVICE_ID}.${uuidOf(1)}`, bytesOf("broken"));
    await fixture.clock.advance(1_000);
    assertEquals(entryDigits(), "");
    assertEquals(fixture.blockers.text()?.startsWith("desired-state: 1 entries are unreadable, including 1"), true);
  }));

Deno.test("DesiredStateFollower retries an incomplete snapshot without waiting for a change", () =>
  following(async (fixture, entryDigits) => {
    await fixture.desire(1);
    await fixture.clock.advance(1_000);
    fixture.bus.breakNextSnapshot = true;
    const bucket = await fixture.bus.bucket(BUCKETS.desiredState);
    const entry = { schema: 1, deploymentId: uuidOf(2), name: "web", generation: 1 };
    await bucket.put(`${DEVICE_ID}.${uuidOf(2)}`, bytesOf(entry));
    await fixture.clock.advance(60_000);
    assertEquals([fixture.bus.breakNextSnapshot, entryDigits()], [false, "12"]);
  }));

Deno.test("DesiredStateFollower keeps its state when a device's entry limit is exceeded", () =>
  following(async (fixture, entryDigits) => {
    await fixture.desire(1);
    await fixture.clock.advance(1_000);
    const bucket = await fixture.bus.bucket(BUCKETS.desiredState);
    for (let index = 0; index <= DESIRED_ENTRIES_MAX; index++) {
      await bucket.put(`${DEVICE_ID}.x${index}`, bytesOf(index));
    }
    await fixture.clock.advance(60_000);
    assertEquals(entryDigits(), "1");
    assertEquals(fixture.blockers.text()?.includes(`at most ${DESIRED_ENTRIES_MAX}`), true, fixture.blockers.text());
  }));

Deno.test("DesiredStateFollower takes no snapshot when a listing repeats the last one", async () => {
  const fixture = new Fixture();
  await fixture.prepare();
  await fixture.desire(1, 2);
  await fixture.remove(3);
  const follower = await fixture.follower();
  await follower.take();
  const running = follower.run(fixture.ending.signal);
  await fixture.clock.advance(60_000);
  assertEquals(fixture.snapshots, 1);
  fixture.ending.abort();
  await running;
});

Deno.test("DesiredStateFollower repeats a snapshot from a lagging replica, but not forever", () =>
  following(async (fixture, entryDigits) => {
    fixture.isLagging = true;
    await fixture.desire(1);
    await fixture.clock.advance(100);
    fixture.isLagging = false;
    await fixture.clock.advance(60_000);
    assertEquals(entryDigits(), "1");
    fixture.isLagging = true;
    await fixture.desire(1, 2);
    await fixture.clock.advance(600_000);
    const { snapshots } = fixture;
    await fixture.clock.advance(600_000);
    assertEquals([fixture.snapshots, entryDigits()], [snapshots, "1"]);
  }));

Deno.test("an agent that restarts while the server is behind keeps the entries that it has accepted, and no others", async () => {
  const fixture = new Fixture();
  await fixture.prepare();
  let acceptedEntries: string[] = [];
  const accept = async (order: Order) => void (acceptedEntries = "entries" in order ? order.entries : []);
  await fixture.desire(1);
  await (await fixture.follower({ ...NO_GUARD, admit: () => Promise.resolve({ accept }) })).take();
  // The cache also holds what was downloaded, but never accepted.
  await fixture.desire(2);
  await (await fixture.follower()).take();

  const restarted = await fixture.follower({ acceptedEntries, admit: () => Promise.resolve(null) });
  await restarted.take();
  assertEquals([[...restarted.current.entries.keys()], restarted.current.whole], [[uuidOf(1)], false]);
});
