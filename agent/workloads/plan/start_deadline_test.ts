import { assert, assertEquals } from "@std/assert";
import { EXPIRED_START_BY } from "../../../contracts/deployments/fleet_deployment.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { containerOf, entryOf } from "../../../testing/samples/workload_samples.ts";
import { RegistryLimitError } from "../../podman/engine_error.ts";

const NEW_IMAGE = "registry.example/app:2";
const OLD = entryOf(1, [containerOf("app")]);
const NEW = { ...entryOf(1, [containerOf("app", { image: NEW_IMAGE })]), generation: OLD.generation + 1 };
const NEXT = { version: "next", images: [{ image: NEW_IMAGE }] };

const viewOf = (world: WorkloadWorld) => world.life.views[0];
const inMs = (world: WorkloadWorld, ms: number) => new Date(world.clock.nowMs() + ms).toISOString();

/** Its window has closed, which does not keep a first install waiting. */
async function install(world: WorkloadWorld): Promise<void> {
  world.desire([{ ...OLD, startBy: inMs(world, -1) }]);
  world.begin();
  await world.until("it is ready", () => viewOf(world)?.phase === "ready");
}

Deno.test("the next images are downloaded, also after a failure, while no container changes", () =>
  WorkloadWorld.use(async (world) => {
    await install(world);
    const before = world.changes();
    world.engine.registry.set(NEW_IMAGE, () => Promise.reject(new RegistryLimitError("Cannot pull", "r.example")));
    world.desire([{ ...OLD, next: NEXT }]);
    await world.until("the download fails", () => viewOf(world)?.download?.state === "failed");
    assertEquals(viewOf(world)?.limitedBy, "r.example");
    world.engine.registry.set(NEW_IMAGE, "image");
    await world.until("the download is over", () => viewOf(world)?.download?.state === "done");
    assert(world.engine.images.has(NEW_IMAGE));
    assertEquals([viewOf(world)?.phase, viewOf(world)?.limitedBy, world.changes()], ["ready", undefined, before]);
  }));

Deno.test("a change whose download ends after the window waits for the next one, also through a restart", () =>
  WorkloadWorld.use(async (world) => {
    await install(world);
    const [before, startBy, link] = [world.changes(), inMs(world, 30_000), Promise.withResolvers<void>()];
    world.engine.registry.set(NEW_IMAGE, "image");
    world.engine.before = (_, what) => what.startsWith("pull") ? link.promise : undefined;
    world.desire([{ ...NEW, startBy }]);
    await world.until("it is too late", () => viewOf(world)?.missed === startBy).finally(link.resolve);
    await world.until("the image is there", () => world.engine.images.has(NEW_IMAGE));
    await world.end();
    world.begin();
    await world.clock.advance(120_000);
    assertEquals([viewOf(world)?.reason, world.changes()], ["WaitingForWindow", before]);
    assertEquals(viewOf(world)?.containers.map(({ nextImage, state }) => [state, nextImage]), [["running", NEW_IMAGE]]);
    world.desire([{ ...NEW, startBy: inMs(world, 30_000) }]);
    await world.until("it has switched", () => viewOf(world)?.phase === "ready");
    assertEquals(viewOf(world)?.missed, undefined);
  }));

Deno.test("a crash starts no change that has missed its window, unless the operator has left that to the device", () =>
  WorkloadWorld.use(async (world) => {
    await install(world);
    const [id = "", startBy] = [world.engine.all[0]?.id, inMs(world, -1)];
    world.engine.registry.set(NEW_IMAGE, "image");
    world.desire([{ ...NEW, startBy }]);
    await world.until("it is too late", () => viewOf(world)?.missed === startBy);
    world.engine.exit(id, 1);
    await world.clock.advance(90_000);
    assertEquals([viewOf(world)?.missed, world.engine.all.map(({ id }) => id)], [startBy, [id]]);

    world.desire([{ ...NEW, startBy: EXPIRED_START_BY }]);
    await world.until("it has switched", () => viewOf(world)?.phase === "ready", 60_000);
  }));
