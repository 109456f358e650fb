/** A deployment that is applied again after a loss of data, and so has its old name and a new ID. */
import { assertEquals } from "@std/assert";
import { app, OLD, OLD_RUNS, runs, storyTest, view, volume } from "../../../testing/agent/workload_stories.ts";
import { uuidOf } from "../../../testing/samples/agent_samples.ts";
import { entryOf } from "../../../testing/samples/workload_samples.ts";
import { LABELS } from "../container_labels.ts";

const STACK = [...OLD, app("files", "5", 0, volume(false))];

for (const restarts of [false, true]) {
  const agent = restarts ? "a restarted agent" : "an agent";
  // Every story ends with a check that each container still has its volumes.
  storyTest(`${agent} replaces a superseded deployment without a generation, and keeps the others`, async (world) => {
    world.desire([entryOf(1, STACK), entryOf(2, [app("till", "6")])]);
    await world.until("the second deployment", () => world.life.view("web-2")?.phase === "ready");
    const till = world.engine.named("web-2.till");
    if (restarts) await world.end();
    world.desire([entryOf(3, STACK, 1, "web-1")], { whole: false });
    if (restarts) world.begin();
    await world.until("the successor", () => view(world)?.deploymentId === uuidOf(3) && view(world)?.phase === "ready");
    await world.clock.advance(600_000);
    assertEquals(world.life.shown.filter((shown) => shown.includes("failed")), []);
    assertEquals(runs(world), [...OLD_RUNS, "files 5", "till 6"].sort());
    const owners = new Set(world.engine.all.map(({ labels }) => labels[LABELS.deploymentId]));
    assertEquals([owners, world.engine.named("web-2.till")], [new Set([uuidOf(2), uuidOf(3)]), till]);
  }, STACK);
}
