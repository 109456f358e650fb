/** Addresses that accept a connection and are still of no use. `cluster/cut_off_test.ts` has the server without a cluster. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { explainError } from "../../../fleetctl/errors.ts";
import { BusConnectError, ServerFullError } from "../../../lib/bus/bus_error.ts";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import { dial } from "../../../lib/bus/transport/dial.ts";
import type { BusOptions } from "../../../lib/bus/nats_settings.ts";
import { CuttingRelay } from "../../../testing/servers/nats/cutting_relay.ts";
import { saying, startFakePeer } from "../../../testing/servers/nats/fake_peer.ts";
import { startNatsServer, websocketPortOf } from "../../../testing/servers/nats/nats_server.ts";
import { openTestBus, testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { startTlsNatsServer } from "../../../testing/servers/nats/tls_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** Connects through a relay that ends each connection right after its login, and notes the pause that follows. */
async function connectShortLived(
  stack: AsyncDisposableStack,
  port: number,
  others: string[],
  options: Partial<BusOptions>,
) {
  const relay = stack.use(new CuttingRelay(port, Infinity));
  const servers = [`tls://localhost:${relay.port}`, ...others];
  const bounds = { reconnectMinMs: 20, reconnectMaxMs: 30_000 };
  const bus = await connectBus({ ...testBusOptions({ url: "" }, { deviceId: "a", bounds, ...options }), servers });
  stack.defer(() => bus.close());
  const seen = { servers: [] as string[], pausesMs: [] as number[] };
  let endedAtMs = 0;
  bus.onStatus((status) => {
    if (status.kind === "disconnected") endedAtMs = performance.now();
    if (status.kind === "reconnecting") seen.pausesMs.push(performance.now() - endedAtMs);
    if (status.kind !== "connected") return;
    seen.servers.push(status.server);
    relay.hangUp();
  });
  relay.hangUp();
  return seen;
}

Deno.test("if connections end soon after their login, the pauses grow and the next address is tried", async () => {
  await using tls = await startTlsNatsServer({ websocket: true });
  await using stack = new AsyncDisposableStack();
  const options = { tls: { caFile: tls.caFile }, random: () => 0.99 };
  const { pausesMs } = await connectShortLived(stack, tls.server.port, [], options);
  await waitUntil("five pauses", () => pausesMs.length >= 5);
  assert(pausesMs.every((pauseMs, index) => pauseMs > 15 * 2 ** index), pausesMs.join());

  const websocket = `wss://localhost:${await websocketPortOf(tls.server)}`;
  const { servers } = await connectShortLived(stack, tls.server.port, [websocket], options);
  assertEquals(await waitUntil("a reconnect", () => servers[0]), websocket);
});

Deno.test("a full server is reported as full, with TLS, by WebSocket and without TLS", async () => {
  const config = "max_connections: 1";
  await using tls = await startTlsNatsServer({ websocket: true, config });
  await using stack = new AsyncDisposableStack();
  const plain = stack.adopt(await startNatsServer({ config, jetStream: false }), (server) => server.stop());
  const trust = { tls: { caFile: tls.caFile } };
  stack.adopt(await openTestBus(tls, trust), (bus) => bus.close());
  stack.adopt(await openTestBus(plain), (bus) => bus.close());
  const websocket = { url: `wss://localhost:${await websocketPortOf(tls.server)}` };
  for (const options of [testBusOptions(tls, trust), testBusOptions(websocket, trust), testBusOptions(plain)]) {
    const message = `at ${new URL(options.servers[0] ?? "").host}: the server is full`;
    // The server's error arrives with its greeting or after it, by chance.
    for (let attempt = 0; attempt < 10; attempt++) {
      const error = await assertRejects(() => connectBus(options), ServerFullError, message);
      assertStringIncludes(explainError(error).hints.join(), "raise max_connections");
    }
  }
});

for (const [words, message] of [["maximum connections exceeded", "the server is full"], ["Other", "TLS failed"]]) {
  Deno.test(`a server that says '${words}' after the handshake has begun is reported with '${message}'`, async () => {
    await using stack = new AsyncDisposableStack();
    let connections = 0;
    const peer = startFakePeer(async (conn, ended) => {
      await conn.write(new TextEncoder().encode('INFO {"tls_required":true}\r\n'));
      if (++connections === 1) await conn.read(new Uint8Array(1));
      await saying(`-ERR '${words}'\r\n`)(conn, ended);
    });
    stack.defer(() => peer.stop());
    await assertRejects(() => connectBus(testBusOptions(peer)), BusConnectError, message);
  });
}

Deno.test("the next address of a name is tried if the first accepts and hangs up", async () => {
  await using tls = await startTlsNatsServer();
  const { port } = tls.server;
  // The server listens on 127.0.0.1 only, so its port is free on the other loopback addresses.
  using hangsUp = Deno.listen({ hostname: "127.0.0.2", port });
  const hangUp = async () => (await hangsUp.accept()).close();
  const dialWith = (addresses: string[]) =>
    dial({ hostname: "127.0.0.2", port, tlsName: "localhost" }, {
      addressesOf: () => Promise.resolve(addresses),
      authorities: [],
      caFile: tls.caFile,
      onStep: () => {},
      signal: new AbortController().signal,
      tlsRequired: true,
    });
  const [{ conn, encrypted }] = await Promise.all([dialWith(["127.0.0.2", "127.0.0.3", "127.0.0.1"]), hangUp()]);
  conn.close();
  assert(encrypted);
  await Promise.all([assertRejects(() => dialWith(["127.0.0.2", "127.0.0.3"]), BusConnectError, "hung up"), hangUp()]);
});
