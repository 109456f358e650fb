/**
 * Podman works on only a few stops at a time, so stops that the agent requests together can outlast its watchdog.
 *
 * @module
 */
import { assertGreater } from "@std/assert";
import { RESTART_BEGINS_WITHIN_MS } from "../../../contracts/history/restart.ts";
import { app, idOf, storyTest } from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { entryOf } from "../../../testing/samples/workload_samples.ts";

const stackOf = (version: string) => [app("api", version), app("db", version)];

/** Holds back the two stops that match `call`, and expects progress when the first one ends. */
async function assertProgressBetweenStops(world: WorkloadWorld, call: RegExp): Promise<void> {
  const held: (() => void)[] = [];
  world.engine.before = (_, what) => call.test(what) ? new Promise<void>((resolve) => held.push(resolve)) : undefined;
  await world.until("both stops", () => held.length === 2);
  const before = world.life.progressReports;
  held[0]?.();
  await world.clock.advance(1_000);
  assertGreater(world.life.progressReports, before);
  world.engine.before = () => undefined;
  held[1]?.();
}

storyTest("each stop of a restart for a name server counts as progress", async (world) => {
  const { networking } = world.engine;
  for (const name of ["api", "db"]) networking.nameServersOf.set(idOf(world, name), []);
  networking.deviceNameServers = ["192.0.2.1"];
  await assertProgressBetweenStops(world, /^stop /);
}, stackOf("1"));

storyTest("each stop of a requested restart counts as progress", async (world) => {
  const answer = world.life.loop.restart(
    { deployment: "web-1" },
    RESTART_BEGINS_WITHIN_MS,
    new AbortController().signal,
  );
  await assertProgressBetweenStops(world, /^stop /);
  await world.clock.advanceUntil(answer, 60_000);
}, stackOf("1"));

storyTest("each stop of a rollback counts as progress", async (world) => {
  world.engine.broken.set("web-1.db_next", "no such file or directory");
  world.desire([entryOf(1, stackOf("2"), 2)]);
  await assertProgressBetweenStops(world, /^stop .*_next$/);
}, stackOf("1"));
