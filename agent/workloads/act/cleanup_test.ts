import { assertEquals } from "@std/assert";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { uuidOf } from "../../../testing/samples/agent_samples.ts";
import { UNUSED_IMAGES_KEPT, WORKLOAD_RESYNC_MS } from "../../config.ts";
import { engineError } from "../../podman/engine_error.ts";

Deno.test("unused images stay while an entry is unreadable, and are pruned once it has gone", async () => {
  await WorkloadWorld.use(async (world) => {
    const { engine } = world;
    const pulled = Array.from({ length: UNUSED_IMAGES_KEPT + 1 }, (_, index) => `registry.example/app:${index}`);
    for (const image of pulled) engine.images.add(image);
    const images = await Promise.all(pulled.map(async (image) => ({ image, id: await engine.imageId(image) ?? "" })));
    world.kept = { ...world.kept, images };
    const left = () => pulled.filter((image) => engine.images.has(image));

    world.desire([], { unreadable: new Map([[uuidOf(1), "is not JSON"]]) });
    world.begin();
    await world.clock.advance(2 * WORKLOAD_RESYNC_MS);
    assertEquals(left(), pulled);

    world.desire([]);
    await world.clock.advance(WORKLOAD_RESYNC_MS);
    assertEquals(left(), pulled.slice(1));
  });
});

for (const obstacle of ["an entry is unreadable", "pruning fails"]) {
  Deno.test(`the disk reserve comes back with the disk's room, although ${obstacle}`, () =>
    WorkloadWorld.use(async (world) => {
      const { clock, engine, engine: { free } } = world;
      engine.free = 0;
      engine.networking.prune = () => Promise.reject(engineError("E_ENGINE_REFUSED", "no"));
      world.desire([], obstacle === "pruning fails" ? {} : { unreadable: new Map([[uuidOf(1), "is not JSON"]]) });
      world.begin();
      await clock.advance(WORKLOAD_RESYNC_MS);
      assertEquals(engine.isSpaceReserved, false);
      engine.free = free;
      await clock.advance(WORKLOAD_RESYNC_MS);
      assertEquals(engine.isSpaceReserved, true);
    }));
}
