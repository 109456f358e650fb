import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { type PostMortem, postMortem } from "../../contracts/releases/agent_upgrade.ts";
import {
  POST_MORTEM_LINE_MAX_CHARS,
  POST_MORTEM_LINES_MAX,
  POST_MORTEM_MAX_BYTES,
  STATUS_TEXT_MAX_CHARS,
} from "../../contracts/core/limits.ts";
import { EXIT_ENVIRONMENT, formatReadinessStatus } from "../../contracts/devices/readiness.ts";
import type { StartOutcome } from "../services/service_manager.ts";
import { boundedPostMortem, judgeStart, judgeStop } from "./verdict.ts";

type Failed = Extract<StartOutcome, { kind: "failed" }>;

function failed(overrides: Partial<Failed>): Failed {
  return { kind: "failed", result: "exit-code", lastLines: [], durationMs: 10, ...overrides };
}

function classOf(outcome: StartOutcome): string {
  const event = judgeStart(outcome, "fleet-agent.service");
  return event.kind === "StartFailed" ? `${event.failure.failureClass} ${event.failure.reason}` : event.kind;
}

Deno.test("judgeStart() blames the binary for every failure that it causes", () => {
  assertEquals(classOf(failed({ result: "protocol", exitCode: 0 })), "version ExitedBeforeReady");
  assertEquals(classOf(failed({ exitCode: 1 })), "version ExitedBeforeReady");
  assertEquals(classOf(failed({ exitCode: EXIT_ENVIRONMENT - 1 })), "version ExitedBeforeReady");
  assertEquals(classOf(failed({ exitCode: EXIT_ENVIRONMENT + 1 })), "version ExitedBeforeReady");
  assertEquals(classOf(failed({ result: "signal", signal: "SIGSEGV" })), "version KilledBeforeReady");
  assertEquals(classOf(failed({ result: "core-dump", signal: "SIGABRT" })), "version KilledBeforeReady");
  assertEquals(classOf(failed({ result: "watchdog" })), "version WatchdogExpired");
  assertEquals(classOf(failed({ result: "timeout" })), "version NeverReady");
  assertEquals(classOf(failed({ result: "timeout", statusText: "starting up" })), "version NeverReady");
  const step = formatReadinessStatus("lock", "held by another");
  assertEquals(classOf(failed({ result: "timeout", statusText: step })), "version NeverReady");
});

Deno.test("judgeStart() blames the environment when the machine is short of resources", () => {
  assertEquals(classOf(failed({ result: "oom-kill", signal: "SIGKILL" })), "environment EnvironmentUnavailable");
  assertEquals(classOf(failed({ result: "signal", signal: "SIGKILL" })), "environment EnvironmentUnavailable");
  assertEquals(classOf(failed({ result: "resources" })), "environment EnvironmentUnavailable");
});

Deno.test("judgeStart() blames the environment for exit 75 and for a timeout while waiting for it", () => {
  assertEquals(classOf(failed({ exitCode: EXIT_ENVIRONMENT })), "environment EnvironmentUnavailable");
  for (const step of ["network", "nats", "dns", "tls", "clock", "podman"] as const) {
    const statusText = formatReadinessStatus(step, "waits");
    assertEquals(classOf(failed({ result: "timeout", statusText })), "environment EnvironmentUnavailable", step);
    // An exit for another reason is a verdict, whatever the process last said.
    assertEquals(classOf(failed({ exitCode: 1, statusText })), "version ExitedBeforeReady", step);
  }
});

Deno.test("judgeStart() gives no verdict for a canceled, refused or lost job", () => {
  for (const why of ["canceled", "refused", "bus-error", "stopping"] as const) {
    assertEquals(classOf({ kind: "no-verdict", why, message: "Job canceled" }), "JobInconclusive");
  }
  assertEquals(classOf({ kind: "ready" }), "ServiceStarted");
});

Deno.test("judgeStart() keeps the candidate's post-mortem", () => {
  const event = judgeStart(
    failed({ exitCode: 3, statusText: "[podman] no socket", lastLines: ["one", "two"], invocationId: "f00d" }),
    "fleet-agent.service",
  );
  if (event.kind !== "StartFailed") throw new TypeError(event.kind);
  assertStringIncludes(event.failure.error, "[podman] no socket");
  assertEquals(event.failure.postMortem, {
    stage: "start",
    result: "exit-code",
    exitCode: 3,
    statusText: "[podman] no socket",
    unit: "fleet-agent.service",
    durationMs: 10,
    lastLines: ["one", "two"],
    invocationId: "f00d",
  });
});

Deno.test("judgeStop() maps each outcome to one event", () => {
  assertEquals(judgeStop({ kind: "stopped" }).kind, "ServiceStopped");
  assertEquals(judgeStop({ kind: "not-stopped", message: "a process is left" }).kind, "StopFailed");
  assertEquals(judgeStop({ kind: "no-verdict", message: "no bus" }).kind, "JobInconclusive");
});

function found(overrides: Partial<PostMortem>): PostMortem {
  return { stage: "start", result: "exit-code", ...overrides };
}

Deno.test("boundedPostMortem() leaves a small post-mortem unchanged", () => {
  const small = found({ exitCode: 1, statusText: "[nats] waits", lastLines: ["a line"], durationMs: 5 });
  assertEquals(boundedPostMortem(small), small);
});

Deno.test("boundedPostMortem() keeps the newest lines up to the limit", () => {
  for (const count of [POST_MORTEM_LINES_MAX - 1, POST_MORTEM_LINES_MAX, POST_MORTEM_LINES_MAX + 1]) {
    const lastLines = Array.from({ length: count }, (_, index) => `line ${index}`);
    assertEquals(boundedPostMortem(found({ lastLines })).lastLines, lastLines.slice(-POST_MORTEM_LINES_MAX));
  }
});

Deno.test("boundedPostMortem() truncates a line and a status at their limits", () => {
  for (const extra of [-1, 0, 1]) {
    const line = "x".repeat(POST_MORTEM_LINE_MAX_CHARS + extra);
    const kept = boundedPostMortem(found({ lastLines: [line] })).lastLines?.[0] ?? "";
    assertEquals(kept.length, Math.min(line.length, POST_MORTEM_LINE_MAX_CHARS));
    assertEquals(kept === line, extra <= 0);
    const statusText = "y".repeat(STATUS_TEXT_MAX_CHARS + extra);
    assertEquals(boundedPostMortem(found({ statusText })).statusText === statusText, extra <= 0);
  }
});

Deno.test("boundedPostMortem() returns a valid document of at most 8 KiB, whatever was printed", () => {
  const hostile = "\u0000\u001b[2J\ud800€".repeat(400);
  const result = boundedPostMortem(found({
    result: hostile,
    signal: hostile,
    unit: hostile,
    invocationId: hostile,
    statusText: hostile,
    failedCheck: { name: hostile, reason: hostile },
    lastLines: Array.from({ length: 100 }, () => hostile),
  }));
  assertEquals(postMortem(result, ""), result);
  assert(new TextEncoder().encode(JSON.stringify(result)).byteLength <= POST_MORTEM_MAX_BYTES);
});
