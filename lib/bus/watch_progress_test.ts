import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { bytes } from "../../testing/bytes.ts";
import { FakeClock, settle } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { WatchProgress } from "./watch_progress.ts";

/** A watch of `a.>` whose reader gets on only when the test says so. It has listed `a.1`. */
async function open() {
  const clock = new FakeClock();
  const broker = new MemoryBroker(() => clock.nowMs());
  const bus = broker.connect();
  bus.skipsReplaced = true;
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  const bucket = await bus.bucket(BUCKETS.deviceInfo);
  const put = (key: string) => bucket.put(key, bytes("1"));
  await put("a.1");
  const progress = new WatchProgress(clock);
  const ended = new AbortController();
  const events = progress.watch(bucket, "a.>", ended.signal)[Symbol.asyncIterator]();
  const next = async () => (void events.next(), await settle());
  for (const _ of ["entry", "current", "the next entry"]) await next();
  const recreate = async () => {
    broker.deleteBucket(BUCKETS.deviceInfo);
    await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  };
  const afterPatience = async () => {
    const answer = progress.catchUp();
    await settle();
    await clock.advance(1_000);
    return await answer;
  };
  return {
    afterPatience,
    bucket,
    bus,
    clock,
    next,
    progress,
    put,
    recreate,
    [Symbol.dispose]: () => ended.abort(),
  };
}

Deno.test("callers share one request, unless it was sent before they called", async () => {
  using world = await open();
  const { bus, progress } = world;
  const before = bus.requests;
  const early = [progress.catchUp(), progress.catchUp()];
  await Promise.resolve();
  const late = [progress.catchUp(), progress.catchUp()];
  assertEquals([await Promise.all([...early, ...late]), bus.requests - before], [[true, true, true, true], 2]);
});

Deno.test("a watch has caught up only once its reader has finished with the last write or deletion", async () => {
  using world = await open();
  for (const write of [() => world.put("a.2"), () => world.bucket.delete("a.1")]) {
    await write();
    assertEquals(await world.afterPatience(), false);
    const answer = world.progress.catchUp();
    await world.next();
    assertEquals(await answer, true);
  }
});

Deno.test("a slow watch is waited for as long as it delivers", async () => {
  using world = await open();
  for (const key of ["a.2", "a.3", "a.4"]) await world.put(key);
  const answer = world.progress.catchUp();
  await settle();
  for (let count = 0; count < 3; count++) {
    await world.clock.advance(900);
    await world.next();
  }
  assertEquals(await answer, true);
});

Deno.test("a watch that skips a replaced write has caught up only once it has delivered the replacement", async () => {
  using world = await open();
  await world.put("a.2");
  await world.put("a.1");
  await world.put("a.3");
  let answer: boolean | undefined;
  void world.progress.catchUp().then((isCurrent) => answer = isCurrent);
  await settle();
  await world.put("a.1");
  for (const _ of ["a.2", "a.3"]) await world.next();
  assertEquals(answer, undefined);
  await world.next();
  assertEquals(answer, true);
});

Deno.test("a watch that skips the last write itself has caught up only once it has delivered the replacement", async () => {
  using world = await open();
  for (const key of ["a.2", "a.1"]) await world.put(key);
  let answer: boolean | undefined;
  void world.progress.catchUp().then((isCurrent) => answer = isCurrent);
  await settle();
  for (const key of ["a.3", "a.1"]) await world.put(key);
  for (const _ of ["a.2", "a.3"]) await world.next();
  assertEquals(answer, undefined);
  await world.next();
  assertEquals(answer, true);
});

Deno.test("a write outside the filter neither holds a watch back nor hides an earlier write from it", async () => {
  using world = await open();
  await world.put("b.1");
  assertEquals([await world.progress.catchUp(), await world.progress.catchUp()], [true, true]);
  await world.put("a.2");
  await world.put("b.1");
  assertEquals(await world.afterPatience(), false);
});

Deno.test("a watch does not count as current in a recreated bucket that it has not listed", async () => {
  for (const writes of [0, 1, 2, 3]) {
    using world = await open();
    await world.put("a.2");
    await world.next();
    // Its reader is busy with this write, so it does not learn of the loss.
    await world.put("a.3");
    await world.clock.advance(1);
    await world.recreate();
    for (let count = 0; count < writes; count++) await world.put("a.9");
    assertEquals(await world.afterPatience(), false, `${writes} writes`);
  }
});

Deno.test("a replica that is behind the watch proves nothing", async () => {
  using world = await open();
  const stale = await world.bucket.get("a.1");
  await world.put("a.2");
  await world.next();
  world.bucket.last = () => Promise.resolve(stale);
  assertEquals(await world.progress.catchUp(), false);
});

Deno.test("a watch is not current while the server is silent or away", async () => {
  using world = await open();
  world.bus.silent = true;
  assertEquals(await world.progress.catchUp(), false);
  world.bus.silent = false;
  world.bus.disconnect();
  await settle();
  assertEquals(await world.progress.catchUp(), false);
});
