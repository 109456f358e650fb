import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { historyFilter, type RolloutHistoryRecord } from "../../../contracts/history/history_records.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { MemoryBucket } from "../../../testing/fakes/memory_bucket.ts";
import { ARTIFACT, digest, release } from "../../../testing/samples/operator_samples.ts";
import { NAME, SimulatedFleet } from "./simulated_fleet.ts";

/** Long enough for an upgrade, and for the history to follow. */
const SETTLE_S = 25;

async function recorded({ broker }: SimulatedFleet): Promise<RolloutHistoryRecord[]> {
  const history = new MemoryBucket(broker.connect(), BUCKETS.taskHistory);
  const entries = await snapshotMap(history, historyFilter("rollout", NAME));
  return Array.from(entries.values(), ({ value }) => JSON.parse(new TextDecoder().decode(value)));
}

const OPERATORS = {
  "one operator": { lagsMs: [0], restarts: false },
  "an operator that restarts": { lagsMs: [0], restarts: true },
  "two operators, one of them behind": { lagsMs: [0, 3_000], restarts: false },
};

for (const [who, { lagsMs, restarts }] of Object.entries(OPERATORS)) {
  Deno.test(`outcomes stay as they happened when devices try another release and come back, with ${who}`, async () => {
    await using world = new SimulatedFleet();
    await world.add("d1");
    const bad = await world.add("d2", { rollsBack: "1.1.0" });
    await world.apply();
    const start = () => Promise.all(lagsMs.map((lagMs) => world.operator({ lagMs: () => lagMs })));
    const operators = await start();
    await world.run(SETTLE_S);
    const first = await recorded(world);
    assertEquals(first.map(({ current, failed, rolledBack }) => [current, failed, rolledBack]), [[1, 0, 1]]);

    const artifacts = [{ ...ARTIFACT, sha256: digest("b") }];
    const { spec } = release({ name: "other", version: "1.2.0", priority: 1, artifacts });
    assert((await world.store.create("AgentRelease", { name: "other", labels: {}, spec })).ok);
    await world.run(SETTLE_S);
    assertEquals(world.devices.map(({ version }) => version), ["1.2.0", "1.2.0"]);
    assertEquals((await recorded(world)).map(({ end, ...record }) => [end?.reason, record]), [["Replaced", first[0]]]);

    if (restarts) { for (const { stop } of operators) await stop(); }
    await world.store.delete("AgentRelease", "other");
    if (restarts) await start();
    await world.run(SETTLE_S);
    assertEquals(await recorded(world), first);
    const { current, failed, lastError, rolledBack } = (await world.release()).status ?? {};
    assertEquals([current, failed, rolledBack, lastError], [1, 0, 1, "d2: bad"]);
    assertEquals((await world.store.get("Device", "d2"))?.status?.desiredReason, "RolledBack");
    assertEquals(bad.executed.map(({ targetVersion }) => targetVersion), ["1.1.0", "1.2.0"]);
  });
}
