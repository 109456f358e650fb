import type { StreamConfig } from "@nats-io/jetstream";
import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, bucketMaxBytes, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { bytes } from "../../../testing/bytes.ts";
import { text } from "../../../testing/conformance/bus_subject.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, type TestBus } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { officialBuckets } from "../../../testing/servers/nats/official_buckets.ts";

async function withBus(body: (bus: TestBus) => Promise<void>): Promise<void> {
  const server = await startNatsServer();
  const bus = await openTestBus(server);
  try {
    await body(bus);
  } finally {
    await bus.close();
    await server.stop();
  }
}

async function configOf(bus: TestBus, bucket: string): Promise<StreamConfig> {
  const { streams } = await bus.manager();
  return (await streams.info(`KV_${bucket}`)).config;
}

Deno.test("ensureBuckets() updates a bucket that another client created, and keeps its values", async () => {
  await withBus(async (bus) => {
    // Like the nats CLI: history, roll-ups, no bound.
    const { streams } = await bus.manager();
    await streams.add({
      name: "KV_device-info",
      subjects: ["$KV.device-info.>"],
      storage: "file",
      max_msgs_per_subject: 5,
      max_bytes: -1,
      discard: "old",
      allow_rollup_hdrs: true,
      deny_delete: true,
      description: "by hand",
    });
    await bus.core.request({ subject: "$KV.device-info.a", what: "write", data: bytes("1"), isWrite: true });
    await bus.core.request({ subject: "$KV.device-info.a", what: "write", data: bytes("2"), isWrite: true });
    await bus.ensureBuckets(BUCKET_SPECS, 100, 1);
    const config = await configOf(bus, BUCKETS.deviceInfo);
    const spec = BUCKET_SPECS.find(({ name }) => name === BUCKETS.deviceInfo);
    assert(spec !== undefined);
    assertEquals(
      [config.max_msgs_per_subject, config.max_bytes, config.discard, config.allow_direct, config.description],
      [1, bucketMaxBytes(spec, 100), "new", true, "by hand"],
    );
    assertEquals(config.allow_rollup_hdrs ?? false, false);
    const bucket = await bus.bucket(BUCKETS.deviceInfo);
    assertEquals(text(await bucket.get("a")), "2");
    assertEquals(await bucket.snapshot(">", () => {}), { entries: 1, lastRevision: 2 });
  });
});

Deno.test("ensureBuckets() changes nothing at all when one bucket has a conflict", async () => {
  await withBus(async (bus) => {
    await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
    const before = await configOf(bus, BUCKETS.desiredState);
    const specs = BUCKET_SPECS.map((spec) =>
      spec.name === BUCKETS.resources ? { ...spec, storage: "memory" as const } : spec
    );
    const error = await assertRejects(() => bus.ensureBuckets(specs, 20, 1), FleetError);
    assertEquals([error.code, error.retry], ["E_BUS_BUCKET_CONFLICT", "permanent"]);
    assertEquals(
      error.message,
      'Cannot use bucket fleet-resources: its storage is "file" and cannot be changed to "memory"',
    );
    assertEquals(await configOf(bus, BUCKETS.desiredState), before);
  });
});

Deno.test("ensureBuckets() reports a server that is too small, and replicas without a cluster", async () => {
  await withBus(async (bus) => {
    const full = await assertRejects(() => bus.ensureBuckets(BUCKET_SPECS, 100_000_000, 1), FleetError);
    assertEquals(full.code, "E_BUS_FULL");
    const copies = await assertRejects(() => bus.ensureBuckets(BUCKET_SPECS, 10, 3), FleetError);
    assert(copies.message.startsWith("Cannot create bucket"), copies.message);
  });
});

Deno.test("ensureBuckets() says why it cannot add a bucket to an earlier operator's, and its advice works", async () => {
  const earlier = BUCKET_SPECS.filter(({ name, optional }) => name !== BUCKETS.releaseRollout && !optional);
  const limit = earlier.reduce((sum, spec) => sum + (spec.storage === "file" ? bucketMaxBytes(spec, 1_000) : 0), 0);
  const server = await startNatsServer({
    config: `accounts: { A: { jetstream: { max_file: ${limit + 1_000_000} }, users: [
      { user: all, password: b },
      { user: listed, password: b, permissions: { publish: { deny: "$JS.API.STREAM.*.KV_release-rollout" } } }
    ] } }`,
  });
  await using stack = new AsyncDisposableStack();
  stack.defer(() => server.stop());
  const logIn = async (user: string) => {
    const bus = await openTestBus(server, { auth: { kind: "password", user, password: { value: "b" } } });
    return stack.adopt(bus, () => bus.close());
  };
  const [all, listed] = [await logIn("all"), await logIn("listed")];
  await listed.ensureBuckets(earlier, 1_000, 1);
  const denied = await assertRejects(() => listed.ensureBuckets(BUCKET_SPECS, 1_000, 1), FleetError, "release-rollout");
  assertEquals(denied.code, "E_BUS_AUTH");
  await assertRejects(() => all.ensureBuckets(BUCKET_SPECS, 1_000, 1), FleetError, "or lower fleetSize");
  await all.ensureBuckets(BUCKET_SPECS, 880, 1);
  assert(all.unavailable.has(BUCKETS.settings), "an optional bucket without room is left out");
  await all.ensureBuckets(BUCKET_SPECS, 10, 1);
  assertEquals([...all.unavailable], []);
  await all.ensureBuckets(BUCKET_SPECS.filter(({ optional }) => optional), 100_000, 1);
  assertEquals([...all.unavailable], [], "an optional bucket without room to grow stays in use");
});

Deno.test("ensureBuckets() leaves out an optional bucket that its login may not use", async () => {
  const permissions = `{ publish: { deny: "$JS.API.STREAM.*.KV_fleet-secrets" } }`;
  const server = await startNatsServer({
    config: `accounts: { A: { jetstream: enabled, users: [{ user: a, password: b, permissions: ${permissions} }] } }`,
  });
  const bus = await openTestBus(server, { auth: { kind: "password", user: "a", password: { value: "b" } } });
  await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
  assertEquals([...bus.unavailable], [BUCKETS.secrets]);
  assertEquals((await assertRejects(() => bus.space.usage(BUCKETS.secrets), FleetError)).code, "E_BUS_NO_BUCKET");
  assertEquals((await bus.space.usage(BUCKETS.logins)).usedBytes, 0);
  await bus.close();
  await server.stop();
});

Deno.test("ensureBuckets() reports a server without JetStream", async () => {
  const server = await startNatsServer({ jetStream: false });
  const bus = await openTestBus(server);
  const error = await assertRejects(() => bus.ensureBuckets(BUCKET_SPECS, 10, 1), FleetError);
  assertEquals(error.code, "E_BUS_NO_BUCKET");
  assert(error.message.includes("no JetStream"), error.message);
  await bus.close();
  await server.stop();
});

Deno.test("ensureBuckets() in an account without JetStream reports the server's refusal", async () => {
  const server = await startNatsServer({ config: "accounts: { A: { users: [{ user: a, password: b }] } }" });
  const bus = await openTestBus(server, { auth: { kind: "password", user: "a", password: { value: "b" } } });
  const error = await assertRejects(() => bus.ensureBuckets(BUCKET_SPECS, 10, 1), FleetError, "not enabled");
  assertEquals(error.code, "E_BUS_REJECTED");
  await bus.close();
  await server.stop();
});

Deno.test("ensureBuckets() fails as soon as the connection is lost, not at its timeout", async () => {
  const server = await startNatsServer();
  const bus = await openTestBus(server);
  await server.pause();
  const failure = assertRejects(() => bus.ensureBuckets(BUCKET_SPECS, 10, 1), FleetError, "the connection was lost");
  await waitUntil("the request is sent", () => bus.core.connection.stats().outMsgs > 0);
  await server.kill9();
  assertEquals((await failure).code, "E_BUS_UNREACHABLE");
  await bus.close();
  await server.stop();
});

Deno.test("@nats-io/kv and our bucket read each other's values and deletions", async () => {
  await withBus(async (bus) => {
    await bus.ensureBuckets(BUCKET_SPECS, 10, 1);
    const ours = await bus.bucket(BUCKETS.deviceInfo);
    const theirs = await officialBuckets(bus.core.connection).open(BUCKETS.deviceInfo);
    await theirs.update("a", "2", await ours.put("a", bytes("1")));
    assertEquals(text(await ours.get("a")), "2");
    await theirs.delete("a");
    assertEquals(await ours.get("a"), null);
    await ours.create("a", bytes("3"));
    assertEquals((await theirs.get("a"))?.string(), "3");
    await ours.delete("a");
    assertEquals((await theirs.get("a"))?.operation, "DEL");
  });
});
