import { assertEquals, assertRejects, assertStrictEquals } from "@std/assert";
import { BUCKETS, desiredEntryKey, systemUpgradeKey } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { desiredWeb } from "../../testing/samples/deployment_documents.ts";
import { RUN_ID } from "../../testing/samples/task_samples.ts";
import { reportedValue } from "../ports/fleet_access.ts";
import { readDeployments, readIntents } from "./read_buckets.ts";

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

Deno.test("readDeployments() holds one copy of an entry that many devices have, with each device's own time", async () => {
  const fleet = await MemoryFleet.open();
  const { deploymentId } = desiredWeb;
  await fleet.reportAt(BUCKETS.desiredState, desiredEntryKey("d1", deploymentId), desiredWeb, 5_000);
  await fleet.reportAt(BUCKETS.desiredState, desiredEntryKey("d2", deploymentId), desiredWeb, 2_000);
  const { found } = await readDeployments(fleet.bus, { deploymentId });
  const [first, second] = found.map(({ desired }) => reportedValue(desired));
  assertEquals(first?.name, desiredWeb.name);
  assertStrictEquals(first, second);
  const times = found.map((
    { desired, entry },
  ) => [desired.kind === "value" && desired.receivedAtMs, entry?.receivedAtMs]);
  assertEquals(times, [5_000, 2_000].map((agoMs) => [fleet.brokerNowMs - agoMs, fleet.brokerNowMs - agoMs]));
});
