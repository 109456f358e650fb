/**
 * Compares `lib/bus/` with the NATS packages: the evidence for docs/design/dependencies.md. Run it after
 * upgrading the packages, the runtime or the server. It takes about three minutes.
 *
 * usage: nats_packages.ts [EXPERIMENT...]
 *
 * @module
 */
import { cpuUsage } from "node:process";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import type { KV, KvWatchEntry } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { DEVICE_API_PREFIX, streamName } from "../../../contracts/subjects.ts";
import { type AdminBus, connectAdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import type { KvBucket } from "../../../lib/bus/port.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { withDeadline } from "../../../lib/deadline.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { openTestFleet } from "../../../testing/servers/nats/test_fleet.ts";
import { startTlsNatsServer } from "../../../testing/servers/nats/tls_server.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { officialBuckets } from "../../../testing/servers/nats/official_buckets.ts";
import { SNAPSHOT_READERS } from "./snapshot_readers.ts";

const BUCKET = BUCKETS.deviceInfo;
const VALUE = new Uint8Array(200);
const KEYS = 100_000;
const ROUNDS = 5;

function print(line: string): void {
  Deno.stdout.writeSync(new TextEncoder().encode(`${line}\n`));
}

function outcome(work: () => Promise<unknown>, timeoutMs = 10_000): Promise<string> {
  return withDeadline(timeoutMs, "finish", work).then(() => "ok", errorText);
}

async function forKeys(count: number, work: (key: string) => Promise<unknown>): Promise<void> {
  let next = 0;
  await Promise.all(Array.from({ length: 64 }, async () => {
    while (next < count) await work(`device-${next++}`);
  }));
}

/** Prints the median CPU time of each contender. They take turns, so that a busy machine affects them alike. */
async function compareCpu(what: string, contenders: Record<string, () => Promise<unknown>>): Promise<void> {
  const runs = Object.entries(contenders).map(([name, work]) => ({ name, work, timesMs: [] as number[] }));
  for (let round = 0; round < ROUNDS; round++) {
    for (const { work, timesMs } of runs) {
      const before = cpuUsage();
      await work();
      const { user, system } = cpuUsage(before);
      timesMs.push(Math.round((user + system) / 1_000));
    }
  }
  for (const { name, timesMs } of runs) {
    timesMs.sort((a, b) => a - b);
    print(`${what}, ${name}: ${timesMs[Math.floor(ROUNDS / 2)]} ms of CPU (${timesMs[0]} to ${timesMs.at(-1)})`);
  }
}

/** Opens one bucket both ways, over our transport. */
async function withBucket(
  body: (world: { url: string; bus: AdminBus; ours: KvBucket; theirs: KV }) => Promise<void>,
): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const { url } = cleanup.adopt(await startNatsServer(), (server) => server.stop());
  const bus = await connectAdminBus({ servers: [url], name: "bench", auth: { kind: "none" } });
  cleanup.defer(() => bus.close());
  await bus.ensureBuckets(BUCKET_SPECS, KEYS, 1);
  const theirs = await officialBuckets(bus.core.connection).open(BUCKET, { allow_direct: true });
  await body({ url, bus, ours: await bus.bucket(BUCKET), theirs });
}

async function refusedLogins(): Promise<void> {
  const server = await startNatsServer({ jetStream: false, config: 'authorization: { token: "right" }' });
  const logins = {
    ours: () => connectBus(testBusOptions(server, { auth: { kind: "token", token: { value: "wrong" } } })),
    package: () => connect({ servers: [server.url], token: "wrong" }),
  };
  for (const [name, login] of Object.entries(logins)) {
    let uncaught = 0;
    const count = (event: Event) => {
      event.preventDefault();
      uncaught++;
    };
    for (const type of ["error", "unhandledrejection"]) addEventListener(type, count);
    for (let attempt = 0; attempt < 1_000; attempt++) await outcome(login);
    for (const type of ["error", "unhandledrejection"]) removeEventListener(type, count);
    print(`1,000 refused logins, ${name}: ${uncaught} uncaught errors`);
  }
  await server.stop();
}

async function certificates(): Promise<void> {
  for (const name of ["127.0.0.1", "localhost"]) {
    await using world = await startTlsNatsServer({ names: [name] });
    const url = `tls://127.0.0.1:${world.server.port}`;
    const tls = { caFile: world.caFile };
    const ours = await outcome(async () => (await connectBus(testBusOptions({ url }, { tls }))).close());
    const theirs = await outcome(async () => (await connect({ servers: [url], tls })).close());
    print(`dialing 127.0.0.1, certificate for ${name}\n  ours: ${ours}\n  package: ${theirs}`);
  }
}

async function permissions(): Promise<void> {
  const fleet = await openTestFleet();
  const { connection, options } = fleet.a.core;
  const kvm = officialBuckets(
    jetstream(connection, { apiPrefix: DEVICE_API_PREFIX, watcherPrefix: options.deliveryPrefix }),
  );
  const info = await kvm.open(BUCKET, { allow_direct: true });
  const desired = await kvm.open(BUCKETS.desiredState, { allow_direct: true });
  const unprefixed = await officialBuckets(connection).open(BUCKET);
  await (await fleet.operator.bucket(BUCKETS.desiredState)).put("a.web", VALUE);
  print(`package as a device, get: ${await outcome(() => info.get("a"))}`);
  print(`package as a device, put: ${await outcome(() => info.put("a", VALUE))}`);
  print(`package as a device, put without the API prefix: ${await outcome(() => unprefixed.put("a", VALUE))}`);
  print(`package as a device, keys: ${await outcome(async () => Array.fromAsync(await desired.keys("a.>")))}`);
  print(`package as a device, watch: ${await outcome(() => desired.watch({ key: "a.>" }))}`);
  await fleet.close();
}

function recreatedBucket(): Promise<void> {
  return withBucket(async ({ bus, ours, theirs }) => {
    await forKeys(10, (key) => ours.put(key, VALUE));
    const ourWatch = async function* () {
      for await (const event of ours.watch(">", bus.core.closing)) if (event.kind === "entry") yield event.entry;
    };
    const watches = Object.entries({ ours: ourWatch(), package: (await theirs.watch())[Symbol.asyncIterator]() });
    for (const [, watch] of watches) for (let seen = 0; seen < 10; seen++) await watch.next();
    await (await jetstreamManager(bus.core.connection)).streams.delete(streamName(BUCKET));
    await bus.ensureBuckets(BUCKET_SPECS, KEYS, 1);
    await ours.put("new", VALUE);
    await Promise.all(watches.map(async ([name, watch]) => {
      const key = await withDeadline(120_000, "read", async () => (await watch.next()).value?.key).catch(errorText);
      print(`first key from a recreated bucket, ${name}: ${key}`);
    }));
  });
}

function busyBucket(): Promise<void> {
  return withBucket(async ({ ours, theirs }) => {
    const keys = 2_000;
    await forKeys(keys, (key) => ours.put(key, VALUE));
    let busy = true;
    const writers = Array.from({ length: 8 }, async () => {
      while (busy) await ours.put(`device-${Math.floor(Math.random() * keys)}`, VALUE);
    });
    const watchUntil = async (isLast: (entry: KvWatchEntry) => boolean) => {
      const seen = new Set<string>();
      for await (const entry of await theirs.watch()) {
        seen.add(entry.key);
        if (isLast(entry)) break;
      }
      return seen.size;
    };
    const readers = {
      ours: async () => (await snapshotMap(ours, ">")).size,
      "package's keys()": async () => new Set(await Array.fromAsync(await theirs.keys())).size,
      "package's watch() until an update": () => watchUntil((entry) => entry.isUpdate),
      "package's watch() until none is pending": () => watchUntil((entry) => entry.delta === 0),
    };
    for (const [name, read] of Object.entries(readers)) {
      const counts = { complete: 0, incomplete: 0, unfinished: 0 };
      for (let round = 0; round < 50; round++) {
        const found = await withDeadline(3_000, "read", read).catch(() => null);
        counts[found === null ? "unfinished" : found === keys ? "complete" : "incomplete"]++;
      }
      print(`snapshots of a busy bucket, ${name}: ${JSON.stringify(counts)}`);
    }
    busy = false;
    await Promise.all(writers);
  });
}

function cost(): Promise<void> {
  return withBucket(async ({ url, ours, theirs }) => {
    await compareCpu("10,000 puts", {
      ours: () => forKeys(10_000, (key) => ours.put(key, VALUE)),
      package: () => forKeys(10_000, (key) => theirs.put(key, VALUE)),
    });
    await compareCpu("10,000 gets", {
      ours: () => forKeys(10_000, (key) => ours.get(key)),
      package: () => forKeys(10_000, (key) => theirs.get(key).then((entry) => [entry?.revision, entry?.created])),
    });
    await forKeys(KEYS, (key) => ours.put(key, VALUE));
    const readers: Record<string, () => Promise<number>> = {};
    for (const name of ["ours", "ordered-consumer", "kv-keys"] as const) {
      const read = await SNAPSHOT_READERS[name](url);
      readers[name] = () => read(BUCKET);
      const program = new URL("./snapshot_memory.ts", import.meta.url).pathname;
      const mib = await runProgram(Deno.execPath(), ["run", "--quiet", "--allow-all", program, name, url, "100k"]);
      print(`snapshot of 100,000 keys, ${name}: ${Math.round(Number(mib))} MiB over idle`);
    }
    await compareCpu("snapshot of 100,000 keys", readers);
  });
}

const EXPERIMENTS = { refusedLogins, certificates, permissions, recreatedBucket, busyBucket, cost };
for (const [name, run] of Object.entries(EXPERIMENTS)) {
  if (Deno.args.length === 0 || Deno.args.includes(name)) await run();
}
// The snapshot readers keep their connections open.
Deno.exit(0);
