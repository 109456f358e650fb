/**
 * Tracks the current wave of each cohort (a group of similar devices). It lists the devices that have a *place* in the
 * wave (permission to start), those that have started, and those that have passed. Waves are cumulative: the devices of
 * wave 1 also count toward the size of wave 2.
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
import { fellSilent, isPresent, type Target, UNKNOWN_ARCHITECTURE, UNNOTICED_MS } from "./target.ts";

/**
 * Devices that already have the change are added to ("adopted" by) the current wave, but only until it has this many
 * members. The limit leaves room for the devices that the first wave has yet to select.
 */
const ADOPTED_MAX = WAVE_SIZE_MAX - 2 * FIRST_WAVE_SIZE;

export type WaveFacts = RolloutFacts & SoakFacts;

export function newCohort(name: string): Cohort {
  return { name, wave: 1, size: FIRST_WAVE_SIZE, offered: [], started: [], succeeded: [], soaks: [] };
}

/**
 * Whether each device in this wave needs its own trial period ("soak"). Only the first wave does.
 *
 * The trial protects the devices of later waves. So if all targets fit into the first wave, and the canaries have
 * already had a trial, there is no second one.
 */
export function mustSoak({ hasSoaked, wave }: Cohort, { targets }: RolloutFacts): boolean {
  return wave === 1 && !(hasSoaked && targets.size <= FIRST_WAVE_SIZE);
}

/** Decides whether a device that has started to install the change has passed, has failed or is still trying. */
export function attemptIn(cohort: Cohort, id: string, facts: WaveFacts): Attempt {
  const { nowMs, isOutage } = facts;
  const soakMs = mustSoak(cohort, facts) ? facts.soakMs : 0;
  const soak = cohort.soaks.find((soaking) => soaking.id === id)?.soak;
  return judgeAttempt(facts.targets.get(id), soak, { nowMs, soakMs, isOutage });
}

/** Returns the cohorts with updated lists: which devices have started, have passed or have dropped out of the wave. */
export function followPlaces(record: RolloutRecord, facts: WaveFacts): Cohort[] {
  const known = (record.cohorts ?? []).map((cohort) => withoutIdentified(cohort, record, facts));
  const listed = new Set(known.flatMap(placesOf));
  const sinceMs = judgedSinceMs(record, facts.nowMs);
  // Collect, for each cohort, the devices that have the change but are missing from the rollout's record. That happens
  // after a retry, a restore from backup, or the loss of the record.
  const begun = known.filter((cohort) => cohort.wave > 1 || placesOf(cohort).length > 0);
  const unlisted = new Map(begun.map(({ name }) => [name, [] as string[]]));
  for (const [id, target] of facts.targets) {
    // In a rollback from v2 to v1, some devices still run v1 because they never got v2. They take no part.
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
 * Removes from a cohort of unknown architecture the devices that have begun the change, and whose architecture is known
 * by now. Their own cohort then adopts them. Otherwise its first wave would admit ten devices besides them.
 *
 * A device stays if either cohort is past its first wave, because its place would go to another device before it had
 * passed. It also stays if the move would lose its soak, or a failure that a user has excused.
 */
function withoutIdentified(cohort: Cohort, record: RolloutRecord, { nowMs, targets }: WaveFacts): Cohort {
  const { excused = 0, name, soaks } = cohort;
  if (!name.startsWith(UNKNOWN_ARCHITECTURE) || cohort.wave > 1 || excused > 0) return cohort;
  const sinceMs = judgedSinceMs(record, nowMs);
  const stays = (id: string) => {
    const target = targets.get(id);
    if (!hasBegun(target, sinceMs) || target?.cohort.startsWith(UNKNOWN_ARCHITECTURE)) return true;
    const { wave = 1 } = record.cohorts?.find((own) => own.name === target?.cohort) ?? {};
    return wave > 1 || soaks.some((soaking) => soaking.id === id);
  };
  const { leaving, offered, started } = cohort;
  return defined({
    ...cohort,
    offered: offered.filter(stays),
    started: started.filter(stays),
    leaving: leaving?.filter(stays),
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

/**
 * Whether a device has begun to install the change. A device that postpones the change can already have the stage
 * `underWay`. It does not count, because it has changed nothing yet.
 */
function hasBegun(target: Target | undefined, sinceMs: number): boolean {
  if (target !== undefined && fellSilent(target, sinceMs)) return true;
  const { deferral, stage } = target ?? {};
  return stage === "done" || stage === "failed" || (stage === "underWay" && deferral === undefined);
}

/**
 * Moves the devices that have begun to install the change into `started`, and drops ineligible devices from the wave.
 *
 * A dropped device could still start if it was already sent the change. It therefore stays in `leaving`, and takes up
 * room in the wave, until the change is withdrawn.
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
 * Moves the devices that have passed to `succeeded`, where they stay.
 *
 * A failed or silent device keeps its place in the wave. If the place went to the next device, a harmful version would
 * break one device after another.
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
    // `soaks` tracks each device's trial period, and has room for only ten devices. Drop the devices that started
    // first. They matter least, because they are the most likely to have lost their place in the wave.
    soaks: soaks.slice(-FIRST_WAVE_SIZE),
  };
}

/**
 * Whether a device is unavailable to the rollout. A device that postpones the change becomes unavailable only after
 * `overdueMs` (1.5 heartbeat intervals). Without that delay, a brief postponement would make the rollout withdraw the
 * change from the device, and offer it again moments later.
 */
export function isAway(target: Target, { nowMs, overdueMs }: RolloutFacts): boolean {
  const { deferral } = target;
  return !isPresent(target) || (deferral !== undefined && nowMs - deferral.sinceMs >= overdueMs);
}

/** Whether the device would be unable to install the change now, even if the rollout let it start. */
export function isIdle(target: Target | undefined, facts: RolloutFacts): boolean {
  return target === undefined || target.stage === "waiting" || isAway(target, facts);
}

/**
 * Counts the first-wave devices that can still pass their soak (trial period). The status might show them as done
 * already.
 *
 * A device that went offline or on hold during its soak is normally not counted. But if no other device is trying the
 * change or has passed, the rollout must wait for that device. It then counts, unless a user has run `proceed`.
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
 * Summarizes the current wave for the status of a release or deployment.
 *
 * @param soaking How many devices are still in their soak (trial period). The cohort's own list, `cohort.soaks`, cannot
 * give that number, because it also includes failed devices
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
