/**
 * Computes a rollout's next state. Checks the devices' results, decides whether the rollout must stop, updates its
 * phase, and lets the next devices start. See fleet/rollout/README.md.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import {
  EARLIER_CONTENTS_MAX,
  ROLLOUT_SCHEMA,
  type RolloutRecord,
  type RolloutStatus,
} from "../../contracts/rollouts/rollout_record.ts";
import { analyze, judgedSinceMs, LOOK_BACK_MS } from "./analysis.ts";
import { absentCanaries, canaryProblem, judgeCanaries } from "./canaries.ts";
import { type Change, isRollback, judgedContent, type RolloutFacts, soakMsOf, type StartFacts } from "./change.ts";
import { holdRule, nextHold, type Problem } from "./holds.ts";
import { followPlaces, stillSoaking, type WaveFacts, waveStatus } from "./places.ts";
import { assignSlots, slotProblem } from "./slots.ts";
import { nextPhase } from "./transitions.ts";
import { waveProblem } from "./wave_holds.ts";
import { advanceWaves, excuseLosses } from "./waves.ts";

export function isRolloutOf({ identity, uid }: Change, record: RolloutRecord): boolean {
  return record.releaseUid === uid && record.identity === identity;
}

/**
 * Creates the record of a new rollout.
 *
 * @param earlier The record of the resource's rollout before this one
 */
export function newRollout(earlier: RolloutRecord | undefined, facts: StartFacts): RolloutRecord {
  const { change, nowMs } = facts;
  const isRetry = earlier !== undefined && earlier.content?.name === change.content;
  // When going back from v2 to v1, ignore installs of v1 from before this rollout. The few devices that are still on v1
  // missed v2 because they were switched off. If they counted, v1 would seem to have taken them offline.
  const ownSinceMs = isRollback(facts) ? nowMs : nowMs - LOOK_BACK_MS;
  const sinceMs = isRetry ? judgedSinceMs(earlier, nowMs) : ownSinceMs;
  return {
    schema: ROLLOUT_SCHEMA,
    releaseUid: change.uid,
    identity: change.identity,
    phase: "Starting",
    rule: "Undecided",
    startedAt: new Date(nowMs).toISOString(),
    canaries: 0,
    canariesPassed: 0,
    members: [],
    // Devices that are still installing the previous change use the network, so they keep their `maxInFlight` slots.
    inFlight: earlier?.inFlight ?? [],
    cohorts: [],
    attempted: [],
    content: judgedContent(change, sinceMs),
    ...change.listsEarlier && earlier !== undefined && { earlier: earlierContents(earlier, isRetry) },
  };
}

function earlierContents({ content, earlier = [] }: RolloutRecord, isRetry: boolean): string[] {
  if (isRetry || content === undefined) return earlier;
  return [...new Set([content.name, ...earlier])].slice(0, EARLIER_CONTENTS_MAX);
}

export function nextRollout(stored: RolloutRecord, given: RolloutFacts): RolloutRecord {
  const isAccepted = stored.hold !== undefined && stored.hold.id === given.change.settings.acknowledgedHold;
  const before = isAccepted ? proceed(stored, given) : stored;
  const { awaitsOverdue, crashes, doubtedAt, dying, outageAt, outageSinceMs, problem: harm } = analyze(before, given);
  const facts = { ...given, soakMs: soakMsOf(given), outageSinceMs };

  const [judged, problem] = judgeAttempts(before, facts);
  const hold = nextHold(before.hold, harm ?? problem ?? slotProblem(judged, facts), facts.targets, facts.nowMs);
  // Failures can stop a rollout even after it has succeeded, but only attempts from the last 24 hours count. If that
  // happens, store the start of those 24 hours, and keep counting from there. Otherwise the failures would be too old
  // to count a day later, and the rollout would resume without a fix.
  const isLateHold = before.phase === "Succeeded" && hold !== undefined;
  const content = isLateHold ? judgedContent(facts.change, judgedSinceMs(before, facts.nowMs)) : judged.content;
  const held = defined({ ...judged, hold, content, awaitsOverdue, crashes, doubtedAt, dying, outageAt });

  const moved = nextPhase(withSoaking(held, facts), facts);
  const advanced = mayAdvance(moved) ? withSoaking({ ...moved, cohorts: advanceWaves(moved, facts) }, facts) : moved;
  return { ...advanced, inFlight: assignSlots(advanced, facts) };
}

/** Records the devices' latest results for the canaries and waves. Also returns any reason to stop the rollout. */
function judgeAttempts(before: RolloutRecord, facts: WaveFacts): [RolloutRecord, Problem | undefined] {
  // A record without `cohorts` comes from an operator version that predates waves. Its rollout continues without waves.
  const placed = before.cohorts === undefined ? before : { ...before, cohorts: followPlaces(before, facts) };
  if (before.phase === "Starting") {
    const needsCanaries = before.rule === "Undecided" && !facts.change.settings.paused && !facts.awaitsLabels;
    return [placed, needsCanaries ? absentCanaries(facts) : undefined];
  }
  if (before.phase !== "Canaries") return [placed, waveProblem(placed, facts)];
  const canaries = judgeCanaries(before, facts);
  const record = {
    ...placed,
    members: canaries.map(({ canary }) => canary),
    canaries: before.canaries - (before.members.length - canaries.length),
    canariesPassed: canaries.filter(({ hasPassed }) => hasPassed).length,
  };
  return [record, canaryProblem(canaries) ?? waveProblem(record, facts)];
}

/**
 * Resumes a held (stopped) rollout after a user has acknowledged the problem. Past failures no longer count. Canaries
 * that have the acknowledged problem are dropped from the list of canaries. The others must still pass.
 */
function proceed({ hold, ...record }: RolloutRecord, given: RolloutFacts): RolloutRecord {
  const facts = { ...given, soakMs: soakMsOf(given) };
  const remaining = judgeCanaries(record, facts).filter((canary) => canary.hold?.[0] !== hold?.reason);
  return defined({
    ...record,
    rule: hold?.reason === "NoCanaryOnline" ? "AllAtOnce" : record.rule,
    members: remaining.map(({ canary }) => canary),
    cohorts: record.cohorts && excuseLosses(followPlaces(record, facts), facts),
    proceededAt: new Date(facts.nowMs).toISOString(),
  });
}

function withSoaking(record: RolloutRecord, facts: WaveFacts): RolloutRecord {
  return defined({ ...record, soaking: stillSoaking(record.cohorts ?? [], facts) || undefined });
}

function mayAdvance({ awaitsOverdue, cohorts, doubtedAt, hold, phase }: RolloutRecord): boolean {
  const isStopped = awaitsOverdue || doubtedAt !== undefined ||
    (hold !== undefined && holdRule(hold)?.stops !== "next");
  return cohorts !== undefined && phase !== "Starting" && !isStopped;
}

export function rolloutSummary(record: RolloutRecord): RolloutStatus {
  const { identity, phase, rule, startedAt, openedAt, canaries, canariesPassed, hold, dying, soaking } = record;
  const waves = record.cohorts?.map((cohort) => waveStatus(cohort, soaking));
  return defined({ identity, phase, rule, startedAt, openedAt, canaries, canariesPassed, hold, dying, soaking, waves });
}
