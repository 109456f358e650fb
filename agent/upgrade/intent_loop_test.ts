import { assert, assertEquals, assertGreater } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { defined } from "../../contracts/core/defined.ts";
import { encodeUpdaterResponse } from "../../contracts/updater/updater_protocol.ts";
import type { BusEntry, KvBucket, WatchEvent } from "../../lib/bus/port.ts";
import { silentLogger } from "../../lib/log.ts";
import { type FakeDevice, onDevice } from "../../testing/agent/upgrade_loop.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { FakeClock, settle } from "../../testing/fakes/fake_clock.ts";
import { attemptOf, DEVICE_ID, uuidOf } from "../../testing/samples/agent_samples.ts";
import { HELD_BACK_TRIAL } from "../../testing/samples/fleet_documents.ts";
import type { AgentIntent } from "./agent_rules.ts";
import { agentIntentSource } from "./agent_upgrades.ts";
import { IntentCache } from "./intent_cache.ts";

function entryOf(digit: number, revision: number): BusEntry {
  return { key: DEVICE_ID, value: bytesOf(attemptOf(digit)), revision, receivedAtMs: 0, deleted: false };
}

/** A bucket whose watch and reads are answered by hand. */
class HandBucket {
  readonly reads: ((entry: BusEntry | null) => void)[] = [];
  #events: WatchEvent[] = [];
  #wake = Promise.withResolvers<void>();
  fail = false;
  /** What each new watch starts with. */
  listing: WatchEvent[] = [];

  readonly port: KvBucket = {
    name: BUCKETS.upgradeIntent,
    get: () => new Promise((resolve) => this.reads.push(resolve)),
    put: () => Promise.reject(new Error("not used")),
    create: () => Promise.reject(new Error("not used")),
    update: () => Promise.reject(new Error("not used")),
    delete: () => Promise.reject(new Error("not used")),
    snapshot: () => Promise.reject(new Error("not used")),
    watch: (_filter, signal) => this.#watch(signal),
  };

  yield(event: WatchEvent): void {
    this.#events.push(event);
    this.#wake.resolve();
  }

  async *#watch(signal: AbortSignal): AsyncGenerator<WatchEvent> {
    const aborted = new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve(), { once: true }));
    yield* this.listing;
    while (!signal.aborted) {
      if (this.fail) throw new Error("the watch is broken");
      const event = this.#events.shift();
      if (event !== undefined) yield event;
      else {
        this.#wake = Promise.withResolvers<void>();
        await Promise.race([this.#wake.promise, aborted]);
      }
    }
  }
}

async function watching(
  test: (bucket: HandBucket, watch: IntentCache<AgentIntent>, clock: FakeClock) => Promise<void>,
) {
  const bucket = new HandBucket();
  const clock = new FakeClock();
  const watch = new IntentCache(agentIntentSource(DEVICE_ID, bucket.port), { clock, log: silentLogger, wake() {} });
  const ending = new AbortController();
  const running = watch.informer.run(ending.signal);
  try {
    await test(bucket, watch, clock);
  } finally {
    ending.abort();
    await running;
  }
}

const idOf = ({ all }: IntentCache<AgentIntent>) => all[0]?.attemptId ?? null;

Deno.test("IntentCache knows nothing until the watch is current", () =>
  watching(async (bucket, watch) => {
    await settle();
    assertEquals([watch.informer.hasSynced, idOf(watch)], [false, null]);
    bucket.yield({ kind: "entry", entry: entryOf(1, 1) });
    bucket.yield({ kind: "current" });
    await settle();
    assertEquals([watch.informer.hasSynced, idOf(watch)], [true, uuidOf(1)]);
  }));

Deno.test("IntentCache ignores a read that is older than an informer event", () =>
  watching(async (bucket, watch) => {
    bucket.yield({ kind: "current" });
    await settle();
    const reading = watch.refresh(DEVICE_ID);
    await settle();
    bucket.yield({ kind: "entry", entry: entryOf(2, 2) });
    await settle();
    bucket.reads[0]?.(entryOf(1, 1));
    await reading;
    assertEquals(idOf(watch), uuidOf(2));
    const again = watch.refresh(DEVICE_ID);
    await settle();
    bucket.reads[1]?.(null);
    await again;
    assertEquals(idOf(watch), null);
  }));

Deno.test("IntentCache recovers an intent that a read from a lagging replica undid", () =>
  watching(async (bucket, watch, clock) => {
    bucket.listing = [{ kind: "entry", entry: entryOf(2, 2) }, { kind: "current" }];
    await settle();
    assertEquals(idOf(watch), uuidOf(2));
    for (const stale of [null, entryOf(1, 1)]) {
      const reading = watch.refresh(DEVICE_ID);
      await settle();
      bucket.reads.pop()?.(stale);
      await reading;
      await clock.advance(60_000);
      assertEquals(idOf(watch), uuidOf(2));
    }
  }));

Deno.test("IntentCache drops a key that is missing after a relist, and accepts a lower revision", () =>
  watching(async (bucket, watch) => {
    bucket.yield({ kind: "entry", entry: entryOf(1, 9) });
    bucket.yield({ kind: "current" });
    bucket.yield({ kind: "restarted" });
    await settle();
    assertEquals(idOf(watch), uuidOf(1));
    bucket.yield({ kind: "current" });
    await settle();
    assertEquals(idOf(watch), null);
    bucket.yield({ kind: "entry", entry: entryOf(2, 1) });
    await settle();
    assertEquals(idOf(watch), uuidOf(2));
    bucket.yield({ kind: "entry", entry: { ...entryOf(2, 2), value: new Uint8Array(), deleted: true } });
    await settle();
    assertEquals(idOf(watch), null);
  }));

Deno.test("IntentCache restarts a broken watch", () =>
  watching(async (bucket, watch, clock) => {
    bucket.fail = true;
    bucket.yield({ kind: "current" });
    await clock.advance(60_000);
    bucket.fail = false;
    bucket.yield({ kind: "entry", entry: entryOf(1, 1) });
    bucket.yield({ kind: "current" });
    await clock.advance(60_000);
    assertEquals(idOf(watch), uuidOf(1));
  }));

const MINUTE_MS = 60_000;

/** Runs the clock for some minutes, and returns how many status requests the updater answered per minute. */
async function pollsPerMinute({ clock, script }: FakeDevice, minutes: number): Promise<number> {
  const before = script.polls;
  await clock.advance(minutes * MINUTE_MS);
  return (script.polls - before) / minutes;
}

Deno.test("IntentLoop polls once a minute at rest, and at once when the updater announces a change or goes", () =>
  onDevice(async (device, life) => {
    const change = Promise.withResolvers<void>();
    device.change = change.promise;
    await device.clock.advance(2 * MINUTE_MS);
    assertEquals(await pollsPerMinute(device, 3), 1);
    device.updaterAway = true;
    change.resolve();
    await device.clock.advance(10_000);
    assertEquals(life.blockers.text(), undefined, "a restart is not reported");
    await device.clock.advance(6_000);
    assertEquals(life.updater.summary, undefined);
  }));

Deno.test("IntentLoop keeps polling every 5 s when the updater cannot announce changes", () =>
  onDevice(async (device) => {
    const polls = await pollsPerMinute(device, 4);
    assert(polls >= 12 && polls <= 15, `${polls} polls a minute`);
  }));

Deno.test("IntentLoop does not rest while an intent is deferred", () =>
  onDevice(async (device, life) => {
    device.change = new Promise(() => {});
    device.freeBytes = 0;
    await device.intend(attemptOf(1));
    await device.until("the deferral", () => life.loop.deferred !== undefined);
    assertGreater(await pollsPerMinute(device, 2), 11);
  }));

Deno.test("IntentLoop passes on the report of the upgrade trial for as long as the updater has one", () =>
  onDevice(async ({ clock, script }, life) => {
    for (const upgradeTrial of [{}, HELD_BACK_TRIAL, undefined]) {
      script.answerStatusWith = encodeUpdaterResponse({ ok: true, state: defined({ ...script.state, upgradeTrial }) });
      await clock.advance(MINUTE_MS);
      assertEquals(life.updater.summary?.upgradeTrial, upgradeTrial);
    }
  }));
