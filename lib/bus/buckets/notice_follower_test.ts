import { assertEquals, assertLessOrEqual } from "@std/assert";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { busError } from "../bus_error.ts";
import { matchesFilter } from "../key.ts";
import {
  NOTICE_KEYS_MAX,
  NOTICE_READ_GAP_MS,
  NOTICE_READS_MAX,
  NoticeFollower,
  WATCH_RECHECK_MS,
} from "./notice_follower.ts";
import type { BusEntry } from "../port.ts";

const REREAD_MS = 300_000;

/** A follower of `a.>` over one replica. */
class Fixture {
  readonly clock = new FakeClock();
  /** `key@revision`, and `relist` when the follower asks for a listing. */
  readonly events: string[] = [];
  stored: BusEntry[] = [];
  failure: Error | null = null;
  reads = 0;
  readonly follower: NoticeFollower;

  constructor({ filter = "a.>", hasGeneration = false, rereadMs = (_quiet: number): number => REREAD_MS } = {}) {
    const read = (keys: string) => {
      this.reads++;
      if (this.failure !== null) return Promise.reject(this.failure);
      return Promise.resolve(this.stored.findLast(({ key }) => matchesFilter(keys, key)) ?? null);
    };
    this.follower = new NoticeFollower({ filter, hasGeneration, rereadMs, read, clock: this.clock });
    this.follower.beginListing();
  }

  store(key: string, revision: number, receivedAtMs = revision): void {
    this.stored.push({ key, revision, receivedAtMs, value: new Uint8Array(0), deleted: false });
  }

  async notice(key: string, revision: number): Promise<void> {
    this.follower.onNotice(key, { revision, receivedAtMs: 0 });
    await this.clock.advance(1_000);
  }

  async follow(mayLag = true): Promise<void> {
    for await (const { key, revision } of this.follower.followChanges(new AbortController().signal, mayLag)) {
      this.events.push(`${key}@${revision}`);
    }
    this.events.push("relist");
  }
}

/** Starts after the first reread of an empty listing. */
function followerTest(name: string, body: (fixture: Fixture) => Promise<void>): void {
  Deno.test(`NoticeFollower ${name}`, async () => {
    const fixture = new Fixture();
    void fixture.follow();
    await fixture.clock.advance(WATCH_RECHECK_MS + 1_000);
    assertEquals(fixture.reads, 1);
    fixture.reads = 0;
    await body(fixture);
  });
}

followerTest("reads once per interval at rest", async (fixture) => {
  await fixture.clock.advance(3 * REREAD_MS);
  assertEquals([fixture.reads, fixture.events], [3, []]);
});

followerTest("waits for a lagging replica, even after a forged lower revision", async (fixture) => {
  await fixture.notice("a.x", 5);
  await fixture.notice("a.x", 0);
  fixture.store("a.x", 5);
  await fixture.clock.advance(2_000);
  assertEquals(fixture.events, ["a.x@5"]);
});

followerTest("ignores an older value, but relists if a lower revision was written later", async (fixture) => {
  fixture.store("a.x", 5);
  await fixture.notice("a.x", 5);
  fixture.store("a.x", 4);
  await fixture.notice("a.x", 4);
  assertEquals(fixture.events, ["a.x@5"]);
  fixture.store("a.x", 1, 6);
  await fixture.notice("a.x", 1);
  assertEquals(fixture.events, ["a.x@5", "relist"]);
});

followerTest("gives up on a made-up revision", async (fixture) => {
  await fixture.notice("a.x", Number.MAX_SAFE_INTEGER);
  await fixture.clock.advance(REREAD_MS / 2);
  assertEquals([fixture.reads, fixture.events], [NOTICE_READS_MAX, []]);
});

followerTest("bounds its reads in a flood, and still finds a real write", async (fixture) => {
  for (let step = 0; step < 100; step++) {
    for (let index = 0; index < 100; index++) {
      fixture.follower.onNotice(`a.${step}-${index}`, { revision: 99, receivedAtMs: 0 });
    }
    await fixture.clock.advance(NOTICE_READ_GAP_MS);
  }
  assertLessOrEqual(fixture.reads, 100 + NOTICE_KEYS_MAX + 1);
  assertEquals(fixture.events, []);
  fixture.store("a.x", 1);
  await fixture.notice("a.x", 1);
  assertEquals(fixture.events, ["relist"]);
});

followerTest("recovers from a lost notice when a later one arrives", async (fixture) => {
  fixture.store("a.lost", 1);
  fixture.store("a.x", 2);
  await fixture.notice("a.x", 2);
  await fixture.clock.advance(REREAD_MS);
  assertEquals(fixture.events, ["a.x@2", "relist"]);
});

followerTest("relists when a key that it yielded has vanished", async (fixture) => {
  fixture.store("a.x", 1);
  await fixture.notice("a.x", 1);
  fixture.stored = [];
  await fixture.clock.advance(REREAD_MS);
  assertEquals(fixture.events, ["a.x@1", "relist"]);
});

followerTest("repeats a read that timed out, and relists when the bucket is gone", async (fixture) => {
  fixture.failure = busError("E_BUS_TIMEOUT", "no answer");
  await fixture.clock.advance(REREAD_MS);
  assertEquals(fixture.events, []);
  fixture.failure = busError("E_BUS_NO_BUCKET", "no bucket");
  await fixture.clock.advance(WATCH_RECHECK_MS);
  assertEquals(fixture.events, ["relist"]);
});

Deno.test("NoticeFollower repeats a listing only if it is short and unchanged", async () => {
  const repeated = async (keys: number, change: (fixture: Fixture) => unknown = () => {}) => {
    const fixture = new Fixture();
    for (let revision = 1; revision <= keys; revision++) fixture.store(`a.${revision}`, revision);
    for (const entry of fixture.stored) fixture.follower.addToListing(entry);
    change(fixture);
    return (await fixture.follower.repeatListing())?.length;
  };
  for (const keys of [0, NOTICE_KEYS_MAX - 1, NOTICE_KEYS_MAX]) assertEquals(await repeated(keys), keys);
  assertEquals(await repeated(NOTICE_KEYS_MAX + 1), undefined);
  assertEquals(await repeated(2, (fixture) => fixture.store("a.added", 3)), undefined);
  assertEquals(await repeated(2, (fixture) => fixture.stored.shift()), undefined, "purged");
  assertEquals(await repeated(1, (fixture) => fixture.store("a.1", 1, 9)), undefined, "recreated");
});

Deno.test("NoticeFollower repeats a listing with one read if a generation vouches for it", async () => {
  const fixture = new Fixture({ hasGeneration: true });
  for (const revision of [1, 2, 3]) fixture.store(`a.${revision}`, revision);
  for (const entry of fixture.stored) fixture.follower.addToListing(entry);
  assertEquals([await fixture.follower.repeatListing(), fixture.reads], [fixture.stored, 1]);
});

Deno.test("NoticeFollower repeats a single key that a notice brought, and relists if none announced it", async () => {
  const fixture = new Fixture({ filter: "a" });
  void fixture.follow(false);
  fixture.store("a", 1);
  await fixture.notice("a", 1);
  assertEquals([await fixture.follower.repeatListing(), fixture.reads], [fixture.stored, 2]);
  fixture.store("a", 2);
  await fixture.clock.advance(REREAD_MS);
  assertEquals(fixture.events, ["a@1", "relist"]);
});

Deno.test("NoticeFollower rereads less often while nothing changes, and sooner after a change", async () => {
  const fixture = new Fixture({ filter: "a", rereadMs: (quiet) => REREAD_MS * 2 ** quiet });
  void fixture.follow(false);
  await fixture.clock.advance(9 * REREAD_MS);
  assertEquals(fixture.reads, 4);
  fixture.store("a", 1);
  await fixture.notice("a", 1);
  await fixture.clock.advance(REREAD_MS);
  assertEquals(fixture.reads, 6);
});
