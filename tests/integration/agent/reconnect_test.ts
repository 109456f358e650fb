/** What a reconnect costs a real server, and what it still finds out. */
import { assertEquals } from "@std/assert";
import { DEFAULT_BOUNDS } from "../../../agent/config.ts";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { type Clock, systemClock } from "../../../lib/deadline.ts";
import { brokerConfig, DEVICE_PASSWORD, OPERATOR } from "../../../testing/agent/agent_process.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { attemptOf, DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const MINUTE_MS = 60_000;
const DEPLOYMENT = entryDocument(1, [containerOf("app")]);

function login(user: string, value: string) {
  return { kind: "password", user, password: { value } } as const;
}

Deno.test("an agent with a deployment and a finished upgrade reconnects", (t) =>
  InProcessDevice.use(async (device) => {
    await using stack = new AsyncDisposableStack();
    const server = stack.adopt(await startNatsServer({ config: brokerConfig() }), (server) => server.stop());
    const operator = await openTestBus(server, { auth: login(OPERATOR.user, OPERATOR.password) });
    stack.defer(() => operator.close());
    await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
    const options = { auth: login(DEVICE_ID, DEVICE_PASSWORD), deviceId: DEVICE_ID };
    const bus = await connectBus(testBusOptions(server, { ...options, bounds: { watchHeartbeatMs: 30_000 } }));
    /** On the present connection. */
    const sentMessages = () => bus.core.connection.stats().outMsgs;
    const reconnect = async () => {
      await bus.core.connection.reconnect();
      await waitUntil("the next connection", () => bus.connected);
    };
    const stored = async (bucket: BucketName) => [...(await snapshotMap(await operator.bucket(bucket), ">")).values()];
    const untilStored = (bucket: BucketName, text: string) =>
      waitUntil(text, async () =>
        (await stored(bucket)).some(({ value }) => new TextDecoder().decode(value).includes(text)));
    const intend = async (n: number) =>
      (await operator.bucket(BUCKETS.upgradeIntent)).put(DEVICE_ID, bytesOf(attemptOf(n)));

    let skippedMs = 0;
    const clock: Clock = {
      ...systemClock,
      nowMs: () =>
        systemClock.nowMs() + skippedMs,
      monotonicMs: () => systemClock.monotonicMs() + skippedMs,
    };
    device.config = { ...device.config, bounds: { ...DEFAULT_BOUNDS, updaterPollActiveMs: 20 } };
    device.updater.script = ["activating", "committed"];
    await new DesiredStateWriter(operator).write([DEPLOYMENT]);
    const life = device.start({ clock, connect: () => Promise.resolve(bus) });
    stack.defer(() => life.stop());
    const session = await device.ready(life);
    await untilStored(BUCKETS.deploymentStatus, "PodmanDisabled");
    await intend(1);
    await untilStored(BUCKETS.upgradeStatus, "complete");

    /** The messages that the agent sends on this connection up to a heartbeat that is requested now. */
    const sentUntilHeartbeat = async () => {
      const sinceMs = clock.monotonicMs();
      session.heartbeats.wake();
      await waitUntil("a heartbeat", () => session.heartbeats.acknowledgedSince(sinceMs));
      return sentMessages();
    };

    await t.step("with 5 requests", async () => {
      await sentUntilHeartbeat();
      skippedMs += 6 * MINUTE_MS;
      const sinceMs = clock.monotonicMs();
      await reconnect();
      await waitUntil("a heartbeat", () => session.heartbeats.acknowledgedSince(sinceMs));
      await waitUntil("the reads", () => sentMessages() >= 5);
      assertEquals(await sentUntilHeartbeat(), 5 + 1);
    });

    await t.step("and reads its two statuses and looks for leftover ones within ten minutes", async () => {
      const sent = sentMessages();
      skippedMs += 6 * MINUTE_MS;
      session.upgrades.wake();
      session.statuses.scheduleRelist();
      await waitUntil("the rereads", () => sentMessages() - sent >= 3);
    });

    await t.step("and replaces a status from a backup at once, although its info is the same", async () => {
      const statuses = await operator.bucket(BUCKETS.upgradeStatus);
      await statuses.delete(DEVICE_ID);
      // A restore leaves the buckets that devices follow empty.
      for (const name of [BUCKETS.desiredState, BUCKETS.upgradeIntent]) await operator.deleteBucket(name);
      await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
      await reconnect();
      await untilStored(BUCKETS.upgradeStatus, "complete");
    });

    await t.step("and restores its documents at once if an operator has recreated the buckets", async () => {
      for (const { name } of BUCKET_SPECS) await operator.deleteBucket(name);
      await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
      await new DesiredStateWriter(operator).write([DEPLOYMENT]);
      await reconnect();
      await untilStored(BUCKETS.deviceInfo, "ready");
      await untilStored(BUCKETS.upgradeStatus, "complete");
      await untilStored(BUCKETS.deploymentStatus, "PodmanDisabled");
    });
  }));
