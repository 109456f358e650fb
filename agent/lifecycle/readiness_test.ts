import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { silentLogger } from "../../lib/log.ts";
import { silentNotifier } from "../../lib/systemd/notify.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { ReadinessReporter, RetryWindow, StartupError } from "./readiness.ts";

/** Retries a step that starts working at a given time. @returns the time and result of the last attempt */
async function triedUntil(worksAtMs: number): Promise<readonly [number, string]> {
  const clock = new FakeClock();
  const reporter = new ReadinessReporter(silentNotifier, silentLogger);
  const window = new RetryWindow({ windowMs: 10_500, pauseMs: 1_000, clock, reporter });
  let triedAtMs = -1;
  const trying = window.retry("buckets", () => {
    triedAtMs = clock.monotonicMs();
    if (triedAtMs >= worksAtMs) return Promise.resolve("done");
    return Promise.reject(new FleetError("Cannot bind", { code: "E_BUS_NO_BUCKET", retry: "transient" }));
  }, new AbortController().signal);
  trying.catch(() => {});
  await clock.advance(20_000);
  if (triedAtMs >= worksAtMs) return [triedAtMs, await trying];
  return [triedAtMs, (await assertRejects(() => trying, StartupError)).failureClass];
}

Deno.test("RetryWindow.retry() makes a final attempt at the end of its window", async () => {
  assertEquals(await triedUntil(10_500), [10_500, "done"]);
  assertEquals(await triedUntil(10_501), [10_500, "environment"]);
});
