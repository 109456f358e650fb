import { assert, assertEquals } from "@std/assert";
import { type AgentProcess, AgentRun } from "./agent_process.ts";

const PROCESS: AgentProcess = { pid: 42, startTicks: 7, exited: new Promise(() => {}), release: () => {} };

function newRun(): AgentRun {
  return new AgentRun(PROCESS, "a".repeat(32), 100);
}

Deno.test("a run is ready once READY arrives with its main PID", async () => {
  const run = newRun();
  assertEquals(run.applyNotification({ ready: true }, 110), false);
  assertEquals(run.applyNotification({ ready: true, mainPid: 43 }, 120), false);
  assertEquals([run.isReady, run.aliveMs], [false, 100]);
  assertEquals(run.applyNotification({ ready: true, mainPid: 42 }, 130), true);
  assertEquals([run.isReady, run.aliveMs], [true, 130]);
  await run.ready;
});

Deno.test("a run keeps its last status, and ignores other processes' statuses", () => {
  const run = newRun();
  assert(run.applyNotification({ status: "one", mainPid: 42 }, 110));
  assert(run.applyNotification({ status: "two" }, 120));
  assertEquals(run.applyNotification({ status: "three", mainPid: 41 }, 130), false);
  assertEquals(run.statusText, "two");
});

Deno.test("a run is alive when it says so", () => {
  const run = newRun();
  run.applyNotification({ watchdog: true, mainPid: 42 }, 500);
  run.applyNotification({ status: "busy", mainPid: 42 }, 600);
  assertEquals(run.aliveMs, 500);
});

Deno.test("a run that was adopted is ready from the start", async () => {
  const run = new AgentRun(PROCESS, "b".repeat(32), 100, true);
  assertEquals(run.isReady, true);
  await run.ready;
});
