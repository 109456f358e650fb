import { assertEquals, assertRejects } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { LOGIN_TIME, stateOfKey, storeKey, TOKEN_TERMS } from "../../testing/samples/login_samples.ts";
import { approve } from "./admission.ts";
import { revokeDevice } from "./revocations.ts";
import { createToken } from "./tokens.ts";

/** A fleet in which `pump-1` waits for approval. */
async function fleetWithWaitingDevice() {
  const { bus, store } = await MemoryFleet.open();
  const bucket = await bus.bucket(BUCKETS.logins);
  const token = await createToken(bucket, TOKEN_TERMS);
  const key = await storeKey(bucket, { deviceId: "pump-1", state: "waiting", tokenId: token.id });
  return { bucket, store, key };
}

Deno.test("approve() admits the key, and gives its device the groups of the token", async () => {
  const { bucket, store, key } = await fleetWithWaitingDevice();
  assertEquals(await approve({ bucket, store }, key, {}, new Set()), "pump-1");
  assertEquals(await stateOfKey(bucket, key), "admitted");
  assertEquals((await store.get("Device", "pump-1"))?.spec.groups, ["pumps"]);
});

Deno.test("approve() refuses an id that another key logs in with", async () => {
  const { bucket, store, key } = await fleetWithWaitingDevice();
  const admittedIds = new Set(["pump-1"]);
  await assertRejects(() => approve({ bucket, store }, key, {}, admittedIds), FleetError, "another key logs in as");
  assertEquals(await stateOfKey(bucket, key), "waiting");
});

Deno.test("approve() refuses to give a device the id of a revoked one", async () => {
  const { bucket, store, key } = await fleetWithWaitingDevice();
  await revokeDevice(bucket, "stolen", [], { revokedAt: LOGIN_TIME });
  await assertRejects(() => approve({ bucket, store }, key, { as: "stolen" }, new Set()), FleetError, "is revoked");
  assertEquals(await stateOfKey(bucket, key), "waiting");
});
