/** A failure here after an upgrade of `@nats-io/nats-core` means that its private API has changed. */
import type { ConnectionOptions, Server } from "@nats-io/nats-core";
import { assert, assertEquals, assertRejects } from "@std/assert";
import { errors, isOlderVersion, NatsClient, type Transport } from "./nats_core.ts";
import { BusTransport } from "./transport.ts";
import { AbortableQueue } from "./watch.ts";

const GREETING = { version: "2.10.0", proto: 1, max_payload: 1_024 };

/** Plays the server in memory. */
class ScriptedTransport implements Transport {
  readonly lang = "test";
  readonly version = "1";
  readonly #ended = new AbortController();
  readonly #closed = Promise.withResolvers<void>();
  readonly #lines = new AbortableQueue<string>(this.#ended.signal);
  options: ConnectionOptions = {};
  announces: string[] = [];
  onConnect = () => {};
  onPing = () => this.say("PONG");

  say(line: string): void {
    this.#lines.push(`${line}\r\n`);
  }

  greet(): void {
    this.say(`INFO ${JSON.stringify({ ...GREETING, connect_urls: this.announces })}`);
  }

  async connect(_server: Server, options: ConnectionOptions): Promise<void> {
    this.options = options;
    this.onConnect();
    this.greet();
  }

  async *[Symbol.asyncIterator](): AsyncIterableIterator<Uint8Array> {
    for (let line; (line = await this.#lines.take()) !== null;) yield new TextEncoder().encode(line);
  }

  send(frame: Uint8Array): void {
    if (new TextDecoder().decode(frame).includes("PING")) this.onPing();
  }

  get isClosed(): boolean {
    return this.#ended.signal.aborted;
  }

  isEncrypted = () => false;
  closed = () => this.#closed.promise;
  discard = () => this.#ended.abort();
  close = async () => this.discard();
  disconnect = () => this.#closed.resolve();
}

function test(name: string, body: (client: NatsClient, transport: ScriptedTransport) => Promise<void>): void {
  Deno.test(`nats-core: ${name}`, { permissions: "none" }, async () => {
    const transport = new ScriptedTransport();
    const options = { servers: ["first.test:4222"], resolve: false, reconnect: false, custom: "kept" };
    const client = new NatsClient(options, () => transport);
    try {
      await body(client, transport);
    } finally {
      await client.connection.close();
    }
  });
}

function pool(client: NatsClient): string[] {
  return client.connection.getServers().map(({ hostname }) => hostname).sort();
}

test("dials through our transport and passes it options that the package does not know", async (client, transport) => {
  assertEquals(client.connected, false);
  await client.dial();
  assertEquals(client.connected, true);
  assert(client.transport === transport);
  assertEquals(Reflect.get(transport.options, "custom"), "kept");
  transport.disconnect();
  await client.connection.closed();
  assertEquals(client.connected, false);
});

test("a pending login can be aborted", async (client, transport) => {
  transport.onPing = () => client.abortLogin();
  await assertRejects(() => client.dial(), Error, "the server closed the connection");
});

test("a refused login is an AuthorizationError", async (client, transport) => {
  transport.onPing = () => transport.say("-ERR 'Authorization Violation'");
  await assertRejects(() => client.dial(), errors.AuthorizationError);
  assert(client.takeServerError() instanceof errors.AuthorizationError);
  assertEquals(client.takeServerError(), undefined);
});

test("servers and timeout can change after connecting, and announced servers stay", async (client, transport) => {
  transport.announces = ["announced.test:4222"];
  await client.dial();
  client.configureReconnect(["first.test:4222", "second.test:4222"], 1_234);
  assertEquals(pool(client), ["announced.test", "first.test", "second.test"]);
  assertEquals(transport.options.timeout, 1_234);
});

test("the transport can switch server announcements off and on", async (client, transport) => {
  transport.announces = ["announced.test:4222"];
  transport.onConnect = () => transport.options.ignoreClusterUpdates = true;
  await client.dial();
  assertEquals(pool(client), ["first.test"]);
  transport.options.ignoreClusterUpdates = false;
  transport.greet();
  await client.connection.flush();
  assertEquals(pool(client), ["announced.test", "first.test"]);
});

Deno.test("nats-core: versions compare numerically", () => {
  const versions = ["2.9.25", "2.10.0-RC.1", "2.10.0", "3.0.0"];
  assertEquals(versions.map((version) => isOlderVersion(version, "2.10.0")), [true, false, false, false]);
});

Deno.test("a client keeps a wss:// address without a port apart from tls:// on the same host", () => {
  const [direct, web] = ["tls://host:4222", "wss://host/nats"];
  for (const first of [direct, web]) {
    const client = new NatsClient({ servers: [first] }, () => new BusTransport());
    for (const urls of [[direct, web], [web], [direct, web], [direct]]) {
      client.setServers(urls);
      assertEquals(client.connection.getServers().map(({ src }) => src).sort(), urls);
    }
  }
});
