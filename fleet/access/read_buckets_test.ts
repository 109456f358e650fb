import { assertEquals, assertRejects } from "@std/assert";
import { BUCKETS, systemUpgradeKey } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/errors.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { RUN_ID } from "../../testing/samples/task_samples.ts";
import { readIntents } from "./read_buckets.ts";

Deno.test("readIntents() includes removed intents, and fails if the server is down", async () => {
  const fleet = await MemoryFleet.open();
  const bucket = await fleet.bus.bucket(BUCKETS.systemUpgradeIntent);
  const [stands, removed] = [systemUpgradeKey("d1", RUN_ID), systemUpgradeKey("d2", RUN_ID)];
  for (const key of [stands, removed]) await bucket.put(key, new Uint8Array(1));
  await bucket.delete(removed);
  assertEquals([...await readIntents(bucket, RUN_ID)], [[stands, "present"], [removed, "removed"]]);
  fleet.bus.disconnect();
  const error = await assertRejects(() => readIntents(bucket, RUN_ID, 5), FleetError);
  assertEquals(error.code, "E_BUS_SNAPSHOT_INCOMPLETE");
});
