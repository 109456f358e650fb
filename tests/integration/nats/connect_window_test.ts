import { assertEquals, assertRejects } from "@std/assert";
import { NATS_RETRY_WINDOW_MS } from "../../../contracts/core/limits.ts";
import { BusConnectError } from "../../../lib/bus/bus_error.ts";
import { connectBusWithin, type FailedAttempt } from "../../../lib/bus/client/connect.ts";
import { NATS_RECONNECT_MAX_MS, NATS_RECONNECT_MIN_MS } from "../../../lib/bus/nats_settings.ts";
import type { Bus } from "../../../lib/bus/port.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { freshSeed, seededRandom } from "../../../testing/seeded_random.ts";
import { saying, startFakePeer } from "../../../testing/servers/nats/fake_peer.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { usersConfig } from "../../../testing/servers/nats/server_config.ts";
import { testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const PAUSES = { reconnectMinMs: NATS_RECONNECT_MIN_MS, reconnectMaxMs: NATS_RECONNECT_MAX_MS };
/** Divides the window, so that its end is one of the clock's moments. */
const STEP_MS = 2_500;

/** Moves the clock on whenever nothing but it is waited for. */
async function passTime(clock: FakeClock, what: string, isOver: () => boolean): Promise<void> {
  await waitUntil(
    what,
    async () => {
      await clock.advance(clock.sleeping === 0 ? 0 : STEP_MS);
      return isOver();
    },
    60_000,
    0,
  );
}

Deno.test("connectBusWithin() tries until the very end of its window, whatever the pauses are", async () => {
  const peer = startFakePeer(saying(""));
  await peer.stop();
  const seed = freshSeed();
  const options = testBusOptions(peer, { bounds: PAUSES, random: seededRandom(seed) });
  for (let round = 0; round < 10; round++) {
    const clock = new FakeClock();
    const triedAtMs: number[] = [];
    let isOver = false;
    const onAttempt = ({ retryInMs }: FailedAttempt) => {
      triedAtMs.push(clock.monotonicMs());
      isOver = retryInMs === null;
    };
    const connecting = connectBusWithin(options, { windowMs: NATS_RETRY_WINDOW_MS, onAttempt, clock });
    const ended = assertRejects(() => connecting, BusConnectError);
    await passTime(clock, "the last try", () => isOver);
    await ended;
    assertEquals(triedAtMs.at(-1), NATS_RETRY_WINDOW_MS, `seed ${seed}: ${triedAtMs}`);
  }
});

Deno.test("connectBusWithin() finds a server that is back at the end of its window", async () => {
  const first = await startNatsServer({ jetStream: false });
  const { port } = first;
  await first.stop();
  const clock = new FakeClock();
  const options = testBusOptions(first, { bounds: PAUSES, random: () => 0.999 });
  let bus: Bus | undefined;
  const connecting = connectBusWithin(options, { windowMs: NATS_RETRY_WINDOW_MS, clock }).then((made) => bus = made);
  await passTime(clock, "the last pause", () => clock.monotonicMs() === NATS_RETRY_WINDOW_MS - STEP_MS);
  const server = await startNatsServer({ jetStream: false, port });
  await passTime(clock, "the connection", () => bus !== undefined);
  await (await connecting).close();
  await server.stop();
});

Deno.test("connectBusWithin() reports the real error, not the attempt that its deadline cut short", async () => {
  const users = usersConfig([{ user: "device-1", password: "right" }]);
  const server = await startNatsServer({ jetStream: false, config: users });
  const auth = { kind: "password", user: "device-1", password: { value: "wrong" } } as const;
  const codes: string[] = [];
  let pausing: Promise<void> | undefined;
  // From the first refusal on, the server takes connections and says nothing.
  const onAttempt = ({ error }: FailedAttempt) => {
    codes.push(error.code);
    pausing ??= server.pause();
  };
  try {
    const options = testBusOptions(server, { auth });
    const connecting = () => connectBusWithin(options, { windowMs: 3_000, onAttempt });
    const error = await assertRejects(connecting, BusConnectError);
    assertEquals([error.code, ...new Set(codes)], ["E_BUS_AUTH", "E_BUS_AUTH"], error.message);
  } finally {
    await pausing;
    server.resume();
    await server.stop();
  }
});
