import { assert, assertEquals, assertMatch } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { defined } from "../../../contracts/core/defined.ts";
import {
  RESTART_BEGINS_WITHIN_MS,
  type RestartAnswer,
  type RestartTarget,
} from "../../../contracts/history/restart.ts";
import { reboot } from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { pure } from "../../../testing/pure.ts";
import { containerOf, entryOf, IMAGE } from "../../../testing/samples/workload_samples.ts";

const CHECKED = { healthCheck: { command: ["true"] } };
const NEXT_IMAGE = "localhost/app:2";

function idOf(world: WorkloadWorld, name: string): string {
  return world.engine.named(`web-1.${name}`)?.id ?? "";
}

/** Passes every health check until the deployment is ready and all its containers are well. */
async function untilWell(world: WorkloadWorld): Promise<void> {
  await world.until("well", () => {
    for (const { health, id } of world.engine.all) if (health === "starting") world.engine.check(id);
    const view = world.life.view("web-1");
    return view?.phase === "ready" && view.containers.every(({ state }) => ["running", "completed"].includes(state));
  });
}

async function run(world: WorkloadWorld, containers: WorkloadContainer[]): Promise<void> {
  world.desire([entryOf(1, containers)]);
  world.begin();
  await untilWell(world);
}

async function restart(
  world: WorkloadWorld,
  container?: string,
  more: Partial<RestartTarget> = {},
): Promise<RestartAnswer> {
  let answer: RestartAnswer | undefined;
  const target = defined({ deployment: "web-1", container, ...more });
  void world.life.loop.restart(target, RESTART_BEGINS_WITHIN_MS, new AbortController().signal).then((got) =>
    answer = got
  );
  await world.until("the answer", () => answer !== undefined);
  assert(answer !== undefined);
  return answer;
}

pure(
  "requested restarts right after a change are no crashes, and leave the deployment ready",
  () =>
    WorkloadWorld.use(async (world) => {
      await run(world, [containerOf("app", CHECKED)]);
      world.engine.images.add(NEXT_IMAGE);
      world.desire([entryOf(1, [containerOf("app", { ...CHECKED, image: NEXT_IMAGE })], 2)]);
      await world.until("the change", () => world.life.view("web-1")?.generation === 2);
      await untilWell(world);
      const shown = [...world.life.shown];
      for (let times = 0; times < 5; times++) {
        const before = world.life.view("web-1")?.containers[0]?.startedAt;
        assertEquals(await restart(world, "app"), { schema: 1, restarted: ["app"], waiting: [] });
        await world.clock.advance(11_000);
        await untilWell(world);
        assert(world.life.view("web-1")?.containers[0]?.startedAt !== before);
      }
      const [{ image, restarts } = {}] = world.life.view("web-1")?.containers ?? [];
      assertEquals([world.life.shown, image, restarts], [shown, NEXT_IMAGE, undefined]);
      world.engine.restart(idOf(world, "app"));
      await world.until("a real crash", () => world.life.view("web-1")?.containers[0]?.restarts === 1);
    }),
);

pure(
  "a deployment restarts in its start order, and a job that has ended runs again only if it is named",
  () =>
    WorkloadWorld.use(async (world) => {
      await run(world, [
        containerOf("app", { restartPolicy: "no", dependsOn: [{ name: "db", condition: "healthy" }] }),
        containerOf("db", CHECKED),
        containerOf("job", { restartPolicy: "no" }),
      ]);
      world.engine.exit(idOf(world, "job"), 0);
      const shown = [...world.life.shown];
      assertEquals(await restart(world), { schema: 1, restarted: ["db"], waiting: ["app"] });
      await world.clock.advance(20_000);
      assertEquals(world.running(), ["web-1.db"]);
      await untilWell(world);
      assertEquals([world.running(), world.life.shown], [["web-1.app", "web-1.db"], shown]);
      assertEquals((await restart(world, "job")).restarted, ["job"]);
      await untilWell(world);
      assertEquals(world.life.view("web-1")?.containers.flatMap(({ restarts }) => restarts ?? []), []);
    }),
);

pure(
  "a restart revives a paused container, and reports one that does not start again",
  () =>
    WorkloadWorld.use(async (world) => {
      await run(world, [containerOf("app")]);
      world.engine.alter(idOf(world, "app"), { phase: "other", state: "paused" });
      assertEquals([(await restart(world)).restarted, world.running()], [["app"], ["web-1.app"]]);
      world.engine.broken.set("web-1.app", "no such device");
      assertEquals((await restart(world)).problem?.reason, "Failed");
      await world.until("the failure", () => world.life.view("web-1")?.reason === "StartFailed");
    }),
);

pure(
  "a restart is refused for unknown names, during a switch and without Podman, and never happens later",
  () =>
    WorkloadWorld.use(async (world) => {
      await run(world, [containerOf("app", CHECKED)]);
      assertEquals((await restart(world, undefined, { deployment: "app" })).problem, {
        reason: "NotFound",
        message: "it runs no deployment app; it has web-1/app",
      });
      assertMatch((await restart(world, "db")).problem?.message ?? "", /no container db there, only app/);
      const changes = world.changes();
      world.engine.away = true;
      assertEquals((await restart(world)).problem?.reason, "Busy");
      world.engine.away = false;
      await world.clock.advance(600_000);
      assertEquals(world.changes(), changes);
      world.desire([entryOf(1, [containerOf("app", { ...CHECKED, env: { A: "1" } })], 2)]);
      await world.until("the startup check", () => world.running().includes("web-1.app_next"));
      assertMatch((await restart(world)).problem?.message ?? "", /is switching/);
      await untilWell(world);
    }),
);

pure(
  "a status names the image that still runs while that of a change cannot be pulled",
  () =>
    WorkloadWorld.use(async (world) => {
      await run(world, [containerOf("app")]);
      world.desire([entryOf(1, [containerOf("app", { image: NEXT_IMAGE })], 2)]);
      await world.until("the failure", () => world.life.view("web-1")?.phase === "failed");
      const [{ digest, image, nextImage, startedAt } = {}] = world.life.view("web-1")?.containers ?? [];
      const [{ imageId = "", startedAtS = 0 } = {}] = world.engine.all;
      assertEquals([image, nextImage], [IMAGE, NEXT_IMAGE]);
      assertEquals([digest, Date.parse(startedAt ?? "")], [
        await world.engine.imageDigest(imageId),
        startedAtS * 1_000,
      ]);
    }),
);

const RECREATE = { recreate: true };
const STACK = [
  containerOf("app", { dependsOn: [{ name: "db", condition: "healthy" }] }),
  containerOf("db", { ...CHECKED, secrets: [{ name: "key" }], pullPolicy: "missing" }),
];

function stackTest(name: string, story: (world: WorkloadWorld) => Promise<void>): void {
  pure(name, () =>
    WorkloadWorld.use(async (world) => {
      world.engine.declared.set(IMAGE, ["/data"]);
      world.engine.secrets.add("key");
      await run(world, STACK);
      const volumes = () => STACK.map(({ name }) => world.engine.volumesOf(idOf(world, name)));
      const before = volumes();
      await story(world);
      assertEquals([volumes(), world.running()], [before, ["web-1.app", "web-1.db"]]);
    }));
}

stackTest("recreated containers start in order, and leave their deployment ready", async (world) => {
  const [ids, shown] = [world.engine.all.map(({ id }) => id), [...world.life.shown]];
  assertEquals(await restart(world, undefined, RECREATE), { schema: 1, restarted: ["db"], waiting: ["app"] });
  assertEquals(world.running(), ["web-1.db"]);
  await untilWell(world);
  assertEquals([world.engine.all.filter(({ id }) => ids.includes(id)), world.life.shown], [[], shown]);
});

stackTest("a container is recreated on a disk that a volume has filled", async (world) => {
  world.engine.free = 0;
  world.isDiskFull = true;
  assertEquals((await restart(world, "app", RECREATE)).restarted, ["app"]);
});

stackTest(
  "on a full disk without a reserve, no container is recreated without the one that has filled it",
  async (world) => {
    const before = world.engine.all;
    world.engine.written.set(idOf(world, "db"), world.engine.free);
    world.engine.free = 0;
    world.engine.isSpaceReserved = false;
    assertMatch((await restart(world, "app", RECREATE)).problem?.message ?? "", /no space.*no container was touched/);
    assertEquals(world.engine.all, before);
  },
);

stackTest("a container that is stuck in stopping can be restarted", async (world) => {
  world.engine.alter(idOf(world, "app"), { phase: "other", state: "stopping" });
  assertEquals((await restart(world, "app")).restarted, ["app"]);
});

pure(
  "a restart says if a container does not stay up that had to wait for another",
  () =>
    WorkloadWorld.use(async (world) => {
      await run(world, [containerOf("app", { dependsOn: [{ name: "db" }], restartPolicy: "no" }), containerOf("db")]);
      void world.clock.sleep(2_000).then(() => world.engine.exit(idOf(world, "app"), 1));
      const { problem, restarted, waiting } = await restart(world);
      assertEquals([problem?.reason, restarted, waiting], ["Exited", ["db"], []]);
    }),
);

stackTest("no container is touched if one could not be created again", async (world) => {
  const before = world.engine.all;
  world.engine.secrets.delete("key");
  const { problem } = await restart(world, undefined, RECREATE);
  assertMatch(problem?.message ?? "", /^db: .*no such secret; no container was touched$/);
  assertEquals(world.engine.all, before);
});

// Two rehearsals of two steps each come first. Then two containers are stopped, removed and created, and one is started.
for (let nth = 1; nth <= 11; nth++) {
  stackTest(
    `a power cut after step ${nth} of recreating containers loses nothing, even without NATS`,
    async (world) => {
      let steps = 0;
      world.engine.after = () => ++steps >= nth ? new Promise(() => {}) : undefined;
      void world.life.loop.restart({ deployment: "web-1", ...RECREATE }, 30_000, new AbortController().signal);
      await world.until("the step", () => steps >= nth, 1_000);
      world.engine.after = () => {};
      reboot(world);
      world.begin();
      await world.until("both containers", () => {
        for (const { id } of world.engine.all) if (id === idOf(world, "db")) world.engine.check(id);
        return world.running().length === 2 && world.engine.all.length === 2;
      }, 60_000);
    },
  );
}

for (const [phase, state] of [["created", "initialized"], ["other", "stopping"]] as const) {
  pure(
    `a restart says that a container does not stay up if Podman lists it as ${state} between two runs`,
    () =>
      WorkloadWorld.use(async (world) => {
        await run(world, [containerOf("app")]);
        void world.clock.sleep(4_999).then(() => world.engine.alter(idOf(world, "app"), { phase, state }));
        assertEquals((await restart(world)).problem?.message, "app does not stay up: it exited right after starting");
      }),
  );
}

pure("a restart says if a container does not stay up, but lets a job finish", () =>
  WorkloadWorld.use(async (world) => {
    await run(world, [containerOf("app"), containerOf("job", { restartPolicy: "no" })]);
    const problemIf = async (name: string, happen: (id: string) => void) => {
      void world.clock.sleep(2_000).then(() => happen(idOf(world, name)));
      return (await restart(world, name)).problem;
    };
    assertEquals(await problemIf("job", (id) => world.engine.exit(id, 0)), undefined);
    assertEquals(await problemIf("job", (id) => world.engine.exit(id, 3)), {
      reason: "Exited",
      message: "job does not stay up: it exited with code 3 right after starting",
    });
    const looping = await problemIf("app", (id) => world.engine.restart(id, 5));
    assertEquals(looping?.message, "app does not stay up: it exited right after starting");
    await world.until("the status", () => world.life.states("web-1")?.[0]?.state === "restarting", 1_000);
  }));
