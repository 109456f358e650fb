import { assert, assertEquals } from "@std/assert";
import { DEVICE_ID_MAX_CHARS, IN_FLIGHT_MAX, ROLLOUT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { type Cohort, type RolloutRecord, rolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { factsOf, HOUR_MS, openRecord, OVERDUE_MS, target } from "../../testing/samples/rollout_samples.ts";
import { releaseChange } from "../releases/staged_release.ts";
import type { Target } from "./target.ts";
import { placesOf } from "./gate.ts";
import { followPlaces, isIdle, mustSoak, newCohort, stillSoaking } from "./places.ts";
import { previewRollout } from "./preview.ts";
import type { RolloutSettings } from "./change.ts";

const DUE = target({ process: { id: 1, sinceMs: 0 }, heartbeatAtMs: 0 });
const DONE = { stage: "done", slot: undefined } as const;
const FAILED = { stage: "failed", slot: undefined } as const;

/** A rollout without soak and brake, so that only its waves decide. */
class Fleet {
  readonly targets = new Map<string, Target>();
  record: RolloutRecord | undefined;
  settings: RolloutSettings = { soakSeconds: 0 };
  nowMs = 0;

  constructor(sizes: Record<string, number>) {
    for (const [cohort, size] of Object.entries(sizes)) {
      for (let index = 0; index < size; index++) {
        this.targets.set(String(this.targets.size).padStart(DEVICE_ID_MAX_CHARS, "d"), { ...DUE, cohort });
      }
    }
  }

  /** Takes a step, and gives each device that may start its outcome. @returns how many those were */
  step(outcome: (target: Target, index: number) => Partial<Target> = () => DONE): number {
    const change = releaseChange(release({ name: "r", ...this.settings }));
    const { nowMs, targets } = this;
    const { gates, record } = previewRollout(this.record, { change, targets, nowMs, others: () => [] });
    this.record = rolloutRecord(record, "");
    const open = [...this.targets].filter(([id]) => gates.get(id) === "open");
    for (const [index, [id, target]] of open.entries()) this.targets.set(id, { ...target, ...outcome(target, index) });
    return open.length;
  }

  proceed(): void {
    this.settings = { ...this.settings, acknowledgedHold: this.record?.hold?.id ?? "" };
    this.nowMs++;
  }
}

Deno.test("a good change reaches 10, 100, 1,000 and then all devices", () => {
  const fleet = new Fleet({ "x86_64 script": 10_000 });
  assertEquals([fleet.step(), fleet.step(), fleet.step(), fleet.step()], [10, 90, 900, 9_000]);
});

Deno.test("a bad change reaches ten devices of each architecture, whatever their build types", () => {
  const fleet = new Fleet({ "x86_64 script": 6, "x86_64 compiled": 500, "aarch64 script": 500 });
  assertEquals([fleet.step(() => FAILED), fleet.step(), fleet.record?.hold?.reason], [20, 0, "WaveFailed"]);
});

Deno.test("devices that started before their architecture was known count among its first ten, and no other's", () => {
  const fleet = new Fleet({ unknown: 3 });
  assertEquals(fleet.step(() => ({ stage: "underWay", toldAtMs: 0, cohort: "x86_64" })), 3);
  for (const cohort of ["x86_64", "aarch64"]) {
    for (let index = 0; index < 30; index++) fleet.targets.set(`d${fleet.targets.size}`, { ...DUE, cohort });
  }
  fleet.step(() => ({ stage: "underWay" }));
  const started = [...fleet.targets.values()].filter(({ stage }) => stage !== "due");
  const countOn = (arch: string) => started.filter(({ cohort }) => cohort === arch).length;
  assertEquals([countOn("x86_64"), countOn("aarch64")], [10, 10]);
});

Deno.test("a device of unknown architecture keeps its place if a move would free it or lose evidence", () => {
  const startedAfterMove = (unknown: Partial<Cohort>, own: Partial<Cohort> = {}) => {
    const cohorts = [{ ...newCohort("unknown"), started: ["d0"], ...unknown }, { ...newCohort("x86_64"), ...own }];
    const given = factsOf([[1, { stage: "underWay", toldAtMs: 0, cohort: "x86_64" }]]);
    const moved = followPlaces(openRecord({ cohorts }), { ...given, soakMs: 45_000 });
    return moved.filter(({ started }) => started.includes("d0")).map(({ name }) => name).join();
  };
  const soaks = [{ id: "d0", soak: { process: 1, since: new Date(0).toISOString() } }];
  assertEquals(startedAfterMove({}), "x86_64");
  assertEquals(startedAfterMove({}, { wave: 2, size: 100 }), "unknown");
  assertEquals(startedAfterMove({ wave: 2, size: 100 }), "unknown");
  assertEquals([startedAfterMove({ soaks }), startedAfterMove({ excused: 1 })], ["unknown", "unknown"]);
});

Deno.test("devices that fell silent keep their places in a retry", () => {
  const fleet = new Fleet({ x86_64: 30 });
  const silent = { ...DONE, isOnline: false, tookAtMs: 0, silentSinceMs: 0 } as const;
  assertEquals(fleet.step(() => silent), 10);
  fleet.record = undefined;
  assertEquals(fleet.step(), 0);
});

Deno.test("successes on one build type do not widen the wave of another", () => {
  const fleet = new Fleet({ "x86_64 compiled": 500, "x86_64 script": 500 });
  for (let step = 0; step < 6; step++) fleet.step(({ cohort }) => cohort.endsWith("script") ? FAILED : DONE);
  assertEquals([...fleet.targets.values()].filter(({ stage }) => stage === "failed").length, 10);
});

Deno.test("a wave widens without its slowest fifth, or an unlucky half", () => {
  const next = (count: number, outcome: Partial<Target>) => {
    const fleet = new Fleet({ "x86_64 script": 200 });
    fleet.step((_, index) => index < count ? outcome : DONE);
    return [fleet.step(), fleet.record?.hold?.reason];
  };
  assertEquals(next(2, { stage: "underWay" }), [90, undefined]);
  assertEquals(next(3, { stage: "underWay" }), [0, undefined]);
  assertEquals(next(5, FAILED), [90, undefined]);
  assertEquals(next(6, FAILED), [0, "WaveFailed"]);
  const silentFor = (ms: number) => ({ stage: "underWay", isOnline: false, toldAtMs: -ms } as const);
  assertEquals(next(3, silentFor(HOUR_MS - 1)), [0, undefined]);
  assertEquals(next(5, silentFor(HOUR_MS)), [90, undefined]);
  assertEquals(next(6, silentFor(HOUR_MS)), [0, "WaveStuck"]);
  // Devices that are off as usual are no reason for a hold, and have not passed either.
  for (const count of [5, 6]) assertEquals(next(count, { ...silentFor(HOUR_MS), backByMs: 1 }), [0, undefined]);
});

Deno.test("a wave does not widen while over a fifth of its first ten devices have missed a heartbeat", () => {
  const next = (overdue: number, silentMs: number) => {
    const fleet = new Fleet({ x86_64: 200 });
    fleet.step((_, index) => ({ ...DONE, heartbeatAtMs: index < overdue ? 0 : silentMs }));
    fleet.nowMs = silentMs;
    return fleet.step();
  };
  assertEquals([next(2, OVERDUE_MS + 1), next(3, OVERDUE_MS), next(3, OVERDUE_MS + 1)], [90, 90, 0]);
});

Deno.test("devices that all went offline during their soak count as soaking until a person proceeds", () => {
  const cohort = { ...newCohort("x86_64"), started: ["d0", "d1", "d2"] };
  const facts = { ...factsOf([[3, DONE, { isOnline: false }]]), soakMs: OVERDUE_MS };
  assertEquals([stillSoaking([cohort], facts), stillSoaking([{ ...cohort, excused: 3 }], facts)], [3, 0]);
});

Deno.test("a wave after the first widens one soak after it has passed, whatever its devices do meanwhile", () => {
  const fleet = new Fleet({ x86_64: 2_000 });
  assertEquals([fleet.step(), fleet.step()], [10, 90]);
  fleet.settings = { soakSeconds: 20 };
  assertEquals(fleet.step(), 0);
  for (const [id, target] of fleet.targets) {
    if (target.stage === "done") fleet.targets.set(id, { ...target, isOnline: false });
  }
  fleet.nowMs = 19_999;
  assertEquals(fleet.step(), 0);
  fleet.nowMs++;
  assertEquals([fleet.step(), fleet.step()], [900, 0]);
});

Deno.test("a first wave that has failed everywhere is held at once, even if its devices were failing before", () => {
  const STILL_FAILING = { ...FAILED, fault: "device" } as const;
  const failing = (sizes: Record<string, number>) => {
    const fleet = new Fleet(sizes);
    for (const [id, one] of fleet.targets) {
      if (one.cohort === "x86_64") fleet.targets.set(id, { ...one, prior: "failing" });
    }
    fleet.step(({ prior }) => prior === "failing" ? STILL_FAILING : DONE);
    fleet.step();
    return fleet;
  };
  const reason = (sizes: Record<string, number>) => failing(sizes).record?.hold?.reason;
  assertEquals([2, 3, 30].map((x86_64) => reason({ x86_64 })), [undefined, "WaveFailed", "WaveFailed"]);
  assertEquals([10, 11].map((x86_64) => reason({ x86_64, aarch64: 5 })), [undefined, "WaveFailed"]);

  const fleet = failing({ x86_64: 30 });
  fleet.proceed();
  assertEquals([fleet.step(() => STILL_FAILING), fleet.step(), fleet.record?.hold?.reason], [20, 0, "WaveFailed"]);
});

Deno.test("inconclusive devices are replaced, but only once a device has passed", () => {
  const next = (count: number) => {
    const fleet = new Fleet({ "x86_64 script": 200 });
    fleet.step((_, index) => index < count ? { ...FAILED, fault: "device" } : DONE);
    return [fleet.step(() => ({})), fleet.record?.hold?.reason];
  };
  assertEquals([next(9), next(10)], [[9, undefined], [0, "WaveFailed"]]);
});

Deno.test("a device that has started keeps its place when it is retired, and one that has not gives it up", () => {
  const next = (outcome: Partial<Target>) => {
    const fleet = new Fleet({ "x86_64 script": 200 });
    fleet.step(() => outcome);
    fleet.step(() => ({}));
    const { offered = [], started = [] } = fleet.record?.cohorts?.[0] ?? {};
    const placed = [...offered, ...started];
    fleet.targets.delete(placed[0] ?? "");
    fleet.step(() => ({}));
    return fleet.record?.cohorts?.flatMap(placesOf).filter((id) => !placed.includes(id)).length;
  };
  assertEquals([next({ stage: "underWay" }), next({})], [0, 1]);
});

Deno.test("the first wave widens only when each model has passed, or three of it have failed", () => {
  const fleet = new Fleet({ "x86_64 script": 200 });
  for (const [index, [id, target]] of [...fleet.targets].entries()) {
    fleet.targets.set(id, { ...target, labels: { model: `${index % 8}` } });
  }
  const step = () => fleet.step(({ labels }) => labels.model === "0" ? FAILED : DONE);
  const failed = () => [...fleet.targets.values()].filter(({ stage }) => stage === "failed").length;
  step();
  const missing = 3 - failed();
  assertEquals([step(), failed(), fleet.record?.cohorts?.[0]?.wave], [missing, 3, 1]);
  step();
  assertEquals(fleet.record?.cohorts?.[0]?.wave, 2);
});

Deno.test("after canaries the first wave soaks too, unless it is the whole fleet", () => {
  const soaks = (size: number, cohort: Partial<Cohort>) =>
    mustSoak({ ...newCohort("x86_64"), ...cohort }, factsOf([[size]]));
  assertEquals([9, 10, 11].map((size) => soaks(size, { hasSoaked: true })), [false, false, true]);
  assertEquals([soaks(10, {}), soaks(200, { wave: 2 })], [true, false]);
});

Deno.test("a device that defers keeps its place until a heartbeat is overdue", () => {
  const deferring = target({ deferral: { reason: "DiskFull", sinceMs: 0 } });
  const isIdleAt = (nowMs: number) => isIdle(deferring, factsOf([], { nowMs }));
  assertEquals([-1, 0, 1].map((ms) => isIdleAt(OVERDUE_MS + ms)), [false, true, true]);
});

Deno.test("a device that is stuck in its startup gives up its place", () => {
  const fleet = new Fleet({ "x86_64 script": 200 });
  fleet.step((_, index) => index < 4 ? { stage: "waiting" } : DONE);
  assertEquals([fleet.step(), fleet.step()], [4, 90]);
});

for (const stage of ["due", "underWay"] as const) {
  Deno.test(`a wave is held if over a fifth of its devices are still ${stage} after an hour`, () => {
    const stuck = (count: number) => {
      const fleet = new Fleet({ "x86_64 script": 200 });
      fleet.step((_, index) => index < count ? { stage, toldAtMs: 0 } : { ...DONE, heartbeatAtMs: Infinity });
      fleet.nowMs = HOUR_MS - 1;
      fleet.step(() => ({}));
      assertEquals(fleet.record?.hold, undefined);
      fleet.nowMs++;
      return fleet;
    };
    const state = (fleet: Fleet) => {
      const starting = fleet.step(() => ({}));
      return [fleet.record?.hold?.reason, fleet.record?.cohorts?.[0]?.wave, starting];
    };
    const told = stage === "due" ? 3 : 0;
    assertEquals(state(stuck(2)).slice(0, 2), [undefined, 2]);
    const [accepted, recovered] = [stuck(3), stuck(3)];
    for (const fleet of [accepted, recovered]) assertEquals(state(fleet), ["WaveStuck", 1, told]);
    accepted.proceed();
    assertEquals(state(accepted), [undefined, 2, 90 + told]);
    for (const [id, target] of recovered.targets) {
      if (target.toldAtMs === 0) recovered.targets.set(id, { ...target, ...DONE, heartbeatAtMs: Infinity });
    }
    assertEquals(state(recovered), [undefined, 2, 90]);
  });
}

Deno.test("late devices that have every slot hold the rollout, and give their slots up when a person proceeds", () => {
  const fleet = new Fleet({ x86_64: 30 });
  fleet.settings = { soakSeconds: 0, maxInFlight: 2 };
  assertEquals(fleet.step(() => ({ stage: "underWay", slot: "uses", toldAtMs: 0 })), 2);
  fleet.nowMs = HOUR_MS - 1;
  assertEquals([fleet.step(), fleet.record?.hold], [0, undefined]);
  fleet.nowMs++;
  assertEquals([fleet.step(), fleet.record?.hold?.reason], [0, "WaveStuck"]);
  fleet.proceed();
  assertEquals([fleet.step(), fleet.record?.hold], [2, undefined]);
});

Deno.test("proceeding admits the next wave, not everybody", () => {
  const fleet = new Fleet({ "x86_64 script": 2_000 });
  fleet.step(() => FAILED);
  fleet.step();
  fleet.proceed();
  assertEquals([fleet.step(() => FAILED), fleet.step(), fleet.record?.hold?.reason], [90, 0, "WaveFailed"]);
});

Deno.test("a record fits its bucket with the largest waves and the most slots", () => {
  const cohorts = ["x86_64 script", "x86_64 compiled", "aarch64 script", "aarch64 compiled"];
  const fleet = new Fleet(Object.fromEntries(cohorts.map((name) => [name, 1_100])));
  fleet.settings = { soakSeconds: 0, maxInFlight: IN_FLIGHT_MAX };
  for (let step = 0; step < 5; step++) {
    fleet.step(({ cohort }) => fleet.record?.cohorts?.find(({ name }) => name === cohort)?.wave === 3 ? {} : DONE);
  }
  assertEquals(fleet.record?.cohorts?.map(({ size }) => size), [1_000, 1_000, 1_000, 1_000]);
  assert(JSON.stringify(fleet.record).length < 0.9 * ROLLOUT_MAX_BYTES);
});
