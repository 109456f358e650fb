import { assertEquals } from "@std/assert";
import {
  CRASHED,
  DONE,
  FAILED,
  instantAfter,
  MINUTE_MS,
  START_MS,
  target,
} from "../../testing/samples/rollout_samples.ts";
import { type Attempt, judgeAttempt, type Result } from "./attempt.ts";
import type { Process, Target } from "./target.ts";

const SOAK_MS = 10 * MINUTE_MS;
const FACTS = { nowMs: START_MS, soakMs: SOAK_MS };

/** A device that runs the change, and whose latest heartbeat came that many ms after the start. */
function heard(afterMs: number, process: Partial<Process> = {}): Partial<Target> {
  return { ...DONE, heartbeatAtMs: START_MS + afterMs, process: { id: 1, boot: 1, sinceMs: START_MS, ...process } };
}

/** The results of one step for each state of a device. Each is taken at the time of its heartbeat. */
function resultsOf(...states: Partial<Target>[]): Result[] {
  let attempt: Attempt | undefined;
  return states.map((state) => {
    attempt = judgeAttempt(target(state), attempt?.soak, { ...FACTS, nowMs: state.heartbeatAtMs ?? START_MS });
    return attempt.result;
  });
}

const RESULTS: Readonly<Record<string, readonly [Result, Partial<Target>]>> = {
  "is still downloading": ["underWay", { stage: "underWay" }],
  "could not start the change": ["failed", FAILED],
  "crashes": ["failed", CRASHED],
  "fails for a reason of its own": ["inconclusive", { ...FAILED, fault: "device" }],
  "is silent": ["paused", { ...DONE, isOnline: false }],
  "is on hold": ["withdrawn", { ...DONE, isOnHold: true }],
};

for (const [name, [result, state]] of Object.entries(RESULTS)) {
  Deno.test(`the result is ${result} if the device ${name}`, () => assertEquals(resultsOf(state), [result]));
}

Deno.test("the attempt of a device that is no target any more is withdrawn", () => {
  assertEquals(judgeAttempt(undefined, undefined, FACTS).result, "withdrawn");
});

Deno.test("a device that becomes a target again starts its soak over, and has not restarted", () => {
  const { soak } = judgeAttempt(target(heard(0)), undefined, FACTS);
  const withdrawn = judgeAttempt(undefined, soak, FACTS);
  const back = target(heard(SOAK_MS, { id: 2, sinceMs: START_MS + MINUTE_MS }));
  assertEquals(judgeAttempt(back, withdrawn.soak, FACTS).result, "underWay");
});

Deno.test("an outage excuses a crash, and a change that does not start", () => {
  const result = (state: Partial<Target>) =>
    judgeAttempt(target(state), undefined, { ...FACTS, outageSinceMs: START_MS }).result;
  assertEquals([result(CRASHED), result(FAILED)], ["paused", "paused"]);
});

Deno.test("a device passes with a heartbeat at the end of the soak or later", () => {
  assertEquals(resultsOf(heard(SOAK_MS - 1), heard(SOAK_MS), heard(SOAK_MS + 1)), ["underWay", "passed", "passed"]);
});

Deno.test("time alone passes no soak, and without a soak no heartbeat is needed", () => {
  assertEquals(
    judgeAttempt(target(heard(0)), undefined, { ...FACTS, nowMs: START_MS + 9 * SOAK_MS }).result,
    "underWay",
  );
  assertEquals(judgeAttempt(target(DONE), undefined, { ...FACTS, soakMs: 0 }).result, "passed");
});

Deno.test("a restart during the soak remains the result when the device goes offline", () => {
  const restarted = heard(MINUTE_MS, { id: 2 });
  assertEquals(resultsOf(heard(0), restarted, { ...restarted, isOnline: false }), [
    "underWay",
    "restarted",
    "restarted",
  ]);
});

Deno.test("silence pauses the soak at the last heartbeat", () => {
  const silent = { ...heard(MINUTE_MS), isOnline: false };
  const backMs = 5 * SOAK_MS;
  const endMs = backMs + SOAK_MS - MINUTE_MS;
  assertEquals(
    resultsOf(heard(0), silent, silent, heard(backMs), heard(endMs - 1), heard(endMs)),
    ["underWay", "paused", "paused", "underWay", "underWay", "passed"],
  );
});

Deno.test("a restart during the soak fails the attempt for good, unless the device was failing before", () => {
  const restarted = heard(2 * SOAK_MS, { id: 2 });
  assertEquals(resultsOf(heard(0), restarted, restarted), ["underWay", "restarted", "restarted"]);
  const again = (ms: number) => ({ ...heard(ms, { id: 2, sinceMs: START_MS + SOAK_MS }), prior: "failing" } as const);
  assertEquals(resultsOf(heard(0), again(SOAK_MS), again(2 * SOAK_MS)), ["underWay", "underWay", "passed"]);
});

Deno.test("one reboot starts the soak over, and after a second the device has failed until it stays up", () => {
  const boot = (number: number, upMs = 0) =>
    heard(number * SOAK_MS + upMs, { id: number, boot: number, sinceMs: START_MS + number * SOAK_MS });
  assertEquals(resultsOf(boot(1), boot(2), boot(2, SOAK_MS)), ["underWay", "underWay", "passed"]);
  assertEquals(resultsOf(boot(1), boot(2), boot(3), boot(3, SOAK_MS)), ["underWay", "underWay", "rebooted", "passed"]);
});

Deno.test("a process that is replaced on an operator's order, or during a hold, starts the soak over", () => {
  const replaced = { id: 2, sinceMs: START_MS + MINUTE_MS };
  const soakOf = (state: Partial<Target>) => judgeAttempt(target(state), undefined, FACTS).soak;
  const ordered = judgeAttempt(
    target(heard(SOAK_MS, { ...replaced, order: "b" })),
    soakOf(heard(0, { order: "a" })),
    FACTS,
  );
  assertEquals([ordered.result, ordered.soak?.since], ["underWay", instantAfter(MINUTE_MS)]);
  assertEquals(
    resultsOf(heard(0), { ...heard(0), isOnHold: true }, heard(SOAK_MS, replaced)),
    ["underWay", "withdrawn", "underWay"],
  );
});

Deno.test("reboots that a task has ordered start the soak over, and do not add up to a failure", () => {
  const boot = (number: number, order: string) =>
    heard(number * MINUTE_MS, { id: number, boot: number, sinceMs: START_MS + number * MINUTE_MS, order });
  const ordered = [boot(1, "a"), boot(2, "a"), boot(2, "b"), boot(3, "b"), boot(3, "c"), boot(4, "c")];
  assertEquals(new Set(resultsOf(...ordered)), new Set(["underWay"]));
  assertEquals(resultsOf(...ordered, boot(5, "c")).at(-1), "rebooted");
});

/** A device that has reported an excused exit `afterMs` after the start, and has been up for `upMs` since. */
function excused(afterMs: number, upMs = 0, process: Partial<Process> = {}): Partial<Target> {
  return heard(afterMs + upMs, { excusedExit: afterMs, sinceMs: START_MS + afterMs, ...process });
}

Deno.test("each excused exit starts the soak over, and is no failure", () => {
  const [first, second] = [MINUTE_MS, SOAK_MS];
  assertEquals(
    resultsOf(heard(0), excused(first), excused(second), excused(second, SOAK_MS - 1), excused(second, SOAK_MS)),
    ["underWay", "underWay", "underWay", "underWay", "passed"],
  );
});

Deno.test("a later report prolongs no soak, whether it repeats an excused exit or has forgotten it", () => {
  const later = { sinceMs: START_MS + SOAK_MS };
  for (const report of [excused(0, SOAK_MS, later), heard(SOAK_MS, later)]) {
    assertEquals(resultsOf(excused(0), report), ["underWay", "passed"]);
  }
});

Deno.test("an excused exit forgives neither a restart nor a reboot", () => {
  assertEquals(resultsOf(heard(0), heard(1, { id: 2 }), excused(2, SOAK_MS, { id: 2 })).at(-1), "restarted");
  const boot = (number: number) => ({ id: number, boot: number });
  assertEquals(
    resultsOf(heard(0), heard(1, boot(2)), excused(2, 0, boot(2)), heard(3, boot(3)), excused(4, 0, boot(3))),
    ["underWay", "underWay", "underWay", "rebooted", "rebooted"],
  );
});

Deno.test("a soak that an excused exit starts over counts no time offline", () => {
  const offline = { ...excused(MINUTE_MS), isOnline: false };
  assertEquals(
    resultsOf(heard(0), offline, excused(MINUTE_MS, 2 * SOAK_MS), excused(MINUTE_MS, 3 * SOAK_MS)),
    ["underWay", "paused", "underWay", "passed"],
  );
});

Deno.test("a soak goes on while a worker starts again, but ends only once the worker is up", () => {
  const starting = (afterMs: number) => heard(afterMs, { comingBack: ["mail"], sinceMs: START_MS + afterMs });
  assertEquals(resultsOf(heard(0), starting(SOAK_MS - 1), heard(SOAK_MS)), ["underWay", "underWay", "passed"]);
  assertEquals(
    resultsOf(heard(0), starting(SOAK_MS), starting(SOAK_MS + 1), heard(SOAK_MS + 2), starting(SOAK_MS + 3)),
    ["underWay", "underWay", "underWay", "passed", "passed"],
  );
});

/** The results once the soak's time is up, for each list of containers that are starting again. */
function resultsWhileStarting(...steps: string[][]): Result[] {
  return resultsOf(...steps.map((comingBack, index) => heard(SOAK_MS + index, { comingBack })));
}

Deno.test("a soak ends once each worker that it awaits has been up, although another is always starting", () => {
  assertEquals(
    resultsWhileStarting(["mail", "pdf"], ["pdf", "sms"], ["sms", "mail"], ["mail", "pdf"]),
    ["underWay", "underWay", "passed", "passed"],
  );
});

Deno.test("a soak does not end while one worker stays down, although the others come back", () => {
  assertEquals(resultsWhileStarting(["mail", "pdf"], ["pdf"], ["pdf", "sms"]), ["underWay", "underWay", "underWay"]);
});

Deno.test("an outage does not excuse an install that had failed long before it", () => {
  const failed = target({ stage: "failed", fault: "change", failedAtMs: START_MS });
  const resultWith = (outageSinceMs: number) => judgeAttempt(failed, undefined, { ...FACTS, outageSinceMs }).result;
  assertEquals([resultWith(START_MS + 60_000), resultWith(START_MS + 600_000)], ["paused", "failed"]);
});
