/**
 * Targets, facts and records for tests of the rules of a rollout. The rollout begins at {@link START_MS}.
 *
 * @module
 */
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import type { Change, RolloutFacts } from "../../fleet/rollout/change.ts";
import { newRollout } from "../../fleet/rollout/rollout.ts";
import type { Target } from "../../fleet/rollout/target.ts";
import { digest } from "./operator_samples.ts";
import { RUN_ID } from "./task_samples.ts";

export const START_MS = Date.parse("2026-03-01T12:00:00.000Z");
export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
/** A heartbeat and a half. */
export const OVERDUE_MS = 45_000;

/** The time that many ms after the start, as a record has it. */
export function instantAfter(ms: number): string {
  return new Date(START_MS + ms).toISOString();
}

export const CHANGE: Change = {
  noun: "release",
  attemptNoun: "upgrade",
  title: "version 2",
  processText: "its agent",
  uid: RUN_ID,
  subject: "agent",
  identity: digest("a"),
  content: "new",
  settings: { soakSeconds: 45 },
  summary: undefined,
};

/** By default a healthy device that is online and waits for the change. */
export function target(changes: Partial<Target> = {}): Target {
  return {
    stage: "due",
    problem: undefined,
    fault: undefined,
    prior: "healthy",
    cohort: "x86_64",
    labels: {},
    isOnline: true,
    isOnHold: false,
    toldAtMs: undefined,
    tookAtMs: undefined,
    failingSinceMs: undefined,
    silentSinceMs: undefined,
    extraSilenceMs: 0,
    heartbeatAtMs: START_MS,
    process: undefined,
    deferral: undefined,
    slot: "wants",
    reportRevision: undefined,
    ...changes,
  };
}

const TOOK = { toldAtMs: START_MS, tookAtMs: START_MS, slot: undefined };
/** A device that took the change at the start, and runs it. */
export const DONE: Partial<Target> = { ...TOOK, stage: "done", process: { id: 1, sinceMs: START_MS } };
/** One on which it did not start. */
export const FAILED: Partial<Target> = { ...TOOK, stage: "failed", fault: "change" };
/** One on which it started and then crashed. */
export const CRASHED: Partial<Target> = { ...FAILED, fault: "crash" };
export const CANARY: Partial<Target> = { labels: { canary: "true" } };

/** A device that has been silent since that many ms after the start. */
export function silentAfter(ms: number): Partial<Target> {
  return { isOnline: false, silentSinceMs: START_MS + ms, slot: undefined };
}

/** A device that fell silent five minutes after the start, and came back that many ms after the start. */
export function backAfter(ms: number): Partial<Target> {
  const backAtMs = START_MS + ms;
  const ends = { hourEndsMs: backAtMs + 55 * MINUTE_MS, probationEndsMs: backAtMs + 10 * MINUTE_MS };
  return { comeback: { leftAtMs: START_MS + 5 * MINUTE_MS, backAtMs, ...ends } };
}

/** A number of like devices. Later traits override earlier ones. */
export type Group = readonly [count: number, ...traits: Partial<Target>[]];

/** The devices are named d0, d1 and so on. */
export function targetsOf(...groups: readonly Group[]): Map<string, Target> {
  const all = groups.flatMap(([count, ...traits]) => Array<Target>(count).fill(target(Object.assign({}, ...traits))));
  return new Map(all.map((one, index) => [`d${index}`, one]));
}

export function factsOf(groups: readonly Group[], changes: Partial<RolloutFacts> = {}): RolloutFacts {
  return {
    nowMs: START_MS,
    change: CHANGE,
    targets: targetsOf(...groups),
    others: () => [],
    changesOn: () => [],
    overdueMs: OVERDUE_MS,
    retirement: () => undefined,
    ...changes,
  };
}

export function startingRecord(changes: Partial<RolloutRecord> = {}): RolloutRecord {
  return { ...newRollout(undefined, factsOf([])), ...changes };
}

/** A rollout that went into its waves without canaries. */
export function openRecord(changes: Partial<RolloutRecord> = {}): RolloutRecord {
  return startingRecord({ phase: "Waves", rule: "AllAtOnce", openedAt: instantAfter(0), ...changes });
}
