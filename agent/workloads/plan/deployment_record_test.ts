/** A workload that keeps crashing soon after a change is taken back, and no other. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import {
  app,
  crash,
  deploy,
  desire,
  idOf,
  NEW,
  NEW_RUNS,
  OLD,
  OLD_RUNS,
  publish,
  reboot,
  runs,
  storyTest,
  until,
  view,
  volume,
} from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { uuidOf } from "../../../testing/samples/agent_samples.ts";
import type { Workload } from "../kept_workloads.ts";
import { commitSwitch, WATCH_MS } from "./deployment_record.ts";

storyTest("a workload that keeps crashing is taken back without a registry, once for each revision", async (world) => {
  await deploy(world, NEW);
  world.engine.registry.clear();
  await crash(world, "6");
  await until(world, "RolledBack");
  assertEquals([runs(world), view(world)?.generation], [OLD_RUNS, 2]);
  assertEquals(view(world)?.error, "ui: kept crashing after the change; rolled back to the previous workload");
  assertEquals(view(world)?.failedContainer, "ui");
  const containers = world.engine.all;
  await world.end();
  world.begin();
  desire(world, NEW);
  await world.clock.advance(2 * 3_600_000);
  assertEquals([world.engine.all, view(world)?.reason], [containers, "RolledBack"]);
  publish(world);
  await deploy(world, NEW, { revision: 2 });
  assertEquals(runs(world), NEW_RUNS);
  await crash(world, "6");
  await until(world, "RolledBack");
  const restored = world.engine.all;
  await deploy(world, OLD);
  assertEquals(world.engine.all, restored);
});

storyTest("a workload is taken back after a reboot without any network", async (world) => {
  await deploy(world, NEW);
  const { desiredState } = world;
  reboot(world);
  world.engine.registry.clear();
  world.begin();
  await world.clock.advance(60_000);
  await crash(world, "4");
  assertEquals([runs(world), world.life.views], [OLD_RUNS, []]);
  world.desire([...desiredState.entries.values()]);
  await until(world, "RolledBack");
});

storyTest("a fix that crashes too goes back to the last healthy workload", async (world) => {
  await deploy(world, NEW);
  await crash(world, "6", 1);
  await deploy(world, [app("api", "8")]);
  await crash(world, "8");
  await until(world, "RolledBack");
  assertEquals(runs(world), OLD_RUNS);
});

storyTest("a crashing workload stays if the previous one no longer starts", async (world) => {
  await deploy(world, NEW);
  world.engine.broken.set("web-1.cache_next", "no such path");
  await crash(world, "6");
  assertEquals([runs(world), view(world)?.reason], [NEW_RUNS, "ContainerRestarts"]);
  assertStringIncludes(view(world)?.error ?? "", "cannot roll back");
  assertEquals(view(world)?.serving, "desired");
  await until(world, "ready", 2 * WATCH_MS);
});

storyTest("a crashing workload is taken back while the image of its fix cannot be pulled", async (world) => {
  await deploy(world, NEW);
  world.engine.registry.clear();
  desire(world, [app("api", "8")]);
  await until(world, "ImageUnavailable");
  await crash(world, "6", 2);
  world.engine.restart(idOf(world, "ui"));
  const reported = new Set<string | undefined>();
  for (let step = 0; step < 120; step++) {
    await world.clock.advance(250);
    reported.add(view(world)?.phase === "failed" ? view(world)?.reason : view(world)?.phase);
  }
  assertEquals([runs(world), view(world)?.reason], [OLD_RUNS, "ImageUnavailable"]);
  assertEquals(reported, new Set(["ImageUnavailable", "progressing"]));
  publish(world);
  await until(world, "ready", WATCH_MS);
  await crash(world, "8");
  assertEquals([runs(world), view(world)?.reason], [OLD_RUNS, "RolledBack"]);
});

storyTest("a pending fix goes ahead if the previous workload no longer starts", async (world) => {
  await deploy(world, NEW);
  world.engine.registry.clear();
  world.engine.broken.set("web-1.cache_next", "no such path");
  desire(world, [app("api", "8")]);
  await crash(world, "6", 8);
  assertEquals([runs(world), view(world)?.reason], [NEW_RUNS, "ImageUnavailable"]);
  publish(world);
  await crash(world, "6", 20);
  assertEquals([runs(world), view(world)?.phase], [["api 8"], "ready"]);
});

storyTest("the agent keeps all images of the previous workload for an undo", async (world) => {
  await deploy(world, NEW);
  await world.clock.advance(2 * WATCH_MS);
  world.engine.registry.clear();
  await deploy(world, OLD);
});

const CRASHES: readonly [string, boolean, (world: WorkloadWorld) => Promise<void>][] = [
  ["it writes to a volume", false, (world) => deploy(world, [app("api", "5", 0, volume(false))])],
  [
    "it writes to a volume and opts in",
    true,
    (world) => deploy(world, [app("api", "5", 0, volume(false))], { rollBack: true }),
  ],
  ["it only reads a volume", true, (world) => deploy(world, [app("api", "5", 0, volume(true))])],
  ["it opts out", false, (world) => deploy(world, NEW, { rollBack: false })],
  ["it opts out afterwards", false, (world) => deploy(world, NEW).then(() => deploy(world, NEW, { rollBack: false }))],
  ["its ten minutes are over", false, (world) => deploy(world, NEW).then(() => world.clock.advance(WATCH_MS))],
  ["the previous one crashed too", false, (world) => crash(world, "1", 6).then(() => deploy(world, NEW))],
];
for (const [condition, isTakenBack, change] of CRASHES) {
  storyTest(`a crashing workload ${isTakenBack ? "is taken back" : "stays"} if ${condition}`, async (world) => {
    await change(world);
    await crash(world, "5", 8);
    assertEquals(view(world)?.reason, isTakenBack ? "RolledBack" : "ContainerRestarts");
    assertEquals(runs(world).includes("api 1"), isTakenBack);
  });
}

const STARTS: readonly [string, boolean, (world: WorkloadWorld) => void | Promise<void>][] = [
  ["power cuts", false, (world) => {
    reboot(world);
    world.begin();
  }],
  [
    "restarts by hand",
    false,
    (world) => world.engine.stop(idOf(world, "ui")).then(() => world.engine.start(idOf(world, "ui"))),
  ],
  ["stops by hand", false, (world) => world.engine.stop(idOf(world, "ui"), true)],
  ["crashes that Podman does not follow with a restart", true, (world) => world.engine.exit(idOf(world, "ui"), 1)],
];
for (const [cause, isTakenBack, start] of STARTS) {
  storyTest(`a new workload ${isTakenBack ? "is taken back" : "stays"} after five ${cause}`, async (world) => {
    await deploy(world, NEW);
    for (let round = 0; round < 5; round++) {
      await start(world);
      await world.clock.advance(60_000);
    }
    assertEquals(runs(world), isTakenBack ? OLD_RUNS : NEW_RUNS);
  });
}

storyTest("the agent does not go back to a crashing workload, even if it has restarted since", async (world) => {
  await crash(world, "1", 6);
  await world.end();
  world.begin();
  await deploy(world, NEW);
  await crash(world, "6");
  assertEquals(runs(world), NEW_RUNS);
});

storyTest("an undo finds the volume of a container that was renamed several changes ago", async (world) => {
  await deploy(world, NEW);
  await deploy(world, [app("api", "8")]);
  await deploy(world, OLD);
});

Deno.test("commitSwitch() does not make a recent change that has crashed the target of a rollback", () => {
  const workload = (generation: number): Workload => {
    const containers = [app("api", String(generation))];
    return { schema: 1, generation, revision: 1, rollBack: true, containers, wasHealthy: true };
  };
  const targetAfter = (restarts: number) => {
    const watch = { endsMs: WATCH_MS, containers: { api: { id: "api", startedAtS: 100, restarts } } };
    const record = { deploymentId: uuidOf(1), name: "web-1", previous: workload(1), current: workload(2), watch };
    return commitSwitch(record, workload(3), 0).previous?.generation;
  };
  assertEquals(targetAfter(0), 2);
  assertEquals(targetAfter(1), 1);
});
