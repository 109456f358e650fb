import { assertEquals } from "@std/assert";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { WriteThrottle } from "./status_write.ts";

Deno.test("each object may be written once per interval, on its own timer", async () => {
  const clock = new FakeClock();
  const throttle = new WriteThrottle(1_000, clock);
  assertEquals(throttle.waitMs("a"), 0);
  throttle.mark("a");
  await clock.advance(400);
  throttle.mark("b");
  assertEquals([throttle.waitMs("a"), throttle.waitMs("b")], [600, 1_000]);
  await clock.advance(599);
  assertEquals(throttle.waitMs("a"), 1);
  await clock.advance(1);
  assertEquals([throttle.waitMs("a"), throttle.waitMs("b")], [0, 400]);
});

Deno.test("an object is forgotten once it may be written again", async () => {
  const clock = new FakeClock();
  const throttle = new WriteThrottle(1_000, clock);
  for (let index = 0; index < 100; index++) throttle.mark(`k${index}`);
  await clock.advance(1_000);
  throttle.mark("last");
  assertEquals(throttle.size, 1);
});
