import { assert, assertEquals, assertMatch } from "@std/assert";
import type { WorkloadContainer } from "../../contracts/podman_workload.ts";
import { RESTART_BEGINS_WITHIN_MS, type RestartAnswer } from "../../contracts/restart.ts";
import { WorkloadWorld } from "../../testing/agent/workload_world.ts";
import { pure } from "../../testing/pure.ts";
import { containerOf, entryOf, IMAGE } from "../../testing/samples/workload_samples.ts";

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

async function restart(world: WorkloadWorld, container?: string, deployment = "web-1"): Promise<RestartAnswer> {
  let answer: RestartAnswer | undefined;
  const target = container === undefined ? { deployment } : { deployment, container };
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
      assertEquals((await restart(world, undefined, "shop")).problem?.reason, "NotFound");
      assertMatch((await restart(world, "db")).problem?.message ?? "", /no container db there, only app/);
      const changes = world.changes();
      world.engine.away = true;
      assertEquals((await restart(world)).problem?.reason, "Busy");
      world.engine.away = false;
      await world.clock.advance(600_000);
      assertEquals(world.changes(), changes);
      world.desire([entryOf(1, [containerOf("app", { ...CHECKED, env: { A: "1" } })], 2)]);
      await world.until("the trial", () => world.running().includes("web-1.app_next"));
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
