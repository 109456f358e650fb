import { assertEquals } from "@std/assert";
import { isStaleBehindPasta, isStaleCopy, predatesNameServers, textBehindPasta } from "./resolv_conf.ts";

const fileOf = (...servers: string[]) => ({ text: "", servers, writtenMs: 1_000, hasLocalResolver: false });
const DEVICE = fileOf("192.0.2.1");

Deno.test("a file behind pasta is stale only if Podman has copied other name servers into it", () => {
  const former = fileOf("169.254.1.1", "192.0.2.2");
  assertEquals(isStaleBehindPasta(former, DEVICE), true);
  assertEquals(isStaleBehindPasta(former, { ...DEVICE, hasLocalResolver: true }), false);
  for (const servers of [["169.254.1.1", "192.0.2.1"], ["10.0.2.3", "192.0.2.2"], ["10.89.0.1"]]) {
    assertEquals(isStaleBehindPasta(fileOf(...servers), DEVICE), false, servers.join());
  }
});

Deno.test("a file in the device's network is left alone if the container's program has written it", () => {
  const verdicts = [999, 1_000, 1_001].map((startedMs) => isStaleCopy(fileOf("192.0.2.2"), startedMs, DEVICE));
  assertEquals(verdicts, [false, true, true]);
});

Deno.test("a rewritten file follows the next change too, and never counts as Podman's fallback", () => {
  const backup = fileOf("8.8.8.8");
  const rewritten = { ...backup, text: textBehindPasta(backup) };
  assertEquals([backup, DEVICE].map((device) => isStaleBehindPasta(rewritten, device)), [false, true]);
  assertEquals(predatesNameServers(rewritten, DEVICE), false);
});

Deno.test("a rewritten file has the device's search domains and options", () => {
  const text = "# DHCP\r\nsearch shop.test\r\nnameserver fe80::1%eth0\r\nnameserver 192.0.2.1\r\noptions ndots:2";
  const lines = textBehindPasta({ ...DEVICE, text }).split("\n").slice(1);
  assertEquals(lines, ["search shop.test", "options ndots:2", "nameserver 192.0.2.1", ""]);
});
