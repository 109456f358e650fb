import { assertEquals } from "@std/assert";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { digest } from "../../testing/samples/operator_samples.ts";
import {
  CHANGE,
  CRASHED,
  DONE,
  factsOf,
  FAILED,
  type Group,
  HOUR_MS,
  instantAfter,
  openRecord,
  START_MS,
  startingRecord,
} from "../../testing/samples/rollout_samples.ts";
import type { Change } from "./change.ts";
import { newCohort, waveStatus } from "./places.ts";
import { currentRollout } from "./recovery.ts";
import { nextRollout, rolloutSummary } from "./rollout.ts";
import type { Target } from "./target.ts";

const HOLD = { id: "h", reason: "BrakeApplied", message: "" };

function factsWith(change: Partial<Change>, groups: readonly Group[] = []) {
  return factsOf(groups, { change: { ...CHANGE, ...change }, nowMs: START_MS + HOUR_MS });
}

/** The first step after the record was lost, and only its summary in the status is left. */
function stepAfterLoss(lost: RolloutRecord, ...groups: Group[]): RolloutRecord {
  const facts = factsWith({ summary: rolloutSummary(lost) }, groups);
  return nextRollout(currentRollout(undefined, facts), facts);
}

Deno.test("a stored record counts for more than the status", () => {
  const stored = openRecord({ hold: HOLD });
  assertEquals(currentRollout(stored, factsWith({ summary: rolloutSummary(startingRecord()) })), stored);
});

Deno.test("a retry and a new version start over and keep the slots, but only the retry keeps the evidence", () => {
  const stored = openRecord({ hold: HOLD, inFlight: ["d0"], content: { name: "new", since: instantAfter(5) } });
  const retry = currentRollout(stored, factsWith({ identity: digest("b") }));
  const back = currentRollout(stored, factsWith({ identity: digest("b"), content: "old", isStable: true }));
  for (const { hold, inFlight, phase } of [retry, back]) {
    assertEquals([phase, hold, inFlight], ["Starting", undefined, ["d0"]]);
  }
  assertEquals([retry.content?.since, back.content?.since], [instantAfter(5), instantAfter(HOUR_MS)]);
});

Deno.test("a lost record gets its hold back with the same id", () => {
  assertEquals(stepAfterLoss(openRecord({ hold: HOLD }), [3, FAILED], [50]).hold?.id, HOLD.id);
});

Deno.test("a lost record goes on in its wave, in which the devices that have the change keep their places", () => {
  const lost = openRecord({ cohorts: [{ ...newCohort("x86_64"), wave: 2, size: 100 }] });
  const { cohorts = [] } = stepAfterLoss(lost, [40, DONE], [500]);
  assertEquals(cohorts.map((cohort) => waveStatus(cohort)), [{
    cohort: "x86_64",
    number: 2,
    size: 100,
    started: 40,
    succeeded: 40,
  }]);
  assertEquals(cohorts[0]?.offered.length, 60);
});

Deno.test("a rollout that had succeeded is not judged again, and an observation starts over", () => {
  const { hold, phase } = stepAfterLoss(openRecord({ phase: "Succeeded" }), [3, CRASHED], [3, DONE]);
  assertEquals([phase, hold], ["Succeeded", undefined]);
  assertEquals(stepAfterLoss(openRecord({ phase: "Observing" }), [6, DONE]).stableAt, instantAfter(HOUR_MS));
});

Deno.test("a rollout starts over if its canaries had not passed, or the status is about another one", () => {
  const lost = [startingRecord({ phase: "Canaries", rule: "CanariesFirst" }), openRecord({ identity: digest("b") })];
  const phases = lost.map((record) => currentRollout(undefined, factsWith({ summary: rolloutSummary(record) })).phase);
  assertEquals(phases, ["Starting", "Starting"]);
});

Deno.test("what an operator without rollouts began stays open to all", () => {
  const { cohorts, phase, rule } = currentRollout(undefined, factsWith({ summary: "unguarded" }));
  assertEquals([phase, rule, cohorts], ["Waves", "Unguarded", undefined]);
});

Deno.test("a record of an operator without phases gets the one that it was in", () => {
  const phaseOf = ({ phase: _, ...stored }: RolloutRecord, isStable = false) =>
    currentRollout(stored, factsWith({ isStable })).phase;
  assertEquals(phaseOf(startingRecord()), "Starting");
  assertEquals(phaseOf(startingRecord({ rule: "CanariesFirst" })), "Canaries");
  assertEquals([phaseOf(openRecord()), phaseOf(openRecord({ hold: HOLD }), true)], ["Waves", "Waves"]);
  assertEquals(phaseOf(openRecord(), true), "Succeeded");
});

Deno.test("such an operator's hold over inconclusive devices lasts until they recover or a person proceeds", () => {
  const ids = Array.from({ length: 10 }, (_, index) => `d${index}`);
  const cohorts = [{ ...newCohort("x86_64"), succeeded: ids.slice(0, 4), started: ids.slice(4) }];
  const { phase: _, ...stored } = openRecord({ cohorts, hold: { ...HOLD, reason: "WaveFailed" } });
  const holdAfter = (state: Partial<Target>, settings = {}) => {
    const facts = factsWith({ settings }, [[4, DONE], [6, state], [3]]);
    return nextRollout(nextRollout(currentRollout(stored, facts), facts), facts).hold?.id;
  };
  const inconclusive = { ...FAILED, fault: "device" } as const;
  assertEquals(holdAfter(inconclusive), HOLD.id);
  assertEquals([holdAfter(DONE), holdAfter(inconclusive, { acknowledgedHold: HOLD.id })], [undefined, undefined]);
});
