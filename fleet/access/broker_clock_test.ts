import { assertEquals } from "@std/assert";
import { FakeClock, settle } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { brokerClock, SKEW_VALID_MS } from "./broker_clock.ts";

Deno.test("a client follows the broker's clock after a step of either clock", async () => {
  const clock = new FakeClock();
  let offsetMs = 7_000_000_000;
  const broker = new MemoryBroker(() => offsetMs + clock.monotonicMs());
  const nowMs = await brokerClock(broker.connect({ nowMs: () => clock.nowMs() }), clock);
  for (const step of [() => {}, () => clock.setNowMs(0), () => offsetMs -= 3_600_000]) {
    step();
    await clock.advance(SKEW_VALID_MS);
    nowMs();
    await settle();
    assertEquals(nowMs(), broker.nowMs);
  }
});
