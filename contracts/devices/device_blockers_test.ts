import { assertEquals } from "@std/assert";
import { blockedMessage } from "./device_blockers.ts";

Deno.test("a cause's message may hold semicolons and the names of other causes", () => {
  const blocked = "disk: cannot create the link: no space; move: no answer; it retries; ledger: it is corrupt";
  assertEquals(blockedMessage(blocked, "disk"), "cannot create the link: no space");
  assertEquals(blockedMessage(blocked, "move"), "no answer; it retries");
  assertEquals(blockedMessage(blocked, "ledger"), "it is corrupt");
  assertEquals(blockedMessage(blocked, "link"), undefined);
});
