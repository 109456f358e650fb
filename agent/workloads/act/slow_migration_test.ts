/** A change with `rollBack: false` whose new container fails its health check while it migrates data. */
import { assertEquals } from "@std/assert";
import {
  app,
  desire,
  idOf,
  reboot,
  runs,
  storyTest,
  until,
  view,
  volume,
} from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";

const MINUTE_MS = 60_000;
const healthCheck = { command: ["sh", "-c", "exit 1"], restart: true };
const OLD = [app("db", "1"), app("ui", "2")];
const NEW = [app("db", "3", undefined, { healthCheck }), app("ui", "4")];
const OLD_RUNS = ["db 1", "ui 2"];

/** Begins a change, and lets the health check of its database fail. @returns the ID of that container */
async function beginMigration(...[world, ...entry]: Parameters<typeof desire>): Promise<string> {
  desire(world, ...entry);
  await world.clock.advance(10_000);
  const id = idOf(world, "db_next");
  world.engine.check(id);
  await world.clock.advance(10_000);
  return id;
}

function migrationTest(title: string, story: (world: WorkloadWorld, id: string) => Promise<void>): void {
  storyTest(title, async (world) => await story(world, await beginMigration(world, NEW, { rollBack: false })), OLD);
}

async function assertUndisturbed(world: WorkloadWorld, minutes: number): Promise<void> {
  const before = world.engine.named("web-1.db_next");
  assertEquals(before?.phase, "running");
  await world.clock.advance(minutes * MINUTE_MS);
  assertEquals(world.engine.named("web-1.db_next"), before);
  assertEquals(view(world)?.healthy, false);
}

migrationTest("a migration of 59 minutes shows as down, and then as ready", async (world, id) => {
  const { healthy, phase, reason } = view(world) ?? {};
  assertEquals([phase, reason, healthy], ["progressing", "ContainerStarting", false]);
  await assertUndisturbed(world, 59);
  world.engine.check(id, true);
  await until(world, "ready");
  assertEquals([idOf(world, "db"), view(world)?.healthy], [id, undefined]);
});

migrationTest("a container that is not healthy after an hour is rolled back", async (world) => {
  await world.clock.advance(60 * MINUTE_MS);
  assertEquals([view(world)?.reason, runs(world)], ["ContainerUnhealthy", OLD_RUNS]);
});

const EARLY_ENDS: [string, (world: WorkloadWorld, id: string) => void, string[]][] = [
  ["its exit", ({ engine }, id) => engine.exit(id, 1), OLD_RUNS],
  ["an exit after which Podman restarts it", ({ engine }, id) => engine.restart(id), OLD_RUNS],
  ["an undo", (world) => desire(world, OLD), OLD_RUNS],
  ["the deployment's removal", (world) => world.desire([]), []],
];
for (const [cause, end, expected] of EARLY_ENDS) {
  migrationTest(`the wait for a migration ends early with ${cause}`, async (world, id) => {
    await assertUndisturbed(world, 5);
    end(world, id);
    await world.clock.advance(15_000);
    assertEquals(runs(world), expected);
  });
}

migrationTest("a newer version waits for a migration", async (world, id) => {
  desire(world, [app("db", "5")]);
  await assertUndisturbed(world, 10);
  world.engine.check(id, true);
  await until(world, "ready");
  assertEquals(runs(world), ["db 5"]);
});

migrationTest("a migration goes on through a restart of the agent", async (world, id) => {
  await world.end();
  world.begin();
  await assertUndisturbed(world, 10);
  assertEquals(idOf(world, "db_next"), id);
});

migrationTest("the crash of another new container fails the change only after the migration", async (world, id) => {
  world.engine.restart(idOf(world, "ui_next"));
  await assertUndisturbed(world, 10);
  world.engine.check(id, true);
  await until(world, "ContainerRestarts");
});

storyTest("another new container that cannot start fails the change only after the migration", async (world) => {
  world.engine.broken.set("web-1.ui_next", "no such program");
  const id = await beginMigration(world, NEW, { rollBack: false });
  await assertUndisturbed(world, 10);
  world.engine.check(id, true);
  await until(world, "StartFailed");
}, OLD);

const WRITER = [app("db", "3", undefined, { healthCheck, ...volume(false) })];

storyTest("a writable volume alone does not delay the rollback after a failed health check", async (world) => {
  await beginMigration(world, WRITER);
  assertEquals(runs(world), OLD_RUNS);
}, OLD);

migrationTest("a migration still gets its time after a reboot, also without NATS", async (world) => {
  await world.end();
  reboot(world);
  world.begin();
  await world.clock.advance(10 * MINUTE_MS);
  assertEquals(runs(world), ["db 3", "ui 4"]);
});
