import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { REVOCATIONS } from "../../fleet/logins/records.ts";
import type { ClientConnection } from "../../lib/bus/admin/server_connections.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { Evictions } from "./evictions.ts";

const LOGIN: ClientConnection = { serverId: "a", cid: 1, isFromCallout: true };

async function revoked(...found: ClientConnection[]) {
  const bucket = await (await MemoryFleet.open()).bus.bucket(BUCKETS.logins);
  const record = { revokedAt: "2026-01-01T00:00:00.000Z" };
  await REVOCATIONS.write(bucket, "stolen", record);
  const [clock, stopping] = [new FakeClock(), new AbortController()];
  const world = {
    found,
    isComplete: true,
    isRevoked: true,
    lostKicks: 0,
    looks: 0,
    /** What the revocation says after that time. */
    async after(ms: number) {
      await clock.advance(ms);
      return (await REVOCATIONS.get(bucket, "stolen"))?.record.eviction;
    },
    [Symbol.asyncDispose]: () => (stopping.abort(), running),
  };
  const evictions = new Evictions(
    { bucket, isRevoked: () => world.isRevoked },
    {
      find: () => (world.looks++, Promise.resolve({ found: world.found, isComplete: world.isComplete })),
      kick(connection) {
        if (world.lostKicks-- > 0) return Promise.reject(new Error("no answer"));
        world.found = world.found.filter((other) => other !== connection);
        return Promise.resolve();
      },
    },
    clock,
    silentLogger,
  );
  const running: Promise<void> = evictions.run(stopping.signal);
  return Object.assign(world, { evictions, start: () => evictions.add("stolen", record) });
}

Deno.test("a lost kick is repeated, and the device counts as out only once it is gone", async () => {
  await using world = await revoked(LOGIN);
  world.lostKicks = 2;
  world.start();
  assertEquals([await world.after(1), world.found], [undefined, [LOGIN]]);
  assertEquals([await world.after(2_000), world.found], ["done", []]);
});

Deno.test("a login that was under way is closed too, and later looks grow rare", async () => {
  await using world = await revoked();
  world.start();
  assertEquals(await world.after(1), "done");
  world.found = [LOGIN];
  await world.after(1_500);
  assertEquals(world.found, []);
  await world.after(24 * 3_600_000);
  assert(world.looks < 20, `${world.looks} looks`);
});

Deno.test("a silent server leaves a revocation unconfirmed, but does not undo a confirmation", async () => {
  await using world = await revoked(LOGIN);
  world.isComplete = false;
  world.start();
  assertEquals([await world.after(10_000), world.found], ["partial", []]);
  world.isComplete = true;
  assertEquals(await world.after(1_500), "done");
  world.isComplete = false;
  assertEquals(await world.after(60_000), "done");
});

Deno.test("a device is left alone once its revocation is lifted", async () => {
  await using world = await revoked();
  world.start();
  await world.after(1);
  Object.assign(world, { isRevoked: false, found: [LOGIN] });
  await world.after(60_000);
  assertEquals(world.found, [LOGIN]);
});

Deno.test("a handover whose revocation has ended closes the id's connections, but not the successor's next one", async () => {
  await using world = await revoked(LOGIN);
  Object.assign(world, { isRevoked: false, lostKicks: 1 });
  world.evictions.closeOnce("stolen");
  await world.after(2_000);
  assertEquals(world.found, []);
  world.found = [LOGIN];
  await world.after(60_000);
  assertEquals(world.found, [LOGIN]);
});
