/** Backups of a fleet that keeps changing, and restores onto a slow disk. */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { randomBytes } from "node:crypto";
import { basename } from "node:path";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { forEachConcurrently } from "../../../lib/async.ts";
import { bytes } from "../../../testing/bytes.ts";
import { missingProgram } from "../../../testing/find_program.ts";
import {
  BUSY_BUCKET,
  BUSY_FLEET_SIZE,
  type ListedEntry,
  listEntries,
  takeBusyBackup,
} from "../../../testing/fleetctl/busy_backup.ts";
import { startGeneratedCluster } from "../../../testing/fleetctl/generated_cluster.ts";
import { asAdmin, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { canRun, shellQuote } from "../../../testing/run_program.ts";
import {
  findOldestServer,
  findShippedServer,
  natsServerVersion,
} from "../../../testing/servers/nats/find_nats_server.ts";
import { eventually, eventuallyByCommand, testWithCluster } from "../../../testing/servers/nats/nats_cluster.ts";
import { type NatsServerOptions, startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, STEADY_WATCH, type TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const SHIPPED = await findShippedServer();
const SERVERS = { "2.10": await findOldestServer(), "the shipped server": SHIPPED };
const SAVED_BUCKETS = BUCKET_SPECS.filter(({ storage }) => storage === "file").map(({ name }) => name);

function test(name: string, skip: string | null, fn: (stack: AsyncDisposableStack, dir: string) => Promise<void>) {
  Deno.test({
    name: skip === null ? name : `${name} (skipped: ${skip})`,
    ignore: skip !== null,
    async fn() {
      await using stack = new AsyncDisposableStack();
      await fn(stack, stack.use(await tempFolder()).dir);
    },
  });
}

async function start(stack: AsyncDisposableStack, options: NatsServerOptions) {
  const server = stack.adopt(await startNatsServer(options), (server) => server.stop());
  const bus = stack.adopt(await openTestBus(server), (bus) => bus.close());
  return { server, bus, nats: `--server ${server.url} nats` };
}

/** Lists the entries of all saved buckets, by subject. */
async function listAll(bus: TestBus): Promise<Map<string, ListedEntry>> {
  const all = new Map<string, ListedEntry>();
  for (const name of SAVED_BUCKETS) {
    for (const [key, entry] of await listEntries(bus, name)) all.set(`$KV.${name}.${key}`, entry);
  }
  return all;
}

/** Records the digest of everything that is written from now on, by subject. */
async function recordWrites({ core }: TestBus): Promise<Map<string, Set<string>>> {
  const written = new Map<string, Set<string>>();
  core.connection.subscribe("$KV.>", {
    callback: (_, { data, subject }) =>
      void written.set(subject, (written.get(subject) ?? new Set()).add(sha256Hex(data))),
  });
  await core.connection.flush();
  return written;
}

/**
 * Keeps rewriting many keys, until the returned function is called. A server reads a small fleet's buckets so quickly
 * that the rollouts' own writes seldom overtake it.
 */
async function keepRewriting(bus: TestBus): Promise<() => Promise<void>> {
  const keys = 2_000;
  const bucket = await bus.bucket(BUCKETS.deviceGroups);
  const write = async (turn: number) => void await bucket.put(`other-${turn % keys}`, bytes(`${turn}`));
  await forEachConcurrently(Array(keys).keys(), 32, write);
  let isStopped = false;
  const rewriting = Promise.all(Array.from({ length: 16 }, async (_, writer) => {
    // A step that shares no factor with the number of keys reaches them all.
    for (let turn = writer * 100; !isStopped; turn += 769) await write(turn);
  }));
  return async () => {
    isStopped = true;
    await rewriting;
  };
}

for (const [serverName, program] of Object.entries(SERVERS)) {
  const missing = program === null ? "needs nats-server 2.10" : null;

  test(`backups that are taken during rollouts restore every key, on ${serverName}`, missing, async (stack, dir) => {
    const { bus, nats, server } = await start(stack, { program: program ?? "" });
    const written = await recordWrites(bus);
    const fleet = stack.use(
      await InProcessFleet.open({ connect: () => openTestBus(server, { bounds: STEADY_WATCH }) }),
    );
    const stopOperator = await fleet.operator();
    const ids = Array.from({ length: 100 }, (_, index) => `d${index}`);
    await forEachConcurrently(ids, 16, async (id) => {
      fleet.device(id);
      fleet.workloads(id);
      await fleet.groups(id, ["edge"]);
    });
    await fleet.deployment("web", { soakSeconds: 0 });
    await fleet.untilDeployment("web", { ready: ids.length }, 120_000);

    await fleet.release("next", { soakSeconds: 0 });
    await fleet.store.delete("FleetDeployment", "web");
    await fleet.deployment("shop", { soakSeconds: 0 });
    await fleet.until("FleetDeployment", "shop", ({ status }) => (status?.ready ?? 0) > 0, 120_000);
    const stopRewriting = await keepRewriting(bus);
    stack.defer(stopRewriting);
    const backups = [];
    for (let round = 0; round < 4; round++) {
      const before = await listAll(bus);
      await succeeds(`${nats} backup ${dir}/${round}`);
      backups.push({ path: `${dir}/${round}`, before, after: await listAll(bus) });
    }
    await stopRewriting();
    await stopOperator();
    await bus.core.connection.flush();

    const target = await start(stack, { program: program ?? "" });
    for (const { after, before, path } of backups) {
      const { code, err } = await fleetctl(`${target.nats} restore ${path} --replace --with-intents`);
      assertEquals([code, err.match(/.*lacks.*/)], [0, null], err);
      const restored = await listAll(target.bus);
      for (const [subject, first] of before) {
        const [entry, last] = [restored.get(subject), after.get(subject)];
        if (last === undefined) continue;
        assert(entry !== undefined, `${path} lacks ${subject}`);
        const same = [first, last].find(({ revision }) => revision === entry.revision);
        if (same !== undefined) assertEquals(entry, same);
        assert(first.revision <= entry.revision && entry.revision <= last.revision, `revision of ${subject}`);
        assert(
          first.receivedAtMs <= entry.receivedAtMs && entry.receivedAtMs <= last.receivedAtMs,
          `time of ${subject}`,
        );
        assert(written.get(subject)?.has(entry.digest), `value of ${subject}`);
      }
    }
  });
}

const notNewFormat = /^2\.1[0-4]\./.test(await natsServerVersion(SHIPPED)) ? "needs nats-server 2.15" : null;

test(
  "keys that change before the server reads them are restored as they were written",
  notNewFormat,
  async (stack, dir) => {
    const source = await start(stack, { program: SHIPPED });
    await takeBusyBackup(source.bus, `${dir}/backup`);
    const expected = await listEntries(source.bus, BUSY_BUCKET);
    const { bus, nats, server } = await start(stack, { program: SHIPPED });
    const { err, out } = await fleetctl(`${nats} restore ${dir}/backup`);
    assertMatch(out, /^device-logins +601 entries$/m, err);
    assertEquals(err.match(/.*warning.*/), null);
    assertEquals(await listEntries(bus, BUSY_BUCKET), expected);

    await server.kill9();
    await server.restart();
    const again = stack.adopt(await openTestBus(server), (bus) => bus.close());
    assertEquals(await listEntries(again, BUSY_BUCKET), expected);
    const lastRevision = Math.max(...expected.values().map(({ revision }) => revision));
    assertEquals(await (await again.bucket(BUSY_BUCKET)).put("next", new Uint8Array(1)), lastRevision + 1);
  },
);

testWithCluster("a cluster saves and restores keys that change before it reads them", async () => {
  await using folder = await tempFolder();
  await using cluster = await startGeneratedCluster(folder.dir, BUSY_FLEET_SIZE);
  const { admin } = cluster;
  await eventually("the buckets", () => admin.ensureBuckets(BUCKET_SPECS, BUSY_FLEET_SIZE, 3).then(() => true));
  await takeBusyBackup(admin, `${folder.dir}/backup`);
  const expected = await listEntries(admin, BUSY_BUCKET);
  await eventuallyByCommand(
    "the restore",
    () => succeeds(`${asAdmin(cluster)} nats restore ${folder.dir}/backup --replace`),
  );
  assertEquals(await eventually("the restored keys", () => listEntries(admin, BUSY_BUCKET)), expected);
});

test("a restore says if a backup has fewer entries than its bucket had", null, async (stack, dir) => {
  const { bus, nats } = await start(stack, { program: SHIPPED });
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  await (await bus.bucket(BUCKETS.deviceInfo)).put("a", new Uint8Array(1));
  await succeeds(`${nats} backup ${dir}/backup`);
  const manifest = JSON.parse(await Deno.readTextFile(`${dir}/backup/backup.json`));
  manifest.buckets.find(({ name }: { name: BucketName }) => name === BUCKETS.deviceInfo).state.messages = 3;
  await Deno.writeTextFile(`${dir}/backup/backup.json`, JSON.stringify(manifest));
  const { code, err, out } = await fleetctl(`${nats} restore ${dir}/backup --replace`);
  assertEquals(code, 0, err);
  assertStringIncludes(err, "warning: device-info lacks 2 entries that changed while the backup was taken");
  assertMatch(out, /^device-info +1 entry$/m);
});

/** Makes each of a program's syncs take 3 ms longer. The program keeps its process id. */
const SLOW_SYNCS =
  "-D -f --seccomp-bpf -o /dev/null -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=3000";
const cannotSlow = missingProgram("strace") ??
  (canRun("strace", [...SLOW_SYNCS.split(" "), "true"]) ? null : "strace may not trace here");

for (const [serverName, program] of Object.entries(SERVERS)) {
  const skip = program === null ? "needs nats-server 2.10" : cannotSlow;

  test(`a large backup from ${serverName} is restored onto a slow disk`, skip, async (stack, dir) => {
    const source = await start(stack, { program: program ?? "" });
    await source.bus.ensureBuckets(BUCKET_SPECS, 1_000, 1);
    const reports = await source.bus.bucket(BUCKETS.deploymentStatus);
    // Over 1 MiB that cannot be compressed. Each report is written twice, so a gap costs a second sync.
    await forEachConcurrently(Array(1_300).keys(), 1, async (index) => {
      for (let round = 0; round < 2; round++) await reports.put(`d${index}.a`, randomBytes(950));
    });
    await succeeds(`${source.nats} backup ${dir}/backup`);

    const slowServer = `${dir}/${basename(SHIPPED)}`;
    await Deno.writeTextFile(slowServer, `#!/bin/sh\nexec strace ${SLOW_SYNCS} ${shellQuote(SHIPPED)} "$@"\n`, {
      mode: 0o700,
    });
    const { bus, nats } = await start(stack, { program: slowServer, syncAlways: true });
    const { code, err } = await fleetctl(`${nats} restore ${dir}/backup`);
    assertEquals(code, 0, err);
    assertEquals(await listEntries(bus, reports.name), await listEntries(source.bus, reports.name));
    // The syncs alone take longer than the time after which progress is first shown.
    if (program === SHIPPED && notNewFormat === null) assertMatch(err, /^fleetctl: restoring.* \(\S+\)$/m);
  });
}
