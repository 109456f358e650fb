/** A failure here after an upgrade of `@nats-io/nats-core` means that its private API has changed. */
import { assertEquals, assertRejects } from "@std/assert";
import { aborted } from "../async.ts";
import { errors, isOlderVersion, logIn, type ProtocolStream } from "./nats_core.ts";
import { AbortableQueue } from "./buckets/watch.ts";

const ANNOUNCED = ["192.0.2.2:4222", "192.0.2.3:4222"];

/** Plays the server in memory. */
class ScriptedStream implements ProtocolStream {
  readonly isEncrypted = false;
  readonly #ending = new AbortController();
  readonly #lines = new AbortableQueue<string>(this.#ending.signal);
  readonly ended = aborted(this.#ending.signal);
  onPing = () => this.say("PONG");
  readers = 0;
  onHeard = (_line: string) => {};

  constructor(serverName = "one") {
    const info = { server_name: serverName, version: "2.10.0", proto: 1, max_payload: 1_024, connect_urls: ANNOUNCED };
    this.say(`INFO ${JSON.stringify(info)}`);
  }

  get isOpen(): boolean {
    return !this.#ending.signal.aborted;
  }

  say(line: string): void {
    this.#lines.push(line);
  }

  async *[Symbol.asyncIterator](): AsyncIterableIterator<Uint8Array> {
    this.readers++;
    for (let line; (line = await this.#lines.take()) !== null; this.onHeard(line)) {
      yield new TextEncoder().encode(`${line}\r\n`);
    }
  }

  send(frame: Uint8Array): void {
    if (new TextDecoder().decode(frame).includes("PING")) this.onPing();
  }

  end(): void {
    this.#ending.abort();
  }
}

function test(name: string, body: () => Promise<void>): void {
  Deno.test(`nats-core: ${name}`, { permissions: "none" }, body);
}

// The sanitizer fails this test if the package keeps a timer for its pings.
test("logins at the same time each get their own stream, and start no timer", async () => {
  const connections = await Promise.all(["one", "two"].map((name) => logIn(new ScriptedStream(name), {})));
  assertEquals(connections.map(({ info }) => info?.server_name), ["one", "two"]);
});

test("the connection closes with its stream, and tells the server's last error", async () => {
  const stream = new ScriptedStream();
  const connection = await logIn(stream, {});
  stream.say("-ERR 'User Authentication Expired'");
  assertEquals((await connection.closed())?.constructor, errors.UserAuthenticationExpiredError);
  assertEquals(stream.isOpen, false);
});

test("a login fails when its stream ends", async () => {
  const stream = new ScriptedStream();
  stream.onPing = () => stream.end();
  await assertRejects(() => logIn(stream, {}), errors.ConnectionError);
  await assertRejects(() => logIn(stream, {}), errors.ConnectionError);
});

test("a stream that ends with the answer to the login fails the login", async () => {
  const stream = new ScriptedStream();
  stream.onHeard = (line) => line === "PONG" && stream.end();
  await assertRejects(() => logIn(stream, {}), errors.ConnectionError);
});

test("the connection shows which servers its cluster has announced", async () => {
  assertEquals((await logIn(new ScriptedStream(), {})).info?.connect_urls, ANNOUNCED);
});

test("a refused login is an AuthorizationError, and no announced server is tried", async () => {
  const stream = new ScriptedStream();
  stream.onPing = () => stream.say("-ERR 'Authorization Violation'");
  await assertRejects(() => logIn(stream, {}), errors.AuthorizationError);
  assertEquals(stream.readers, 1);
});

Deno.test("nats-core: versions compare numerically", () => {
  const versions = ["2.9.25", "2.10.0-RC.1", "2.10.0", "3.0.0"];
  assertEquals(versions.map((version) => isOlderVersion(version, "2.10.0")), [true, false, false, false]);
});
