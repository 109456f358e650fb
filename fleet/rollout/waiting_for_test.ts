import { assertEquals } from "@std/assert";
import type { Cohort, RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import {
  CANARY,
  CHANGE,
  DONE,
  factsOf,
  type Group,
  HOUR_MS,
  instantAfter,
  openRecord,
  silentAfter,
  START_MS,
  startingRecord,
} from "../../testing/samples/rollout_samples.ts";
import { waitingText } from "../display/waiting_text.ts";
import type { RolloutSettings } from "./change.ts";
import { newCohort } from "./places.ts";
import { waitingFor } from "./waiting_for.ts";

const OFFLINE = silentAfter(0);
const outside = (wasAbsent = false) =>
  ({ stage: "waiting", isOutsideWindow: true, window: { opensMs: START_MS + HOUR_MS, wasAbsent } }) as const;
const wave = (changes: Partial<Cohort>) => openRecord({ cohorts: [{ ...newCohort("x86_64"), ...changes }] });
const CANARIES = startingRecord({ phase: "Canaries", rule: "CanariesFirst", members: [{ id: "d0" }, { id: "d1" }] });

function text(record: RolloutRecord, groups: Group[], settings: RolloutSettings = { soakSeconds: 600 }) {
  return waitingText(waitingFor(record, factsOf(groups, { change: { ...CHANGE, settings } })));
}

Deno.test("a rollout waits for nothing while a device is at work, or when it is paused, held or finished", () => {
  const record = wave({ offered: ["d0", "d1"] });
  assertEquals(text(record, [[1, OFFLINE], [1]]), undefined);
  assertEquals(text(record, [[1, OFFLINE], [1, { stage: "underWay" }]]), undefined);
  assertEquals(text(record, [[2, OFFLINE]], { paused: true }), undefined);
  assertEquals(text({ ...record, hold: { id: "a", reason: "WaveFailed", message: "" } }, [[2, OFFLINE]]), undefined);
  assertEquals(text(wave({ succeeded: ["d0", "d1"] }), [[2, DONE]]), undefined);
});

Deno.test("a canary's soak is named even if its wave does not soak, and has no known end on a metered device at rest", () => {
  const soak = { process: 1, since: instantAfter(0) };
  const record = { ...CANARIES, members: [{ id: "d0", soak }] };
  assertEquals(text(record, [[1, CANARY, DONE], [1]]), "the soak (until 2026-03-01T12:10:00Z)");
  assertEquals(text(record, [[1, CANARY, DONE, { extraSilenceMs: HOUR_MS }], [1]]), "the soak");
});

Deno.test("each device that is left is named under its reason", () => {
  const groups: Group[] = [
    [1, { isOnHold: true }],
    [1, { isOnHold: true, stage: "incapable" }],
    [1, { deferral: { reason: "DiskFull", sinceMs: START_MS } }],
    [1, OFFLINE, { backByMs: START_MS + 1 }],
    [1, OFFLINE, { backByMs: START_MS }],
    [4, OFFLINE],
  ];
  assertEquals(text(wave({}), groups)?.split("; "), [
    "2 devices on hold (d0, d1)",
    "1 device deferring the upgrade (d2)",
    "1 device off at the usual hours (d3)",
    "5 offline devices (d4, d5, d6 and 2 more)",
  ]);
});

Deno.test("while others wait for a wave, only the devices of that wave are named", () => {
  assertEquals(text(wave({ started: ["d0"] }), [[1, DONE, OFFLINE], [5, OFFLINE], [5]]), "1 offline device (d0)");
});

Deno.test("a soak lasts until its last device has soaked, and the pause after a later wave as long as a soak", () => {
  const soaks = [0, 1].map((index) => ({ id: `d${index}`, soak: { process: 1, since: instantAfter(index * 60_000) } }));
  assertEquals(text(wave({ started: ["d0", "d1"], soaks }), [[2, DONE], [5]]), "the soak (until 2026-03-01T12:11:00Z)");
  const passed = wave({ wave: 2, size: 100, started: ["d0"], passedAt: instantAfter(0) });
  assertEquals(text(passed, [[1, DONE, OFFLINE], [5]]), "the pause before the next wave (until 2026-03-01T12:10:00Z)");
});

Deno.test("nobody waits for the soak of a device that has restarted during it", () => {
  const soaks = [{ id: "d0", soak: { process: 99, since: instantAfter(0) } }];
  assertEquals(text(wave({ started: ["d0"], succeeded: ["d1", "d2"], soaks }), [[3, DONE]]), undefined);
});

Deno.test("a closed window is named, unless no canary is on when it opens", () => {
  const window = "the change window (opens 2026-03-01T13:00:00Z)";
  assertEquals(text(wave({}), [[5, outside()]]), window);
  assertEquals(text(CANARIES, [[1, CANARY, outside(true)], [1, CANARY, outside()], [5, outside()]]), window);
  const groups: Group[] = [[2, CANARY, outside(true)], [5, outside()]];
  assertEquals(text(CANARIES, groups), "the canaries, which are off during the window (d0, d1)");
});

Deno.test("canaries that are all away are named", () => {
  const record = startingRecord({ hold: { id: "a", reason: "NoCanaryOnline", message: "" } });
  assertEquals(text(record, [[1, CANARY, OFFLINE], [5]]), "the canary, which is offline or on hold (d0)");
});
