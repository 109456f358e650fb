/**
 * Deletes keys on real servers, sweeps as the operator does, and makes the servers rebuild their indexes.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { isOlderVersion } from "../../../lib/bus/nats_core.ts";
import { isFollowed } from "../../../lib/bus/buckets/republish.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { DeploymentCache } from "../../../operator/cache/deployment_cache.ts";
import { FleetCache } from "../../../operator/cache/fleet_cache.ts";
import { type ListedEntry, listEntries, purgeEntries } from "../../../operator/cleanup/entries.ts";
import { BUCKET_ROOMY_PERCENT, Sweeper } from "../../../operator/cleanup/sweeper.ts";
import { bytes } from "../../../testing/bytes.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { FakeOperatorContext } from "../../../testing/fakes/fake_operator_context.ts";
import { succeeds } from "../../../testing/fleetctl/run_command.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import {
  findOldestServer,
  findShippedServer,
  natsServerVersion,
} from "../../../testing/servers/nats/find_nats_server.ts";
import { eventually } from "../../../testing/servers/nats/nats_cluster.ts";
import { type NatsServer, startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, type TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const SHIPPED = await findShippedServer();
const OLDEST = await findOldestServer();
const HAS_NEW_BACKUPS = !isOlderVersion(await natsServerVersion(SHIPPED), "2.15.0");
const YEAR_MS = 365 * 24 * 3_600_000;

/** A key of each kind whose value would be acted on if it returned. */
const DELETED: readonly (readonly [BucketName, string])[] = [
  [BUCKETS.resources, "fleetdeployment.old"],
  [BUCKETS.resources, "taskrun.old"],
  [BUCKETS.resources, "kubernetes.device.old"],
  [BUCKETS.secrets, "secret.old"],
  [BUCKETS.logins, "revoked.old"],
  [BUCKETS.deviceGroups, "old"],
  [BUCKETS.settings, "servers"],
  [BUCKETS.deviceInfo, "old"],
  [BUCKETS.desiredState, "old.entry"],
];
/** The keys that only make a bucket change. */
const FILLER_KEYS = ["_first", "_other"];
const ON_DISK = BUCKET_SPECS.filter(({ storage }) => storage === "file").map(({ name }) => name);

/** A server's data, which outlives the server's processes and versions. */
class Data implements AsyncDisposable {
  readonly dir: string;
  server!: NatsServer;
  bus!: TestBus;

  constructor(dir: string) {
    this.dir = dir;
  }

  async start(program: string): Promise<void> {
    this.server = await startNatsServer({ program, directory: this.dir, syncAlways: true });
    this.bus = await openTestBus(this.server);
    await eventually("the buckets", () => this.bus.ensureBuckets(BUCKET_SPECS, 1_000, 1).then(() => true));
  }

  /** Stops the server cleanly, so that it saves its indexes, and starts this program. */
  async switchTo(program: string): Promise<void> {
    await this[Symbol.asyncDispose]();
    await this.start(program);
  }

  /** Kills the server after writes that its saved indexes lack, and starts this program. */
  async crash(program: string): Promise<void> {
    await this.switchTo(program);
    await this.touchBuckets();
    await this.server.kill9();
    await this.switchTo(program);
  }

  async touchBuckets(key = "_other"): Promise<void> {
    for (const name of ON_DISK) await (await this.bus.bucket(name)).put(key, bytes("{}"));
  }

  async writeAndDelete(): Promise<void> {
    // NATS forgets what precedes a bucket's oldest entry, so each bucket needs an older one.
    await this.touchBuckets("_first");
    for (const [name, key] of DELETED) {
      const bucket = await this.bus.bucket(name);
      await bucket.put(key, bytes("{}"));
      await bucket.delete(key);
    }
    await this.touchBuckets();
  }

  /** Purges every delete marker, as version 0.4.0 did within three weeks. */
  async purgeAllMarkers(): Promise<void> {
    for (const name of ON_DISK) {
      const markers: ListedEntry[] = [];
      await listEntries(await this.bus.bucket(name), ">", (entry) => void (entry.deleted && markers.push(entry)));
      await purgeEntries(this.bus.space, name, markers);
    }
  }

  /** Runs the operator's sweep as it would be a year from now. */
  async sweepLater(): Promise<void> {
    const { bus } = this;
    const clock = new FakeClock();
    clock.setNowMs(Date.now());
    const sweeper = new Sweeper({
      ...new FakeOperatorContext({ clock, fleet: new FleetCache(clock) }).context,
      bucket: (name) => bus.bucket(name),
      store: new EmbeddedStore(await bus.bucket(BUCKETS.resources)),
      space: bus.space,
      specs: BUCKET_SPECS,
      deployments: new DeploymentCache(clock),
      isCurrent: () => true,
    });
    await clock.advance(YEAR_MS);
    await sweeper.check(new AbortController().signal);
  }

  /** The keys of {@link DELETED} that have their deleted value again. A resume writes another one under `servers`. */
  async returned(): Promise<typeof DELETED> {
    const found = [];
    for (const [name, key] of DELETED) {
      const entry = await (await this.bus.bucket(name)).get(key);
      if (new TextDecoder().decode(entry?.value) === "{}") found.push([name, key] as const);
    }
    return found;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.bus.close();
    await this.server.stop();
  }
}

/** Registers a test that starts with empty buckets on this server. It is skipped if the server is null. */
function test(name: string, program: string | null, fn: (data: Data, program: string) => Promise<void>): void {
  if (program === null) return Deno.test.ignore(`${name} (skipped: no such server, see ./dev setup --all)`, () => {});
  Deno.test(name, async () => {
    await using folder = await tempFolder();
    await using data = new Data(folder.dir);
    await data.start(program);
    await fn(data, program);
  });
}

for (const [server, program] of [["the shipped server", SHIPPED], ["nats-server 2.10", OLDEST]] as const) {
  test(
    `what was deleted stays deleted after a crash of ${server}, but only with its marker`,
    program,
    async (data, program) => {
      await data.writeAndDelete();
      await data.sweepLater();
      await data.crash(program);
      assertEquals(await data.returned(), []);
      await data.purgeAllMarkers();
      await data.crash(program);
      assertEquals(await data.returned(), DELETED);
    },
  );

  test(`a crowded bucket of ${server} loses its oldest markers, and only until it has room`, program, async (data) => {
    const { bus } = data;
    const specs = BUCKET_SPECS.filter(({ name }) => name === BUCKETS.resources);
    await bus.ensureBuckets(specs.map((spec) => ({ ...spec, baseBytes: 20_000, bytesPerDevice: 0 })), 1, 1);
    const resources = await bus.bucket(BUCKETS.resources);
    const usedBytes = async () => (await bus.space.usage(resources.name)).usedBytes;
    const keys: string[] = [];
    while (await usedBytes() < 18_000) {
      const key = `taskrun.${1_000 + keys.length}`;
      await resources.delete(key);
      keys.push(key);
    }
    const markerBytes = await usedBytes() / keys.length;
    await data.sweepLater();
    const room = Math.floor(20_000 * BUCKET_ROOMY_PERCENT / 100 / markerBytes);
    assertEquals((await bus.space.keys(resources.name)).sort(), keys.slice(-room));
  });

  test(`the operator deletes what returns after a crash of ${server}`, program, async (data, program) => {
    const swept = [BUCKETS.desiredState, BUCKETS.deviceSecrets, BUCKETS.releaseRollout];
    const values = async () => {
      const buckets = await Promise.all(swept.map(async (name) => snapshotMap(await data.bus.bucket(name), ">")));
      return buckets.map((entries) => [...entries.keys()].filter((key) => !FILLER_KEYS.includes(key)));
    };
    const untilClean = () => eventually("the cleanup", async () => (await values()).flat().join() === "d1._generation");
    const openFleet = () => InProcessFleet.open({ connect: () => openTestBus(data.server) });
    await data.touchBuckets("_first");
    await data.touchBuckets();
    {
      await using world = await openFleet();
      await world.operator();
      world.device("d1");
      await world.groups("d1", ["edge"]);
      await world.deployment("old");
      await world.untilTold("d1", ["old 1"]);
      const copies = await world.bus.bucket(BUCKETS.deviceSecrets);
      await copies.put("d1.0123456789abcdef", bytes("{}"));
      await eventually("its rollout record", async () => {
        const [, , records = []] = await values();
        return records.length > 0;
      });
      await world.store.delete("FleetDeployment", "old");
      await world.untilTold("d1", []);
      await untilClean();
    }
    await data.sweepLater();
    await data.crash(program);
    const [desired, ...others] = await values();
    assertEquals(desired, ["d1._generation"]);
    for (const keys of others) assert(keys.length > 0, "a value has returned");

    await using world = await openFleet();
    await world.operator();
    await untilClean();
    await world.untilTold("d1", []);
  });
}

const UPGRADED = HAS_NEW_BACKUPS && OLDEST !== null ? SHIPPED : null;

test("what was deleted stays deleted after going back to 2.10, but only with its marker", UPGRADED, async (data) => {
  assert(OLDEST !== null);
  await data.writeAndDelete();
  await data.sweepLater();
  await data.switchTo(OLDEST);
  assertEquals(await data.returned(), []);
  await data.switchTo(SHIPPED);
  await data.purgeAllMarkers();
  await data.switchTo(OLDEST);
  assertEquals(await data.returned(), DELETED);
});

test("restoring a fresh backup from 2.15 removes the values whose markers were purged", UPGRADED, async (data) => {
  assert(OLDEST !== null);
  await data.writeAndDelete();
  await data.purgeAllMarkers();
  const nats = `--server ${data.server.url} nats`;
  await succeeds(`${nats} backup ${data.dir}/backup`);
  await succeeds(`${nats} restore ${data.dir}/backup --replace`);
  await succeeds(`${nats} resume`);
  for (const [name] of DELETED.filter(([name]) => !isFollowed(name))) {
    assert(await (await data.bus.bucket(name)).get("_first"), `${name} is restored`);
  }
  await data.crash(SHIPPED);
  assertEquals(await data.returned(), []);
  await data.switchTo(OLDEST);
  assertEquals(await data.returned(), []);
});
