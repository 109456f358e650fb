import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { BusConnectError } from "../../../lib/bus/bus_error.ts";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import type { BusOptions } from "../../../lib/bus/nats_settings.ts";
import type { Bus } from "../../../lib/bus/port.ts";
import { CA_BUNDLE_MAX_BYTES } from "../../../lib/http/trusted_authorities.ts";
import { withSystemAuthorities } from "../../../testing/servers/https/system_authorities.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { greetingWith, startFakePeer } from "../../../testing/servers/nats/fake_peer.ts";
import { testBusOptions } from "../../../testing/servers/nats/test_bus.ts";
import {
  startTlsNatsServer,
  type TlsNatsServer,
  type TlsServerOptions,
} from "../../../testing/servers/nats/tls_server.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** `connected`, or the step and code of the failure. */
async function outcome(options: BusOptions): Promise<string> {
  let bus: Bus;
  try {
    bus = await connectBus(options);
  } catch (error) {
    assert(error instanceof BusConnectError, String(error));
    return `${error.step} ${error.code}`;
  }
  await bus.close();
  return "connected";
}

interface TlsWorld extends TlsNatsServer {
  /** Options for a URL with this host. */
  options(host: string): BusOptions;
}

async function inWorld(issue: TlsServerOptions, body: (world: TlsWorld) => Promise<void>): Promise<void> {
  await using world = await startTlsNatsServer(issue);
  const { caFile, server } = world;
  const options = (host: string) => testBusOptions({ url: `tls://${host}:${server.port}` }, { tls: { caFile } });
  await body({ ...world, options });
}

const REFUSED = "tls E_BUS_UNREACHABLE";

Deno.test("TLS: a hostname is checked against the certificate's names", async () => {
  await inWorld({ names: ["localhost"] }, async ({ options }) => {
    assertEquals(await outcome(options("localhost")), "connected");
  });
  await inWorld({ names: ["other.example"] }, async ({ options }) => {
    assertEquals(await outcome(options("localhost")), REFUSED);
  });
});

Deno.test("TLS: an IP address is checked against the addresses of the certificate, never against localhost", async () => {
  await inWorld({ names: ["127.0.0.1"] }, async ({ options }) => {
    assertEquals(await outcome(options("127.0.0.1")), "connected");
  });
  await inWorld({ names: ["localhost"] }, async ({ options }) => {
    assertEquals(await outcome(options("127.0.0.1")), REFUSED);
  });
  await inWorld({ names: ["127.0.0.2"] }, async ({ options }) => {
    assertEquals(await outcome(options("127.0.0.1")), REFUSED);
  });
});

Deno.test("TLS: an expired certificate, or one from another CA, is rejected", async () => {
  await inWorld({ expired: true }, async ({ options }) => {
    assertEquals(await outcome(options("localhost")), REFUSED);
    // Without the verification time, so that a problem that lasts is logged once.
    const { message } = await assertRejects(() => connectBus(options("localhost")), BusConnectError);
    assertMatch(message, /certificate expired$/);
  });
  const stranger = await createTestAuthority("stranger");
  await inWorld({}, async ({ options, caFile }) => {
    await Deno.writeTextFile(caFile, stranger.caCert);
    assertEquals(await outcome(options("localhost")), REFUSED);
    await Deno.writeTextFile(caFile, "no certificate");
    assertEquals(await outcome(options("localhost")), REFUSED);
    await Deno.remove(caFile);
    assertEquals(await outcome(options("localhost")), REFUSED);
  });
});

Deno.test("TLS: every CA in a CA file is trusted, however the file was assembled", async () => {
  const old = (await createTestAuthority("old")).caCert.trimEnd();
  await inWorld({}, async ({ options, caFile }) => {
    const ours = await Deno.readTextFile(caFile);
    const broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for (const before of [old, `${old}\r\n# ours\r\n`, broken]) {
      await Deno.writeTextFile(caFile, before + ours);
      assertEquals(await outcome(options("localhost")), "connected", JSON.stringify(before.slice(-20)));
    }
  });
});

Deno.test("TLS: the system's CAs are trusted, and reread for each connection", async () => {
  await inWorld({}, async ({ caFile, directory, url }) => {
    const options = testBusOptions({ url });
    const store = `${directory}/store.pem`;
    await Deno.writeTextFile(store, (await createTestAuthority("another")).caCert);
    await withSystemAuthorities(store, async () => {
      assertEquals(await outcome(options), REFUSED);
      await Deno.writeTextFile(store, await Deno.readTextFile(caFile), { append: true });
      assertEquals(await outcome(options), "connected");
    });
  });
});

Deno.test("TLS: a CA file is read up to its limit", async () => {
  await inWorld({}, async ({ options, caFile }) => {
    const pem = await Deno.readTextFile(caFile);
    for (const [size, expected] of [[-1, "connected"], [0, "connected"], [1, REFUSED]] as const) {
      await Deno.writeTextFile(caFile, pem.padEnd(CA_BUNDLE_MAX_BYTES + size, "\n"));
      assertEquals(await outcome(options("localhost")), expected, `${size}`);
    }
  });
});

Deno.test("TLS: a plaintext server is refused if TLS is required, and used otherwise", async () => {
  const peer = startFakePeer(greetingWith({}));
  const port = new URL(peer.url).port;
  assertEquals(await outcome(testBusOptions({ url: `tls://127.0.0.1:${port}` })), REFUSED);
  assertEquals(await outcome(testBusOptions(peer, { tls: { required: true } })), REFUSED);
  assertEquals(await outcome(testBusOptions(peer)), "connected");
  await peer.stop();
});

Deno.test("TLS: a server that offers TLS is verified and uses it, even with a nats:// URL", async () => {
  await inWorld({ names: ["localhost"] }, async ({ server }) => {
    assertEquals(await outcome(testBusOptions({ url: `nats://localhost:${server.port}` })), REFUSED);
  });
});

Deno.test("TLS: the CA bundle is read again for each connection", async () => {
  await inWorld({ names: ["localhost"] }, async ({ options, server, caFile, show }) => {
    const bus = await connectBus(options("localhost"));
    const next = await createTestAuthority("next");
    await show(await next.issue({ names: ["localhost"] }));
    await server.restart();
    await waitUntil("the loss", () => !bus.connected);
    await Deno.writeTextFile(caFile, next.caCert);
    await waitUntil("the reconnection", () => bus.connected);
    await bus.flush(5_000);
    await bus.close();
  });
});

Deno.test("TLS: a peer that disconnects during the handshake fails that step", async () => {
  const peer = startFakePeer(async (conn) => {
    await conn.write(new TextEncoder().encode('INFO {"server_id":"x","version":"2.10.0","tls_required":true}\r\n'));
    await conn.read(new Uint8Array(4_096));
  });
  await assertRejects(() => connectBus(testBusOptions(peer)), BusConnectError, "TLS failed");
  assertEquals(await outcome(testBusOptions(peer)), REFUSED);
  await peer.stop();
});
