import { assertEquals, assertMatch } from "@std/assert";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { CRASHES_MAX } from "../../contracts/rollouts/wave_limits.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import {
  backAfter,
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
} from "../../testing/samples/rollout_samples.ts";
import { deploymentChange, subjectOf } from "../deployments/staged_deployment.ts";
import { type Analysis, analyze, LOOK_BACK_MS } from "./analysis.ts";
import type { TakenChange } from "./change.ts";
import { nextForgettingMs } from "./crashes.ts";
import { SOON_AFTER_MS, type Target, UNNOTICED_MS } from "./target.ts";

const silent = (minutes: number) => silentAfter(minutes * MINUTE_MS);
const DEAD = { ...DONE, ...silent(5) };
const ARM = { cohort: "aarch64" };
const OLD_MODEL = { labels: { model: "old" } };
const USUAL = { backByMs: START_MS + 10 * HOUR_MS };
const SHOP = { labels: { site: "shop" } };

/** By default, long after silence was first in doubt. */
function analysisOf(groups: readonly Group[], record: Partial<RolloutRecord> = {}, afterMs = 2 * HOUR_MS) {
  return analyze(openRecord({ doubtedAt: instantAfter(0), ...record }), factsOf(groups, { nowMs: START_MS + afterMs }));
}

/** A device that fell silent after five minutes, and came back ten minutes before the usual time of the analysis. */
const BACK = { ...DONE, ...backAfter(110 * MINUTE_MS) };
const HELD = { hold: { id: "held", reason: "DevicesSilent", message: "" } };

const CASES: Readonly<Record<string, readonly [reason: string | undefined, ...Group[]]>> = {
  "three of ten fall silent": ["DevicesSilent", [3, DEAD], [7, DONE], [90]],
  "two of ten fall silent": [undefined, [2, DEAD], [8, DONE], [90]],
  "three of 29 fall silent": ["DevicesSilent", [3, DEAD], [26, DONE]],
  "three of 30 fall silent": [undefined, [3, DEAD], [27, DONE]],
  "they fall silent at the end of the hour": ["DevicesSilent", [3, DONE, silentAfter(SOON_AFTER_MS)]],
  "they are switched off after the hour": [undefined, [3, DONE, silentAfter(SOON_AFTER_MS + 1)]],
  "they fall silent at the end of their hour online": ["DevicesSilent", [3, BACK, silent(165)]],
  "they are switched off after their hour online": [undefined, [3, BACK, silent(166)]],
  "nobody knows when they took it": [undefined, [3, DEAD, { tookAtMs: 0 }]],
  "they are on hold": [undefined, [3, DEAD, { isOnHold: true }]],
  "they are off as usual": [undefined, [10, DEAD, USUAL]],
  "they are not back at their usual hour": ["DevicesSilent", [10, DEAD, { backByMs: START_MS + 2 * HOUR_MS }]],
  "all fall silent that are not off as usual": ["DevicesSilent", [3, DEAD], [100, DEAD, USUAL]],
  "the others are merely off as usual": ["DevicesSilent", [10, DEAD], [90, silent(5), USUAL]],
  "an outage hits both groups": [undefined, [6, DEAD], [4, DONE], [30, silent(5.5)], [70]],
  "the others suffer far less": ["DevicesSilent", [6, DEAD], [4, DONE], [20, silent(5)], [80]],
  "many die, and the others half as often": [undefined, [60, DEAD], [40, DONE], [30, silent(5)], [70]],
  "many die, and the others less than half as often": ["DevicesSilent", [60, DEAD], [40, DONE], [29, silent(5)], [71]],
  "the others were off before": ["DevicesSilent", [5, DEAD], [5, silent(1)]],
  "the others are switched off later": ["DevicesSilent", [5, DEAD], [50, silent(15)]],
  "the others fell silent during their download": ["DevicesSilent", [5, DEAD], [5, silent(5), { stage: "underWay" }]],
  "a small cohort dies in a large fleet": ["DevicesSilent", [3, DEAD, ARM], [100, DONE]],
  "an outage hits both groups of one cohort": [undefined, [3, DEAD, ARM], [9, silent(5), ARM], [100, DONE], [100]],
  "most of one model die": ["DevicesSilent", [3, DEAD, OLD_MODEL], [2, DONE, OLD_MODEL], [100, DONE]],
  "half of one model die": [undefined, [3, DEAD, OLD_MODEL], [3, DONE, OLD_MODEL], [100, DONE]],
  "one site goes dark": [undefined, [5, DEAD, SHOP], [5, DONE]],
  "the site of all canaries goes dark": [undefined, [3, DEAD, { labels: { site: "shop", canary: "true" } }], [5, DONE]],
  "the only site goes dark": ["DevicesSilent", [5, DEAD, SHOP]],
  "two sites go dark": ["DevicesSilent", [5, DEAD, SHOP], [5, DEAD, { labels: { site: "other" } }], [10, DONE]],
  "a site loses only the devices with the change": ["DevicesSilent", [5, DEAD, SHOP], [1, SHOP], [5, DONE]],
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

Deno.test("after success, devices that join hold a rollout if they fail or die during their attempt, but not if they are shipped", () => {
  const reasonWith = (joiner: Partial<Target>) =>
    analysisOf([[3, joiner], [12, DONE]], { phase: "Succeeded" }).problem?.reason;
  assertEquals([FAILED, { ...DEAD, stage: "underWay" } as const, DEAD].map(reasonWith), [
    "BrakeApplied",
    "DevicesSilent",
    undefined,
  ]);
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

Deno.test("a hold for crashes also counts the devices without the change that were crashing already", () => {
  const baselineOf = (...groups: Group[]) => analysisOf([[3, CRASHED], ...groups]).problem?.message.split("; ")[1];
  assertEquals(baselineOf([21]), "0 of the 21 without it do");
  assertEquals(
    baselineOf([19, { isCrashing: true }], [1, { failingSinceMs: 0 }], [1, { failingSinceMs: START_MS }], [1]),
    "21 of the 22 without it do, 20 of them because of an earlier problem",
  );
});

Deno.test("silent devices first pause a rollout, in case they are the start of an outage", () => {
  const nowMs = START_MS + 5 * MINUTE_MS;
  const { doubtedAt, dying, problem } = analyze(openRecord(), factsOf([[3, DEAD], [9]], { nowMs }));
  assertEquals([doubtedAt, dying, problem], [instantAfter(5 * MINUTE_MS), 3, undefined]);
});

Deno.test("the doubt lasts until a heartbeat is overdue", () => {
  const reasonAfter = (ms: number) => analysisOf([[3, DONE, silent(0)], [9]], {}, ms).problem?.reason;
  assertEquals([reasonAfter(OVERDUE_MS - 1), reasonAfter(OVERDUE_MS)], [undefined, "DevicesSilent"]);
});

Deno.test("silence costs a stable version its standing only if it hits most of a group", () => {
  const reason = (...groups: Group[]) => analysisOf(groups, { phase: "Observing" }).problem?.reason;
  assertEquals([reason([10, DEAD], [10, DONE]), reason([11, DEAD], [10, DONE])], [undefined, "DevicesSilent"]);
  assertEquals([reason([3, DEAD, ARM], [50, DONE]), reason([3, DEAD, OLD_MODEL], [50, DONE])], [
    "DevicesSilent",
    "DevicesSilent",
  ]);
});

/** The first `exposed` devices have taken another change too. */
function reasonBeside(exposed: number, groups: Group[], other: Partial<TakenChange> = {}, afterMs = HOUR_MS) {
  const change = { subject: "workload", content: "2", atMs: START_MS, ...other };
  const changesOn = (id: string) => Number(id.slice(1)) < exposed ? [change] : [];
  const facts = factsOf(groups, { nowMs: START_MS + afterMs, changesOn });
  return analyze(openRecord({ doubtedAt: instantAfter(-HOUR_MS) }), facts).problem?.reason;
}

Deno.test("if a whole kind has both changes, the other kinds clear this one, unless it can still reach more of that kind", () => {
  const groups: Group[] = [[4, DEAD, OLD_MODEL], [50, DONE]];
  const withOneMore = reasonBeside(4, [...groups, [1, OLD_MODEL, silent(-90)]]);
  assertEquals([reasonBeside(4, groups), withOneMore], [undefined, "DevicesSilent"]);
});

Deno.test("a healthy device of the troubled kind that lacks the other change is no reason to blame this one", () => {
  assertEquals(reasonBeside(5, [[4, DEAD, OLD_MODEL], [2, DONE, OLD_MODEL], [50, DONE]]), undefined);
});

Deno.test("another resource's change clears only a rollout that has no online device left to reach", () => {
  const reasonWith = (left: Partial<Target>) => reasonBeside(4, [[4, DEAD], [4, DONE], [1, left]]);
  for (const stage of ["waiting", "due", "underWay"] as const) assertEquals(reasonWith({ stage }), "DevicesSilent");
  for (const left of [silent(-90), { isOnHold: true }, { stage: "incapable" } as const]) {
    assertEquals(reasonWith(left), undefined);
  }
});

Deno.test("another change clears this one only if this one runs well on enough devices without the other", () => {
  for (
    const [trouble, reason] of [[DEAD, "DevicesSilent"], [CRASHED, "DevicesRestarting"], [
      FAILED,
      "BrakeApplied",
    ]] as const
  ) {
    assertEquals(reasonBeside(4, [[4, trouble], [1, DONE]]), undefined);
    assertEquals(reasonBeside(4, [[4, trouble], [30]]), reason);
    assertEquals(reasonBeside(4, [[6, trouble], [4, DONE]]), reason);
    // One in three of the exposed devices is in trouble, so it takes three others to expect one.
    assertEquals([2, 3].map((others) => reasonBeside(9, [[3, trouble], [6 + others, DONE]])), [reason, undefined]);
  }
});

Deno.test("only a deployment's own values clear it of failures, while any change clears it of silence", () => {
  const change = deploymentChange(deployment({ name: "web" }));
  const reasonsBeside = (subject: string, waiting = 0) =>
    [CRASHED, FAILED, DEAD].map((trouble) => {
      const changesOn = (id: string) => Number(id.slice(1)) < 4 ? [{ subject, content: "2", atMs: START_MS }] : [];
      const facts = factsOf([[4, trouble], [4, DONE], [waiting]], { nowMs: START_MS + HOUR_MS, change, changesOn });
      return analyze(openRecord({ doubtedAt: instantAfter(0) }), facts).problem?.reason;
    });
  assertEquals(reasonsBeside(subjectOf(change.uid, "values"), 5), [undefined, undefined, undefined]);
  for (const subject of ["agent", subjectOf("neighbour", "version"), subjectOf("neighbour", "values")]) {
    assertEquals(reasonsBeside(subject), ["DevicesRestarting", "BrakeApplied", undefined]);
  }
});

Deno.test("two changes that harm only the devices with both do not clear each other", () => {
  const beside = (...alone: Group) =>
    reasonBeside(4 + alone[0], [[4, DEAD], [...alone, { stage: "incapable" }], [4, DONE]]);
  assertEquals([beside(2), beside(3)], [undefined, "DevicesSilent"]);
  assertEquals([beside(3, silent(30)), beside(3, { prior: "failing" })], [undefined, undefined]);
});

Deno.test("a change from long before, another round of this one, or a device that has just started clears nothing", () => {
  const groups: Group[] = [[4, CRASHED], [4, DONE]];
  const before = (ms: number) => reasonBeside(4, groups, { atMs: START_MS - ms });
  assertEquals([before(SOON_AFTER_MS), before(SOON_AFTER_MS + 1)], [undefined, "DevicesRestarting"]);
  assertEquals(reasonBeside(4, groups, { subject: "agent" }), "DevicesRestarting");
  const runFor = (ms: number) => reasonBeside(4, [[4, CRASHED], [4, DONE, { tookAtMs: START_MS + 1 }]], {}, 1 + ms);
  assertEquals([runFor(UNNOTICED_MS - 1), runFor(UNNOTICED_MS)], ["DevicesRestarting", undefined]);
});

const RESTARTED = { ...CRASHED, hasRestarted: true };

/** The analysis after each of these fleets, ten minutes apart. */
function analysisAfter(...fleets: Group[][]) {
  let analysis: Analysis = {};
  for (const [step, groups] of fleets.entries()) {
    const { crashes = [], outageAt } = analysis;
    analysis = analysisOf(groups, { crashes, ...outageAt && { outageAt } }, 10 * MINUTE_MS * (step + 1));
  }
  return analysis;
}

Deno.test("restarts add up although their containers run again, and failed health checks do not", () => {
  const oneByOne = (trouble: Partial<Target>) =>
    analysisAfter(...[0, 1, 2].map((at): Group[] => [[at, DONE], [1, trouble], [9 - at, DONE]]), [[10, DONE]]);
  assertEquals(oneByOne(RESTARTED).problem?.devices, ["d0", "d1", "d2"]);
  assertEquals(oneByOne(CRASHED).problem, undefined);
  assertEquals(oneByOne({ ...RESTARTED, fault: "device" }).problem, undefined);
});

Deno.test("a crash is forgotten when its device takes another change, and left to the brake when it rolls back", () => {
  const reasonThen = (group: Group) => analysisAfter([[5, RESTARTED]], [group]).problem?.reason;
  assertEquals(reasonThen([5, DONE]), "DevicesRestarting");
  assertEquals(reasonThen([5, DONE, { tookAtMs: START_MS + 15 * MINUTE_MS }]), undefined);
  assertEquals(reasonThen([5, FAILED]), "BrakeApplied");
});

Deno.test("during a hold, a crash counts until the device has lasted twice as long with another change", () => {
  const hold = { id: "h", reason: "DevicesRestarting", message: "" };
  const tookAtMs = START_MS + 3 * HOUR_MS;
  const problemAt = (crashMinute: number, minutesSinceChange: number, state: Partial<Target> = {}) => {
    const { crashes = [] } = analysisOf([[5, RESTARTED]], {}, crashMinute * MINUTE_MS);
    const afterMs = 3 * HOUR_MS + minutesSinceChange * MINUTE_MS;
    return analysisOf([[5, DONE, { tookAtMs, ...state }]], { crashes, hold }, afterMs).problem;
  };
  const isHeld = (...when: Parameters<typeof problemAt>) => problemAt(...when)?.reason === hold.reason;
  assertMatch(
    problemAt(10, 1)?.message ?? "",
    /; 5 got another change, but must stay online for twice as long as before$/,
  );
  assertEquals([isHeld(10, 19.9), isHeld(10, 20)], [true, false]);
  assertEquals([isHeld(0, 1.9), isHeld(0, 2)], [true, false]);
  assertEquals([isHeld(150, 119.9), isHeld(150, 120)], [true, false]);
  assertEquals([isHeld(10, 60, silent(199)), isHeld(10, 60, silent(200))], [true, false]);
  const backAtMs = tookAtMs + 10 * HOUR_MS;
  const comeback = { leftAtMs: tookAtMs, backAtMs, hourEndsMs: backAtMs + HOUR_MS, probationEndsMs: backAtMs };
  assertEquals([isHeld(10, 619.9, { comeback }), isHeld(10, 620, { comeback })], [true, false]);
  assertEquals(isHeld(10, 60, { stage: "underWay" }), true);
});

const DAY_MS = 24 * HOUR_MS;
/** When a crash at the start of the rollout is forgotten. The time of a crash is recorded to within five minutes. */
const FORGOTTEN_MS = DAY_MS + 5 * MINUTE_MS;
const WELL = { ...DONE, onlineSinceMs: START_MS };

/** Whether the rollout remembers that a device crashed at the start, after it has seen the device in these states. */
function remembers(steps: [afterMs: number, state: Partial<Target>][], record: Partial<RolloutRecord> = {}): boolean {
  let { crashes = [] } = analysisOf([[1, WELL, RESTARTED]], {}, 0);
  for (const [afterMs, state] of steps) {
    crashes = analysisOf([[1, state]], { ...record, crashes }, afterMs).crashes ?? [];
  }
  return crashes.length > 0;
}

Deno.test("a crash is forgotten after a day without another, unless the rollout is held", () => {
  assertEquals([remembers([[DAY_MS, WELL]]), remembers([[FORGOTTEN_MS, WELL]])], [true, false]);
  assertEquals(remembers([[9 * DAY_MS, WELL]], HELD), true);
  const afterSecondCrash = (ms: number) =>
    remembers([[20 * HOUR_MS, { ...WELL, ...RESTARTED }], [20 * HOUR_MS + ms, WELL]]);
  assertEquals([afterSecondCrash(DAY_MS), afterSecondCrash(FORGOTTEN_MS)], [true, false]);
});

Deno.test("a crash is forgotten only once its device has been online for an hour", () => {
  assertEquals(remembers([[9 * DAY_MS, { ...DONE, ...silent(120) }]]), true);
  const backFor = (ms: number) => remembers([[3 * DAY_MS + ms, { ...DONE, onlineSinceMs: START_MS + 3 * DAY_MS }]]);
  assertEquals([backFor(HOUR_MS - 1), backFor(HOUR_MS)], [true, false]);
});

Deno.test("a crash that an earlier operator recorded is remembered for another day, because more may have followed", () => {
  const { crashes = [] } = analysisOf([[1, WELL]], { crashes: [{ id: "d0", at: instantAfter(0) }] }, 9 * DAY_MS);
  const countAfter = (ms: number) => analysisOf([[1, WELL]], { crashes }, 9 * DAY_MS + ms).crashes?.length;
  assertEquals([countAfter(DAY_MS), countAfter(FORGOTTEN_MS)], [1, undefined]);
});

Deno.test("a rollout knows when it next forgets a crash, because no event marks that time", () => {
  const { crashes = [] } = analysisOf([[1, RESTARTED]], {}, 0);
  const waitMs = (state: Partial<Target>, record: Partial<RolloutRecord>) =>
    nextForgettingMs(openRecord(record), factsOf([[1, state]]).targets, START_MS);
  assertEquals(waitMs(WELL, { crashes }), FORGOTTEN_MS);
  assertEquals([waitMs(DEAD, { crashes }), waitMs(WELL, { crashes, ...HELD }), waitMs(WELL, {})], [null, null, null]);
});

Deno.test("an outage excuses the crashes that came with it, and no earlier ones", () => {
  const reasonWithOutageAt = (minutes: number) => {
    const outage: Group[] = [[5, RESTARTED], [20, { failingSinceMs: START_MS + minutes * MINUTE_MS }]];
    return analysisAfter([[5, RESTARTED], [20]], outage, [[25, DONE]]).problem?.reason;
  };
  assertEquals([reasonWithOutageAt(11), reasonWithOutageAt(15)], [undefined, "DevicesRestarting"]);
});

Deno.test("an outage excuses the failed installs that came with it, and no earlier ones", () => {
  const reasonWithOutageAt = (minutes: number) => {
    const groups: Group[] = [[5, FAILED, { tookAtMs: START_MS }], [20, {
      failingSinceMs: START_MS + minutes * MINUTE_MS,
    }]];
    const { outageSinceMs, problem } = analysisOf(groups);
    return [outageSinceMs !== undefined, problem?.reason];
  };
  assertEquals([reasonWithOutageAt(2), reasonWithOutageAt(3)], [[true, undefined], [true, "BrakeApplied"]]);
});

Deno.test("an outage excuses an earlier install that was rolled back during the outage", () => {
  const outageMs = START_MS + 5 * MINUTE_MS;
  const groups: Group[] = [[5, FAILED, { tookAtMs: START_MS, failedAtMs: outageMs }], [20, {
    failingSinceMs: outageMs,
  }]];
  assertEquals(analysisOf(groups).problem, undefined);
});

Deno.test("crashes are remembered again ten minutes after an outage", () => {
  const remembered = (ms: number) =>
    analysisOf([[5, RESTARTED], [20]], { outageAt: instantAfter(0) }, ms).crashes?.length;
  assertEquals([remembered(10 * MINUTE_MS - 1), remembered(10 * MINUTE_MS)], [undefined, 5]);
});

Deno.test("the threshold for crashes stays a tenth in a fleet whose crashes do not fit the record", () => {
  const after = (crashed: number) => analysisAfter([[crashed, RESTARTED], [20_000 - crashed, DONE]], [[20_000, DONE]]);
  assertEquals([after(1_600).problem, after(1_600).crashes?.length], [undefined, CRASHES_MAX]);
  assertEquals(after(2_400).problem?.reason, "DevicesRestarting");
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

Deno.test("devices on probation keep a hold for silence, but raise none and delay no undo", () => {
  const message = (groups: Group[], record: Partial<RolloutRecord>, afterMs = 2 * HOUR_MS - 1) =>
    analysisOf(groups, record, afterMs).problem?.message.split("; ").at(-1);
  assertEquals(message([[2, BACK], [1, DEAD]], HELD), "2 came back, but must stay online for twice as long as before");
  assertEquals(message([[2, BACK], [1, DEAD]], HELD, 2 * HOUR_MS), undefined);
  assertEquals(message([[3, BACK], [27, DONE]], HELD), undefined);
  assertEquals(message([[3, BACK]], {}), undefined);
  assertEquals(message([[3, BACK, { prior: "ranWell" }]], HELD), undefined);
});

Deno.test("devices that fall silent on probation keep the hold, even at closing time", () => {
  const reason = (minutes: number) =>
    analysisOf([[3, BACK, silent(minutes), USUAL]], HELD, 3 * HOUR_MS).problem?.reason;
  assertEquals([reason(119), reason(120)], ["DevicesSilent", undefined]);
});
