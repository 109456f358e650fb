/** What a connection outlasts, and what happens if the reconnect loop itself fails. */
import { setImmediate } from "node:timers";
import { assertEquals, assertRejects } from "@std/assert";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import type { BusOptions } from "../../../lib/bus/nats_settings.ts";
import type { BusStatus } from "../../../lib/bus/port.ts";
import { TIMER_MAX_MS } from "../../../lib/deadline.ts";
import { errorOf } from "../../../testing/assert/rejection.ts";
import { saying, startFakePeer } from "../../../testing/servers/nats/fake_peer.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { type Link, startSlowLink } from "../../../testing/servers/slow_link.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const HOUR_MS = 3_600_000;
const FAST = { bytesPerMs: 100_000, roundTripMs: 0 };

/** A bus behind a link, and a service on a direct connection that answers `echo` and ignores `silent`. */
async function connect(changes: Partial<BusOptions>, speed: Link = FAST) {
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await startNatsServer({ jetStream: false }), (server) => server.stop());
  const link = stack.use(await startSlowLink(server.port, speed));
  const service = stack.adopt(await openTestBus(server), (bus) => bus.close());
  service.core.connection.subscribe("echo", { callback: (_error, message) => void message.respond("ok") });
  service.core.connection.subscribe("silent", { callback() {} });
  await service.flush(30_000);
  // The bounds of some tests are too short for a busy machine.
  const open = () => openTestBus({ url: `nats://127.0.0.1:${link.port}` }, changes).catch(() => null);
  const bus = stack.adopt(await waitUntil("a connection", open, 60_000), (bus) => bus.close());
  const seen: BusStatus["kind"][] = [];
  bus.onStatus(({ kind }) => seen.push(kind));
  const ask = (subject: string, data = "") => bus.core.request({ subject, what: "ask", data });
  return Object.assign(stack.move(), { ask, bus, link, seen, server });
}

function suspend(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** With these, a period of the safety net is under a second. */
const SHORT = { connectTimeoutMs: 40, reconnectMinMs: 5, reconnectMaxMs: 10, pingIntervalMs: 50 };

Deno.test("a bus whose reconnect loop has stopped closes itself, so that its program starts over", async () => {
  await using world = await connect({ bounds: SHORT });
  world.bus.core.pace.reconnectMs = () => TIMER_MAX_MS;
  world.link.cut();
  await waitUntil("the end", () => world.seen.includes("closed"), 30_000);
  assertEquals((await errorOf(() => world.ask("echo"))).code, "E_BUS_CLOSED");
});

Deno.test("an outage that lasts many periods of the safety net closes nothing", async () => {
  await using world = await connect({ bounds: SHORT });
  await world.server.kill9();
  await waitUntil("many attempts", () => world.seen.filter((kind) => kind === "reconnecting").length > 500, 60_000);
  assertEquals(world.seen.includes("closed"), false);
});

// The sanitizer fails this test if a socket stays open.
Deno.test("an attempt that is aborted just as its connection opens leaves no socket behind", async () => {
  const peer = startFakePeer(saying(""));
  for (let round = 0; round < 30; round++) {
    const ending = new AbortController();
    setTimeout(() => ending.abort(new Error("aborted")), 1 + round % 3);
    const connecting = connectBus(testBusOptions(peer), ending.signal);
    // The timer and the connection then become due together.
    setImmediate(() => suspend(4));
    await assertRejects(() => connecting, Error, "aborted");
  }
  await peer.stop();
});

for (const stepMs of [-HOUR_MS, HOUR_MS]) {
  Deno.test(`a step of the clock by ${stepMs} ms does not delay a reconnect`, async () => {
    await using world = await connect({});
    const { now } = Date;
    using _ = { [Symbol.dispose]: () => void (Date.now = now) };
    Date.now = () => now() + stepMs;
    world.link.cut();
    await waitUntil("the reconnect", () => world.seen.includes("connected"));
  });
}

Deno.test("a request of a process that is suspended for longer than its timeout still gets its answer", async () => {
  await using world = await connect({ bounds: { requestTimeoutMs: 1_000 } });
  const answer = world.ask("echo");
  suspend(1_100);
  assertEquals((await answer).string(), "ok");
});

Deno.test("a request that nobody answers fails on a link that works, and the connection stays", async () => {
  await using world = await connect({ deviceId: "a", bounds: { requestTimeoutMs: 100 } });
  assertEquals((await errorOf(() => world.ask("silent"))).code, "E_BUS_TIMEOUT");
  assertEquals([world.seen, world.bus.isBacklogged], [[], false]);
});

Deno.test("a device keeps a link on which it hears nothing because it is still sending a large message", async () => {
  const bounds = { requestTimeoutMs: 100, pingIntervalMs: 400 };
  await using world = await connect({ deviceId: "a", bounds }, { bytesPerMs: 50, roundTripMs: 0 });
  assertEquals((await world.ask("echo", "x".repeat(80_000))).string(), "ok");
  assertEquals(world.seen, []);
});
