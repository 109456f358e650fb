/**
 * The connection ends behind every single message of a program's life: dial, login, snapshot, steady state, and the same
 * again after a reconnect. Wherever that happens, the program must get through. With TLS, a message is a record.
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS, desiredStateFilter } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { connectBusWithin } from "../../../lib/bus/client/connect.ts";
import type { BusOptions } from "../../../lib/bus/nats_settings.ts";
import type { Bus, KvBucket } from "../../../lib/bus/port.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";
import { bytes } from "../../../testing/bytes.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { CuttingRelay } from "../../../testing/servers/nats/cutting_relay.ts";
import { startNatsServer, websocketPortOf } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { startTlsNatsServer } from "../../../testing/servers/nats/tls_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** Lives that run at the same time, each with its own keys. Most of a life is waiting. */
const LIVES_AT_ONCE = 8;
/** No timeout, ping or heartbeat comes within the test, so only the reconnect loop can get a program through. */
const BOUNDS = {
  reconnectMinMs: 2,
  reconnectMaxMs: 10,
  connectTimeoutMs: 600_000,
  requestTimeoutMs: 600_000,
  snapshotStallMs: 600_000,
  pingIntervalMs: 600_000,
  watchHeartbeatMs: 600_000,
};

/** Repeats what the cut has interrupted, as the programs do. */
function persistently<T>(what: string, work: () => Promise<T>) {
  const unlessTransient = (error: unknown) =>
    isFleetError(error) && error.retry === "transient" ? null : Promise.reject(error);
  return waitUntil(what, () => work().catch(unlessTransient), 30_000);
}

async function follow(bucket: KvBucket, filter: string, seen: Set<string>, signal: AbortSignal): Promise<void> {
  for await (const event of bucket.watch(filter, signal)) if (event.kind === "entry") seen.add(event.entry.key);
}

async function live(bus: Bus, id: string, relay: CuttingRelay, written: KvBucket): Promise<void> {
  const filter = desiredStateFilter(id);
  await written.put(`${id}.first`, bytes("1"));
  const desired = await persistently("the bucket", () => bus.bucket(BUCKETS.desiredState));
  const listing = await persistently("a snapshot", () => snapshotMap(desired, filter));
  assertEquals([...listing.keys()], [`${id}.first`]);

  const ending = new AbortController();
  const seen = new Set<string>();
  const following = follow(desired, filter, seen, ending.signal);
  try {
    await waitUntil("the listing", () => seen.has(`${id}.first`), 30_000);
    for (const key of [`${id}.second`, `${id}.third`]) {
      await written.put(key, bytes("1"));
      await waitUntil(key, () => seen.has(key), 30_000);
      await persistently("a write", async () => (await bus.bucket(BUCKETS.deviceInfo)).put(id, bytes(key)));
      if (key.endsWith("second")) relay.hangUp();
    }
  } finally {
    ending.abort();
    await following;
  }
}

/** A cut behind the last message is survived only if the bus comes back from it. @returns whether there was a cut */
async function settle(bus: Bus, relay: CuttingRelay): Promise<boolean> {
  const hasCut = relay.disarm();
  await persistently("a round trip", () => bus.flush(30_000).then(() => true));
  return hasCut;
}

interface Route {
  readonly port: number;
  readonly urlOf: (port: number) => string;
  readonly options: Partial<BusOptions>;
  /** The bucket, on a connection that is never cut. */
  readonly written: KvBucket;
}

/** @returns whether the life had that many messages */
async function liveWithCut(route: Route, role: string, cutBehind: number): Promise<boolean> {
  const id = `${role}-${route.port}-${cutBehind}`;
  await using relay = new CuttingRelay(route.port, cutBehind);
  const changes = { ...route.options, bounds: BOUNDS, ...role === "device" && { deviceId: id } };
  const bus = await connectBusWithin(testBusOptions({ url: route.urlOf(relay.port) }, changes), { windowMs: 30_000 });
  try {
    await live(bus, id, relay, route.written);
    return await settle(bus, relay);
  } catch (cause) {
    throw new Error(`a ${role} did not survive a cut behind message ${cutBehind}`, { cause });
  } finally {
    await bus.close();
  }
}

/** A whole agent: it starts, gets a change, loses its connection and gets another. */
async function runAgentWithCut(route: Route, cutBehind: number): Promise<boolean> {
  const deviceId = `agent-${cutBehind}`;
  await using relay = new CuttingRelay(route.port, cutBehind);
  const options = testBusOptions({ url: route.urlOf(relay.port) }, { bounds: BOUNDS, deviceId });
  const writer = new DesiredStateWriter({ bucket: () => Promise.resolve(route.written) }, deviceId);
  const change = (generation: number) => writer.write([entryDocument(1, [containerOf("app")], generation)]);
  let hasCut = false;
  await InProcessDevice.use(async (device) => {
    const bounds = { ...device.config.bounds, heartbeatIntervalMs: 30_000, updaterPollIdleMs: 30_000 };
    device.config = { ...device.config, deviceId, bounds };
    await change(1);
    const life = device.start({ connect: (window) => connectBusWithin(options, window) });
    try {
      const { bus, desired } = await device.ready(life);
      for (const generation of [2, 3]) {
        await change(generation);
        await waitUntil(`a change after cut ${cutBehind}`, () => desired.current.generation === generation, 30_000);
        if (generation === 2) relay.hangUp();
      }
      hasCut = await settle(bus, relay);
    } finally {
      await life.stop();
    }
  });
  return hasCut;
}

async function cutEverywhere(route: Route, roles = ["device", "program"]): Promise<void> {
  for (const role of roles) {
    const run = (cutBehind: number) =>
      role === "agent" ? runAgentWithCut(route, cutBehind) : liveWithCut(route, role, cutBehind);
    let [lives, cuts] = [0, 0];
    const work = async () => {
      while (await run(++lives)) cuts++;
    };
    const outcomes = await Promise.allSettled(Array.from({ length: LIVES_AT_ONCE }, work));
    for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
    assert(cuts > 30, `a ${role}'s life had only ${cuts} messages`);
  }
}

async function openWritten(stack: AsyncDisposableStack, url: string, options: Partial<BusOptions> = {}) {
  const operator = stack.adopt(await openTestBus({ url }, options), (bus) => bus.close());
  await operator.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  return await operator.bucket(BUCKETS.desiredState);
}

Deno.test("a program gets through a cut behind any message, over TCP", async () => {
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await startNatsServer(), (server) => server.stop());
  const written = await openWritten(stack, server.url);
  const urlOf = (port: number) => `nats://127.0.0.1:${port}`;
  await cutEverywhere({ port: server.port, urlOf, options: {}, written }, ["device", "program", "agent"]);
});

for (const scheme of ["tls", "wss"]) {
  Deno.test(`a program gets through a cut behind any message, over ${scheme}://`, async () => {
    await using stack = new AsyncDisposableStack();
    const { caFile, server, url } = stack.use(await startTlsNatsServer({ jetStream: true, websocket: true }));
    const options = { tls: { caFile } };
    const written = await openWritten(stack, url, options);
    const port = scheme === "tls" ? server.port : await websocketPortOf(server);
    await cutEverywhere({ port, urlOf: (port) => `${scheme}://localhost:${port}`, options, written });
  });
}
