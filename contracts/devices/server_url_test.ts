import { assertEquals } from "@std/assert";
import { accepts } from "../core/codec.ts";
import { serverUrl } from "./server_url.ts";

Deno.test("a server URL has a path only with wss://, and never a login or a query", () => {
  const good = ["nats://a", "tls://a:4222/", "wss://a", "wss://a.example:8443/fleet/nats", "wss://[::1]:65535/"];
  const bad = ["ws://a", "https://a", "tls://a/nats", "wss://u:p@a", "wss://a/?k=v", "wss://a/b c", "wss://a:65536"];
  assertEquals([...good, ...bad].filter((url) => accepts(serverUrl, url)), good);
});
