import { assertEquals } from "@std/assert";
import { ansiPaint } from "./terminal.ts";
import { wrap, wrapAfterPrefix, wrapLines } from "./wrap.ts";

Deno.test("wrap() breaks between words and in lists, once a text is wider than the line", () => {
  assertEquals([8, 7, 6].map((width) => wrap("one two", width)), [["one two"], ["one two"], ["one", "two"]]);
  assertEquals(wrap("shops,depots,lab", 13), ["shops,depots,", "lab"]);
  assertEquals(wrap(`${ansiPaint("one", "bad")} two`, 7).length, 1);
  assertEquals(wrap("one two", null), ["one two"]);
});

Deno.test("wrap() never breaks a long word or a command, which somebody may paste", () => {
  assertEquals(wrap("see https://files.example/agent now", 10), ["see", "https://files.example/agent", "now"]);
  assertEquals(wrap("go back: fleetctl deployment undo web", 20), ["go back:", "fleetctl deployment undo web"]);
  for (const command of ["export FLEETCTL_CONFIG=/etc/fleetctl.json", "du -xh /var | sort -h | tail"]) {
    assertEquals(wrap(`as root, run: ${command}`, 25), ["as root, run:", command]);
  }
  assertEquals(wrap("failed: Podman is not enabled", 20), ["failed: Podman is", "not enabled"]);
  assertEquals(wrap("or run 'fleetctl status'; then wait", 20), ["or run", "'fleetctl status';", "then wait"]);
});

Deno.test("wrapAfterPrefix() and wrapLines() indent the further lines", () => {
  assertEquals(wrapAfterPrefix("Why: ", "one two three", 12), "Why: one two\n     three\n");
  assertEquals(wrapLines("short\n  one two three\n", 10), "short\n  one two\n    three\n");
});
