import { assertEquals } from "@std/assert";
import { HEARTBEAT_INTERVAL_MS, HEARTBEAT_JITTER_MS } from "../../../contracts/core/limits.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { Keepalive } from "./keepalive.ts";
import { NATS_MAX_PINGS_OUT, NATS_PING_INTERVAL_MS } from "../nats_settings.ts";

const BOUNDS = { pingIntervalMs: NATS_PING_INTERVAL_MS, maxPingsOut: NATS_MAX_PINGS_OUT };

/**
 * The server speaks after each of the gaps, and is then silent.
 *
 * @param isClosed Whether each gap ends with a reconnect
 * @param askAfterMs When the device sends a heartbeat, after each sign of life
 * @returns what the device did, with the second
 */
async function after(
  gapsMs: readonly number[],
  { isMetered = false, isClosed = false, askAfterMs = Infinity } = {},
): Promise<string[]> {
  const clock = new FakeClock();
  const startMs = clock.monotonicMs();
  const events: string[] = [];
  const note = (event: string) => void events.push(`${event} ${(clock.monotonicMs() - startMs) / 1_000}`);
  let heardAtMs = startMs;
  let isConnected = true;
  const link = {
    isConnected: () => isConnected,
    heardAtMs: () => heardAtMs,
    isMetered: () => isMetered,
    ping: () => note("ping"),
    drop() {
      note("drop");
      isConnected = false;
    },
  };
  const keepalive = new Keepalive(link, BOUNDS, clock);
  void keepalive.run(new AbortController().signal);
  const wait = async (ms: number) => {
    await clock.advance(Math.min(ms, askAfterMs));
    if (askAfterMs >= ms) return;
    keepalive.expectAnswer();
    await clock.advance(ms - askAfterMs);
  };
  for (const gapMs of gapsMs) {
    await wait(gapMs);
    if (isClosed) keepalive.onDisconnected();
    heardAtMs = clock.monotonicMs();
  }
  await wait(1_000_000);
  return events;
}

Deno.test("the keepalive adds no ping while heartbeats are answered, and drops a link after 60 s of silence", async () => {
  const gapMs = HEARTBEAT_INTERVAL_MS + HEARTBEAT_JITTER_MS;
  const lastS = 3 * gapMs / 1_000;
  assertEquals(await after([gapMs, gapMs, gapMs]), [`ping ${lastS + 35}`, `drop ${lastS + 60}`]);
});

Deno.test("a device keeps a link that answers its ping late", async () => {
  assertEquals(await after([59_000]), ["ping 35", "ping 94", "drop 119"]);
});

Deno.test("a metered device leaves the pings to the server, and drops a link after 175 s of silence", async () => {
  assertEquals(await after([120_000, 120_000], { isMetered: true }), ["ping 390", "drop 415"]);
});

Deno.test("a metered device drops a link as soon as any other once a heartbeat goes unanswered", async () => {
  assertEquals(await after([31_000, 31_000], { isMetered: true, askAfterMs: 30_000 }), ["ping 97", "drop 122"]);
});

Deno.test("a device pings sooner once three connections in a row have been closed after the same silence", async () => {
  const options = { isMetered: true, isClosed: true };
  assertEquals(await after([60_000, 60_000, 60_000], options), ["ping 228", "drop 253"]);
  assertEquals(await after([60_000, 30_000, 60_000], options), ["ping 300", "drop 325"]);
});
