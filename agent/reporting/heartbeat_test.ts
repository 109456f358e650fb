import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { type DeferredIntent, type Heartbeat, heartbeat } from "../../contracts/devices/device.ts";
import {
  DETAIL_MAX_CHARS,
  DEVICE_DOCUMENT_MAX_BYTES,
  HEARTBEAT_INTERVAL_MS,
  HEARTBEAT_JITTER_MS,
} from "../../contracts/core/limits.ts";
import { createLogger, silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { DEVICE_ID, STARTED_AT, uuidOf } from "../../testing/samples/agent_samples.ts";
import { Blockers, HEARTBEAT_MIN_GAP_MS, HeartbeatLoop } from "./heartbeat.ts";

const FACTS = {
  version: "1.0.0",
  form: "script",
  arch: "x86_64",
  os: { name: "debian", version: "12", kernel: "6.1" },
  bootId: "boot-1",
} as const;

async function beating(
  test: (fixture: {
    clock: FakeClock;
    bus: ReturnType<MemoryBroker["connect"]>;
    loop: HeartbeatLoop;
    last: () => Promise<Heartbeat | null>;
    set: (deferred: DeferredIntent | undefined, blocked: string | undefined) => void;
    infos: () => number;
    lines: readonly string[];
    link: { isOn: boolean; isChanging: boolean; unacknowledged: number; progress: number; answerMs: number };
  }) => Promise<void>,
  random = 0,
): Promise<void> {
  const clock = new FakeClock();
  const bus = new MemoryBroker(() => clock.nowMs()).connect();
  await bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  const bucket = await bus.bucket(BUCKETS.deviceHeartbeat);
  let deferred: DeferredIntent | undefined;
  let blocked: string | undefined;
  let infos = 0;
  const lines: string[] = [];
  const link = { isOn: false, isChanging: false, unacknowledged: 0, progress: 0, answerMs: 0 };
  const loop = new HeartbeatLoop({
    deviceId: DEVICE_ID,
    facts: FACTS,
    bus: {
      get connected() {
        return bus.connected;
      },
      sendHeartbeat(key, value) {
        link.unacknowledged++;
        void bucket.put(key, value);
      },
    },
    metering: link,
    isChanging: () => link.isChanging,
    bind: () => bus.bucket(BUCKETS.deviceHeartbeat),
    clock,
    log: createLogger({ sink: (line) => lines.push(line), format: "json" }),
    intervalMs: HEARTBEAT_INTERVAL_MS,
    random: () => random,
    vitals: () => Promise.resolve({ freeBytes: { "/usr": 5 } }),
    deferred: () => deferred,
    blocked: () => blocked,
    publishInfo: () => {
      infos++;
      return link.answerMs === 0 ? Promise.resolve() : clock.sleep(link.answerMs);
    },
    onProgress: () => link.progress++,
  });
  const ending = new AbortController();
  const running = loop.run(ending.signal);
  const last = async () => {
    const entry = await bucket.get(DEVICE_ID);
    return entry === null ? null : decodeBytes(heartbeat, entry.value, DEVICE_DOCUMENT_MAX_BYTES);
  };
  try {
    await clock.advance(0);
    await test({
      clock,
      bus,
      lines,
      link,
      loop,
      last,
      infos: () => infos,
      set: (a, b) => [deferred, blocked] = [a, b],
    });
  } finally {
    ending.abort();
    await running;
  }
}

Deno.test("HeartbeatLoop beats at once, then at its interval", () =>
  beating(async ({ clock, last }) => {
    assertEquals((await last())?.sequence, 1);
    await clock.advance(HEARTBEAT_INTERVAL_MS - 1);
    assertEquals((await last())?.sequence, 1);
    await clock.advance(1);
    const second = await last();
    assertEquals([second?.sequence, second?.uptimeMs], [2, HEARTBEAT_INTERVAL_MS]);
  }));

Deno.test("HeartbeatLoop keeps beating while an answer is queued behind a large download", () =>
  beating(async ({ clock, last, link }) => {
    link.answerMs = 3.5 * HEARTBEAT_INTERVAL_MS;
    await clock.advance(4 * HEARTBEAT_INTERVAL_MS);
    assertEquals([(await last())?.sequence, link.unacknowledged], [4, 3]);
    await clock.advance(HEARTBEAT_INTERVAL_MS / 2);
    assertEquals([(await last())?.sequence, link.unacknowledged], [5, 3]);
  }));

for (const [random, offsetMs] of [[0, 0], [1, HEARTBEAT_JITTER_MS]] as const) {
  Deno.test(`HeartbeatLoop adds ${offsetMs} ms of jitter to its interval at one extreme`, () =>
    beating(async ({ clock, last }) => {
      await clock.advance(HEARTBEAT_INTERVAL_MS + offsetMs - 1);
      assertEquals((await last())?.sequence, 1);
      await clock.advance(1);
      assertEquals((await last())?.sequence, 2);
    }, random));
}

Deno.test("HeartbeatLoop reports a change promptly, but respects its minimum gap", () =>
  beating(async ({ clock, last, loop, set }) => {
    set({ attemptId: uuidOf(1), reason: "DiskLow", since: STARTED_AT }, "updater: away");
    loop.wake();
    await clock.advance(HEARTBEAT_MIN_GAP_MS - 1);
    assertEquals((await last())?.sequence, 1);
    await clock.advance(1);
    const beat = await last();
    assertEquals([beat?.sequence, beat?.deferred?.reason, beat?.blocked], [2, "DiskLow", "updater: away"]);
    for (let wake = 0; wake < 100; wake++) {
      loop.wake();
      await clock.advance(HEARTBEAT_MIN_GAP_MS / 100);
    }
    assertEquals((await last())?.sequence, 3);
  }));

Deno.test("HeartbeatLoop sends nothing while NATS is down, and survives writes that fail", () =>
  beating(async ({ bus, clock, infos, last }) => {
    bus.disconnect();
    await clock.advance(10 * HEARTBEAT_INTERVAL_MS);
    assertEquals([infos()], [1]);
    bus.reconnect();
    bus.loseNextAnswer = "not-applied";
    await clock.advance(HEARTBEAT_INTERVAL_MS);
    assertEquals((await last())?.sequence, 1);
    await clock.advance(2_000);
    assertEquals((await last())?.sequence, 3);
  }));

Deno.test("HeartbeatLoop asks for an acknowledgement at first, then once in twenty, and whenever it is woken", () =>
  beating(async ({ clock, last, link, loop }) => {
    await clock.advance(9 * HEARTBEAT_INTERVAL_MS);
    assertEquals(link.unacknowledged, 0);
    await clock.advance(21 * HEARTBEAT_INTERVAL_MS + HEARTBEAT_MIN_GAP_MS);
    assertEquals([(await last())?.sequence, link.unacknowledged, loop.acknowledgedSince(0)?.sequence], [31, 20, 20]);
    loop.wake();
    await clock.advance(0);
    assertEquals(loop.acknowledgedSince(clock.monotonicMs())?.sequence, 32);
  }));

const QUIET_MS = 15 * 60_000;

/** Starts with the heartbeat that announces the long interval, which is the 31st. */
function quiet(test: Parameters<typeof beating>[0]): Promise<void> {
  return beating(async (fixture) => {
    fixture.link.isOn = true;
    await fixture.clock.advance(QUIET_MS - 1);
    assertEquals(await pace(fixture.last), [30, undefined]);
    await fixture.clock.advance(1);
    assertEquals(await pace(fixture.last), [31, QUIET_MS]);
    await test(fixture);
  });
}

async function pace(last: () => Promise<Heartbeat | null>) {
  const beat = await last();
  return [beat?.sequence, beat?.intervalMs];
}

Deno.test("a metered HeartbeatLoop keeps to the interval that it announces, and still reports progress", () =>
  quiet(async ({ clock, last, link }) => {
    await clock.advance(QUIET_MS - 1);
    assertEquals([await pace(last), link.progress], [[31, QUIET_MS], 60]);
    await clock.advance(1);
    assertEquals(await pace(last), [32, QUIET_MS]);
  }));

Deno.test("a metered HeartbeatLoop keeps the usual pace from a change until 15 minutes after its end", () =>
  quiet(async ({ clock, last, link, loop }) => {
    await clock.advance(HEARTBEAT_MIN_GAP_MS);
    loop.onChange();
    link.isChanging = true;
    await clock.advance(0);
    assertEquals(await pace(last), [32, undefined]);
    await clock.advance(2 * QUIET_MS);
    link.isChanging = false;
    await clock.advance(QUIET_MS - 1);
    assertEquals(await pace(last), [121, undefined]);
    await clock.advance(1);
    assertEquals(await pace(last), [122, QUIET_MS]);
  }));

Deno.test("a metered HeartbeatLoop beats once when woken, and repeats an announcement that failed", () =>
  quiet(async ({ bus, clock, last, loop }) => {
    await clock.advance(HEARTBEAT_MIN_GAP_MS);
    bus.loseNextAnswer = "not-applied";
    loop.wake();
    await clock.advance(2_000);
    assertEquals(await pace(last), [33, QUIET_MS]);
    await clock.advance(QUIET_MS / 2);
    assertEquals(await pace(last), [33, QUIET_MS]);
  }));

Deno.test("HeartbeatLoop warns of a failed write, unless an outage has cut it short", () =>
  beating(async ({ bus, clock, lines, loop }) => {
    await clock.advance(HEARTBEAT_MIN_GAP_MS);
    // The loop has seen the connection, and its write finds it gone.
    let looks = 0;
    Object.defineProperty(bus, "connected", { configurable: true, get: () => looks++ === 0 });
    bus.loseNextAnswer = "not-applied";
    loop.wake();
    await clock.advance(0);
    assertEquals([looks > 1, lines], [true, []]);
    Reflect.deleteProperty(bus, "connected");
    bus.loseNextAnswer = "not-applied";
    await clock.advance(2 * HEARTBEAT_INTERVAL_MS);
    assertEquals(lines.map((line) => JSON.parse(line).message), ["cannot send a heartbeat"]);
  }));

Deno.test("HeartbeatLoop waits for a missing bucket, and beats once it is created", async () => {
  const clock = new FakeClock();
  const bus = new MemoryBroker(() => clock.nowMs()).connect();
  let beats = 0;
  const loop = new HeartbeatLoop({
    deviceId: DEVICE_ID,
    facts: FACTS,
    bus,
    bind: () => bus.bucket(BUCKETS.deviceHeartbeat),
    clock,
    log: silentLogger,
    metering: { isOn: false },
    isChanging: () => false,
    intervalMs: HEARTBEAT_INTERVAL_MS,
    random: () => 0.5,
    vitals: () => Promise.resolve({ freeBytes: { "/usr": ++beats } }),
    deferred: () => undefined,
    blocked: () => undefined,
    publishInfo: () => Promise.resolve(),
    onProgress: () => {},
  });
  const ending = new AbortController();
  const running = loop.run(ending.signal);
  await clock.advance(3 * HEARTBEAT_INTERVAL_MS);
  assertEquals(beats, 0);
  await bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  await clock.advance(HEARTBEAT_INTERVAL_MS);
  assertEquals(beats, 1);
  ending.abort();
  await running;
});

Deno.test("Blockers lists each cause until it clears, and reports only changes", () => {
  let changes = 0;
  const blockers = new Blockers(() => changes++);
  blockers.set("updater", null);
  assertEquals([blockers.text(), changes], [undefined, 0]);
  blockers.set("updater", "away");
  blockers.set("updater", "away");
  blockers.set("journal", "of another device");
  assertEquals([blockers.text(), changes], ["updater: away; journal: of another device", 2]);
  blockers.set("updater", null);
  blockers.set("journal", null);
  assertEquals([blockers.text(), changes], [undefined, 4]);
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`Blockers applies its length limit to a text of ${DETAIL_MAX_CHARS + extra} characters`, () => {
    const blockers = new Blockers();
    blockers.set("link", "y".repeat(DETAIL_MAX_CHARS + extra - 6));
    assertEquals(blockers.text()?.length, Math.min(DETAIL_MAX_CHARS, DETAIL_MAX_CHARS + extra));
  });
}

Deno.test("Blockers lists and announces a cause that the length limit cuts from the text", () => {
  let changes = 0;
  const blockers = new Blockers(() => changes++);
  assertEquals(blockers.causes(), undefined);
  blockers.set("link", "y".repeat(2 * DETAIL_MAX_CHARS));
  blockers.set("podman", "no socket");
  assertEquals([blockers.causes(), changes], [["link", "podman"], 2]);
});
