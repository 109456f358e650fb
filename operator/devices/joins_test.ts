import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { KEYS, REVOCATIONS } from "../../fleet/logins/records.ts";
import { createToken } from "../../fleet/logins/tokens.ts";
import { aborted } from "../../lib/async.ts";
import { busError } from "../../lib/bus/bus_error.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { systemClock as clock } from "../../lib/deadline.ts";
import { silentLogger as log } from "../../lib/log.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { Joins } from "./joins.ts";

const [ID, OTHER_ID] = ["edge-0123456789ab", "edge-ba9876543210"];

async function openWorld() {
  const { bus, store } = await MemoryFleet.open();
  const bucket = await bus.bucket(BUCKETS.logins);
  const since = new Date().toISOString();
  const placement = { groups: ["edge"], labels: { site: "harbour" } };
  const terms = { ...placement, prefix: "edge", uses: 2, requiresApproval: false, createdAt: since };
  const { fleetId, id: tokenId } = await createToken(bucket, terms);
  return {
    bucket,
    store,
    join: (deviceId: string) => KEYS.write(bucket, deviceId, { fleetId, deviceId, tokenId, state: "joined", since }),
    admitted: (id: string) => waitUntil(id, async () => (await KEYS.get(bucket, id))?.record.state === "admitted"),
    start(seen: KvBucket = bucket) {
      const stopping = new AbortController();
      const joins = new Joins({ bucket: () => Promise.resolve(seen), store, clock, log });
      const running = joins.run(stopping.signal);
      return Object.assign(joins, { [Symbol.asyncDispose]: () => (stopping.abort(), running) });
    },
  };
}

Deno.test("a joined device gets its token's groups and labels once, and not again after its deletion", async () => {
  const { admitted, join, start, store } = await openWorld();
  await join(ID);
  {
    await using _ = start();
    await admitted(ID);
  }
  const device = await store.get("Device", ID);
  assertEquals([device?.spec.groups, device?.metadata.labels?.site], [["edge"], "harbour"]);
  await store.delete("Device", ID);
  await using _ = start();
  await join(OTHER_ID);
  await admitted(OTHER_ID);
  assertEquals(await store.get("Device", ID), null);
});

Deno.test("a device counts as joining even if the watch has not delivered its key", async () => {
  const { bucket, join, start } = await openWorld();
  await using joins = start({
    ...bucket,
    snapshot: bucket.snapshot.bind(bucket),
    async *watch(_filter, signal) {
      yield { kind: "current" };
      await aborted(signal);
    },
  });
  await join(ID);
  assertEquals(await waitUntil("an answer", () => joins.isJoining(ID).catch(() => null)), true);
  assertEquals(await joins.isJoining(OTHER_ID), false);
});

Deno.test("a device has a retirement for as long as it is revoked", async () => {
  const { bucket, start } = await openWorld();
  await using joins = start();
  const revocation = { revokedAt: new Date().toISOString(), reason: "stolen" };
  await REVOCATIONS.write(bucket, ID, revocation);
  assertEquals(await waitUntil("it", () => joins.retirementOf(ID)), { at: revocation.revokedAt, ...revocation });
  await bucket.delete(REVOCATIONS.key(ID));
  await waitUntil("its end", () => joins.retirementOf(ID) === undefined);
});

Deno.test("no device waits for a bucket that the server denies", async () => {
  const bucket = () => Promise.reject(busError("E_BUS_NO_BUCKET", "denied"));
  assertEquals(await new Joins({ bucket, store: undefined, clock, log }).isJoining(ID), false);
});

Deno.test("a device's join is that of the key which has its id, not of one that waits or was replaced", async () => {
  const { bucket, start } = await openWorld();
  const at = "2026-01-01T00:00:00.000Z";
  const { fleetId } = await createToken(bucket, {
    groups: [],
    labels: {},
    prefix: "edge",
    uses: 1,
    requiresApproval: false,
    createdAt: at,
  });
  const key = { fleetId, deviceId: ID, since: at };
  await KEYS.write(bucket, "new", { ...key, tokenId: "00000001", state: "admitted" });
  await KEYS.write(bucket, "old", { ...key, tokenId: "00000002", state: "revoked", replacedAt: at });
  await KEYS.write(bucket, "returning", { ...key, tokenId: "00000003", state: "returning" });
  await KEYS.write(bucket, "last", { ...key, deviceId: OTHER_ID, tokenId: "00000004", state: "admitted" });
  await using joins = start();
  await waitUntil("the last key", () => joins.joinOf(OTHER_ID));
  assertEquals(joins.joinOf(ID), { tokenId: "00000001", at });
});
