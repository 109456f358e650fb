/** A change whose new container fails its health check while it migrates data. */
import { assertEquals } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import {
  app,
  deploy,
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

migrationTest("a migration still gets its time after a reboot, also without NATS", async (world) => {
  await world.end();
  reboot(world);
  world.begin();
  await world.clock.advance(10 * MINUTE_MS);
  assertEquals(runs(world), ["db 3", "ui 4"]);
});

migrationTest("with rollBack: false, the device tries again an hour after a wait that failed", async (world) => {
  await world.clock.advance(121 * MINUTE_MS);
  assertEquals(runs(world), ["db 3", "ui 4"]);
});

const writer = (tag: string, more: Partial<WorkloadContainer> = {}) => [
  app("db", tag, undefined, { healthCheck, ...volume(false), ...more }),
];

/** Runs a story on a device whose database writes to a volume. Its manifest leaves `rollBack` out. */
function writerTest(title: string, story: (world: WorkloadWorld) => Promise<void>): void {
  storyTest(title, story, [app("db", "1", undefined, volume(false))]);
}

async function assertNoFurtherTry(world: WorkloadWorld, hours: number): Promise<void> {
  const before = world.engine.named("web-1.db");
  await world.clock.advance(hours * 60 * MINUTE_MS);
  assertEquals([world.engine.named("web-1.db"), runs(world)], [before, ["db 1"]]);
}

async function assertAnotherTry(world: WorkloadWorld): Promise<void> {
  await world.clock.advance(60 * MINUTE_MS + 20_000);
  assertEquals(world.engine.named("web-1.db_next")?.phase, "running");
}

const NEW_PROGRAMS = {
  image: writer("3"),
  command: writer("1", { command: ["serve", "--migrate"] }),
  entrypoint: writer("1", { entrypoint: ["migrate-and-serve"] }),
};
for (const [what, containers] of Object.entries(NEW_PROGRAMS)) {
  writerTest(`by default, a container with a new ${what} may migrate for almost ten minutes`, async (world) => {
    const id = await beginMigration(world, containers);
    await assertUndisturbed(world, 9.5);
    assertEquals(view(world)?.overdue, true);
    world.engine.check(id, true);
    await until(world, "ready");
    assertEquals([idOf(world, "db"), view(world)?.overdue], [id, undefined]);
  });
}

const WITHOUT_WAIT: Record<string, [WorkloadContainer[], { rollBack?: boolean }?]> = {
  "another change than of the program": [writer("1", { env: { MODE: "new" } })],
  "rollBack: true": [writer("3"), { rollBack: true }],
  "a read-only volume": [writer("3", volume(true))],
};
for (const [what, entry] of Object.entries(WITHOUT_WAIT)) {
  writerTest(`with ${what}, a failed health check is rolled back at once, and tried again`, async (world) => {
    await beginMigration(world, ...entry);
    assertEquals([view(world)?.reason, idOf(world, "db_next")], ["ContainerUnhealthy", ""]);
    await assertAnotherTry(world);
  });
}

writerTest("by default, a container that exits is rolled back at once, and tried again", async (world) => {
  desire(world, writer("3"));
  await world.clock.advance(10_000);
  world.engine.exit(idOf(world, "db_next"), 1);
  await until(world, "ContainerFailed", 10_000);
  await assertAnotherTry(world);
});

const FURTHER_TRIES: Record<string, [WorkloadContainer[], { revision?: number }?]> = {
  "a retry": [writer("3"), { revision: 2 }],
  "a new version": [writer("4")],
};
for (const [what, entry] of Object.entries(FURTHER_TRIES)) {
  writerTest(`after a wait that failed, ${what} tries again, and no restart or reboot does`, async (world) => {
    await beginMigration(world, writer("3"));
    await world.clock.advance(10 * MINUTE_MS);
    const error = "db: rolled back to the previous container: did not pass its first health check in 10 minutes; " +
      "only a retry or a new version tries again";
    assertEquals([view(world)?.reason, view(world)?.error], ["ContainerUnhealthy", error]);
    await assertNoFurtherTry(world, 25);
    await world.end();
    world.begin();
    await assertNoFurtherTry(world, 2);
    const entries = [...world.desiredState.entries.values()];
    reboot(world);
    world.begin();
    await world.clock.advance(MINUTE_MS);
    world.desire(entries);
    await assertNoFurtherTry(world, 2);
    assertEquals(view(world)?.error, error);

    await beginMigration(world, ...entry);
    await assertUndisturbed(world, 5);
  });
}

writerTest("a container that exits after it has outlasted its health check is not tried again", async (world) => {
  world.engine.exit(await beginMigration(world, writer("3")), 1);
  await until(world, "ContainerFailed", 10_000);
  await assertNoFurtherTry(world, 2);
});

writerTest("a newer version waits for the default wait, and is not reported as overdue", async (world) => {
  await beginMigration(world, writer("3"));
  desire(world, writer("4"));
  await assertUndisturbed(world, 5);
  assertEquals(view(world)?.overdue, undefined);
});

const plainWriter = (tag: string) => [app("db", tag, undefined, volume(false))];
const UNDOS: Record<string, [tag: string, { isUndo?: boolean }?]> = {
  "the version in service": ["2"],
  "the version before it": ["1"],
  "a version that the device does not know": ["5", { isUndo: true }],
};
for (const [what, [tag, more]] of Object.entries(UNDOS)) {
  writerTest(`an undo to ${what} ends the wait at once`, async (world) => {
    await deploy(world, plainWriter("2"));
    await beginMigration(world, writer("3"));
    desire(world, plainWriter(tag), more);
    await until(world, "ready", 20_000);
    assertEquals(runs(world), [`db ${tag}`]);
  });
}

writerTest("a change that cannot start one container begins no migration in another", async (world) => {
  world.engine.broken.set("web-1.ui_next", "no such program");
  desire(world, [app("ui", "4"), ...writer("3")]);
  await until(world, "StartFailed", 10_000);
  assertEquals(runs(world), ["db 1"]);
});
