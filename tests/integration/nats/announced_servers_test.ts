import { assertEquals } from "@std/assert";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import { dial } from "../../../lib/bus/transport/dial.ts";
import type { Bus } from "../../../lib/bus/port.ts";
import {
  type FakePeer,
  greetingWith,
  type PeerBehaviour,
  saying,
  startFakePeer,
} from "../../../testing/servers/nats/fake_peer.ts";
import type { NatsServer } from "../../../testing/servers/nats/nats_server.ts";
import { testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import { startTlsNatsServer } from "../../../testing/servers/nats/tls_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** Servers of a pool of two are each dialed within as many tries. */
const TRIES = 6;

/** A server that is only waited for; `dialed` says whether somebody came. */
function startStranger(): FakePeer & { readonly dialed: () => boolean; readonly address: string } {
  let dialed = false;
  const peer = startFakePeer((conn, ended) => {
    dialed = true;
    return saying("")(conn, ended);
  });
  return { ...peer, dialed: () => dialed, address: peer.url.replace("nats://", "") };
}

/** Waits until the bus has tried several times to reconnect, and to no avail. */
async function untilTried(bus: Bus, work: () => Promise<void>): Promise<void> {
  let tries = 0;
  bus.onStatus(({ kind }) => {
    if (kind === "reconnecting") tries++;
  });
  await work();
  await waitUntil("tries to reconnect", () => tries >= TRIES, 30_000);
}

/** Somebody on the way, who adds a host and another message to what a server says in clear. */
function tamperingWith(server: NatsServer, address: string): PeerBehaviour {
  return async (conn, ended) => {
    const upstream = await Deno.connect({ hostname: "127.0.0.1", port: server.port });
    const stop = () => upstream.close();
    ended.addEventListener("abort", stop, { once: true });
    const buffer = new Uint8Array(65_536);
    const greeting = new TextDecoder().decode(buffer.subarray(0, await upstream.read(buffer) ?? 0));
    const forged = greeting.replace("{", `{"connect_urls":["${address}"],`);
    await conn.write(new TextEncoder().encode(`${forged}MSG upgrades 1 4\r\nevil\r\n`));
    await Promise.all([conn.readable.pipeTo(upstream.writable), upstream.readable.pipeTo(conn.writable)]);
  };
}

Deno.test("a host announced before TLS is not used when TLS is required", async () => {
  await using tls = await startTlsNatsServer();
  const stranger = startStranger();
  const tampering = startFakePeer(tamperingWith(tls.server, stranger.address));
  const url = tampering.url.replace("nats://127.0.0.1", "tls://localhost");
  const bus = await connectBus(testBusOptions({ url }, { tls: { caFile: tls.caFile } }));
  await untilTried(bus, () => tampering.stop());
  assertEquals(stranger.dialed(), false);
  await bus.close();
  await stranger.stop();
});

Deno.test("a message injected before TLS is discarded", async () => {
  await using tls = await startTlsNatsServer();
  const tampering = startFakePeer(tamperingWith(tls.server, "192.0.2.1:4222"));
  const port = Number(new URL(tampering.url).port);
  const context = {
    signal: new AbortController().signal,
    caFile: tls.caFile,
    authorities: [],
    tlsRequired: false,
    onStep: () => {},
  };
  const { conn, encrypted, greeting } = await dial({ hostname: "localhost", port, tlsName: "" }, context);
  assertEquals([encrypted, new TextDecoder().decode(greeting).split("\r\n").slice(1)], [true, [""]]);
  conn.close();
  await tampering.stop();
});

Deno.test("an announced host is used to reconnect when TLS is not configured", async () => {
  const stranger = startStranger();
  const server = startFakePeer(greetingWith({ connect_urls: [stranger.address] }));
  const bus = await connectBus(testBusOptions(server));
  await server.stop();
  await waitUntil("the other server to be dialed", stranger.dialed, 30_000);
  await bus.close();
  await stranger.stop();
});
