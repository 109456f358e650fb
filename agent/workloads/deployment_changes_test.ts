/** A deployment changes as a whole or not at all, and one that keeps crashing is taken back. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import type { WorkloadContainer } from "../../contracts/podman_workload.ts";
import { WorkloadWorld } from "../../testing/agent/workload_world.ts";
import { containerOf, entryOf } from "../../testing/samples/workload_samples.ts";
import { DRAIN_MUTATION_TIMEOUT_MS } from "../config.ts";
import { LABELS } from "./container_labels.ts";
import { WATCH_MS } from "./deployment_record.ts";
import { type HeldEntry, NOTHING_HELD } from "./desired_state.ts";
import { keptWorkloads } from "./kept_workloads.ts";

const imageOf = (tag: string) => `registry.example/app:${tag}`;

function app(name: string, tag: string, hostPort?: number, more: Partial<WorkloadContainer> = {}): WorkloadContainer {
  return containerOf(name, { image: imageOf(tag), ports: hostPort ? [{ containerPort: 80, hostPort }] : [], ...more });
}

/** The change swaps two ports, renames a container that has a third, and leaves one alone. */
const OLD = [app("api", "1", 81), app("ui", "2", 82), app("cache", "3", 83), app("db", "4")];
const NEW = [app("api", "5", 82), app("ui", "6", 81), app("store", "7", 83), app("db", "4")];
const OLD_RUNS = ["api 1", "cache 3", "db 4", "ui 2"];
const NEW_RUNS = ["api 5", "db 4", "store 7", "ui 6"];

const view = (world: WorkloadWorld) => world.life.view("web-1");
const tagOf = (imageId: string) => imageId.split(":").at(-1);
const runs = ({ engine }: WorkloadWorld) =>
  engine.all.filter(({ phase }) => phase === "running")
    .map(({ imageId, labels }) => `${labels[LABELS.container]} ${tagOf(imageId)}`).sort();

function desire(world: WorkloadWorld, containers: WorkloadContainer[], more: Partial<HeldEntry> = {}): void {
  const generation = ([...world.held.entries.values()][0]?.generation ?? 0) + 1;
  world.desire([{ ...entryOf(1, containers, generation), ...more }]);
}

async function until(world: WorkloadWorld, state: string, limitMs = 60_000): Promise<void> {
  await world.clock.advance(250);
  await world.until(state, () => [view(world)?.phase, view(world)?.reason].includes(state as never), limitMs);
}

async function deploy(...parts: Parameters<typeof desire>): Promise<void> {
  desire(...parts);
  await until(parts[0], "ready");
}

function publish({ engine }: WorkloadWorld): void {
  for (const image of [..."12345678"].map(imageOf)) {
    engine.registry.set(image, "image");
    engine.declared.set(image, ["/anonymous"]);
  }
}

/** Runs a story on a device that has `OLD`. No story may lose a volume, or save what the next agent cannot read. */
function withOld(story: (world: WorkloadWorld) => Promise<void>, old = OLD): Promise<void> {
  return WorkloadWorld.use(async (world) => {
    publish(world);
    world.engine.secrets.add("key");
    world.begin();
    await deploy(world, old);
    const volumesOf = (name: string) => world.engine.volumesOf(world.engine.named(`web-1.${name}`)?.id ?? "");
    const before = old.map(({ name }) => [name, volumesOf(name)] as const);
    await story(world);
    for (const [name, volumes] of before) {
      assert(volumes.every((volume) => world.engine.volumes.has(volume.name)), `the volume of ${name} is gone`);
      if (world.engine.named(`web-1.${name}`)) assertEquals(volumesOf(name), volumes);
    }
    assertEquals(keptWorkloads(world.kept, ""), world.kept);
  });
}

function storyTest(name: string, story: (world: WorkloadWorld) => Promise<void>, old = OLD): void {
  Deno.test(name, () => withOld(story, old));
}

/** Restarts the running containers of an image every 20 s. */
async function crash(world: WorkloadWorld, tag: string, times = 4): Promise<void> {
  for (let round = 0; round < times; round++) {
    for (const { id, imageId, phase } of world.engine.all) {
      if (phase === "running" && tagOf(imageId) === tag) world.engine.restart(id);
    }
    await world.clock.advance(20_000);
  }
}

function assertOneWorkload(world: WorkloadWorld, what: string): void {
  const isOf = (all: string[]) => runs(world).every((one) => all.includes(one));
  assert(isOf(OLD_RUNS) || isOf(NEW_RUNS), `${what}: ${runs(world)}`);
}

/** Cuts the power and boots. The next agent has no network. */
function reboot(world: WorkloadWorld): void {
  world.forsake();
  world.engine.powerCut();
  world.engine.boot();
  world.held = NOTHING_HELD;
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

Deno.test("a new deployment starts no container until all its images are there", () =>
  WorkloadWorld.use(async (world) => {
    world.engine.registry.set(imageOf("1"), "image");
    world.begin();
    desire(world, [app("api", "1"), app("ui", "2")]);
    await until(world, "ImageUnavailable");
    assertEquals(world.engine.all, []);
    world.engine.registry.set(imageOf("2"), "image");
    await until(world, "ready");
  }));

storyTest("one failing container restores all, and a fix does not wait for the next try", async (world) => {
  world.engine.broken.set("web-1.store_next", "no such program");
  desire(world, NEW);
  await until(world, "StartFailed");
  assertEquals(runs(world), OLD_RUNS);
  assertStringIncludes(view(world)?.error ?? "", "store: rolled back");
  desire(world, NEW.filter(({ name }) => name !== "store"));
  await until(world, "ready", 10_000);
});

storyTest("a failed change is reported only once the old workload runs again", async (world) => {
  desire(world, NEW);
  await world.until("the trial", () => world.running().includes("web-1.ui_next"));
  world.engine.before = (_, what) => what === "start web-1.api" ? world.clock.sleep(90_000) : undefined;
  world.engine.exit(world.engine.named("web-1.ui_next")?.id ?? "", 1);
  await until(world, "failed", 120_000);
  assertEquals(runs(world), OLD_RUNS);
});

storyTest("an undo does not wait for the health check of the change", async (world) => {
  desire(world, [...NEW, app("slow", "8", 0, { healthCheck: { command: ["/check"], startPeriodSeconds: 1_800 } })]);
  await world.clock.advance(30_000);
  desire(world, OLD);
  await until(world, "ready", 1_000);
  assertEquals(runs(world), OLD_RUNS);
});

const SPARED = [app("api", "1", 81, { secrets: [{ name: "key" }] }), app("job", "2", 0, { restartPolicy: "no" })];
storyTest("a failed change restarts the very containers that could not be created again", async (world) => {
  const ids = world.engine.all.map(({ id }) => id);
  world.engine.secrets.clear();
  world.engine.broken.set("web-1.store_next", "no such program");
  desire(world, NEW);
  await until(world, "StartFailed");
  assertEquals([runs(world), world.engine.all.map(({ id }) => id)], [["api 1", "job 2"], ids]);
}, SPARED);

storyTest("a failed change restores all on a disk that is too full for its record", async (world) => {
  const ids = world.engine.all.map(({ id }) => id);
  world.isDiskFull = true;
  world.engine.broken.set("web-1.store_next", "no such program");
  desire(world, NEW);
  await until(world, "StartFailed");
  assertEquals([runs(world), world.engine.all.map(({ id }) => id)], [OLD_RUNS, ids]);
});

storyTest("a workload that keeps crashing is taken back without a registry, once for each revision", async (world) => {
  await deploy(world, NEW);
  world.engine.registry.clear();
  await crash(world, "6");
  await until(world, "RolledBack");
  assertEquals([runs(world), view(world)?.generation], [OLD_RUNS, 2]);
  assertEquals(view(world)?.error, "ui: kept crashing after the change; rolled back to the previous workload");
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
  const { held } = world;
  reboot(world);
  world.engine.registry.clear();
  world.begin();
  await crash(world, "4");
  assertEquals([runs(world), world.life.views], [OLD_RUNS, []]);
  world.desire([...held.entries.values()]);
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
  assertStringIncludes(view(world)?.error ?? "", "cannot go back");
  await until(world, "ready", 2 * WATCH_MS);
});

storyTest("all images of the previous workload stay for an undo", async (world) => {
  await deploy(world, NEW);
  await world.clock.advance(2 * WATCH_MS);
  world.engine.registry.clear();
  await deploy(world, OLD);
});

const volume = (readOnly: boolean) => ({
  volumes: [{ type: "named" as const, source: "data", target: "/data", readOnly }],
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

/** Each begins a change, and says how it must end. */
const CHANGES: Readonly<Record<string, (world: WorkloadWorld) => Promise<readonly [string, string[]]>>> = {
  "a change that succeeds"(world) {
    desire(world, NEW);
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
          const { held } = world;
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
          world.held = held;
          world.begin();
          await until(world, state);
          assertEquals([runs(world), world.engine.all.length], [expected, 4], `step ${nth}`);
        });
      }
    });
  }
}
