import { assertEquals } from "@std/assert";
import { HOLD_REASONS, type RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { assertGolden } from "../../testing/assert/golden.ts";
import {
  backAfter,
  CANARY,
  CHANGE,
  DONE,
  factsOf,
  FAILED,
  type Group,
  instantAfter,
  MINUTE_MS,
  openRecord,
  silentAfter,
  START_MS,
  startingRecord,
} from "../../testing/samples/rollout_samples.ts";
import type { RolloutFacts } from "./change.ts";
import { HOLD_RULES } from "./holds.ts";
import { nextPhase, OBSERVATION_MS, type Phase, TRANSITIONS } from "./transitions.ts";

/** The type makes sure that none is missing. */
const PHASES = Object.keys(
  { Starting: 0, Canaries: 0, Waves: 0, Observing: 0, Succeeded: 0 } satisfies Record<Phase, 0>,
) as Phase[];
const OFFLINE = { isOnline: false };
const held = (reason: string) => ({ hold: { id: "h", reason, message: "" } });
const after = (ms: number) => ({ nowMs: START_MS + ms });

function phaseAfter(record: RolloutRecord, groups: readonly Group[], facts: Partial<RolloutFacts> = {}) {
  return nextPhase(record, factsOf(groups, facts)).phase;
}

function render(): string {
  const lines = ["Phases of a rollout: phase, next phase, condition. The first row that holds applies."];
  for (const phase of PHASES) {
    const rows = TRANSITIONS.filter(({ from }) => from === phase).map(({ to, when }) => `  ${to.padEnd(12)}${when}`);
    lines.push("", phase, ...rows.length > 0 ? rows : ["  final"]);
  }
  const row = (...cells: string[]) => cells.map((cell) => cell.padEnd(19)).join("").trimEnd();
  const mark = (isSo: boolean) => isSo ? "yes" : "-";
  lines.push("", "", "Holds. fleet/rollout/holds.ts explains the columns.", "");
  lines.push(row("reason", "source", "stops", "ends", "outlasts targets", "urgent"));
  for (const reason of HOLD_REASONS) {
    const { ends, isUrgent, outlastsTargets, source, stops } = HOLD_RULES[reason];
    lines.push(row(reason, source, stops, ends, mark(outlastsTargets), mark(isUrgent)));
  }
  return `${lines.join("\n")}\n`;
}

function reachableFrom(phase: Phase): Set<Phase> {
  const reached = new Set([phase]);
  for (const known of reached) for (const { from, to } of TRANSITIONS) if (from === known) reached.add(to);
  return reached;
}

Deno.test("the tables of phases and holds are the reviewed ones", async () => {
  await assertGolden("rollout_transitions.txt", render());
});

Deno.test("every phase can be reached and can lead to Succeeded, which is final", () => {
  assertEquals(reachableFrom("Starting"), new Set(PHASES));
  assertEquals(PHASES.filter((phase) => reachableFrom(phase).has("Succeeded")), PHASES);
  assertEquals(TRANSITIONS.filter(({ from }) => from === "Succeeded"), []);
});

Deno.test("a rollout starts with the canaries that are online, or else with its waves", () => {
  const { members, phase } = nextPhase(startingRecord(), factsOf([[2, CANARY], [1, CANARY, OFFLINE], [5]]));
  assertEquals([phase, members], ["Canaries", [{ id: "d0" }, { id: "d1" }]]);
  assertEquals(phaseAfter(startingRecord(), [[5]]), "Waves");
});

Deno.test("a rollout does not start without targets, or while it is paused, held or waiting for labels", () => {
  assertEquals([
    phaseAfter(startingRecord(), []),
    phaseAfter(startingRecord(), [[5]], { change: { ...CHANGE, settings: { paused: true } } }),
    phaseAfter(startingRecord(held("NoCanaryOnline")), [[5]]),
    phaseAfter(startingRecord(), [[5]], { awaitsLabels: true }),
  ], Array(4).fill("Starting"));
});

Deno.test("the waves begin when every canary has passed, and the choice is made again if all have gone", () => {
  const phase = (changes: Partial<RolloutRecord>) => {
    const record = startingRecord({
      phase: "Canaries",
      canaries: 2,
      members: [{ id: "d0" }, { id: "d1" }],
      ...changes,
    });
    return phaseAfter(record, [[2, CANARY, DONE], [5]]);
  };
  assertEquals([phase({ canariesPassed: 1 }), phase({ canariesPassed: 2 })], ["Canaries", "Waves"]);
  assertEquals(phase({ canariesPassed: 2, ...held("BrakeApplied") }), "Canaries");
  assertEquals(phase({ canaries: 0, members: [] }), "Starting");
});

const STABILITY: Readonly<Record<string, readonly [isStable: boolean, ...Group[]]>> = {
  "five have passed and the others are offline": [false, [5, DONE], [95, OFFLINE]],
  "six have passed and the others are offline": [true, [6, DONE], [94, OFFLINE]],
  "six have passed and the others are on hold": [true, [6, DONE], [94, { isOnHold: true }]],
  "two of four have passed and the others are offline": [false, [2, DONE], [2, OFFLINE]],
  "two of three have passed and the other is offline": [true, [2, DONE], [1, OFFLINE]],
  "one has passed and the others could never run it": [true, [1, DONE], [9, { stage: "incapable" }]],
  "19 have passed and two are due": [false, [19, DONE], [2]],
  "20 have passed and two are due": [true, [20, DONE], [2]],
  "20 have passed and a pause keeps three waiting": [false, [20, DONE], [3, { stage: "waiting" }]],
  "three of 29 have failed": [false, [26, DONE], [3, FAILED]],
  "three of 30 have failed": [true, [27, DONE], [3, FAILED]],
  "it has no targets": [false],
};

for (const [name, [isStable, ...groups]] of Object.entries(STABILITY)) {
  Deno.test(`a version is ${isStable ? "" : "not "}stable if ${name}`, () => {
    assertEquals(phaseAfter(openRecord(), groups), isStable ? "Observing" : "Waves");
  });
}

Deno.test("a version is not stable while it is held, or devices soak or die", () => {
  const phases = [held("WaveStuck"), { soaking: 1 }, { dying: 1 }].map((one) =>
    phaseAfter(openRecord(one), [[9, DONE]])
  );
  assertEquals(phases, Array(3).fill("Waves"));
});

Deno.test("a stable version succeeds after an hour, unless the analysis takes its stability back", () => {
  const phase = (ms: number, changes: Partial<RolloutRecord> = {}) =>
    phaseAfter(openRecord({ phase: "Observing", stableAt: instantAfter(0), ...changes }), [[9, DONE]], after(ms));
  assertEquals([-1, 0, 1].map((ms) => phase(OBSERVATION_MS + ms)), ["Observing", "Succeeded", "Succeeded"]);
  assertEquals([phase(OBSERVATION_MS, held("DevicesSilent")), phase(OBSERVATION_MS, { dying: 1 })], ["Waves", "Waves"]);
  assertEquals(phase(OBSERVATION_MS, held("WaveStuck")), "Observing");
  assertEquals(phase(OBSERVATION_MS, { dying: 3, doubtedAt: instantAfter(0) }), "Observing");
});

Deno.test("the observation lasts until the devices that were switched off as usual are due back", () => {
  const record = openRecord({ phase: "Observing", stableAt: instantAfter(0) });
  const closed = { ...DONE, ...silentAfter(MINUTE_MS), backByMs: START_MS + 10 * OBSERVATION_MS };
  const phase = (off: number, hours: number) =>
    phaseAfter(record, [[off, closed], [10, DONE]], after(hours * OBSERVATION_MS));
  assertEquals([phase(2, 1), phase(3, 1), phase(3, 10)], ["Succeeded", "Observing", "Succeeded"]);
});

Deno.test("the observation lasts until the devices that are back have had their hour online", () => {
  const record = openRecord({ phase: "Observing", stableAt: instantAfter(0) });
  const phase = (back: number, minutes: number) =>
    phaseAfter(record, [[back, DONE, backAfter(600 * MINUTE_MS)], [10, DONE]], after(minutes * MINUTE_MS));
  assertEquals([phase(2, 601), phase(3, 654), phase(3, 655)], ["Succeeded", "Observing", "Succeeded"]);
});
