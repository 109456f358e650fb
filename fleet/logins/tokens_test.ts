import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { LOGIN_TIME, stateOfKey, storeKey, TOKEN_TERMS } from "../../testing/samples/login_samples.ts";
import { createToken, revokeToken } from "./tokens.ts";

Deno.test("revokeToken() drops the devices that wait with the token, and locks out no other", async () => {
  const { bus } = await MemoryFleet.open();
  const bucket = await bus.bucket(BUCKETS.logins);
  const leaked = await createToken(bucket, TOKEN_TERMS);
  const other = await createToken(bucket, TOKEN_TERMS);
  const waiting = await storeKey(bucket, { deviceId: "pump-1", tokenId: leaked.id, state: "waiting" });
  const admitted = await storeKey(bucket, { deviceId: "pump-2", tokenId: leaked.id, state: "admitted" });
  const waitingWithOther = await storeKey(bucket, { deviceId: "pump-3", tokenId: other.id, state: "waiting" });

  assertEquals((await revokeToken(bucket, leaked.id, LOGIN_TIME))?.revokedAt, LOGIN_TIME);

  assertEquals(await stateOfKey(bucket, waiting), undefined);
  assertEquals(await stateOfKey(bucket, admitted), "admitted");
  assertEquals(await stateOfKey(bucket, waitingWithOther), "waiting");
});
