import { assertEquals } from "@std/assert";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { CALLOUT_CONCURRENCY, CALLOUT_QUEUE_MAX_BYTES, LoginQueue, type QueuedLogin } from "./login_queue.ts";

/** A queue whose workers are all busy for the next 100 ms. */
function busyQueue(ageMaxMs = 1_000) {
  const clock = new FakeClock();
  const seen = { handled: [] as string[], dropped: 0 };
  const queue = new LoginQueue<QueuedLogin & { name: string }>({
    handle: ({ name }) => name === "busy" ? clock.sleep(100) : Promise.resolve(void seen.handled.push(name)),
    onDrop: () => seen.dropped++,
    ageMaxMs,
    clock,
  });
  const request = (name: string, sizeBytes = 1) => ({ name, sizeBytes, arrivedMs: clock.monotonicMs() });
  for (let worker = 0; worker < CALLOUT_CONCURRENCY; worker++) queue.add(request("busy"));
  return { clock, queue, request, seen };
}

Deno.test("the newest request goes first, and one over the age limit is dropped", async () => {
  const { clock, queue, request, seen } = busyQueue(99);
  for (const name of ["above", "at", "below"]) {
    queue.add(request(name));
    await clock.advance(1);
  }
  await clock.advanceUntil(queue.idle(), 100);
  assertEquals(seen, { handled: ["below", "at"], dropped: 1 });
});

Deno.test("a full queue drops its oldest request", async () => {
  const { clock, queue, request, seen } = busyQueue();
  queue.add(request("oldest"));
  queue.add(request("large", CALLOUT_QUEUE_MAX_BYTES - 1));
  assertEquals(seen.dropped, 0);
  queue.add(request("newest"));
  await clock.advance(100);
  assertEquals(seen, { handled: ["newest", "large"], dropped: 1 });
});

Deno.test("deferred requests are bounded, and hold up no others", async () => {
  const { clock, queue, request, seen } = busyQueue();
  const ready = clock.sleep(500);
  queue.addAfter(ready, request("deferred", CALLOUT_QUEUE_MAX_BYTES));
  queue.addAfter(ready, request("too many"));
  queue.add(request("other"));
  await clock.advance(500);
  assertEquals(seen, { handled: ["other", "deferred"], dropped: 1 });
});
