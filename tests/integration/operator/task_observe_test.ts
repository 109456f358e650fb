import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { makeReadOnly } from "../../../operator/runtime/observe.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

testOnNats(
  "tasks: observe mode prints what it would freeze, write and withdraw, and does none of it",
  async (world) => {
    const tasks = new FleetTasks(world);
    const lines: string[] = [];
    const readOnly = makeReadOnly(world, (line) => lines.push(line));
    const printed = (write: string) =>
      waitUntil(write, () => lines.some((line) => line.includes(`"write":"${write}"`)));
    try {
      const stop = await world.operator();
      await tasks.devices(["d1", "d2"], { outcome: () => "ignored" });
      await stop();
      const { metadata: { uid } } = await tasks.create("upgrade");
      const stopObserving = await world.operator(readOnly);
      await printed("writePlan");
      const plan = lines.find((line) => line.includes("writePlan"));
      assert(plan?.includes('"targets":2'), plan);
      assertEquals(await (await world.bus.bucket(BUCKETS.taskPlan)).get(uid), null);
      assertEquals((await world.store.get("TaskRun", "upgrade"))?.status, undefined);
      await stopObserving();

      const stopWorking = await world.operator();
      await tasks.until("upgrade", { phase: "Running", released: 2 });
      await stopWorking();
      const before = await tasks.intents(uid);
      await world.store.delete("TaskRun", "upgrade");
      await world.operator({ ...readOnly, taskSettleMs: 50 });
      await printed("removeIntent");
      assertEquals([before, await tasks.intents(uid)], [["d1", "d2"], ["d1", "d2"]]);
    } finally {
      await tasks.close();
    }
  },
);
