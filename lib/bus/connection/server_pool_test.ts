import { assertEquals } from "@std/assert";
import type { Route } from "../nats_settings.ts";
import { ServerPool } from "./server_pool.ts";

function poolOf(urls: readonly string[], route: Route = "nats"): ServerPool {
  return new ServerPool(urls, { route }, () => 0.5);
}

function attempts(pool: ServerPool, length = pool.size): string[] {
  return Array.from({ length }, () => pool.next().url);
}

/** A connection that has lasted, and then ended. */
function use(pool: ServerPool, url: string): void {
  pool.onConnected({ url });
  pool.startRound({ url });
}

Deno.test("the first connection tries the route that worked last before the other", () => {
  const urls = ["wss://a", "tls://a", "tls://b"];
  assertEquals(attempts(poolOf(urls)), ["tls://a", "tls://b", "wss://a"]);
  assertEquals(attempts(poolOf(urls.toReversed(), "websocket"), 1), ["wss://a"]);
});

Deno.test("a round of reconnects tries each server once: the last route first, and failing servers last", () => {
  const pool = poolOf(["tls://dead", "wss://a", "tls://a"]);
  attempts(pool, 9);
  use(pool, "tls://a");
  assertEquals(attempts(pool, 4), ["tls://a", "tls://dead", "wss://a", "tls://a"]);
  use(pool, "wss://a");
  assertEquals(attempts(pool), ["wss://a", "tls://a", "tls://dead"]);
});

Deno.test("the server whose connection has ended comes after those that were never tried", () => {
  const pool = poolOf(["tls://a", "tls://b"]);
  use(pool, pool.next().url);
  assertEquals(attempts(pool), ["tls://b", "tls://a"]);
});

Deno.test("after a login that was of no use, the round goes on with the other route", () => {
  const pool = poolOf(["tls://a", "wss://a"]);
  pool.onConnected(pool.next());
  assertEquals(pool.next().url, "wss://a");
});

Deno.test("announced servers join the pool once each, until the next announcement", () => {
  const pool = poolOf(["tls://a:4222"]);
  pool.announce({ url: "tls://a:4222" }, ["a:4222", "b:4222", "b:4222", "no address"]);
  assertEquals([pool.next(), pool.next()], [{ url: "tls://a:4222" }, {
    url: "nats://b:4222",
    announcedBy: "tls://a:4222",
  }]);
  pool.announce({ url: "nats://b:4222", announcedBy: "tls://a:4222" }, ["[::1]:4222"]);
  assertEquals(attempts(pool).sort(), ["nats://[::1]:4222", "tls://a:4222"]);
});

Deno.test("servers are not taken from a WebSocket, or from a cluster that the fleet has left", () => {
  const pool = poolOf(["wss://a/nats", "tls://a:4222"]);
  pool.announce({ url: "wss://a/nats" }, ["b:4222"]);
  assertEquals(pool.size, 2);
  pool.announce({ url: "tls://a:4222" }, ["b:4222"]);
  pool.configure(["tls://new:4222"]);
  pool.announce({ url: "tls://a:4222" }, ["b:4222"]);
  assertEquals(attempts(pool), ["tls://new:4222"]);
});
