import { assertEquals } from "@std/assert";
import { whyBehind } from "./nats_move.ts";

Deno.test("nats move gives a device's reason without its other problems, so that devices group by it", () => {
  const why = (blocked: string) => whyBehind({ blocked, serverMove: 0 }, 1);
  const move = "move: tls://a: refused; tls://b: timed out";
  for (const blocked of [move, `disk: full; ${move}`, `${move}; podman: no socket; disk: full`]) {
    assertEquals(why(blocked), "tls://a: refused; tls://b: timed out");
  }
  assertEquals(why("podman: cannot remove: busy"), "not tried yet, or offline");
});
