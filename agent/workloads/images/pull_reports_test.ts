/** What a device reports of a long pull, and how it goes on when one breaks. */
import { assertEquals, assertLess } from "@std/assert";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { containerOf, entryOf } from "../../../testing/samples/workload_samples.ts";
import { WORKLOAD_RETRY_MAX_MS, WORKLOAD_RETRY_MIN_MS } from "../../config.ts";
import { engineError, LostDownloadError } from "../../podman/engine_error.ts";
import type { PullOptions } from "../../podman/port.ts";
import { PULL_REPORT_MAX_MS, PULL_REPORT_MIN_MS, PullReports } from "./pull_reports.ts";

const SLOW = "registry.example/app:slow";
const HOUR_MS = 3_600_000;

/** Deploys {@link SLOW}, as a new deployment or as a change. The test plays each try of its pull. */
async function deploySlow(world: WorkloadWorld, isChange: boolean) {
  const tries: (PromiseWithResolvers<void> & PullOptions)[] = [];
  world.engine.registry.set(SLOW, (options) => {
    const one = { ...Promise.withResolvers<void>(), ...options };
    tries.push(one);
    return one.promise;
  });
  world.begin();
  if (isChange) world.desire([entryOf(1, [containerOf("app")])]);
  await world.clock.advance(60_000);
  world.desire([entryOf(1, [containerOf("app", { image: SLOW })], 2)]);
  await world.until("the pull", () => tries.length > 0);
  return tries;
}

function shown(world: WorkloadWorld): string {
  const { containers, reason } = world.life.view("web-1") ?? {};
  return `${reason} ${containers?.[0]?.pull?.receivedBytes}`;
}

Deno.test("a pull that progresses for hours is reported rarely, and never as failed", async () => {
  await WorkloadWorld.use(async (world) => {
    const [pull] = await deploySlow(world, true);
    const reports = new Set<string>();
    for (let ms = 0; ms < 3 * HOUR_MS; ms += 30_000) {
      pull?.onProgress?.({ receivedBytes: ms, totalBytes: 3 * HOUR_MS });
      await world.clock.advance(30_000);
      reports.add(shown(world));
    }
    assertEquals([...reports].filter((report) => !report.startsWith("Pulling")), []);
    assertLess(3 * HOUR_MS / PULL_REPORT_MAX_MS, reports.size);
    assertLess(reports.size, 3 * HOUR_MS / PULL_REPORT_MAX_MS + 6);
    pull?.resolve();
    await world.until("the new container", () => world.life.view("web-1")?.phase === "ready");
    assertEquals(shown(world), "undefined undefined");
  });
});

Deno.test("reports are quick again after a failure, and the last one shows that everything has arrived", async () => {
  const clock = new FakeClock();
  const seen: (number | undefined)[] = [];
  const reports = new PullReports(clock, () => seen.push(reports.progressOf(SLOW)?.receivedBytes));
  const arrive = async (afterMs: number, receivedBytes: number) => {
    await clock.advance(afterMs);
    reports.recordProgress(SLOW, { receivedBytes, totalBytes: 20 });
  };
  for (let bytes = 1; bytes <= 10; bytes++) await arrive(PULL_REPORT_MAX_MS, bytes);
  reports.recordFailure(SLOW);
  seen.length = 0;
  await arrive(1, 11);
  for (const bytes of [12, 13, 14]) await arrive(PULL_REPORT_MIN_MS, bytes);
  await arrive(1, 20);
  assertEquals(seen, [11, 12, 14, 20]);
});

Deno.test("a quick pull costs no report", () => {
  const reports = new PullReports(new FakeClock(), () => {});
  for (const receivedBytes of [1, 2]) reports.recordProgress(SLOW, { receivedBytes, totalBytes: 2 });
  assertEquals([reports.progressOf(SLOW), reports.takeNews().size], [undefined, 0]);
});

for (const isChange of [false, true]) {
  const what = isChange ? "a change" : "a new deployment";
  Deno.test(`progress ends the failure of ${what} and resets the pause before its next pull`, async () => {
    await WorkloadWorld.use(async (world) => {
      const tries = await deploySlow(world, isChange);
      const breakOff = async (pauseMs: number) => {
        const count = tries.length;
        tries.at(-1)?.reject(engineError("E_ENGINE_PULL", "Cannot pull: the link is down"));
        await world.clock.advance(pauseMs);
        assertEquals(tries.length, count + 1);
      };
      tries[0]?.onProgress?.({ receivedBytes: 1, totalBytes: 9 });
      for (let count = 0; count < 10; count++) await breakOff(WORKLOAD_RETRY_MAX_MS);
      assertEquals(shown(world), "ImageUnavailable 1");
      tries.at(-1)?.onProgress?.({ receivedBytes: 2, totalBytes: 9 });
      await world.clock.advance(1);
      assertEquals(shown(world), "Pulling 2");
      await breakOff(WORKLOAD_RETRY_MIN_MS);
    });
  });
}

Deno.test("a download that cannot resume is tried seven times on the first day, and at once on a retry", async () => {
  await WorkloadWorld.use(async (world) => {
    let tries = 0;
    world.engine.registry.set(SLOW, () => Promise.reject(new LostDownloadError(`Cannot pull: try ${++tries} broke`)));
    world.begin();
    world.desire([entryOf(1, [containerOf("app", { image: SLOW })])]);
    await world.clock.advance(24 * HOUR_MS);
    assertEquals(world.life.view("web-1")?.error, "app: Cannot pull: try 7 broke");
    world.desire([entryOf(1, [containerOf("app", { image: SLOW })], 2)]);
    await world.until("another try", () => tries === 8);
  });
});

Deno.test("a partial download survives a restart without the desired state, and goes with its deployment", async () => {
  await WorkloadWorld.use(async (world) => {
    await deploySlow(world, false);
    await world.end();
    world.desire([], { whole: false });
    world.begin();
    await world.clock.advance(600_000);
    assertEquals([...world.engine.downloads], [SLOW]);
    world.desire([entryOf(1, [containerOf("app", { image: SLOW })], 2)]);
    await world.clock.advance(600_000);
    assertEquals([...world.engine.downloads], [SLOW]);
    world.desire([]);
    await world.until("the removal", () => world.engine.downloads.size === 0);
  });
});
