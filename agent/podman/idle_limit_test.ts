import { assertEquals } from "@std/assert";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { IdleLimit } from "./idle_limit.ts";

Deno.test("an idle limit ends only after a whole limit without progress", async () => {
  const [clock, error] = [new FakeClock(), new Error("idle")];
  using idle = new IdleLimit(clock, 1_000, error);
  for (let step = 0; step < 10; step++) {
    await clock.advance(999);
    idle.renew();
  }
  await clock.advance(999);
  assertEquals(idle.signal.aborted, false);
  await clock.advance(1);
  assertEquals(idle.signal.reason, error);
});
