import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { dpkgStanza, writeDpkgStatus } from "../../testing/samples/package_lists.ts";
import { PackagePublisher } from "./package_publisher.ts";
import { Rereads } from "./rereads.ts";

const HOUR_MS = 3_600_000;

async function openDevice() {
  const root = await Deno.makeTempDir({ prefix: "package-publisher-" });
  const clock = new FakeClock();
  const broker = new MemoryBroker(() => clock.nowMs());
  const connection = broker.connect();
  const createBuckets = () => connection.ensureBuckets(BUCKET_SPECS, 1, 1);
  await createBuckets();
  const requests: string[] = [];
  const bus = {
    async bucket() {
      requests.push("bind");
      const bucket = await connection.bucket(BUCKETS.devicePackages);
      return new Proxy(bucket, {
        get(target, name) {
          const method = Reflect.get(target, name);
          if (typeof method !== "function") return method;
          return (key: string, ...rest: unknown[]) => {
            requests.push(`${String(name)} ${key}`);
            return method.call(target, key, ...rest);
          };
        },
      });
    },
  };
  const rereads = new Rereads({ intervalMs: HOUR_MS / 2, clock });
  const options = { deviceId: "a", root, kernel: { release: "", build: "" }, bus, rereads, clock, log: silentLogger };
  let publisher = new PackagePublisher(options);
  return {
    createBuckets,
    loseBucket: () => broker.deleteBucket(BUCKETS.devicePackages),
    restart: () => publisher = new PackagePublisher(options),
    async install(version: string) {
      await writeDpkgStatus(root, dpkgStanza("openssl", version));
      // Two real writes can fall into one tick of the kernel's clock, even if a heartbeat of the fake clock lies between them.
      const now = new Date(clock.nowMs());
      await Deno.utime(`${root}/var/lib/dpkg/status`, now, now);
    },
    /** The requests of the heartbeats in that time. */
    async requestsIn(ms = 30_000) {
      for (let passedMs = 0; passedMs < ms; passedMs += 30_000) {
        await clock.advance(30_000);
        await publisher.publish();
      }
      return requests.splice(0);
    },
    [Symbol.asyncDispose]: () => Deno.remove(root, { recursive: true }),
  };
}

Deno.test("an unchanged list is neither sent nor downloaded again, even after a restart", async () => {
  await using device = await openDevice();
  assertEquals(await device.requestsIn(), []);
  await device.install("1");
  assertEquals(await device.requestsIn(), ["bind", "get a", "put a.list", "create a"]);
  await device.install("1");
  assertEquals(await device.requestsIn(2 * HOUR_MS), ["get a"]);
  device.restart();
  assertEquals(await device.requestsIn(), ["bind", "get a"]);
});

Deno.test("a change is published at once, but a long upgrade only once more, when it has ended", async () => {
  await using device = await openDevice();
  await device.install("1");
  await device.requestsIn();
  const requests = [];
  for (const version of ["2", "3", "4"]) {
    await device.install(version);
    requests.push(await device.requestsIn());
  }
  const update = ["put a.list", "update a"];
  assertEquals([...requests, await device.requestsIn()], [update, [], [], update]);
});

Deno.test("an agent rarely asks for a missing bucket, and publishes once the bucket is created or recreated", async () => {
  await using device = await openDevice();
  await device.install("1");
  device.loseBucket();
  await device.requestsIn(HOUR_MS);
  assertEquals(await device.requestsIn(HOUR_MS), ["bind", "bind"]);
  await device.createBuckets();
  assertEquals(await device.requestsIn(HOUR_MS / 2), ["bind", "get a", "put a.list", "create a"]);
  device.loseBucket();
  await device.createBuckets();
  assertEquals(await device.requestsIn(2 * HOUR_MS), ["get a", "put a.list", "create a"]);
});
