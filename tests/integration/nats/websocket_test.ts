import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { randomBytes } from "node:crypto";
import { storedRoute } from "../../../agent/lifecycle/last_route.ts";
import { AdminBus } from "../../../lib/bus/admin/admin_bus.ts";
import { BusConnectError } from "../../../lib/bus/bus_error.ts";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import type { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { BusOptions } from "../../../lib/bus/nats_settings.ts";
import { errorOf } from "../../../testing/assert/rejection.ts";
import { startFaultProxy } from "../../../testing/servers/artifacts/fault_proxy.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { startNginx } from "../../../testing/servers/artifacts/nginx_server.ts";
import { withProxies } from "../../../testing/servers/https/forwarding_proxy.ts";
import { saying, startFakePeer } from "../../../testing/servers/nats/fake_peer.ts";
import { websocketPortOf } from "../../../testing/servers/nats/nats_server.ts";
import { usersConfig } from "../../../testing/servers/nats/server_config.ts";
import { testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { startTlsNatsServer } from "../../../testing/servers/nats/tls_server.ts";
import { startSquid } from "../../../testing/servers/proxies/squid.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const LOGIN = { user: "someone", password: "secret" };

async function startServer() {
  const names = ["localhost", "nats.test"];
  const tls = await startTlsNatsServer({ websocket: true, names, config: usersConfig([LOGIN]) });
  const port = await websocketPortOf(tls.server);
  const auth = { kind: "password", user: LOGIN.user, password: { value: LOGIN.password } } as const;
  const connect = async (url: string, changes: Partial<BusOptions> = {}) => {
    const bus = await connectBus(testBusOptions({ url }, { auth, tls: { caFile: tls.caFile }, ...changes }));
    return Object.assign(bus, { [Symbol.asyncDispose]: () => bus.close() });
  };
  const assertFails = async (url: string, step: string, text: string, changes: Partial<BusOptions> = {}) => {
    const error = await errorOf(() => connect(url, changes));
    assert(error instanceof BusConnectError);
    assertStringIncludes(error.message, text);
    assertEquals(error.step, step);
    return error;
  };
  return { ...tls, port, connect, assertFails };
}

/** Sends messages on both sides of each length at which frames change their form. */
async function assertEchoes({ core: { connection } }: NatsBus): Promise<void> {
  const subscription = connection.subscribe("echo", {
    callback: (_error, message) => void message.respond(message.data),
  });
  for (const sizeBytes of [0, 200, 200_000]) {
    const data = randomBytes(sizeBytes);
    assert(data.equals((await connection.request("echo", data, { timeout: 20_000 })).data));
  }
  subscription.unsubscribe();
}

function reconnected(bus: NatsBus): Promise<string> {
  return new Promise((resolve) => bus.onStatus((status) => status.kind === "connected" && resolve(status.server)));
}

Deno.test("the bus works by WebSocket, and names a wrong CA, port or password", async () => {
  await using server = await startServer();
  const url = `wss://localhost:${server.port}`;
  await using bus = await server.connect(url);
  await assertEchoes(bus);
  const certificates = await new AdminBus(bus).servers.certificates(new AbortController().signal);
  assertEquals([...certificates.keys()], [url]);
  await server.assertFails(url, "tls", "UnknownIssuer", { tls: {} });
  await server.assertFails(`wss://localhost:${server.server.port}`, "tls", "TLS failed");
  const auth = { kind: "password", user: LOGIN.user, password: { value: "wrong" } } as const;
  assertEquals((await server.assertFails(url, "nats", "Cannot log in", { auth })).code, "E_BUS_AUTH");
});

Deno.test("a device closes a silent WebSocket, and skips a blocked tls:// then and after a restart", async () => {
  await using server = await startServer();
  const target = { hostname: "127.0.0.1", port: server.port };
  await using blocked = startFaultProxy(target);
  blocked.plan = () => ({ kind: "cut", afterBytes: 0 });
  await using link = startFaultProxy(target);
  link.plan = (connection) => connection === 1 ? { kind: "stall", afterBytes: 50_000 } : { kind: "none" };
  const servers = [`wss://localhost:${link.port}`, `tls://localhost:${blocked.port}`];
  const device = { servers, deviceId: "a", bounds: { pingIntervalMs: 200 } };
  const options = () => ({ ...device, lastRoute: storedRoute(server.directory) });
  await using bus = await server.connect("", options());
  const again = reconnected(bus);
  bus.core.connection.subscribe("fill", { callback: () => {} });
  bus.core.connection.publish("fill", new Uint8Array(50_000));
  await again;
  await waitUntil("the silent link to be closed", () => link.active === 1);
  await using _restarted = await server.connect("", options());
  assertEquals(blocked.connections, 1);
});

Deno.test("the bus reconnects to new endpoints, with their CA and paths that differ on one host", async () => {
  await using old = await startServer();
  await using next = await startServer();
  await using bus = await old.connect(old.url);
  const servers = ["mqtt", "nats"].map((path) => `wss://localhost:${next.port}/${path}`);
  bus.setEndpoints({ servers, caFile: undefined, authorities: [next.authority.caCert] });
  await assertEchoes(bus);
  const again = reconnected(bus);
  await bus.core.connection.reconnect();
  assertEquals(await again, servers[1]);
});

testWith("nginx", "the bus works behind nginx, and names a wrong location", async (program) => {
  await using server = await startServer();
  const [directory, certificate] = [`${server.directory}/nginx`, await server.authority.issue()];
  await using nginx = await startNginx({
    program,
    directory,
    certificate,
    upstream: `https://127.0.0.1:${server.port}`,
  });
  await using bus = await server.connect(`wss://${nginx.host}/nats`);
  await assertEchoes(bus);
  await server.assertFails(`wss://${nginx.host}/other`, "websocket", "HTTP 404, nothing is served at this path");
  await server.assertFails(`wss://${nginx.host}/upstream/`, "websocket", "must pass on the Upgrade and Connection");
  await server.server.stop();
  await server.assertFails(`wss://${nginx.host}/nats`, "websocket", "HTTP 502, the reverse proxy cannot reach NATS");
});

testWith(
  "squid",
  "wss:// goes through Squid with a password, tls:// does not, and a refusal is named",
  async (program) => {
    await using server = await startServer();
    const login = { user: "site", password: "p@ss:w/rd 1%" };
    await using squid = await startSquid({
      program,
      login,
      tunnelPorts: [server.port],
      hosts: { "nats.test": "127.0.0.1" },
    });
    // Only the proxy knows this name.
    const url = `wss://nats.test:${server.port}`;
    await withProxies({ https_proxy: squid.url }, async () => {
      await using bus = await server.connect(url);
      await assertEchoes(bus);
      await using _direct = await server.connect(server.url);
      await server.assertFails(
        "wss://nats.test",
        "proxy",
        `nats.test:443 through the proxy 127.0.0.1:${squid.port}: HTTP 403`,
      );
    });
    await withProxies({ https_proxy: `http://site:guess@127.0.0.1:${squid.port}` }, async () => {
      const { message } = await server.assertFails(url, "proxy", "HTTP 407, it needs a valid user and password");
      assert(!message.includes("guess"));
    });
  },
);

Deno.test("a proxy that is silent or of another kind is named, and no_proxy bypasses it", async () => {
  await using server = await startServer();
  const url = `wss://localhost:${server.port}`;
  await using stack = new AsyncDisposableStack();
  const { host } = new URL(stack.adopt(startFakePeer(saying("")), (peer) => peer.stop()).url);
  await withProxies({ https_proxy: host }, async () => {
    await server.assertFails(url, "proxy", "no answer from the proxy", { bounds: { connectTimeoutMs: 100 } });
  });
  await withProxies({ all_proxy: `socks5://${host}` }, async () => {
    await server.assertFails(url, "proxy", "only http:// proxies");
  });
  await withProxies(
    { https_proxy: host, no_proxy: "localhost" },
    async () => await (await server.connect(url)).close(),
  );
});
