import { assertEquals } from "@std/assert";
import { silentLogger } from "../../../lib/log.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { type AgentProcess, AgentRun } from "./agent_process.ts";
import { startResult, Supervision } from "./supervision.ts";

Deno.test("startResult() uses systemd's result names", () => {
  assertEquals(startResult({ exitCode: 0 }), { result: "protocol", exitCode: 0 });
  assertEquals(startResult({ exitCode: 1 }), { result: "exit-code", exitCode: 1 });
  assertEquals(startResult({ exitCode: 75 }), { result: "exit-code", exitCode: 75 });
  assertEquals(startResult({ signal: "SIGSEGV" }), { result: "signal", signal: "SIGSEGV" });
  for (const signal of ["SIGHUP", "SIGINT", "SIGTERM", "SIGPIPE"]) {
    assertEquals(startResult({ signal }), { result: "protocol", signal });
  }
});

Deno.test("startResult() treats an unknown end as a silent exit", () => {
  assertEquals(startResult({}), { result: "protocol", exitCode: 0 });
});

Deno.test("the watchdog counts the messages that a suspended updater has yet to read", async () => {
  const clock = new FakeClock();
  const run = new AgentRun({ pid: 1, exited: new Promise(() => {}) } as AgentProcess, "", 0, true);
  const unread = [{ watchdog: true } as const];
  const supervision = new Supervision({
    launch: () => Promise.resolve(run),
    clear: () => Promise.resolve("killed"),
    flushNotifications: async () =>
      unread.splice(0).forEach((message) => run.applyNotification(message, clock.monotonicMs())),
    outputTail: () => new Uint8Array(),
    onReady: () => {},
    clock,
    log: silentLogger,
    startTimeoutMs: 1_000,
    restartDelayMs: 5_000,
    watchdogMs: 1_000,
  }, run);
  await clock.advance(1_999);
  assertEquals(supervision.restarts, 0);
  await clock.advance(1);
  assertEquals(supervision.restarts, 1);
  supervision.end({ kind: "ready", invocationId: "" });
  await supervision.done;
});
