import { assertEquals } from "@std/assert";
import type { UsageAnswer } from "../../contracts/devices/usage.ts";
import { answerPrefix } from "../../contracts/subjects.ts";
import type { Service } from "../../lib/bus/port.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { serveUsage } from "./usage_service.ts";

const APP = { deployment: "web", name: "app" };

/** A service whose measurements take a second. */
async function serving(result: () => Partial<UsageAnswer>) {
  const clock = new FakeClock();
  const counts = { measured: 0, answered: 0 };
  const measure = async () => {
    counts.measured++;
    await clock.sleep(1_000);
    return { schema: 1, at: "2026-06-01T00:00:00.000Z", containers: [], ...result() };
  };
  let service: Service | undefined;
  const bus = { serve: (given: Service) => Promise.resolve(void (service = given)) };
  await serveUsage({ deviceId: "d", bus, measure, clock, log: silentLogger }, new AbortController().signal);
  const ask = (reply = `${answerPrefix("d")}.x`) =>
    service?.onRequest({ data: new Uint8Array(), reply, header: () => "", respond: () => counts.answered++ });
  return { ask, clock, counts };
}

for (
  const [what, result, reuseMs] of [
    ["is whole", { containers: [{ ...APP, memoryBytes: 1 }] }, 2_000],
    ["lacks a container's memory", { containers: [APP] }, 15_000],
    ["has a problem", { problem: "Podman hangs" }, 15_000],
  ] as [string, Partial<UsageAnswer>, number][]
) {
  Deno.test(`requests share a measurement that ${what} for ${reuseMs} ms`, async () => {
    const { ask, clock, counts } = await serving(() => result);
    ask();
    ask();
    await clock.advance(1_000 + reuseMs - 1);
    ask();
    assertEquals(counts, { measured: 1, answered: 3 });
    await clock.advance(1);
    ask();
    await clock.advance(1_000);
    assertEquals(counts, { measured: 2, answered: 4 });
  });
}

Deno.test("a device measures nothing unasked or for another reply subject, and keeps only 256 requests", async () => {
  const { ask, clock, counts } = await serving(() => ({}));
  ask(`${answerPrefix("other")}.x`);
  await clock.advance(3_600_000);
  assertEquals(counts, { measured: 0, answered: 0 });
  for (let sent = 0; sent < 257; sent++) ask();
  await clock.advance(1_000);
  assertEquals(counts, { measured: 1, answered: 256 });
});
