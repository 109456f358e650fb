import { assert, assertEquals } from "@std/assert";
import { binaryPath } from "../../contracts/core/managed_paths.ts";
import type { Failure } from "../../contracts/updater/journal.ts";
import { pure } from "../../testing/pure.ts";
import {
  ENVIRONMENT_FAILURE,
  SAMPLE_PATHS,
  SAMPLE_RECORDS,
  SAMPLE_START_MS,
  VERSION_FAILURE,
} from "../../testing/samples/upgrade_samples.ts";
import { type AgentEvent, type AgentOutcome, recover, transition } from "./transitions.ts";

const PREVIOUS = binaryPath(SAMPLE_PATHS, "1.0.0");
const CANDIDATE = binaryPath(SAMPLE_PATHS, "2.0.0");
const STOP_FAILED: AgentEvent = { kind: "StopFailed", error: "a process is left" };

function recordIn(state: string) {
  const record = SAMPLE_RECORDS[state];
  assert(record !== undefined, state);
  return record;
}

/** The phase and the next effect, once these events have happened in a state. */
function after(state: string, ...events: AgentEvent[]) {
  let outcome: AgentOutcome = { record: recordIn(state) };
  for (const event of events) outcome = transition(outcome.record, { ...event, atMs: SAMPLE_START_MS });
  return [outcome.record.transaction?.phase, outcome.effect];
}

/** The start of an agent has failed, with this result from systemd. */
function startFailed(result: string): AgentEvent {
  const failure: Failure = { ...VERSION_FAILURE, postMortem: { stage: "start", result } };
  return { kind: "StartFailed", failure };
}

pure("an upgrade selects the candidate only once the running agent has stopped", () => {
  const stopping = "activating (stopping)";
  assertEquals(after(stopping, { kind: "ServiceStopped" }), ["activating", { kind: "SelectBinary", path: CANDIDATE }]);
  assertEquals(after(stopping, STOP_FAILED), ["rolling-back", { kind: "StopService" }]);
});

pure("an upgrade commits when the candidate is ready, and rolls back when it fails to start", () => {
  assertEquals(after("activating (starting)", { kind: "ServiceStarted" }), ["committed", undefined]);
  assertEquals(after("activating (starting)", startFailed("timeout")), ["rolling-back", { kind: "StopService" }]);
});

pure("a rollback repeats a stop that failed, so that two agents never run together", () => {
  assertEquals(after("rolling-back", STOP_FAILED), ["rolling-back", { kind: "Wait" }]);
  assertEquals(after("rolling-back", STOP_FAILED, { kind: "RetryDue" }), ["rolling-back", { kind: "StopService" }]);
  assertEquals(
    after("rolling-back", STOP_FAILED, { kind: "RetryDue" }, { kind: "ServiceStopped" }),
    ["rolling-back", { kind: "SelectBinary", path: PREVIOUS }],
  );
});

pure("a rollback tries again if the previous agent is slow to start, or cut off", () => {
  assertEquals(after("rolling-back", startFailed("timeout")), ["rolling-back", { kind: "Wait" }]);
  const cutOff: AgentEvent = { kind: "StartFailed", failure: ENVIRONMENT_FAILURE };
  assertEquals(after("rolling-back", cutOff), ["rolling-back", { kind: "Wait" }]);
});

pure("a rollback quarantines the device if the previous agent crashes", () => {
  assertEquals(after("rolling-back", startFailed("exit-code")), ["rollback-failed", undefined]);
});

pure("a starting updater restores the previous agent if the upgrade had not finished", () => {
  for (const state of ["preparing", "activating (stopping)", "activating (starting)", "rolling-back"]) {
    assertEquals(recover(recordIn(state), SAMPLE_START_MS).effect, { kind: "RestorePrevious", path: PREVIOUS }, state);
  }
  assertEquals(recover(recordIn("committed"), SAMPLE_START_MS).effect, undefined);
});
