import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { streamName } from "../../../contracts/subjects.ts";
import { withControlPlane } from "../../../fleet/status/control_plane_findings.ts";
import { openBus } from "../../../fleetctl/connection/open_fleet.ts";
import {
  EVICTOR_PERMISSIONS,
  EVICTOR_USER,
  operatorPermissions,
  REGISTRY_USER,
  registryPermissions,
  USERS,
} from "../../../fleetctl/nats/accounts.ts";
import { attemptConnection } from "../../../lib/bus/connection/attempt.ts";
import { createAuthenticator } from "../../../lib/bus/connection/authenticator.ts";
import type { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import { type BusOptions, resolveBusOptions } from "../../../lib/bus/nats_settings.ts";
import { checkServer } from "../../../lib/bus/connection/server_check.ts";
import { replicaCheck } from "../../../operator/control_plane/checks.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { startFaultProxy } from "../../../testing/servers/artifacts/fault_proxy.ts";
import {
  type ClusterNode,
  eventually,
  NatsCluster,
  PASSWORD,
  RECOVERY_TIMEOUT_MS,
  testWithCluster,
} from "../../../testing/servers/nats/nats_cluster.ts";
import { openTestBus, testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** Far shorter than an election, so that a test need not wait for several searches. */
const BOUNDS = { leaderlessMs: 600, requestTimeoutMs: 1_000 };
const USED_BUCKETS: readonly string[] = [
  BUCKETS.deviceHeartbeat,
  BUCKETS.deviceInfo,
  BUCKETS.resources,
  BUCKETS.logins,
];
const BEAT = new Uint8Array([1]);

/** Each kind of login that `fleetctl nats init` creates, with the options that its program gives it. */
const LOGINS: Readonly<Record<string, Partial<BusOptions>>> = {
  device: { deviceId: "device" },
  [USERS.operator]: {},
  [USERS.dashboard]: {},
  [USERS.callout]: { serverCheck: BUCKETS.logins },
  [REGISTRY_USER]: { serverCheck: BUCKETS.logins },
  [EVICTOR_USER]: { serverCheck: "peers" },
};

function login(user: string) {
  return { kind: "password", user, password: { value: PASSWORD } } as const;
}

function serverOf({ core }: NatsBus): string | undefined {
  return core.connected ? core.serverInfo?.server_name : undefined;
}

testWithCluster("clients leave a server that is cut off from its cluster", async (t) => {
  await using cluster = await NatsCluster.start({
    deviceIds: ["device", "bystander", "searcher", "silent"],
    programs: [
      { user: USERS.operator, permissions: operatorPermissions() },
      { user: REGISTRY_USER, permissions: registryPermissions() },
    ],
    viewers: [{ user: USERS.dashboard }],
    accounts: { AUTH: [{ user: USERS.callout }], $SYS: [{ user: EVICTOR_USER, permissions: EVICTOR_PERMISSIONS }] },
  });
  await cluster.ensureBuckets(BUCKET_SPECS.filter(({ name }) => USED_BUCKETS.includes(name)), 10);
  await using stack = new AsyncDisposableStack();

  /** A device sends only routine heartbeats, whose fate it is not told. */
  async function connect(url: string, user: string, options: Partial<BusOptions>) {
    const bus = await openTestBus({ url }, { auth: login(user), bounds: BOUNDS, ...options });
    stack.defer(() => bus.close());
    const client = { bus, user, disconnects: 0, errors: [] as string[] };
    bus.onStatus((status) => {
      if (status.kind === "disconnected") client.disconnects++;
      if ("message" in status) client.errors.push(status.message);
    });
    if (options.deviceId !== undefined) {
      stack.adopt(setInterval(() => bus.sendHeartbeat(user, BEAT), 200), clearInterval);
    }
    return client;
  }

  /** Connects a device whose only address leads to `target`, through a proxy that counts its searches. */
  async function connectSearcher(node: ClusterNode, target: ClusterNode) {
    const proxy = stack.use(startFaultProxy({ hostname: "127.0.0.1", port: target.server.port }));
    const client = await connect(node.server.url, "searcher", { deviceId: "searcher" });
    // A client ignores what is announced by a server that is no longer among its addresses.
    client.bus.setEndpoints({ servers: [`nats://127.0.0.1:${proxy.port}`], caFile: undefined, authorities: [] });
    return async function assertStays() {
      await waitUntil("three searches", () => proxy.connections >= 3, RECOVERY_TIMEOUT_MS);
      assertEquals([serverOf(client.bus), client.disconnects], [node.name, 0]);
    };
  }

  const bad = await cluster.leader(BUCKETS.deviceHeartbeat);
  const good = cluster.other(bad);
  // Each knows the other servers only from the announcement, which a server takes back when it is cut off.
  const clients = await Promise.all(
    Object.entries(LOGINS).map(([user, options]) => connect(bad.server.url, user, options)),
  );
  // These have the usual patience, and live through the elections that follow the cut.
  const bystander = await connect(good.server.url, "operator", { bounds: {} });
  const otherDevice = await connect(good.server.url, "bystander", { deviceId: "bystander", bounds: {} });
  const assertLonelyStays = await connectSearcher(bad, bad);
  const heartbeats = await eventually("the bucket", () => bystander.bus.bucket(BUCKETS.deviceHeartbeat));
  const lastBeat = () => eventually("a heartbeat", () => heartbeats.get("device"));

  await t.step("each login may check its server, and a device's check stores nothing", async () => {
    for (const [user, changes] of Object.entries({ ...LOGINS, silent: { deviceId: "silent" } })) {
      const options = resolveBusOptions(testBusOptions(good.server, { auth: login(user), ...changes }));
      const attempt = { options, authenticate: createAuthenticator(options.auth), timeoutMs: 5_000, signal: undefined };
      const connection = await attemptConnection({ url: good.server.url }, attempt);
      stack.defer(() => connection.nats.close());
      await eventually(`the check of ${user}`, async () => await checkServer(connection, options) === "working");
    }
    assertEquals(await heartbeats.get("silent"), null);
  });

  // Meanwhile every client checks its server several times.
  const { revision } = await lastBeat();
  await eventually("more heartbeats", async () => (await lastBeat()).revision > revision + 20);
  cluster.cutOff(bad);

  await t.step("every kind of login moves once, and says why", async () => {
    for (const { bus, user } of clients) {
      await waitUntil(`${user} to move`, () => ![undefined, bad.name].includes(serverOf(bus)), RECOVERY_TIMEOUT_MS);
    }
    const { revision } = await lastBeat();
    await eventually("a new heartbeat", async () => (await lastBeat()).revision > revision);
    for (const { errors } of clients) {
      assertEquals(errors, [`Leaving NATS server ${bad.name}: it is cut off from its cluster`]);
    }
    assertEquals(clients.map(({ disconnects }) => disconnects), [1, 1, 1, 1, 1, 1]);
  });

  await t.step("a client with no other server stays", assertLonelyStays);

  const openFleetctl = (nodes: readonly ClusterNode[], timeoutMs: number) =>
    openBus({ servers: nodes.map(({ server }) => server.url), serversFrom: "", auth: login("operator"), timeoutMs });

  await t.step("fleetctl passes the server over, or names it if it knows no other", async () => {
    // fleetctl picks its first server at random. The cut-off server may still announce the third, which works too.
    const working = [good.name, cluster.other(bad, good).name];
    for (let command = 0; command < 10; command++) {
      const bus = stack.adopt(await openFleetctl([bad, good], 15_000), (bus) => bus.close());
      assert(working.includes(serverOf(bus) ?? ""), `connected to ${serverOf(bus)}`);
    }
    const bus = stack.adopt(await openFleetctl([bad], 1_000), (bus) => bus.close());
    // In the rare run in which the server still announces another, fleetctl rightly goes there.
    if (working.includes(serverOf(bus) ?? "")) return;
    await assertRejects(() => bus.bucket(BUCKETS.resources), FleetError, `NATS server ${bad.name} reaches no leader`);
  });

  await t.step("status names the server", async () => {
    const clock = new FakeClock();
    const check = replicaCheck(bystander.bus.servers, clock);
    await eventually("the finding", async () => {
      await clock.advance(20_000);
      const findings = withControlPlane([], { replicas: await check() }, clock.nowMs());
      assertEquals(findings.map(({ code, subject }) => `${code} ${subject}`), [`ReplicaOffline nats/${bad.name}`]);
      return true;
    });
  });

  await t.step("the clients of the other servers have stayed through the elections", () => {
    assertEquals([bystander.disconnects, otherDevice.disconnects], [0, 0]);
  });

  await t.step("without a quorum, a client finds that the other server is no better, and stays", async () => {
    const leader = await eventually("a leader", async () => {
      const { cluster: group } = await (await bystander.bus.manager()).streams.info(
        streamName(BUCKETS.deviceHeartbeat),
      );
      return cluster.node(group?.leader);
    });
    cluster.cutOff(...cluster.nodes);
    // The leader would still answer for a while, so the client searches on a follower.
    await (await connectSearcher(bad, cluster.other(bad, leader)))();
  });
});
