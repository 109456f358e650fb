/**
 * Turns the result of starting or stopping the agent into an event for the upgrade's state machine. A failure is blamed
 * on the binary, on its environment, or on neither. It comes with diagnostics (a post-mortem) small enough for the
 * journal.
 *
 * @module
 */
import type { PostMortem } from "../../contracts/releases/agent_upgrade.ts";
import { defined } from "../../contracts/core/defined.ts";
import { bounded } from "../../contracts/core/formats.ts";
import type { Failure } from "../../contracts/updater/journal.ts";
import {
  DETAIL_MAX_CHARS,
  POST_MORTEM_LINE_MAX_CHARS,
  POST_MORTEM_LINES_MAX,
  POST_MORTEM_MAX_BYTES,
  SHORT_TEXT_MAX_CHARS,
  STATUS_TEXT_MAX_CHARS,
} from "../../contracts/core/limits.ts";
import { ENVIRONMENT_STEPS, EXIT_ENVIRONMENT, readinessStepOf } from "../../contracts/devices/readiness.ts";
import { withLastLines } from "../machine/record_store.ts";
import type { StartOutcome, StopOutcome } from "../services/service_manager.ts";
import type { AgentEvent } from "./transitions.ts";

type Failed = Extract<StartOutcome, { kind: "failed" }>;

export function judgeStop(outcome: StopOutcome): AgentEvent {
  switch (outcome.kind) {
    case "stopped":
      return { kind: "ServiceStopped" };
    case "not-stopped":
      return { kind: "StopFailed", error: outcome.message };
    case "no-verdict":
      return { kind: "JobInconclusive", error: outcome.message };
  }
}

export function judgeStart(outcome: StartOutcome, unit: string): AgentEvent {
  switch (outcome.kind) {
    case "ready":
      return defined({ kind: "ServiceStarted", invocationId: outcome.invocationId });
    case "no-verdict":
      return { kind: "JobInconclusive", error: `the start was inconclusive (${outcome.why}): ${outcome.message}` };
    case "failed":
      return { kind: "StartFailed", failure: failureOf(outcome, unit) };
  }
}

function failureOf(outcome: Failed, unit: string): Failure {
  const { reason, error } = describe(outcome);
  const { result, durationMs, exitCode, signal, statusText, invocationId } = outcome;
  const lastLines = [...outcome.lastLines];
  const postMortem = boundedPostMortem(
    defined({ stage: "start", result, unit, durationMs, lastLines, exitCode, signal, statusText, invocationId }),
  );
  return isEnvironment(outcome)
    ? { reason: "EnvironmentUnavailable", failureClass: "environment", error, postMortem }
    : { reason, failureClass: "version", error, postMortem };
}

/**
 * Whether the environment caused the failure, so that any binary would have failed. That covers exit code 75, a lack of
 * memory or other resources, and a timeout while the agent waited for a dependency such as Podman or DNS.
 */
function isEnvironment({ result, exitCode, signal, statusText = "" }: Failed): boolean {
  if (result === "exit-code") return exitCode === EXIT_ENVIRONMENT;
  // Attribute SIGKILL to the OOM killer: no program sends it to itself, and a kill at the time limit is reported as
  // `timeout`. Without cgroup memory accounting, as on a Raspberry Pi, SIGKILL is the only sign of an OOM kill.
  if (result === "signal") return signal === "SIGKILL";
  if (result === "oom-kill" || result === "resources") return true;
  if (result !== "timeout") return false;
  const step = readinessStepOf(statusText);
  return step !== undefined && ENVIRONMENT_STEPS.has(step);
}

function describe({ result, exitCode, signal, statusText }: Failed): Pick<Failure, "reason" | "error"> {
  const last = statusText === undefined || statusText === "" ? "" : `, last status: ${statusText}`;
  switch (result) {
    case "protocol":
      return { reason: "ExitedBeforeReady", error: `the agent exited with 0 before it was ready${last}` };
    case "exit-code":
      return {
        reason: "ExitedBeforeReady",
        error: `the agent exited with ${exitCode ?? "?"} before it was ready${last}`,
      };
    case "signal":
    case "core-dump":
      return {
        reason: "KilledBeforeReady",
        error: `the agent was killed by ${signal ?? "a signal"} before it was ready${last}`,
      };
    case "timeout":
      return { reason: "NeverReady", error: `the agent was not ready in time${last}` };
    case "oom-kill":
      return { reason: "OutOfMemory", error: `the agent ran out of memory before it was ready${last}` };
    case "resources":
      return { reason: "ResourcesExhausted", error: "the agent could not be started: out of system resources" };
    case "watchdog":
      return { reason: "WatchdogExpired", error: `the agent stopped answering the watchdog${last}` };
  }
}

/**
 * Truncates each field to its limit, then drops the oldest lines until the whole fits {@link POST_MORTEM_MAX_BYTES}.
 */
export function boundedPostMortem(found: PostMortem): PostMortem {
  const { lastLines = [], statusText, failedCheck, signal, unit, invocationId, ...rest } = found;
  const base: PostMortem = defined({
    ...rest,
    result: clean(found.result),
    signal: signal && clean(signal),
    unit: unit && clean(unit),
    invocationId: invocationId && clean(invocationId),
    statusText: statusText && clean(statusText, STATUS_TEXT_MAX_CHARS),
    failedCheck: failedCheck && { name: clean(failedCheck.name), reason: clean(failedCheck.reason, DETAIL_MAX_CHARS) },
  });
  const lines = lastLines.slice(-POST_MORTEM_LINES_MAX).map((line) => clean(line, POST_MORTEM_LINE_MAX_CHARS));
  return withLastLines(base, lines, POST_MORTEM_MAX_BYTES);
}

/**
 * Truncates the text, and replaces control characters with spaces. They would cost six bytes each in JSON, and could
 * move a terminal's cursor.
 */
function clean(text: string, maxChars: number = SHORT_TEXT_MAX_CHARS): string {
  // deno-lint-ignore no-control-regex -- control characters are what is replaced
  return bounded(text.replaceAll(/[\u0000-\u001f\u007f]/g, " ").toWellFormed(), maxChars);
}
