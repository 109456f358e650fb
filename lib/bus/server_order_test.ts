import { assertEquals } from "@std/assert";
import { ServerOrder } from "./server_order.ts";

Deno.test("the first connection tries the route that worked last before the other", () => {
  const urls = ["wss://a", "tls://a", "tls://b"];
  assertEquals(new ServerOrder({ route: "nats" }).shuffled(urls, () => 0.5), ["tls://a", "tls://b", "wss://a"]);
  assertEquals(new ServerOrder({ route: "websocket" }).shuffled(urls.toReversed(), () => 0.5)[0], "wss://a");
});

Deno.test("a round of reconnects tries each server once: the last route first, and failing servers last", () => {
  const pool = [{ src: "tls://dead", reconnects: 3 }, { src: "wss://a", reconnects: 0 }, {
    src: "tls://a",
    reconnects: 0,
  }];
  const order = new ServerOrder({ route: "nats" });
  const attempts = (length: number) => Array.from({ length }, () => order.next(pool)?.src);
  assertEquals(attempts(4), ["tls://a", "tls://dead", "wss://a", "tls://a"]);
  order.onConnected("wss://a");
  assertEquals(attempts(3), ["wss://a", "tls://a", "tls://dead"]);
});
