import { assertEquals } from "@std/assert";
import type { RolloutRecord } from "../../contracts/rollout.ts";
import {
  CRASHED,
  DONE,
  factsOf,
  FAILED,
  type Group,
  HOUR_MS,
  instantAfter,
  MINUTE_MS,
  openRecord,
  OVERDUE_MS,
  silentAfter,
  START_MS,
  targetsOf,
} from "../../testing/samples/rollout_samples.ts";
import { analyze, churnOf, LOOK_BACK_MS } from "./analysis.ts";
import { SOON_AFTER_MS } from "./target.ts";

const silent = (minutes: number) => silentAfter(minutes * MINUTE_MS);
const DEAD = { ...DONE, ...silent(5) };
const ARM = { cohort: "aarch64" };
const OLD_MODEL = { labels: { model: "old" } };
const SHOP = { labels: { site: "shop" } };

/** By default, long after silence was first in doubt. */
function analysisOf(groups: readonly Group[], record: Partial<RolloutRecord> = {}, afterMs = 2 * HOUR_MS) {
  return analyze(openRecord({ doubtedAt: instantAfter(0), ...record }), factsOf(groups, { nowMs: START_MS + afterMs }));
}

const CASES: Readonly<Record<string, readonly [reason: string | undefined, ...Group[]]>> = {
  "three of ten fall silent": ["DevicesSilent", [3, DEAD], [7, DONE], [90]],
  "two of ten fall silent": [undefined, [2, DEAD], [8, DONE], [90]],
  "three of 29 fall silent": ["DevicesSilent", [3, DEAD], [26, DONE]],
  "three of 30 fall silent": [undefined, [3, DEAD], [27, DONE]],
  "they fall silent at the end of the hour": ["DevicesSilent", [3, DONE, silentAfter(SOON_AFTER_MS)]],
  "they are switched off after the hour": [undefined, [3, DONE, silentAfter(SOON_AFTER_MS + 1)]],
  "nobody knows when they took it": [undefined, [3, DEAD, { tookAtMs: 0 }]],
  "they are on hold": [undefined, [3, DEAD, { isOnHold: true }]],
  "they took another change after this one": [undefined, [3, DEAD, { fault: "laterChange" }]],
  "an outage hits both groups": [undefined, [6, DEAD], [4, DONE], [30, silent(5.5)], [70]],
  "they die after an outage of both groups": ["DevicesSilent", [3, DEAD], [7, DONE, silent(15)], [5, silent(5)]],
  "the others suffer far less": ["DevicesSilent", [6, DEAD], [4, DONE], [20, silent(5)], [80]],
  "the others suffer less, but within chance": [undefined, [6, DEAD], [4, DONE], [22, silent(5)], [78]],
  "many die, and the others half as often": [undefined, [60, DEAD], [40, DONE], [30, silent(5)], [70]],
  "many die, and the others less than half as often": ["DevicesSilent", [60, DEAD], [40, DONE], [29, silent(5)], [71]],
  "the others were off before": ["DevicesSilent", [5, DEAD], [5, silent(1)]],
  "the others are switched off later": ["DevicesSilent", [5, DEAD], [50, silent(15)]],
  "the others fell silent during their download": ["DevicesSilent", [5, DEAD], [5, silent(5), { stage: "underWay" }]],
  "a small cohort dies in a large fleet": ["DevicesSilent", [3, DEAD, ARM], [100, DONE]],
  "an outage hits both groups of one cohort": [undefined, [3, DEAD, ARM], [9, silent(5), ARM], [100, DONE], [100]],
  "most of one model die": ["DevicesSilent", [3, DEAD, OLD_MODEL], [2, DONE, OLD_MODEL], [100, DONE]],
  "half of one model die": [undefined, [3, DEAD, OLD_MODEL], [3, DONE, OLD_MODEL], [100, DONE]],
  "one site goes dark": [undefined, [3, DEAD, SHOP], [100, DONE]],
  "three keep restarting": ["DevicesRestarting", [3, CRASHED], [7, DONE], [90]],
  "two keep restarting": [undefined, [2, CRASHED], [8, DONE], [90]],
  "they restart and then fall silent": ["DevicesRestarting", [3, CRASHED, silent(90)]],
  "the others restart just as much": [undefined, [3, CRASHED], [7, DONE], [3, { failingSinceMs: START_MS }], [7]],
  "the others restarted before": ["DevicesRestarting", [3, CRASHED], [7, DONE], [3, { failingSinceMs: 0 }], [7]],
  "two of two fail": [undefined, [2, FAILED]],
  "three of three fail": ["BrakeApplied", [3, FAILED]],
  "three of 29 fail": ["BrakeApplied", [3, FAILED], [26, DONE]],
  "three of 30 fail": [undefined, [3, FAILED], [27, DONE]],
  "four of 30 fail": ["BrakeApplied", [4, FAILED], [26, DONE]],
  "three fail for reasons of their own": [undefined, [3, FAILED, { fault: "device" }]],
};

Deno.test("after success, devices that join hold a rollout if they die during their attempt, but not if they are shipped", () => {
  const reasonWith = (stage: "underWay" | "done") =>
    analysisOf([[3, DEAD, { stage }], [12, DONE]], { phase: "Succeeded" }).problem?.reason;
  assertEquals([reasonWith("underWay"), reasonWith("done")], ["DevicesSilent", undefined]);
});

for (const [name, [reason, ...groups]] of Object.entries(CASES)) {
  Deno.test(`a rollout is ${reason === undefined ? "not held" : "held"} if ${name}`, () => {
    assertEquals(analysisOf(groups).problem?.reason, reason);
  });
}

Deno.test("a hold compares the devices with and without the change, and names those that died", () => {
  const { dying, problem } = analysisOf([[4, DEAD], [6, DONE], [1, silent(5)], [89]]);
  assertEquals([dying, problem], [4, {
    reason: "DevicesSilent",
    message: "4 of 10 devices fell silent soon after installing version 2; 1 of the 90 without it did",
    devices: ["d0", "d1", "d2", "d3"],
  }]);
});

Deno.test("silent devices hold a rollout at once only if there are no others to compare them with", () => {
  const nowMs = START_MS + 5 * MINUTE_MS;
  const { doubtedAt, dying, problem } = analyze(openRecord(), factsOf([[3, DEAD], [9]], { nowMs }));
  assertEquals([doubtedAt, dying, problem], [instantAfter(5 * MINUTE_MS), 3, undefined]);
  assertEquals(analyze(openRecord(), factsOf([[3, DEAD]], { nowMs })).problem?.reason, "DevicesSilent");
});

Deno.test("the doubt lasts until a heartbeat is overdue", () => {
  const reasonAfter = (ms: number) => analysisOf([[3, DONE, silent(0)], [9]], {}, ms).problem?.reason;
  assertEquals([reasonAfter(OVERDUE_MS - 1), reasonAfter(OVERDUE_MS)], [undefined, "DevicesSilent"]);
});

Deno.test("no habit of coming and going excuses the silence of every device that has the change", () => {
  for (const size of [3, 4, 5, 6]) {
    assertEquals(analysisOf([[size, DEAD]], { churnPercent: 40 }).problem?.reason, "DevicesSilent");
  }
});

Deno.test("a habit of coming and going may explain the silence of a few devices that share a label", () => {
  const groups: Group[] = [[3, { ...DEAD, ...OLD_MODEL }], [30, DEAD], [67, DONE]];
  assertEquals(analysisOf(groups, { churnPercent: 40 }).problem, undefined);
});

Deno.test("a fleet in which devices come and go is its own baseline once all have the change", () => {
  const oneByOne = (gone: number) => Array.from({ length: gone }, (_, index): Group => [1, silent(-1 - index)]);
  const churn = (gone: number) => churnOf(targetsOf(...oneByOne(gone), [20 - gone]), START_MS);
  assertEquals(churnOf(targetsOf([8, silent(-30)], [1, silent(-20)], [11]), START_MS), 0, "one outage is no habit");
  assertEquals([churn(1), churn(2), churn(3), churn(8), churn(9)], [0, 10, 15, 40, 40]);
  const reason = (churnPercent: number) => analysisOf([[4, DEAD], [16, DONE]], { churnPercent }).problem?.reason;
  assertEquals([reason(0), reason(15)], ["DevicesSilent", undefined]);
});

Deno.test("proceeding accepts the attempts so far, and no later ones", () => {
  const proceeded = { proceededAt: instantAfter(10 * MINUTE_MS) };
  const later = { ...DONE, tookAtMs: START_MS + 10 * MINUTE_MS, ...silent(15) };
  assertEquals(analysisOf([[5, DEAD], [5, DONE]], proceeded).problem, undefined);
  assertEquals(analysisOf([[5, DEAD], [5, later]], proceeded).dying, 5);
});

Deno.test("containers count if they got the change in the second in which the rollout began or proceeded", () => {
  const since = instantAfter(200);
  for (const record of [{ content: { name: "new", since } }, { proceededAt: since }]) {
    assertEquals(analysisOf([[3, CRASHED, { tookAtMs: START_MS + 300 }]], record).problem?.reason, "DevicesRestarting");
  }
});

Deno.test("after success only the brake applies, to the attempts of the last day, and a hold keeps its evidence", () => {
  const succeeded = { phase: "Succeeded" } as const;
  const reason = (group: Group, afterMs: number, record: Partial<RolloutRecord> = succeeded) =>
    analysisOf([group], record, afterMs).problem?.reason;
  assertEquals(reason([3, DEAD], HOUR_MS), undefined);
  assertEquals([reason([3, CRASHED], LOOK_BACK_MS), reason([3, CRASHED], LOOK_BACK_MS + 1)], [
    "BrakeApplied",
    undefined,
  ]);
  const hold = { id: "h", reason: "BrakeApplied", message: "" };
  assertEquals(reason([3, CRASHED], LOOK_BACK_MS + 1, { ...succeeded, hold }), "BrakeApplied");
});

Deno.test("one or two dead devices are reported only if they are the majority", () => {
  assertEquals([analysisOf([[2, DEAD], [1, DONE]]).dying, analysisOf([[2, DEAD], [2, DONE]]).dying], [2, undefined]);
});
