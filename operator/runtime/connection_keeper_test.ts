import { assertEquals } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { CLEAR_LOGIN } from "../../lib/bus/transport/clear_login.ts";
import { createLogger } from "../../lib/log.ts";
import { FakeClock, settle } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker, type MemoryBus } from "../../testing/fakes/memory_bus.ts";
import { BrokerTime } from "./broker_time.ts";
import { CONNECTION_CHECK_INTERVAL_MS, ConnectionKeeper } from "./connection_keeper.ts";

interface World {
  readonly clock: FakeClock;
  readonly bus: MemoryBus;
  readonly time: BrokerTime;
  /** What happened, in order. */
  readonly told: string[];
  /** What was logged. */
  readonly lines: string[];
  /** When set, ensuring the buckets fails. */
  fails: boolean;
}

async function withKeeper(test: (world: World) => Promise<void>): Promise<void> {
  const clock = new FakeClock();
  const bus = new MemoryBroker(() => clock.nowMs()).connect({ nowMs: () => clock.nowMs() });
  const world: World = { clock, bus, time: new BrokerTime(bus, clock), told: [], lines: [], fails: false };
  const ending = new AbortController();
  const keeper = new ConnectionKeeper({
    bus,
    time: world.time,
    ensureBuckets: () => {
      world.told.push("ensure");
      if (!world.fails) return Promise.resolve();
      return Promise.reject(new FleetError("Cannot create bucket: full", { code: "E_BUS_FULL", retry: "transient" }));
    },
    onReady: () => world.told.push("ready"),
    onAway: () => world.told.push("away"),
    retry: { minMs: 100, maxMs: 100 },
    clock,
    log: createLogger({ sink: (line) => world.lines.push(line), format: "json" }),
  });
  const running = keeper.run(ending.signal);
  try {
    await settle();
    await test(world);
  } finally {
    ending.abort();
    await running;
    await bus.close();
  }
}

Deno.test("buckets are ensured at once and every minute, and reconciliation begins once", () =>
  withKeeper(async ({ clock, told, time }) => {
    assertEquals([told, time.watchedSinceMs], [["ensure", "ready"], clock.nowMs()]);
    await clock.advance(2 * CONNECTION_CHECK_INTERVAL_MS);
    assertEquals(told, ["ensure", "ready", "ensure", "ensure"]);
  }));

Deno.test("an outage pauses reconciliation; when it ends everything is reconciled again", () =>
  withKeeper(async ({ bus, clock, told, time }) => {
    told.length = 0;
    bus.disconnect();
    await settle();
    assertEquals([told, time.watchedSinceMs], [["away"], null]);
    await clock.advance(5_000);
    bus.reconnect();
    await settle();
    assertEquals([told, time.watchedSinceMs], [["away", "ensure", "ready"], clock.nowMs()]);
  }));

Deno.test("a cluster without a leader is an outage, although the connection stays up", () =>
  withKeeper(async ({ bus, clock, time, told }) => {
    told.length = 0;
    const { bucket } = bus;
    bus.bucket = () => Promise.reject(new FleetError("Cannot read: no leader", { code: "E_BUS_NO_LEADER" }));
    await clock.advance(CONNECTION_CHECK_INTERVAL_MS);
    assertEquals([told, time.watchedSinceMs], [["away"], null]);
    bus.bucket = bucket;
    await clock.advance(100);
    assertEquals([told.slice(-2), time.watchedSinceMs !== null], [["ensure", "ready"], true]);
  }));

Deno.test("an unencrypted login is logged on each connection", () =>
  withKeeper(async ({ bus, lines }) => {
    const warnings = () => lines.filter((line) => line.includes(CLEAR_LOGIN)).length;
    assertEquals(warnings(), 0);
    bus.loginInClear = true;
    bus.disconnect();
    bus.reconnect();
    await settle();
    assertEquals(warnings(), 1);
  }));

Deno.test("bucket creation is retried, and nothing is reconciled until it succeeds", () =>
  withKeeper(async (world) => {
    const { bus, clock, told } = world;
    bus.disconnect();
    world.fails = true;
    told.length = 0;
    bus.reconnect();
    await settle();
    assertEquals(told, ["ensure"]);
    world.fails = false;
    await clock.advance(100);
    assertEquals(told, ["ensure", "ensure", "ready"]);
  }));

Deno.test("the operator works with a broker that does not report its time", () =>
  withKeeper(async ({ bus, clock, told }) => {
    bus.disconnect();
    told.length = 0;
    bus.silent = true;
    bus.reconnect();
    await clock.advance(100);
    assertEquals(told, ["ensure", "ready"]);
  }));

Deno.test("a broker that stops reporting its time, but answers otherwise, does not break the watch for ever", () =>
  withKeeper(async ({ bus, clock, time }) => {
    bus.clockSkewMs = () => Promise.resolve(null);
    await clock.advance(2 * CONNECTION_CHECK_INTERVAL_MS);
    const { watchedSinceMs } = time;
    assertEquals(watchedSinceMs, clock.nowMs());
    await clock.advance(2 * CONNECTION_CHECK_INTERVAL_MS);
    assertEquals(await time.confirm(watchedSinceMs), true);
  }));
