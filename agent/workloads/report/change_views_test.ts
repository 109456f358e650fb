/** What a deployment reports while the new containers of a change are in their startup check. */
import { assertEquals } from "@std/assert";
import { app, desire, idOf, imageOf, storyTest, until, view } from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";

const SLOW = { healthCheck: { command: ["/check"], startPeriodSeconds: 1_800 } };

const OBSTACLES: Record<string, (world: WorkloadWorld, isThere: boolean) => unknown> = {
  ImageUnavailable: ({ engine }, isThere) =>
    engine.registry.set(imageOf("2"), isThere ? { error: "manifest unknown" } : "image"),
  SecretMissing: ({ engine }, isThere) => isThere ? engine.secrets.delete("key") : engine.secrets.add("key"),
};
for (const [reason, setObstacle] of Object.entries(OBSTACLES)) {
  storyTest(`a change no longer reports ${reason} once its containers have started`, async (world) => {
    setObstacle(world, true);
    desire(world, [app("db", "2", undefined, { ...SLOW, secrets: [{ name: "key", env: "KEY" }] })]);
    await until(world, reason);
    setObstacle(world, false);
    await world.until("the startup check", () => idOf(world, "db_next") !== "", 600_000);
    await world.clock.advance(10_000);
    assertEquals([view(world)?.phase, view(world)?.error], ["progressing", undefined]);
  }, [app("db", "1")]);
}
