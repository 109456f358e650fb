import { assertEquals, assertRejects } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { connectBusWithin, type FailedAttempt } from "../../../lib/bus/client/connect.ts";
import { RECONNECT_SPREAD_PER_DEVICE_MS } from "../../../lib/bus/connection/reconnect_pace.ts";
import { openTestBus, testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { openTestFleet } from "../../../testing/servers/nats/test_fleet.ts";

function device(password: string) {
  return {
    deviceId: "a",
    auth: { kind: "password", user: "a", password: { value: password } },
    random: () => 1,
  } as const;
}

Deno.test("a device paces its reconnects by what it observes", async (t) => {
  await using stack = new AsyncDisposableStack();
  const { operator, server } = stack.adopt(await openTestFleet(), (fleet) => fleet.close());

  async function firstPauseMs(password: string, connectTimeoutMs: number): Promise<unknown> {
    const ending = new AbortController();
    const options = testBusOptions(server, {
      ...device(password),
      bounds: { connectTimeoutMs, reconnectMaxMs: 30_000 },
    });
    const onAttempt = ({ retryInMs }: FailedAttempt) => ending.abort(new Error("seen", { cause: retryInMs }));
    await assertRejects(() => connectBusWithin(options, { windowMs: 600_000, onAttempt, signal: ending.signal }));
    return ending.signal.reason.cause;
  }

  await t.step("it counts the heartbeats of other devices", async () => {
    const bus = stack.adopt(await openTestBus(server, device("a-password")), (bus) => bus.close());
    const [own, all] = [await bus.bucket(BUCKETS.deviceHeartbeat), await operator.bucket(BUCKETS.deviceHeartbeat)];
    const beat = new Uint8Array(1);
    await own.put("a", beat);
    await Promise.all(Array.from({ length: 99 }, (_, index) => all.put(`other-${index}`, beat)));
    await own.put("a", beat);
    assertEquals(bus.core.pace.reconnectMs("other", 1), 100 * RECONNECT_SPREAD_PER_DEVICE_MS);
  });

  await t.step("it notices a refusal", async () => assertEquals(await firstPauseMs("wrong", 15_000), 30_000));

  await t.step("it notices a stall", async () => {
    await server.pause();
    stack.defer(() => server.resume());
    assertEquals(await firstPauseMs("a-password", 2_000), 60_000);
  });
});
