import { assert, assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { BusConnectError } from "../../../lib/bus/bus_error.ts";
import { connectBus, connectBusWithin, type FailedAttempt } from "../../../lib/bus/client/connect.ts";
import { NATS_INFO_MAX_BYTES } from "../../../lib/bus/transport/dial.ts";
import { type BusOptions, NATS_SERVERS_MAX } from "../../../lib/bus/nats_settings.ts";
import { type FakePeer, greetingWith, saying, startFakePeer } from "../../../testing/servers/nats/fake_peer.ts";
import { startNatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { usersConfig } from "../../../testing/servers/nats/server_config.ts";
import { testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** The step and code with which a connection fails. */
async function failure(options: BusOptions, says = ""): Promise<string> {
  const error = await assertRejects(() => connectBus(options), BusConnectError, says);
  assertEquals([error.retry, error.failureClass], ["transient", "environment"]);
  assert(!error.message.endsWith("."), error.message);
  return `${error.step} ${error.code}`;
}

async function withPeer(peer: FakePeer, body: (options: BusOptions) => Promise<void>): Promise<void> {
  try {
    await body(testBusOptions(peer));
  } finally {
    await peer.stop();
  }
}

Deno.test("connectBus() names the failed step when the hostname does not resolve", async () => {
  assertEquals(await failure(testBusOptions({ url: "nats://no-such-host.invalid:4222" })), "dns E_BUS_UNREACHABLE");
});

Deno.test("connectBus() names the failed step when the network connection fails", async () => {
  const peer = startFakePeer(saying(""));
  await peer.stop();
  assertEquals(await failure(testBusOptions(peer)), "network E_BUS_UNREACHABLE");
});

Deno.test("connectBus() names the failed step when the peer is not NATS, is silent or hangs up", async () => {
  await withPeer(startFakePeer(saying("SSH-2.0-OpenSSH_9.2\r\n")), async (options) => {
    assertEquals(await failure(options), "nats E_BUS_UNREACHABLE");
  });
  await withPeer(startFakePeer(saying("INFO {}\r\n")), async (options) => {
    assertEquals(await failure(options), "nats E_BUS_UNREACHABLE");
  });
  await withPeer(startFakePeer(saying("")), async (options) => {
    const hasty = { ...options, bounds: { ...options.bounds, connectTimeoutMs: 1_000 } };
    assertEquals(await failure(hasty, "within 1000 ms"), "nats E_BUS_UNREACHABLE");
  });
  await withPeer(startFakePeer(() => Promise.resolve()), async (options) => {
    assertEquals(await failure(options), "nats E_BUS_UNREACHABLE");
  });
});

Deno.test("connectBus() accepts a greeting up to its size limit", async () => {
  const overhead = JSON.stringify({
    server_id: "x",
    version: "2.10.0",
    proto: 1,
    headers: true,
    max_payload: 1_048_576,
    padding: "",
  }).length + "INFO \r\n".length;
  for (const [size, fits] of [[-1, true], [0, true], [1, false]] as const) {
    const padding = "x".repeat(NATS_INFO_MAX_BYTES - overhead + size);
    await withPeer(startFakePeer(greetingWith({ padding })), async (options) => {
      if (fits) await (await connectBus(options)).close();
      else assertEquals(await failure(options), "nats E_BUS_UNREACHABLE");
    });
  }
});

Deno.test("connectBus() refuses a server older than 2.10", async () => {
  for (const [version, isOld] of [["2.9.25", true], ["2.10.0", false], ["2.10.1", false]] as const) {
    await withPeer(startFakePeer(greetingWith({ version })), async (options) => {
      if (isOld) assertEquals(await failure(options), "nats E_BUS_SERVER_TOO_OLD");
      else await (await connectBus(options)).close();
    });
  }
});

Deno.test("connectBus() tries every server, and reports the one that got furthest", async () => {
  const server = await startNatsServer({ jetStream: false, config: 'authorization: { token: "right" }' });
  const dead = startFakePeer(saying(""));
  await dead.stop();
  const urls = [dead.url, "nats://no-such-host.invalid:4222", server.url];
  const withToken = (value: string) => ({
    ...testBusOptions(server),
    servers: urls,
    auth: { kind: "token" as const, token: { value } },
  });
  for (let round = 0; round < 3; round++) {
    assertEquals(await failure(withToken("wrong")), "nats E_BUS_AUTH");
    const bus = await connectBus(withToken("right"));
    assert(bus.connected);
    await bus.close();
  }
  await server.stop();
});

Deno.test("connectBus() reaches a hostname and an IPv4 address", async () => {
  await withPeer(startFakePeer(greetingWith({})), async (options) => {
    const port = new URL(options.servers[0] ?? "").port;
    for (const host of ["localhost", "127.0.0.1"]) {
      const bus = await connectBus({ ...options, servers: [`nats://${host}:${port}`] });
      await bus.flush(5_000);
      await bus.close();
    }
  });
});

function hasIpv6(): boolean {
  try {
    Deno.listen({ hostname: "::1", port: 0 }).close();
    return true;
  } catch {
    return false;
  }
}

Deno.test({
  name: `connectBus() reaches an IPv6 address${hasIpv6() ? "" : " (skipped: no IPv6 loopback here)"}`,
  ignore: !hasIpv6(),
  async fn() {
    await withPeer(startFakePeer(greetingWith({}), "::1"), async (options) => {
      const bus = await connectBus(options);
      await bus.flush(5_000);
      await bus.close();
    });
  },
});

Deno.test("connectBus() stops on abort at every step, and leaves nothing open", async () => {
  await withPeer(startFakePeer(saying("")), async (options) => {
    const slow = { ...options, bounds: { ...options.bounds, connectTimeoutMs: 60_000 } };
    const abort = new AbortController();
    const connecting = connectBus(slow, abort.signal);
    connecting.catch(() => {});
    setTimeout(() => abort.abort(new Error("shut down")), 50);
    await assertRejects(() => connecting, Error, "shut down");
    await assertRejects(() => connectBus(slow, AbortSignal.abort(new Error("before"))), Error, "before");
  });
});

Deno.test("connectBus() refuses invalid options without revealing a password in a URL", async () => {
  const url = "nats://127.0.0.1:1";
  for (
    const servers of [
      [],
      ["http://host:4222"],
      ["host:4222"],
      ["nats://user:hunter2@host:4222"],
      ["nats://"],
      ["nats://host:4222/path"],
      ["nats://ho st"],
      Array.from({ length: NATS_SERVERS_MAX + 1 }, () => url),
    ]
  ) {
    const error = await assertRejects(() => connectBus({ ...testBusOptions({ url }), servers }), FleetError);
    assertEquals([error.code, error.retry], ["E_BUS_CONFIG", "permanent"]);
    assert(!error.message.includes("hunter2"));
  }
  for (const count of [NATS_SERVERS_MAX - 1, NATS_SERVERS_MAX]) {
    const servers = Array.from({ length: count }, () => url);
    assertEquals(await failure({ ...testBusOptions({ url }), servers }), "network E_BUS_UNREACHABLE");
  }
});

Deno.test("300 refused logins give 300 errors, and none of them ends the process", async () => {
  // Through `node:net` of this runtime, 80 of 300 ended in an uncaught ECONNRESET.
  const server = await startNatsServer({ jetStream: false, config: 'authorization: { token: "right" }' });
  const options = testBusOptions(server, { auth: { kind: "token", token: { value: "wrong" } } });
  for (let count = 0; count < 300; count++) {
    assertEquals(await failure(options), "nats E_BUS_AUTH");
  }
  await server.stop();
});

Deno.test("connectBusWithin() retries until the server is up, and reports each failed attempt", async () => {
  const first = await startNatsServer({ jetStream: false });
  const { port } = first;
  await first.stop();
  const failed: FailedAttempt[] = [];
  const connecting = connectBusWithin(testBusOptions({ url: `nats://127.0.0.1:${port}` }), {
    windowMs: 30_000,
    onAttempt: (attempt) => void failed.push(attempt),
  });
  await waitUntil("three attempts", () => failed.length >= 3);
  const server = await startNatsServer({ jetStream: false, port });
  const bus = await connecting;
  assert(bus.connected);
  assertEquals(failed.map(({ attempt }) => attempt), failed.map((_, index) => index + 1));
  for (const { error, retryInMs } of failed) {
    assertEquals(error.step, "network");
    assert(retryInMs !== null && retryInMs <= 200);
  }
  await bus.close();
  await server.stop();
});

Deno.test("connectBusWithin() gives up at the end of its window with the last error", async () => {
  const peer = startFakePeer(saying(""));
  await peer.stop();
  const failed: FailedAttempt[] = [];
  const error = await assertRejects(
    () => connectBusWithin(testBusOptions(peer), { windowMs: 400, onAttempt: (attempt) => void failed.push(attempt) }),
    BusConnectError,
  );
  assertEquals(error.step, "network");
  assertEquals(failed.at(-1)?.retryInMs, null);
  assert(failed.slice(0, -1).every(({ retryInMs }) => retryInMs !== null && retryInMs <= 400));
});

Deno.test("connectBusWithin() cuts the last attempt short at the end of its window", async () => {
  const peer = startFakePeer(saying(""));
  const options = testBusOptions(peer, { bounds: { connectTimeoutMs: 60_000 } });
  const error = await assertRejects(() => connectBusWithin(options, { windowMs: 300 }), BusConnectError);
  const timeoutMs = Number(/within (\d+) ms/.exec(error.message)?.[1]);
  assert(timeoutMs <= 300, error.message);
  await peer.stop();
});

Deno.test("connectBusWithin() stops on abort during a pause", async () => {
  const peer = startFakePeer(saying(""));
  await peer.stop();
  const abort = new AbortController();
  const options = { ...testBusOptions(peer, { bounds: { reconnectMinMs: 60_000 } }), random: () => 0.9 };
  const onAttempt = () => queueMicrotask(() => abort.abort(new Error("shut down")));
  await assertRejects(
    () => connectBusWithin(options, { windowMs: 600_000, signal: abort.signal, onAttempt }),
    Error,
    "shut down",
  );
});

Deno.test("connectBusWithin() outlasts a server that refuses the login for a long time", async () => {
  const user = (password: string) => usersConfig([{ user: "device", password }]);
  const server = await startNatsServer({ jetStream: false, config: user("not-yet") });
  const failed: string[] = [];
  const options = testBusOptions(server, {
    auth: { kind: "password", user: "device", password: { value: "right" } },
    bounds: { reconnectMaxMs: 30 },
  });
  const connecting = connectBusWithin(options, {
    windowMs: 60_000,
    onAttempt: ({ error }) => void failed.push(error.code),
  });
  await waitUntil("twenty refusals", () => failed.length >= 20);
  await server.reload(user("right"));
  const bus = await connecting;
  assertEquals(new Set(failed), new Set(["E_BUS_AUTH"]));
  await bus.close();
  await server.stop();
});
