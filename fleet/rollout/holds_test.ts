import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { HOLD_REASONS, type HoldReason, type RolloutHold } from "../../contracts/rollouts/rollout_record.ts";
import { DONE, openRecord, START_MS, targetsOf } from "../../testing/samples/rollout_samples.ts";
import { gateOf } from "./gate.ts";
import { HOLD_RULES, holdRule, nextHold } from "./holds.ts";
import { newCohort } from "./places.ts";
import type { PriorState, Target } from "./target.ts";

function holdAfter(hold: RolloutHold | undefined, reason: HoldReason, devices: string[], afterMs = 0) {
  return nextHold(hold, { reason, message: `${devices.length} failed`, devices }, new Map(), START_MS + afterMs);
}

Deno.test("a hold keeps its id and its device while the problem lasts, and its message follows", () => {
  const first = holdAfter(undefined, "BrakeApplied", ["d1", "d2"]);
  assert(first);
  assertEquals(holdAfter(first, "BrakeApplied", ["d0", "d1", "d2"], 1), { ...first, message: "3 failed" });
  assertEquals(holdAfter(first, "BrakeApplied", ["d2", "d3"], 1), { ...first, device: "d2" });
});

Deno.test("another reason, or the same one after a recovery, is a hold with another id", () => {
  const first = holdAfter(undefined, "BrakeApplied", ["d1"]);
  assertNotEquals(holdAfter(first, "DevicesSilent", ["d1"])?.id, first?.id);
  assertNotEquals(holdAfter(undefined, "BrakeApplied", ["d1"], 1)?.id, first?.id);
});

Deno.test("a hold ends with its problem, but not while its failed device is only trying again", () => {
  const lasts = (reason: HoldReason, state: Partial<Target>) =>
    nextHold(holdAfter(undefined, reason, ["d0"]), undefined, targetsOf([1, state]), START_MS) !== undefined;
  const trying = { stage: "underWay", toldAtMs: START_MS } as const;
  assertEquals([lasts("CanaryFailed", trying), lasts("CanaryFailed", DONE)], [true, false]);
  assertEquals(lasts("CanaryFailed", { ...trying, isOnline: false }), false);
  assertEquals(lasts("CanarySilent", trying), false);
});

Deno.test("a reason that only a newer operator knows stops everything", () => {
  for (const reason of ["Unheard", "constructor"]) assertEquals(holdRule({ reason })?.stops, "all");
  assertEquals(holdRule(undefined), undefined);
});

Deno.test("the gate stops what the rule of each reason says", () => {
  const [held, open] = ["ReleaseHeld", "open"];
  const expected = { all: [held, held, held], waves: [held, held, open], next: ["WaitingForWave", open, open] };
  const cohorts = [{ ...newCohort("x86_64"), offered: ["placed"] }];
  for (const reason of HOLD_REASONS) {
    const record = openRecord({ cohorts, hold: { id: "h", reason, message: "" } });
    const gate = (id: string, prior: PriorState): string => gateOf(record, {}, id, { cohort: "x86_64", prior });
    const gates = [gate("waiting", "healthy"), gate("placed", "healthy"), gate("returning", "ranWell")];
    assertEquals(gates, expected[HOLD_RULES[reason].stops], reason);
  }
});
