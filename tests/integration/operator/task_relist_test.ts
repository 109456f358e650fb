import { assertEquals } from "@std/assert";
import { BUCKETS, runKey } from "../../../contracts/buckets.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

testOnNats("tasks: a run deleted between two watches is forgotten, and its intents are withdrawn", async (world) => {
  const tasks = new FleetTasks(world);
  // This store's watch ends where it would report the deletion, so the next listing merely lacks the run.
  const store = new EmbeddedStore(await world.bus.bucket(BUCKETS.resources));
  store.watch = async function* (kind, signal) {
    let isListing = true;
    for await (const event of world.store.watch(kind, signal)) {
      if (event.kind === "current") isListing = false;
      if (event.kind !== "delete") yield event;
      else if (!isListing) return;
    }
  };
  try {
    await world.operator({ store, taskSettleMs: 50 });
    await tasks.devices(["d1", "d2"], { outcome: () => "ignored" });
    const { metadata: { uid } } = await tasks.create("upgrade");
    await tasks.until("upgrade", { phase: "Running", released: 2 });
    await world.store.delete("TaskRun", "upgrade");
    await waitUntil("the intents to be withdrawn", async () => (await tasks.intents(uid)).length === 0);
    const entry = await (await world.bus.bucket(BUCKETS.taskHistory)).get(runKey(uid));
    const { reason, released } = JSON.parse(new TextDecoder().decode(entry?.value));
    assertEquals({ reason, released }, { reason: "Deleted", released: 2 });
  } finally {
    await tasks.close();
  }
});
