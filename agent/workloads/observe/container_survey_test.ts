/** What becomes of anonymous volumes, and of containers and images that a power failure has damaged. */
import { assert, assertEquals, assertNotEquals, assertStringIncludes } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { containerOf, entryOf } from "../../../testing/samples/workload_samples.ts";
import { engineError } from "../../podman/engine_error.ts";
import { NOTHING_KEPT } from "../kept_workloads.ts";

const ONE = "registry.example/app:1";
const TWO = "registry.example/app:2";
const app = (changes: Partial<WorkloadContainer> = {}) => containerOf("app", { image: ONE, ...changes });

function desire(world: WorkloadWorld, ...containers: WorkloadContainer[]): void {
  const generation = ([...world.desiredState.entries.values()][0]?.generation ?? 0) + 1;
  world.desire([entryOf(1, containers, generation)]);
}

async function until(world: WorkloadWorld, phase: string, limitMs?: number): Promise<void> {
  await world.clock.advance(250);
  await world.until(phase, () => world.life.view("web-1")?.phase === phase, limitMs);
}

async function deploy(world: WorkloadWorld, ...containers: WorkloadContainer[]): Promise<void> {
  desire(world, ...containers);
  await until(world, "ready");
}

const idOf = ({ engine }: WorkloadWorld, name = "web-1.app") => engine.named(name)?.id ?? "";
const volumesOf = (world: WorkloadWorld) => world.engine.volumesOf(idOf(world)).map(({ name }) => name);
const pulls = ({ engine }: WorkloadWorld) => engine.calls.filter((call) => call.startsWith("pull ")).length;

/** Runs a story on a device whose container has one anonymous volume, which must be its only one in the end. */
function keepingVolume(story: (world: WorkloadWorld) => Promise<void>): Promise<void> {
  return WorkloadWorld.use(async (world) => {
    for (const image of [ONE, TWO]) world.engine.registry.set(image, "image");
    world.begin();
    await deploy(world, app());
    const volumes = volumesOf(world);
    assertEquals(volumes.length, 1);
    await story(world);
    assertEquals(volumesOf(world), volumes);
    assert(volumes.every((name) => world.engine.volumes.has(name)));
    assertEquals(world.engine.named("web-1.app")?.phase, "running");
  });
}

/** Cuts the power. The next agent has no saved state, as if an older one had run until then. */
async function cutPower(world: WorkloadWorld): Promise<void> {
  await world.end();
  world.engine.powerCut();
  world.kept = NOTHING_KEPT;
}

const STORIES: Readonly<Record<string, (world: WorkloadWorld) => Promise<void>>> = {
  async "a changed variable and a new image, also without saved state"(world) {
    await cutPower(world);
    desire(world, app({ env: { TZ: "UTC" } }));
    world.begin();
    await until(world, "ready");
    await deploy(world, app({ image: TWO }));
    assertEquals(world.engine.volumes.size, 1);
  },
  async "a rollback, whose retries create no further volumes"(world) {
    world.engine.declared.set(TWO, ["/anonymous", "/new"]);
    world.engine.broken.set("web-1.app_next", "no such program");
    for (const tries of ["1", "2"]) {
      desire(world, app({ image: TWO, env: { TRIES: tries } }));
      await until(world, "failed");
    }
    assertEquals(world.engine.volumes.size, 2);
  },
  async "an image that does not declare it, and a named volume in its place"(world) {
    world.engine.declared.set(TWO, []);
    await deploy(world, app({ image: TWO }));
    assertEquals(volumesOf(world), []);
    await deploy(world, app({ volumes: [{ type: "named", source: "data", target: "/anonymous" }] }));
    assertEquals(volumesOf(world), []);
    await deploy(world, app());
  },
  async "the replacement of a job that has ended"(world) {
    await deploy(world, app({ restartPolicy: "no" }));
    world.engine.exit(idOf(world), 0);
    await deploy(world, app());
  },
  async "the removal of its container by hand, while no agent runs"(world) {
    await world.end();
    await world.engine.stop(idOf(world));
    await world.engine.remove(idOf(world));
    world.begin();
    await until(world, "ready");
  },
  async "a replacement that an older agent began with an empty volume"(world) {
    const create = world.engine.create.bind(world.engine);
    world.engine.create = async (spec) => {
      await create({ ...spec, inheritedVolumes: [] });
      return await new Promise(() => {});
    };
    desire(world, app({ image: TWO }));
    await world.until("the replacement", () => world.engine.all.length === 2);
    world.forsake();
    world.engine.create = create;
    world.begin();
    await until(world, "ready");
  },
  async "a time in which its container cannot be inspected"(world) {
    await cutPower(world);
    world.engine.before = (_, what) => {
      if (what.startsWith("inspect ")) throw engineError("E_ENGINE_TIMEOUT", "Cannot inspect it: not done in time");
    };
    desire(world, app({ image: TWO }));
    world.begin();
    await until(world, "failed");
    world.engine.before = () => {};
    await until(world, "ready");
  },
  async "the replacement of an image that Podman refuses to inspect"(world) {
    await cutPower(world);
    const damaged = world.engine.named("web-1.app")?.imageId;
    const imageId = world.engine.imageId.bind(world.engine);
    world.engine.imageId = (image) =>
      image === damaged ? Promise.reject(engineError("E_ENGINE_REFUSED", "Cannot look for it")) : imageId(image);
    desire(world, app({ image: TWO }));
    world.begin();
    await until(world, "ready");
  },
  async "the repair of its container, which needs no registry"(world) {
    await cutPower(world);
    world.engine.damageContainer(idOf(world));
    world.engine.registry.set(ONE, { error: "no route to host" });
    world.begin();
    await until(world, "ready");
  },
  async "the repair of a new image whose layer an interrupted pull left damaged"(world) {
    world.engine.damageImage(TWO);
    await deploy(world, app({ image: TWO }));
    assertNotEquals(await world.engine.imageId(TWO), null);
  },
  async "the repair of a layer that two containers' images share"(world) {
    for (const image of [ONE, TWO]) world.engine.layers.set(image, "base");
    await deploy(world, app(), containerOf("side", { image: TWO }));
    await cutPower(world);
    world.engine.damageImage(ONE);
    world.begin();
    await until(world, "ready");
    assertEquals(world.running(), ["web-1.app", "web-1.side"]);
    assertNotEquals(await world.engine.imageId(ONE), null);
  },
  async "a damaged image, whose container runs on until the registry is back"(world) {
    const id = idOf(world);
    await cutPower(world);
    world.engine.damageImage(ONE);
    world.engine.registry.set(ONE, { error: "no route to host" });
    world.begin();
    await until(world, "failed");
    assertStringIncludes(world.life.view("web-1")?.error ?? "", "no route to host");
    assertEquals([idOf(world), world.running()], [id, ["web-1.app"]]);
    world.engine.registry.set(ONE, "image");
    await until(world, "ready");
    assertNotEquals(idOf(world), id);
  },
  async "a full disk, on which a repair waits"(world) {
    const id = idOf(world);
    await cutPower(world);
    world.engine.damageContainer(id);
    world.isDiskFull = true;
    world.begin();
    await until(world, "failed");
    assertEquals(idOf(world), id);
    world.isDiskFull = false;
    await until(world, "ready");
  },
};

for (const [name, story] of Object.entries(STORIES)) {
  Deno.test(`an image's volume outlives ${name}`, () => keepingVolume(story));
}

for (const change of ["a replacement", "a repair"]) {
  Deno.test(`an image's volume outlives an agent that is killed after any step of ${change}`, async () => {
    let isDead = true;
    for (let nth = 1; isDead; nth++) {
      await keepingVolume(async (world) => {
        await cutPower(world);
        if (change === "a repair") world.engine.damageImage(ONE);
        else desire(world, app({ image: TWO }));
        let steps = 0;
        isDead = false;
        world.engine.after = () => {
          isDead ||= ++steps === nth;
          return isDead ? new Promise(() => {}) : undefined;
        };
        world.begin();
        await world.until("the kill", () => isDead || world.life.view("web-1")?.phase === "ready");
        assert(isDead || nth > 5, `only ${steps} steps`);
        world.engine.after = () => {};
        world.forsake();
        world.engine.powerCut();
        world.begin();
        await until(world, "ready");
        assertEquals(world.engine.volumes.size, 1);
      });
    }
  });
}

Deno.test("an image's volume outlives the renaming of its container", () =>
  WorkloadWorld.use(async (world) => {
    world.engine.registry.set(ONE, "image");
    world.begin();
    await deploy(world, app());
    await deploy(world, app({ env: { TZ: "UTC" } }));
    const volumes = volumesOf(world);
    await deploy(world, containerOf("other"));
    await deploy(world, app());
    assertEquals(volumesOf(world), volumes);
  }));

Deno.test("the agent neither reruns a finished job nor pulls against pullPolicy to repair an image", async () => {
  for (const changes of [{ restartPolicy: "no" }, { pullPolicy: "never" }] as const) {
    await WorkloadWorld.use(async (world) => {
      world.engine.images.add(ONE);
      world.begin();
      await deploy(world, app(changes));
      const id = idOf(world);
      world.engine.exit(id, 0);
      await cutPower(world);
      world.engine.damageImage(ONE);
      world.begin();
      await until(world, "pullPolicy" in changes ? "failed" : "ready");
      assertEquals([idOf(world), pulls(world)], [id, 0]);
    });
  }
});

Deno.test("the agent does not rerun a finished job with a damaged image while it pulls the job's next version", () =>
  WorkloadWorld.use(async (world) => {
    world.engine.registry.set(ONE, "image");
    world.begin();
    await deploy(world, app({ restartPolicy: "no" }));
    world.engine.exit(idOf(world), 0);
    await cutPower(world);
    world.engine.damageImage(ONE);
    world.engine.registry.set(TWO, { error: "no route to host" });
    desire(world, app({ image: TWO, restartPolicy: "no" }));
    const calls = world.engine.calls.length;
    world.begin();
    await until(world, "failed");
    assertEquals(world.engine.calls.slice(calls).filter((call) => call.startsWith("start ")), []);
  }));

/** Deploys containers whose images share a layer, and damages it. The story starts the next agent. */
function sharingDamage(others: WorkloadContainer[], story: (world: WorkloadWorld, id: string) => Promise<void>) {
  return WorkloadWorld.use(async (world) => {
    for (const image of [ONE, TWO]) {
      world.engine.registry.set(image, "image");
      world.engine.layers.set(image, "base");
    }
    world.begin();
    await deploy(world, app(), ...others);
    for (const { name, restartPolicy } of others) {
      if (restartPolicy === "no") world.engine.exit(idOf(world, `web-1.${name}`), 0);
    }
    await cutPower(world);
    world.engine.damageImage(ONE);
    await story(world, idOf(world));
  });
}

async function assertServesOn(world: WorkloadWorld, id: string, error: string): Promise<void> {
  await until(world, "failed");
  for (let seconds = 0; seconds < 30; seconds++) await world.clock.advance(1_000);
  assertEquals([idOf(world), world.engine.named("web-1.app")?.phase], [id, "running"]);
  assertStringIncludes(world.life.view("web-1")?.error ?? "", error);
}

Deno.test("a repair leaves a container running while an unmanaged one holds the damaged layer", () =>
  sharingDamage([], async (world, id) => {
    const imageId = await world.engine.pull(TWO, new AbortController().signal);
    const other = world.engine.add({ name: "theirs", imageId, phase: "exited" });
    world.begin();
    await assertServesOn(world, id, "the container theirs");
    await world.engine.remove(other);
    await until(world, "ready");
    assertNotEquals(await world.engine.imageId(ONE), null);
  }));

Deno.test("a repair leaves a container running while another image with the damaged layer cannot be pulled", () =>
  sharingDamage([containerOf("side", { image: TWO })], async (world, id) => {
    world.engine.registry.set(TWO, { error: "no route to host" });
    world.begin();
    await assertServesOn(world, id, "no route to host");
    world.engine.registry.set(TWO, "image");
    await until(world, "ready");
  }));

Deno.test("a finished job neither blocks a repair nor runs again until it changes", () => {
  const job = containerOf("job", { image: TWO, restartPolicy: "no" });
  return sharingDamage([job], async (world) => {
    world.begin();
    await until(world, "ready");
    assertNotEquals(await world.engine.imageId(ONE), null);
    await world.end();
    world.begin();
    await until(world, "ready");
    assertEquals(world.running(), ["web-1.app"]);
    await deploy(world, app(), { ...job, env: { TZ: "UTC" } });
    assertEquals([world.running(), world.kept.endedJobs], [["web-1.app", "web-1.job"], undefined]);
  });
});

Deno.test("a container with a damaged image comes back if its next version fails", () =>
  keepingVolume(async (world) => {
    const id = idOf(world);
    await cutPower(world);
    world.engine.damageImage(ONE);
    world.engine.broken.set("web-1.app_next", "no such program");
    desire(world, app({ image: TWO }));
    for (const _ of ["before the rollback", "after it"]) {
      world.begin();
      await assertServesOn(world, id, "rolled back");
      await world.end();
    }
  }));

Deno.test("a container is replaced by a version with the same damaged layer only once it cannot run", () =>
  sharingDamage([], async (world, id) => {
    desire(world, app({ image: TWO }));
    world.begin();
    await assertServesOn(world, id, "damaged");
    world.engine.damageContainer(id);
    world.engine.exit(id, 1);
    await until(world, "ready");
  }));
