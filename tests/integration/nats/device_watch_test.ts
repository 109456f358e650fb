import { headers } from "@nats-io/nats-core";
import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { keySubject, noticeSubject, streamName } from "../../../contracts/subjects.ts";
import { bucketStreamConfig, compareStreamConfig } from "../../../lib/bus/admin/admin_bus.ts";
import { busError } from "../../../lib/bus/bus_error.ts";
import { NOTICE_KEYS_MAX } from "../../../lib/bus/buckets/notice_follower.ts";
import { bytes } from "../../../testing/bytes.ts";
import { WatchTaker } from "../../../testing/conformance/bus_subject.ts";
import { type NatsServer, startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import type { TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { openFleetBus, testFleetConfig } from "../../../testing/servers/nats/test_fleet.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const { desiredState: DESIRED, upgradeIntent: INTENT, systemUpgradeIntent: SYSTEM } = BUCKETS;
const FOLLOWED = [[DESIRED, "a.>", "a.x"], [INTENT, "a", "a"], [SYSTEM, "a.*", "a.x"]] as const;

interface World {
  readonly server: NatsServer;
  readonly operator: TestBus;
  readonly device: TestBus;
  /** Watches as device `a`, past the first listing. */
  watch(bucket: BucketName, filter: string): Promise<WatchTaker>;
  put(bucket: BucketName, key: string, value: string): Promise<number>;
  untilNoConsumer(bucket: BucketName): Promise<unknown>;
}

/** By default the device rereads so rarely that only a notice or a consumer can deliver a second change. */
function watchTest(
  name: string,
  body: (world: World) => Promise<void>,
  { watchHeartbeatMs = 60_000, config = testFleetConfig() } = {},
): void {
  Deno.test(`device watch: ${name}`, async () => {
    await using stack = new AsyncDisposableStack();
    const server = stack.adopt(await startNatsServer({ config }), (server) => server.stop());
    const operator = stack.adopt(await openFleetBus(server, "operator"), (bus) => bus.close());
    await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
    const device = stack.adopt(await openFleetBus(server, "a", { watchHeartbeatMs }), (bus) => bus.close());
    await body({
      server,
      operator,
      device,
      async watch(bucket, filter) {
        const watch = stack.adopt(new WatchTaker(await device.bucket(bucket), filter), (watch) => watch.end());
        await watch.takeUntil("current");
        return watch;
      },
      put: async (bucket, key, value) => await (await operator.bucket(bucket)).put(key, bytes(value)),
      untilNoConsumer: (bucket) =>
        waitUntil(`no consumer of ${bucket}`, async () => (await operator.consumerNames(bucket)).length === 0),
    });
  });
}

watchTest("writes and deletions arrive without a consumer", async ({ operator, put, untilNoConsumer, watch }) => {
  await Promise.all(FOLLOWED.map(async ([bucket, filter, key]) => {
    const events = await watch(bucket, filter);
    await untilNoConsumer(bucket);
    await put(bucket, key.replace("a", "b"), "other");
    await put(bucket, key, "own");
    assertEquals(await events.next(), `${key}=own@2`);
    await (await operator.bucket(bucket)).delete(key);
    assertEquals(await events.next(), `${key} deleted@3`);
  }));
});

watchTest("it keeps its consumer if the login may not subscribe to notices", async ({ put, watch }) => {
  const events = await watch(INTENT, "a");
  for (const revision of [1, 2]) {
    await put(INTENT, "a", "own");
    assertEquals(await events.next(), `a=own@${revision}`);
  }
}, { config: testFleetConfig().replace('"subscribe":{', `"subscribe":{"deny":["${noticeSubject(INTENT, "a")}"],`) });

watchTest("notices arrive once an early release's bucket is updated in place", async (world) => {
  const { operator, put, untilNoConsumer, watch } = world;
  await operator.stopRepublishing(INTENT);
  await put(INTENT, "a", "kept");
  const events = await watch(INTENT, "a");
  await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
  await untilNoConsumer(INTENT);
  await put(INTENT, "a", "next");
  assertEquals(await events.next(), "a=next@2");
  const { streams } = await operator.manager();
  for (const spec of BUCKET_SPECS) {
    const { config } = await streams.info(streamName(spec.name));
    assertEquals(compareStreamConfig(config, bucketStreamConfig(spec, 10, 1)), { changed: [], fixed: [] });
  }
});

watchTest("a consumer that prevents the mark does not stop the operator", async ({ operator }) => {
  await operator.stopRepublishing(INTENT);
  const { consumers, streams } = await operator.manager();
  const settings = async () => {
    const { consumer_limits, republish } = (await streams.info(streamName(INTENT))).config;
    return [republish !== undefined, consumer_limits?.inactive_threshold];
  };
  await consumers.add(streamName(INTENT), { durable_name: "audit", ack_policy: "explicit", inactive_threshold: 1e15 });
  await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
  assertEquals(await settings(), [true, undefined]);
  await consumers.delete(streamName(INTENT), "audit");
  await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
  assertEquals(await settings(), [true, 86_401e9]);
});

watchTest("reads that time out after a reconnect are repeated, not replaced by a consumer", async (world) => {
  const { core } = world.device;
  await world.put(INTENT, "a", "kept");
  const events = await world.watch(INTENT, "a");
  await world.untilNoConsumer(INTENT);
  const directGet = core.directGet.bind(core);
  let timeouts = 0;
  core.directGet = (...args) => {
    if (timeouts === 3) return directGet(...args);
    timeouts++;
    return Promise.reject(busError("E_BUS_TIMEOUT", "Cannot read: no answer"));
  };
  await world.server.restart();
  await events.takeUntil("a=kept@1");
  assertEquals(timeouts, 3);
});

watchTest("a forged notice yields nothing and hides no write", async ({ operator, put, untilNoConsumer, watch }) => {
  await put(INTENT, "a", "first");
  const events = await watch(INTENT, "a");
  await untilNoConsumer(INTENT);
  const { connection } = operator.core;
  connection.publish(noticeSubject(INTENT, "a"), "forged");
  for (const key of ["a", "b", "*", "a b"]) {
    for (const revision of ["2", "999999", "-1", "x"]) {
      const fields = headers();
      fields.set("Nats-Subject", keySubject(INTENT, key));
      fields.set("Nats-Sequence", revision);
      fields.set("KV-Operation", "DEL");
      connection.publish(noticeSubject(INTENT, "a"), "forged", { headers: fields });
    }
  }
  await put(INTENT, "a", "real");
  assertEquals(await events.next(), "a=real@2");
});

watchTest("a burst of more keys than it tracks arrives in full", async ({ put, untilNoConsumer, watch }) => {
  const events = await watch(DESIRED, "a.>");
  await untilNoConsumer(DESIRED);
  const missing = new Set<string>();
  for (let index = 0; index < 2 * NOTICE_KEYS_MAX; index++) {
    missing.add(`a.k${index}=v@${await put(DESIRED, `a.k${index}`, "v")}`);
  }
  while (missing.size > 0) missing.delete(await events.next());
});

watchTest("the first write to a recreated bucket restarts it", async ({ operator, put, untilNoConsumer, watch }) => {
  await put(DESIRED, "a.x", "old");
  const events = await watch(DESIRED, "a.>");
  await untilNoConsumer(DESIRED);
  await operator.deleteBucket(DESIRED);
  await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
  await put(DESIRED, "a.y", "new");
  assertEquals(await events.take(3), ["restarted", "a.y=new@1", "current"]);
});

watchTest("the reread finds writes that were never announced", async ({ operator, put, untilNoConsumer, watch }) => {
  await Promise.all(FOLLOWED.map(async ([bucket, filter, key]) => {
    const events = await watch(bucket, filter);
    await untilNoConsumer(bucket);
    await operator.stopRepublishing(bucket);
    await put(bucket, key, "silent");
    await events.takeUntil(`${key}=silent@1`);
  }));
}, { watchHeartbeatMs: 100 });

watchTest("after a server restart it lists again without a consumer, and follows notices", async (world) => {
  const { operator, put, server, untilNoConsumer, watch } = world;
  await put(INTENT, "a", "before");
  const events = await watch(INTENT, "a");
  await untilNoConsumer(INTENT);
  await server.restart();
  assertEquals(await events.take(3), ["restarted", "a=before@1", "current"]);
  await waitUntil("the operator's reconnection", () => operator.connected);
  assertEquals(await operator.consumerNames(INTENT), []);
  for (const revision of [2, 3]) {
    await put(INTENT, "a", "after");
    assertEquals(await events.next(), `a=after@${revision}`);
  }
});
