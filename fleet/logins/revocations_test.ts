import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { LOGIN_TIME, stateOfKey, storeKey } from "../../testing/samples/login_samples.ts";
import { type KeyRecord, REVOCATIONS } from "./records.ts";
import { liftRevocation, revokeDevice } from "./revocations.ts";

/** Revokes a device with such a key, lifts the revocation, and gives the key's state after each step. */
async function revokeAndLift(fields: Pick<KeyRecord, "state" | "replacedAt">) {
  const { bus } = await MemoryFleet.open();
  const bucket = await bus.bucket(BUCKETS.logins);
  const key = await storeKey(bucket, { deviceId: "pump-1", ...fields });
  await revokeDevice(bucket, "pump-1", [key], { revokedAt: LOGIN_TIME });
  assertEquals((await REVOCATIONS.get(bucket, "pump-1"))?.record.revokedAt, LOGIN_TIME);
  const revoked = await stateOfKey(bucket, key);
  await liftRevocation(bucket, "pump-1", [key]);
  assertEquals(await REVOCATIONS.get(bucket, "pump-1"), null);
  return { revoked, lifted: await stateOfKey(bucket, key) };
}

Deno.test("an admitted key needs no new approval after its revocation is lifted", async () => {
  assertEquals(await revokeAndLift({ state: "admitted" }), { revoked: "admitted", lifted: "admitted" });
});

Deno.test("a key that waited for approval waits again after its revocation is lifted", async () => {
  assertEquals(await revokeAndLift({ state: "waiting" }), { revoked: "revoked", lifted: "waiting" });
});

Deno.test("a key that another has replaced stays revoked when the revocation of its name is lifted", async () => {
  const replaced = { state: "revoked", replacedAt: LOGIN_TIME } as const;
  assertEquals(await revokeAndLift(replaced), { revoked: "revoked", lifted: "revoked" });
});

Deno.test("revoking a device replaces a malformed revocation, and keeps the time of a valid one", async () => {
  const { bus } = await MemoryFleet.open();
  const bucket = await bus.bucket(BUCKETS.logins);
  await bucket.create(REVOCATIONS.key("pump-1"), new TextEncoder().encode("{"));
  for (const revokedAt of [LOGIN_TIME, "2030-01-01T00:00:00.000Z"]) {
    await revokeDevice(bucket, "pump-1", [], { revokedAt });
    assertEquals((await REVOCATIONS.get(bucket, "pump-1"))?.record, { revokedAt: LOGIN_TIME });
  }
});
