/**
 * Lets one write fail on the disk of a real server, which then freezes that bucket, and checks that somebody is told.
 *
 * @module
 */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { API_PREFIX, streamName } from "../../../contracts/subjects.ts";
import type { Finding } from "../../../fleet/status/finding.ts";
import { BucketFullError } from "../../../lib/bus/bus_error.ts";
import { loadConfig } from "../../../operator/config.ts";
import { diskCheck } from "../../../operator/control_plane/checks.ts";
import { bytes } from "../../../testing/bytes.ts";
import { WatchTaker } from "../../../testing/conformance/bus_subject.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { asAdmin, fleetctl } from "../../../testing/fleetctl/run_command.ts";
import { startOperator } from "../../../testing/operator/start_operator.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { failOneWrite, whyNoFrozenBuckets } from "../../../testing/servers/nats/failed_write.ts";
import { findOldestServer } from "../../../testing/servers/nats/find_nats_server.ts";
import { eventually, eventuallyByCommand } from "../../../testing/servers/nats/nats_cluster.ts";
import { startNatsServer, startShippedServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, STEADY_WATCH } from "../../../testing/servers/nats/test_bus.ts";

const IMPATIENT = { requestTimeoutMs: 2_000 };
const missing = await whyNoFrozenBuckets();
const oldest = await findOldestServer();

function test(name: string, fn: () => Promise<void>, { skipped } = { skipped: missing }): void {
  Deno.test({
    name: skipped === undefined ? name : `${name} (skipped: ${skipped})`,
    ignore: skipped !== undefined,
    fn,
  });
}

test("a frozen bucket is urgent until NATS restarts, also for an operator that starts afterwards", async () => {
  await using plane = await startControlPlane();
  const config = await loadConfig(`${plane.dir}/operator/operator.json`);
  const start = () => startOperator({ config, connect: () => plane.connect("operator", STEADY_WATCH) });
  {
    await using first = start();
    await first.says("operator started");
  }
  const admin = await plane.connect("admin", IMPATIENT);
  const resources = await admin.bucket(BUCKETS.resources);
  await failOneWrite(resources, plane.server);
  await using operator = start();
  const urgent = async () => {
    const findings: Finding[] = JSON.parse((await fleetctl(`${asAdmin(plane)} status -o json`)).out).findings;
    return findings.filter((finding) => finding.urgent);
  };

  const finding = await eventuallyByCommand(
    "the finding",
    async () => (await urgent()).find(({ code }) => code === "ServerDiskFull"),
  );
  const [problem = "", advice] = finding?.why ?? [];
  assertStringIncludes(problem, "It refuses all writes to bucket fleet-resources until its restart");
  assertStringIncludes(problem, "file too large");
  assertEquals(advice, "Free space on the disk of its store_dir, and then restart NATS");
  assertStringIncludes(await operator.get("/metrics"), "harmony_fleet_nats_disk_full 1");
  assertEquals((await plane.server.log()).includes("Violation"), false);

  await plane.server.restart();
  await eventually("a write", () => resources.put("filler.later", bytes("1")));
  await eventuallyByCommand("the finding to end", async () => (await urgent()).length === 0);
});

test("the search for frozen buckets passes over a full one, and disturbs neither entries nor watches", async () => {
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await startShippedServer(), (server) => server.stop());
  const bus = stack.adopt(await openTestBus(server), (bus) => bus.close());
  await bus.ensureBuckets(BUCKET_SPECS.map((spec) => ({ ...spec, baseBytes: 20_000, bytesPerDevice: 0 })), 1, 1);
  const reports = await bus.bucket(BUCKETS.deploymentStatus);
  await assertRejects(async () => {
    for (let index = 0;; index++) await reports.put(`d1.${index}`, new Uint8Array(1_000));
  }, BucketFullError);
  const watch = new WatchTaker(await bus.bucket(BUCKETS.resources), ">");
  await watch.takeUntil("current");
  const before = await bus.space.extent(reports.name);
  const clock = new FakeClock();
  const check = diskCheck(bus, clock, bus.servers);

  assertEquals(await clock.advance(60_000).then(check), undefined);
  assertEquals(await bus.servers.writeState(reports.name), { kind: "working" });
  assertEquals(await bus.space.extent(reports.name), before);
  await (await bus.bucket(BUCKETS.resources)).put("a", bytes("1"));
  assertEquals(await watch.next(), "a=1@1");
  await watch.end();
});

test("buckets that are missing, or that the login may not purge, hide no frozen one and are denied once", async () => {
  const deny = [
    `${API_PREFIX}.STREAM.PURGE.${streamName(BUCKETS.desiredState)}`,
    // A server that an earlier release has configured knows nothing of the newer buckets.
    `${API_PREFIX}.STREAM.*.${streamName(BUCKETS.devicePackages)}`,
  ];
  const users = [{ user: "operator", password: "p", permissions: { publish: { deny } } }];
  await using stack = new AsyncDisposableStack();
  const config = `authorization: ${JSON.stringify({ users })}`;
  const server = stack.adopt(await startShippedServer({ config }), (server) => server.stop());
  const auth = { kind: "password", user: "operator", password: { value: "p" } } as const;
  const bus = stack.adopt(await openTestBus(server, { auth, bounds: IMPATIENT }), (bus) => bus.close());
  await bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  await bus.deleteBucket(BUCKETS.deviceInfo);
  await failOneWrite(await bus.bucket(BUCKETS.taskPlan), server);
  const clock = new FakeClock();
  const check = diskCheck(bus, clock, bus.servers);

  for (let round = 0; round < 3; round++) {
    assertStringIncludes((await clock.advance(60_000).then(check))?.problem ?? "", "bucket task-plan");
  }
  const denied = (await server.log()).match(/(?<=Violation.*)STREAM\.PURGE\.[\w-]+/g);
  assertEquals(denied, ["STREAM.PURGE.KV_desired-state"]);
});

test("nats-server 2.10, which freezes no bucket, gets no purges from the search", async () => {
  assert(oldest !== null);
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await startNatsServer({ program: oldest }), (server) => server.stop());
  const bus = stack.adopt(await openTestBus(server), (bus) => bus.close());
  await bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  const purges = bus.core.connection.subscribe(`${API_PREFIX}.STREAM.PURGE.*`);
  const clock = new FakeClock();
  const check = diskCheck(bus, clock, bus.servers);
  assertEquals(await clock.advance(60_000).then(check), undefined);
  assertEquals(purges.getReceived(), 0);
}, { skipped: oldest === null ? "no nats-server 2.10 here, see ./dev setup --all" : undefined });
