import { assert, assertEquals } from "@std/assert";
import { systemClock } from "../../lib/deadline.ts";
import { FakeClock, settle } from "../../testing/fakes/fake_clock.ts";
import { WorkQueue, type WorkQueueOptions } from "./work_queue.ts";

/** A queue that runs until the test ends. */
async function withQueue(
  options: Partial<WorkQueueOptions> & Pick<WorkQueueOptions, "handle">,
  test: (queue: WorkQueue, clock: FakeClock) => Promise<void>,
): Promise<void> {
  const clock = new FakeClock();
  const ending = new AbortController();
  const queue = new WorkQueue({
    onError: () => {},
    concurrency: 2,
    retry: { minMs: 100, maxMs: 1_000 },
    sliceMs: 1_000_000,
    clock,
    random: () => 1,
    ...options,
  });
  const running = queue.run(ending.signal);
  try {
    await test(queue, clock);
  } finally {
    ending.abort();
    await running;
  }
}

Deno.test("a key that is added twice before it is handled is handled once", async () => {
  const handled: string[] = [];
  const handle = (key: string) => {
    handled.push(key);
    return Promise.resolve(null);
  };
  await withQueue({ handle }, async (queue) => {
    for (const key of ["a", "b", "a", "c", "b"]) queue.add(key);
    await settle();
    assertEquals(handled, ["a", "b", "c"]);
    assertEquals(queue.size, 0);
  });
});

Deno.test("keys of low priority get every other turn, and one whose priority rises is handled once", async () => {
  const handled: string[] = [];
  const handle = (key: string) => Promise.resolve((handled.push(key), null));
  await withQueue({ handle }, async (queue) => {
    for (const key of ["1", "2", "3", "4", "5"]) queue.add(key, "low");
    for (const key of ["5", "a", "b"]) queue.add(key);
    queue.add("a", "low");
    await settle();
    assertEquals(handled, ["5", "1", "a", "2", "b", "3", "4"]);
  });
});

Deno.test("a key that is added while it is handled is handled once more, and never twice at a time", async () => {
  let atOnce = 0;
  let handled = 0;
  const gate = Promise.withResolvers<void>();
  const handle = async () => {
    assertEquals(++atOnce, 1);
    handled++;
    if (handled === 1) await gate.promise;
    atOnce--;
    return null;
  };
  await withQueue({ handle }, async (queue) => {
    queue.add("a");
    await settle();
    for (let index = 0; index < 3; index++) queue.add("a");
    await settle();
    assertEquals([handled, queue.size], [1, 2]);
    gate.resolve();
    await settle();
    assertEquals([handled, queue.size], [2, 0]);
  });
});

Deno.test("concurrency never exceeds the configured limit", async () => {
  let atOnce = 0;
  let most = 0;
  const handle = async () => {
    most = Math.max(most, ++atOnce);
    await settle();
    atOnce--;
    return null;
  };
  await withQueue({ handle, concurrency: 3 }, async (queue) => {
    for (let index = 0; index < 20; index++) queue.add(`k${index}`);
    while (queue.size > 0) await settle();
    assertEquals(most, 3);
  });
});

Deno.test("a failed key is retried with backoff, and its failures are then forgotten", async () => {
  const atMs: number[] = [];
  const failures: number[] = [];
  let fails = 3;
  const clockOf: { clock?: FakeClock } = {};
  const handle = () => {
    atMs.push(clockOf.clock?.monotonicMs() ?? -1);
    return fails-- > 0 ? Promise.reject(new Error("away")) : Promise.resolve(null);
  };
  const onError = (_key: string, _error: unknown, count: number) => failures.push(count);
  await withQueue({ handle, onError }, async (queue, clock) => {
    clockOf.clock = clock;
    queue.add("a");
    await clock.advance(10_000);
    assertEquals(atMs, [0, 100, 300, 700]);
    assertEquals([failures, queue.failing], [[1, 2, 3], 0]);
    fails = 1;
    queue.add("a");
    await clock.advance(10_000);
    assertEquals(atMs.slice(4), [10_000, 10_100]);
  });
});

Deno.test("an event bypasses the backoff after a failure", async () => {
  let handled = 0;
  const handle = () => ++handled === 1 ? Promise.reject(new Error("away")) : Promise.resolve(null);
  await withQueue({ handle }, async (queue, clock) => {
    queue.add("a");
    await clock.advance(1);
    queue.add("a");
    await settle();
    assertEquals(handled, 2);
    await clock.advance(10_000);
    assertEquals(handled, 2);
  });
});

Deno.test("a handler sets the requeue delay, and an earlier event overrides it", async () => {
  const atMs: number[] = [];
  const clockOf: { clock?: FakeClock } = {};
  const handle = () => {
    atMs.push(clockOf.clock?.monotonicMs() ?? -1);
    return Promise.resolve(1_000);
  };
  await withQueue({ handle }, async (queue, clock) => {
    clockOf.clock = clock;
    queue.add("a");
    await clock.advance(1_500);
    queue.add("a");
    await clock.advance(1_499);
    queue.addAfter("a", 5_000);
    await clock.advance(1);
    assertEquals(atMs, [0, 1_000, 1_500, 2_500]);
  });
});

Deno.test("a key that is due after another causes no wake-up, and still runs on time", async () => {
  const handled: string[] = [];
  const clock = new FakeClock();
  let sleeps = 0;
  const counted = {
    nowMs: () => clock.nowMs(),
    monotonicMs: () => clock.monotonicMs(),
    sleep: (ms: number, signal?: AbortSignal) => {
      sleeps++;
      return clock.sleep(ms, signal);
    },
  };
  const handle = (key: string) => {
    handled.push(`${key} ${clock.monotonicMs()}`);
    return Promise.resolve(null);
  };
  await withQueue({ handle, clock: counted }, async (queue) => {
    queue.addAfter("first", 100);
    await settle();
    const before = sleeps;
    for (let index = 0; index < 50; index++) queue.addAfter("later", 200);
    await settle();
    assertEquals(sleeps, before);
    queue.addAfter("sooner", 50);
    await clock.advance(1_000);
    assertEquals(handled, ["sooner 50", "first 100", "later 200"]);
  });
});

Deno.test("keys wait while the queue is paused", async () => {
  const handled: string[] = [];
  const handle = (key: string) => {
    handled.push(key);
    return Promise.resolve(null);
  };
  await withQueue({ handle }, async (queue, clock) => {
    queue.pause();
    queue.add("a");
    queue.addAfter("b", 10);
    await clock.advance(100);
    assertEquals(handled, []);
    queue.resume();
    await settle();
    assertEquals(handled, ["a", "b"]);
  });
});

Deno.test("stopping waits for running handlers and starts no others", async () => {
  const handled: string[] = [];
  const gate = Promise.withResolvers<void>();
  const ending = new AbortController();
  const queue = new WorkQueue({
    handle: async (key) => {
      await gate.promise;
      handled.push(key);
      return null;
    },
    onError: () => {},
    concurrency: 1,
    retry: { minMs: 1, maxMs: 1 },
    sliceMs: 1_000_000,
    clock: new FakeClock(),
  });
  const running = queue.run(ending.signal);
  queue.add("a");
  queue.add("b");
  await settle();
  ending.abort();
  gate.resolve();
  await running;
  assertEquals(handled, ["a"]);
});

Deno.test("handlers that never wait do not starve incoming messages", async () => {
  let handled = 0;
  const handle = () => {
    const startMs = performance.now();
    while (performance.now() - startMs < 0.05);
    handled++;
    return Promise.resolve(null);
  };
  await withQueue({ handle, sliceMs: 5, clock: systemClock }, async (queue) => {
    for (let index = 0; index < 4_000; index++) queue.add(`k${index}`);
    await new Promise((resolve) => setTimeout(resolve, 1));
    assert(handled < 4_000, "a timer came before all of 200 ms of work was done");
    while (queue.size > 0) await new Promise((resolve) => setTimeout(resolve, 1));
  });
});
