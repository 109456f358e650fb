import { assertEquals } from "@std/assert";
import { POST_MORTEM_LINE_MAX_CHARS, POST_MORTEM_LINES_MAX } from "../../contracts/core/limits.ts";
import { SkippingClock } from "../../testing/fakes/skipping_clock.ts";
import { lastLines, runBounded } from "./run_bounded.ts";

function of(text: string): string[] {
  return lastLines(new TextEncoder().encode(text));
}

Deno.test("lastLines() keeps the last lines up to the limit", () => {
  const lines = (count: number) => Array.from({ length: count }, (_, index) => `line ${index}`);
  for (const count of [0, 1, POST_MORTEM_LINES_MAX - 1, POST_MORTEM_LINES_MAX]) {
    assertEquals(of(lines(count).join("\n")), lines(count));
  }
  assertEquals(of(lines(POST_MORTEM_LINES_MAX + 1).join("\n")), lines(POST_MORTEM_LINES_MAX + 1).slice(1));
});

Deno.test("lastLines() truncates a line at its limit", () => {
  for (const length of [POST_MORTEM_LINE_MAX_CHARS - 1, POST_MORTEM_LINE_MAX_CHARS]) {
    assertEquals(of("x".repeat(length)), ["x".repeat(length)]);
  }
  const [cut = ""] = of("x".repeat(POST_MORTEM_LINE_MAX_CHARS + 1));
  assertEquals([cut.length, cut.at(-1)], [POST_MORTEM_LINE_MAX_CHARS, "…"]);
});

Deno.test("lastLines() leaves out colours, empty lines and control characters", () => {
  assertEquals(of("\u001b[1;31merror\u001b[0m: x\r\n\n  \n\ta\u0000b\u0007\r\u001b]0;title\u0007c"), [
    "error: x",
    " a b",
    "c",
  ]);
});

Deno.test("lastLines() accepts binary output", () => {
  assertEquals(lastLines(new Uint8Array([0xff, 0x41, 0x0a])), ["\ufffdA"]);
});

Deno.test("runBounded() does not blame a command for the time that the updater was suspended", async () => {
  const clock = new SkippingClock();
  const bounds = { clock, timeoutMs: 60_000, maxOutputBytes: 100, signal: new AbortController().signal };
  const running = runBounded({ program: "/bin/sh", args: ["-c", "exit 3"], environment: {} }, bounds);
  clock.skip(600_000);
  const { end, exitCode } = await running;
  assertEquals([end, exitCode], ["exit", 3]);
});
