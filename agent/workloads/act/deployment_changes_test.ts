/** A deployment changes as a whole or not at all. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import {
  app,
  crash,
  deploy,
  desire,
  idOf,
  imageOf,
  NEW,
  NEW_RUNS,
  OLD,
  OLD_RUNS,
  reboot,
  runs,
  storyTest,
  until,
  view,
  volume,
  withOld,
} from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { entryOf } from "../../../testing/samples/workload_samples.ts";
import { DRAIN_MUTATION_TIMEOUT_MS } from "../../config.ts";

const SLOW = { healthCheck: { command: ["/check"], startPeriodSeconds: 1_800 } };

function assertOneWorkload(world: WorkloadWorld, what: string): void {
  const isOf = (all: string[]) => runs(world).every((one) => all.includes(one));
  assert(isOf(OLD_RUNS) || isOf(NEW_RUNS), `${what}: ${runs(world)}`);
}

storyTest("a change swaps ports and renames a container, and does not touch an unchanged one", async (world) => {
  const db = world.engine.named("web-1.db");
  await deploy(world, NEW);
  assertEquals([runs(world), world.engine.named("web-1.db")], [NEW_RUNS, db]);
  assertEquals(world.running(), ["web-1.api", "web-1.db", "web-1.store", "web-1.ui"]);
});

storyTest("nothing stops while one image or secret of a change is missing", async (world) => {
  const before = world.engine.all;
  desire(world, [...NEW, app("extra", "missing")]);
  await until(world, "ImageUnavailable");
  assertStringIncludes(view(world)?.error ?? "", "extra: ");
  desire(world, [...NEW, app("extra", "8", 0, { secrets: [{ name: "other" }] })]);
  await until(world, "SecretMissing");
  assertEquals(world.engine.all, before);
});

storyTest(
  "a status says whether the previous containers are healthy while a change cannot replace them",
  async (world) => {
    assertEquals(view(world)?.healthy, undefined);
    desire(world, [...NEW, app("extra", "missing")]);
    await until(world, "ImageUnavailable");
    assertEquals([view(world)?.healthy, view(world)?.serving], [true, "previous"]);
    await crash(world, "1", 2);
    assertEquals([view(world)?.reason, view(world)?.healthy], ["ImageUnavailable", false]);
    await world.until("they have recovered", () => view(world)?.healthy === true, 600_000);
  },
);

Deno.test("a new deployment starts no container until all its images are there", () =>
  WorkloadWorld.use(async (world) => {
    world.engine.registry.set(imageOf("1"), "image");
    world.begin();
    desire(world, [app("api", "1"), app("ui", "2")]);
    await until(world, "ImageUnavailable");
    assertEquals([world.engine.all, view(world)?.healthy], [[], false]);
    world.engine.registry.set(imageOf("2"), "image");
    await until(world, "ready");
  }));

storyTest("the agent restores all containers if one fails, and starts a fix at once", async (world) => {
  world.engine.broken.set("web-1.store_next", "no such program");
  desire(world, NEW);
  await until(world, "StartFailed");
  assertEquals(runs(world), OLD_RUNS);
  assertStringIncludes(view(world)?.error ?? "", "store: rolled back");
  assertEquals(view(world)?.failedContainer, "store");
  assertEquals([view(world)?.healthy, view(world)?.serving], [true, "restored"]);
  desire(world, NEW.filter(({ name }) => name !== "store"));
  await until(world, "ready", 10_000);
});

storyTest("a failed change is reported only once the old workload runs again", async (world) => {
  desire(world, NEW);
  await world.until("the startup check", () => world.running().includes("web-1.ui_next"));
  world.engine.before = (_, what) => what === "start web-1.api" ? world.clock.sleep(90_000) : undefined;
  world.engine.exit(world.engine.named("web-1.ui_next")?.id ?? "", 1);
  await until(world, "failed", 120_000);
  assertEquals(runs(world), OLD_RUNS);
});

storyTest("an undo does not wait for the health check of the change", async (world) => {
  desire(world, [...NEW, app("slow", "8", 0, SLOW)]);
  await world.clock.advance(30_000);
  desire(world, OLD);
  await until(world, "ready", 1_000);
  assertEquals(runs(world), OLD_RUNS);
});

const SPARED = [app("api", "1", 81, { secrets: [{ name: "key" }] }), app("job", "2", 0, { restartPolicy: "no" })];
storyTest("a failed change restarts the old containers if they cannot be created again", async (world) => {
  const ids = world.engine.all.map(({ id }) => id);
  world.engine.secrets.clear();
  world.engine.broken.set("web-1.store_next", "no such program");
  desire(world, NEW);
  await until(world, "StartFailed");
  assertEquals([runs(world), world.engine.all.map(({ id }) => id)], [["api 1", "job 2"], ids]);
}, SPARED);

storyTest("a failed change restores all containers even if the disk is too full to record it", async (world) => {
  const ids = world.engine.all.map(({ id }) => id);
  world.isDiskFull = true;
  world.engine.broken.set("web-1.store_next", "no such program");
  desire(world, NEW);
  await until(world, "StartFailed");
  assertEquals([runs(world), world.engine.all.map(({ id }) => id)], [OLD_RUNS, ids]);
});

const MIGRATING = [app("api", "5", 0, { ...SLOW, ...volume(false) })];

/** Begins a change that waits for its health check. From then on no old container may start. */
async function beginSlowly(world: WorkloadWorld, containers: WorkloadContainer[]): Promise<() => Promise<void>> {
  desire(world, containers);
  await world.clock.advance(30_000);
  const [id, calls] = [idOf(world, "api_next"), world.engine.calls.length];
  return async () => {
    await world.clock.advance(30_000);
    world.engine.check(id);
    await until(world, "ready");
    assert(!world.engine.calls.slice(calls).includes("start web-1.api"), "the old program was started");
  };
}

storyTest("a drain leaves a startup check that may be migrating data to the next agent", async (world) => {
  const pass = await beginSlowly(world, MIGRATING);
  world.life.end();
  await world.clock.advanceUntil(world.life.ended, 1_000);
  world.begin();
  await pass();
  assertEquals(runs(world), ["api 5"]);
});

storyTest("a startup check that goes on after a power cut is not undone when NATS comes back", async (world) => {
  const pass = await beginSlowly(world, [app("api", "5", 0, SLOW)]);
  const { desiredState } = world;
  // The agent dies in its next call.
  world.engine.before = () => new Promise(() => {});
  await world.clock.advance(10_000);
  world.engine.before = () => {};
  reboot(world);
  world.begin();
  await world.clock.advance(10_000);
  await world.end();
  world.desiredState = desiredState;
  world.begin();
  await pass();
});

storyTest("a further change waits for a startup check that may be migrating data", async (world) => {
  const pass = await beginSlowly(world, MIGRATING);
  desire(world, [app("api", "8", 0, volume(false))]);
  await pass();
  assertEquals(runs(world), ["api 8"]);
});

storyTest("an undo does not wait for a startup check that may be migrating data", async (world) => {
  await beginSlowly(world, MIGRATING);
  desire(world, OLD);
  await until(world, "ready", 1_000);
  assertEquals(runs(world), OLD_RUNS);
});

for (const isNew of [true, false]) {
  storyTest(
    `${isNew ? "a new" : "another"} deployment does not take a port that a startup check may need back`,
    async (world) => {
      const side = isNew ? [] : [entryOf(2, [app("side", "8")])];
      const slow = entryOf(1, [app("api", "5", 0, SLOW)], 2);
      world.desire([slow, ...side]);
      await world.clock.advance(10_000);
      world.desire([slow, entryOf(2, [app("side", "8", 83)], 2)]);
      await world.clock.advance(120_000);
      world.engine.exit(idOf(world, "api_next"), 1);
      await world.clock.advance(20_000);
      assertEquals(runs(world).filter((one) => one !== "side 8"), OLD_RUNS);
    },
  );
}

/** Each begins a change, and says how it must end. */
const CHANGES: Readonly<Record<string, (world: WorkloadWorld) => Promise<readonly [string, string[]]>>> = {
  "a change that succeeds"(world) {
    desire(world, NEW);
    return Promise.resolve(["ready", NEW_RUNS]);
  },
  "a change that may migrate data"(world) {
    desire(world, NEW, { rollBack: false });
    return Promise.resolve(["ready", NEW_RUNS]);
  },
  "a change that fails"(world) {
    world.engine.broken.set("web-1.store_next", "no such program");
    desire(world, NEW);
    return Promise.resolve(["StartFailed", OLD_RUNS]);
  },
  async "the way back from a crash loop"(world) {
    await deploy(world, NEW);
    await crash(world, "6", 2);
    world.engine.restart(world.engine.named("web-1.ui")?.id ?? "");
    return ["RolledBack", OLD_RUNS];
  },
};

/** Each interrupts the agent, and leaves the device as the next agent finds it. */
const INTERRUPTIONS: Readonly<Record<string, { isKill: boolean; after(world: WorkloadWorld): Promise<void> }>> = {
  "a power cut without a network": {
    isKill: true,
    async after(world) {
      reboot(world);
      assertOneWorkload(world, "at boot");
      world.begin();
      await world.clock.advance(20_000);
    },
  },
  "a drain": {
    isKill: false,
    after: (world) => world.clock.advanceUntil(world.life.ended, DRAIN_MUTATION_TIMEOUT_MS),
  },
};

for (const [change, begin] of Object.entries(CHANGES)) {
  for (const [interruption, { after, isKill }] of Object.entries(INTERRUPTIONS)) {
    Deno.test(`one whole workload runs after ${interruption} at any step of ${change}`, async () => {
      let isHit = true;
      for (let nth = 1; isHit; nth++) {
        await withOld(async (world) => {
          const [state, expected] = await begin(world);
          const { desiredState } = world;
          let steps = 0;
          isHit = false;
          world.engine.after = (_, what) => {
            assertOneWorkload(world, `after ${what}`);
            if (++steps !== nth) return;
            isHit = true;
            return isKill ? new Promise(() => {}) : world.life.end();
          };
          await world.clock.advance(20_000);
          assert(isHit || nth > 15, `only ${steps} steps`);
          if (isHit) await after(world);
          assertOneWorkload(world, `step ${nth}`);
          assertEquals(runs(world).length, 4, `step ${nth}`);
          await world.end();
          world.desiredState = desiredState;
          world.begin();
          await until(world, state);
          assertEquals([runs(world), world.engine.all.length], [expected, 4], `step ${nth}`);
        });
      }
    });
  }
}
