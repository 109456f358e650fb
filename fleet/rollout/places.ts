/**
 * Updates each cohort's lists of the devices that have a *place* in its wave (permission to start), that have started,
 * and that have passed. A wave includes the waves before it.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Cohort, RolloutRecord, WaveStatus } from "../../contracts/rollouts/rollout_record.ts";
import { COHORTS_MAX, FIRST_WAVE_SIZE, WAVE_SIZE_MAX } from "../../contracts/rollouts/wave_limits.ts";
import { judgedSinceMs } from "./analysis.ts";
import { type Attempt, judgeAttempt, type SoakFacts } from "./attempt.ts";
import type { RolloutFacts } from "./change.ts";
import { isTurnOf, placesOf } from "./gate.ts";
import { fellSilent, isPresent, type Target, UNNOTICED_MS } from "./target.ts";

/**
 * The maximum size to which a cohort's device lists may grow by adding devices that already have the change. The
 * remaining room is reserved for the devices that the first wave still has to choose.
 */
const ADOPTED_MAX = WAVE_SIZE_MAX - 2 * FIRST_WAVE_SIZE;

export type WaveFacts = RolloutFacts & SoakFacts;

export function newCohort(name: string): Cohort {
  return { name, wave: 1, size: FIRST_WAVE_SIZE, offered: [], started: [], succeeded: [], soaks: [] };
}

/**
 * Whether each device of the cohort's wave must soak, which applies only to the first wave. If the first wave is the
 * whole fleet, it protects no other device, and the canaries' soak is enough.
 */
export function mustSoak({ hasSoaked, wave }: Cohort, { targets }: RolloutFacts): boolean {
  return wave === 1 && !(hasSoaked && targets.size <= FIRST_WAVE_SIZE);
}

/** Judges a device that has started. */
export function attemptIn(cohort: Cohort, id: string, facts: WaveFacts): Attempt {
  const { nowMs, isOutage } = facts;
  const soakMs = mustSoak(cohort, facts) ? facts.soakMs : 0;
  const soak = cohort.soaks.find((soaking) => soaking.id === id)?.soak;
  return judgeAttempt(facts.targets.get(id), soak, { nowMs, soakMs, isOutage });
}

/** Records which devices have started, passed or left since the last step. */
export function followPlaces(record: RolloutRecord, facts: WaveFacts): Cohort[] {
  const known = record.cohorts ?? [];
  const listed = new Set(known.flatMap(placesOf));
  const sinceMs = judgedSinceMs(record, facts.nowMs);
  // Collect, for each cohort, the devices that have the change but are missing from the rollout's record. That happens
  // after a retry, a restore from backup, or the loss of the record.
  const begun = known.filter((cohort) => cohort.wave > 1 || placesOf(cohort).length > 0);
  const unlisted = new Map(begun.map(({ name }) => [name, [] as string[]]));
  for (const [id, target] of facts.targets) {
    // When this rollout is a rollback, some devices still run its version because they never got the bad one. Skip
    // them.
    const hasKeptIt = (target.stage === "done" || !target.isOnline) && (target.tookAtMs ?? Infinity) < sinceMs;
    if (target.prior === "ranWell" || hasKeptIt) continue;
    const hasChange = target.toldAtMs !== undefined || fellSilent(target, sinceMs) || isUnsoaked(target, facts);
    if (!unlisted.has(target.cohort) && (hasChange || target.stage === "due")) unlisted.set(target.cohort, []);
    if (hasChange && !listed.has(id)) unlisted.get(target.cohort)?.push(id);
  }
  return [...unlisted].slice(0, COHORTS_MAX).sort(([a], [b]) => a < b ? -1 : 1).map(([name, ids]) => {
    const cohort = known.find((cohort) => cohort.name === name) ?? newCohort(name);
    if (cohort.size === undefined) return cohort;
    const adopted = ids.slice(0, Math.max(0, ADOPTED_MAX - placesOf(cohort).length));
    const placed = withStarts({ ...cohort, offered: [...cohort.offered, ...adopted] }, record, facts);
    return withResults(placed, facts);
  });
}

/**
 * Whether a device has installed the change, but has sent no heartbeat since the end of its soak (trial period). Such a
 * device may already be down, because it takes minutes until a device is marked offline.
 */
function isUnsoaked(target: Target, { nowMs, soakMs }: WaveFacts): boolean {
  const { heartbeatAtMs = nowMs - UNNOTICED_MS, isOnline, prior, process, stage, tookAtMs } = target;
  const hasInstalled = stage === "done" && tookAtMs !== undefined && prior !== "unfit";
  return hasInstalled && isOnline && heartbeatAtMs < (process?.sinceMs ?? 0) + soakMs;
}

/** Whether a device has begun its attempt. A device that defers may have announced one, but has changed nothing. */
function hasBegun(target: Target | undefined, sinceMs: number): boolean {
  if (target !== undefined && fellSilent(target, sinceMs)) return true;
  const { deferral, stage } = target ?? {};
  return stage === "done" || stage === "failed" || (stage === "underWay" && deferral === undefined);
}

/**
 * Moves the devices that have begun to install into `started`, and removes from the wave those that no longer qualify.
 * A removed device that was already sent the change could still start, so it is listed as `leaving`, and counts towards
 * the wave's size, until the change has been withdrawn from it.
 */
function withStarts(cohort: Cohort, record: RolloutRecord, { nowMs, targets }: WaveFacts): Cohort {
  const sinceMs = judgedSinceMs(record, nowMs);
  const { leaving = [], offered } = cohort;
  const isLeaving = new Set(leaving);
  const keepsOffer = (id: string) => {
    const target = targets.get(id);
    const needsPlace = target?.cohort === cohort.name && target.prior !== "ranWell" && target.stage !== "incapable";
    return needsPlace && !target.isOutsideWindow && isTurnOf(record, id, target.skipsCanaries) && !isLeaving.has(id);
  };
  const { started = [], staying = [], going = [] } = Object.groupBy([...offered, ...leaving], (id) => {
    if (hasBegun(targets.get(id), sinceMs)) return "started";
    return keepsOffer(id) ? "staying" : "going";
  });
  const stillTold = going.filter((id) => targets.get(id)?.toldAtMs !== undefined);
  return defined({
    ...cohort,
    offered: staying,
    leaving: stillTold.length === 0 ? undefined : stillTold,
    started: cohort.started.filter((id) => !targets.get(id)?.hasMissedWindow).concat(started),
  });
}

/**
 * Moves the devices that have passed to `succeeded`, for good. A failed or silent device keeps its place in the wave.
 * Otherwise a harmful version would reach one device after another.
 */
function withResults(cohort: Cohort, facts: WaveFacts): Cohort {
  const attempts = cohort.started.map((id) => ({ id, ...attemptIn(cohort, id, facts) }));
  const passed = attempts.filter(({ result }) => result === "passed");
  const open = attempts.filter(({ result }) => result !== "passed");
  const soaks = mustSoak(cohort, facts) ? open.flatMap(({ id, soak }) => soak ? { id, soak } : []) : [];
  return {
    ...cohort,
    started: open.map(({ id }) => id),
    succeeded: [...cohort.succeeded, ...passed.map(({ id }) => id)],
    // The rollout's record can store the soak (trial period) of only ten devices per cohort. The last ten to start are
    // kept, because earlier devices are more likely to have been replaced in the wave by others.
    soaks: soaks.slice(-FIRST_WAVE_SIZE),
  };
}

/**
 * Whether a device cannot take part now. A deferring device counts as present for a while, which spaces out its
 * attempts.
 */
export function isAway(target: Target, { nowMs, overdueMs }: RolloutFacts): boolean {
  const { deferral } = target;
  return !isPresent(target) || (deferral !== undefined && nowMs - deferral.sinceMs >= overdueMs);
}

/** Whether a device could not start now, even with a place in the wave. */
export function isIdle(target: Target | undefined, facts: RolloutFacts): boolean {
  return target === undefined || target.stage === "waiting" || isAway(target, facts);
}

/**
 * How many devices of the first waves may yet pass the soak. The counts of a status may show them as done already.
 *
 * Nobody waits for a device that has gone offline or on hold during its soak, unless no other device has passed and
 * nobody has accepted that with `proceed`.
 */
export function stillSoaking(cohorts: readonly Cohort[], facts: WaveFacts): number {
  const first = cohorts.filter((cohort) => mustSoak(cohort, facts));
  const starting = first.flatMap(({ offered }) => offered).filter((id) => !isIdle(facts.targets.get(id), facts));
  const attempts = first.flatMap((cohort) => cohort.started.map((id) => ({ id, ...attemptIn(cohort, id, facts) })));
  const active = starting.length + attempts.filter(({ result }) => result === "underWay").length;
  if (active > 0 || facts.soakMs === 0 || first.some(({ excused }) => excused)) return active;

  const runsChange = (id: string) => facts.targets.get(id)?.stage === "done";
  const interrupted = attempts.filter(({ id, result }) =>
    runsChange(id) && (result === "paused" || result === "withdrawn")
  );
  if (interrupted.length === 0) return 0;
  const unpassed = new Set(attempts.map(({ id }) => id));
  const hasOnePassed = facts.targets.keys().some((id) => runsChange(id) && !unpassed.has(id));
  return hasOnePassed ? 0 : interrupted.length;
}

/**
 * Summarizes a cohort's wave for the resource's status.
 *
 * @param soaking The result of {@link stillSoaking}. `cohort.soaks` alone would also count devices that have failed
 */
export function waveStatus(cohort: Cohort, soaking = 0): WaveStatus {
  const { name, size, soaks, started, succeeded, wave } = cohort;
  if (size === undefined) return { cohort: name, number: wave };
  return defined({
    cohort: name,
    number: wave,
    size: Math.max(size, placesOf(cohort).length),
    started: started.length + succeeded.length,
    succeeded: succeeded.length,
    soaking: Math.min(soaks.length, soaking) || undefined,
  });
}

/** Describes a wave, such as `wave 1 of aarch64 compiled (up to 10 devices): 10 started, 3 soaking, 6 succeeded`. */
export function waveText({ cohort, number, size, soaking, started = 0, succeeded = 0 }: WaveStatus): string {
  if (size === undefined) return `wave ${number} of ${cohort}: all remaining devices`;
  const progress = [`${started} started`, ...soaking ? [`${soaking} soaking`] : [], `${succeeded} succeeded`];
  return `wave ${number} of ${cohort} (up to ${size} devices): ${progress.join(", ")}`;
}
