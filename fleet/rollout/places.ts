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
import { architectureOf, fellSilent, isPresent, type Target, UNKNOWN_ARCHITECTURE, UNNOTICED_MS } from "./target.ts";

/**
 * Devices that already have the change are added to ("adopted" by) the current wave, but only until it has this many
 * members. The limit leaves room for the devices that the first wave has yet to select.
 */
const ADOPTED_MAX = WAVE_SIZE_MAX - 2 * FIRST_WAVE_SIZE;

export type WaveFacts = RolloutFacts & SoakFacts;
type DeviceAttempt = Attempt & { readonly id: string };

export function newCohort(name: string): Cohort {
  return { name, wave: 1, size: FIRST_WAVE_SIZE, offered: [], started: [], succeeded: [], soaks: [] };
}

/**
 * Whether each device in this wave needs its own soak. Only the first wave does.
 *
 * The soak protects the devices of later waves. So if all targets fit into the first wave, and the canaries have
 * already had a soak, there is no second one.
 */
export function mustSoak({ hasSoaked, wave }: Cohort, { targets }: RolloutFacts): boolean {
  if (wave !== 1) return false;
  const hasLaterWave = targets.size > FIRST_WAVE_SIZE;
  return hasLaterWave || !hasSoaked;
}

/** Decides whether a device that has started to install the change has passed, has failed or is still trying. */
export function attemptIn(cohort: Cohort, id: string, facts: WaveFacts): Attempt {
  const { nowMs, outageSinceMs } = facts;
  const soakMs = mustSoak(cohort, facts) ? facts.soakMs : 0;
  const soak = cohort.soaks.find((soaking) => soaking.id === id)?.soak;
  return judgeAttempt(facts.targets.get(id), soak, { nowMs, soakMs, outageSinceMs });
}

/** Judges every device that has started in a cohort's current wave. */
function attemptsIn(cohort: Cohort, facts: WaveFacts): DeviceAttempt[] {
  return cohort.started.map((id) => ({ id, ...attemptIn(cohort, id, facts) }));
}

/** Returns the cohorts with updated lists: which devices have started, have passed or have dropped out of the wave. */
export function followPlaces(record: RolloutRecord, facts: WaveFacts): Cohort[] {
  const known = (record.cohorts ?? []).map((cohort) => withoutIdentified(cohort, record, facts));
  const unlisted = unlistedByCohort(known, record, facts);
  const names = [...unlisted.keys()].slice(0, COHORTS_MAX).sort();
  return names.map((name) => {
    const cohort = known.find((cohort) => cohort.name === name) ?? newCohort(name);
    const isPastWaves = cohort.size === undefined;
    if (isPastWaves) return cohort;
    const adopting = withAdopted(cohort, unlisted.get(name) ?? []);
    const started = withStarts(adopting, record, facts);
    return withResults(started, facts);
  });
}

/**
 * Collects, for each cohort that takes part in the rollout, the devices that have the change but are missing from the
 * rollout's record. That happens after a retry, a restore from backup, or the loss of the record.
 */
function unlistedByCohort(known: readonly Cohort[], record: RolloutRecord, facts: WaveFacts): Map<string, string[]> {
  const sinceMs = judgedSinceMs(record, facts.nowMs);
  const listed = new Set(known.flatMap(placesOf));
  const begun = known.filter((cohort) => cohort.wave > 1 || placesOf(cohort).length > 0);
  const unlisted = new Map<string, string[]>(begun.map(({ name }) => [name, []]));
  for (const [id, target] of facts.targets) {
    if (target.prior === "ranWell" || hasKeptVersion(target, sinceMs)) continue;
    const hasChange = target.toldAtMs !== undefined || fellSilent(target, sinceMs) || isUnsoaked(target, facts);
    const takesPart = hasChange || target.stage === "due";
    if (takesPart && !unlisted.has(target.cohort)) unlisted.set(target.cohort, []);
    if (hasChange && !listed.has(id)) unlisted.get(target.cohort)?.push(id);
  }
  return unlisted;
}

/**
 * Whether a device has had the rollout's version since before `sinceMs`. In a rollback from v2 to v1, some devices
 * still run v1 because they never got v2. They take no part.
 */
function hasKeptVersion({ isOnline, stage, tookAtMs }: Target, sinceMs: number): boolean {
  const installedEarlier = tookAtMs !== undefined && tookAtMs < sinceMs;
  return installedEarlier && (stage === "done" || !isOnline);
}

function withAdopted(cohort: Cohort, ids: readonly string[]): Cohort {
  const room = Math.max(0, ADOPTED_MAX - placesOf(cohort).length);
  return { ...cohort, offered: [...cohort.offered, ...ids.slice(0, room)] };
}

/**
 * Removes from a cohort of unknown architecture the devices that have begun the change, and whose architecture is known
 * by now. Their own cohort then adopts them. Otherwise its first wave would admit ten devices besides them.
 *
 * A device stays if either cohort is past its first wave, because its place would go to another device before it had
 * passed. It also stays if the move would lose its soak, or a failure that a user has excused.
 */
function withoutIdentified(cohort: Cohort, record: RolloutRecord, { nowMs, targets }: WaveFacts): Cohort {
  const { excused = 0, leaving, name, offered, soaks, started, wave } = cohort;
  if (!hasUnknownArchitecture(name) || wave > 1 || excused > 0) return cohort;
  const sinceMs = judgedSinceMs(record, nowMs);
  const stays = (id: string) => {
    const target = targets.get(id);
    if (target === undefined || hasUnknownArchitecture(target.cohort) || !hasBegun(target, sinceMs)) return true;
    const ownCohort = record.cohorts?.find((other) => other.name === target.cohort);
    const isOwnPastFirstWave = ownCohort !== undefined && ownCohort.wave > 1;
    const isSoaking = soaks.some((soaking) => soaking.id === id);
    return isOwnPastFirstWave || isSoaking;
  };
  return defined({
    ...cohort,
    offered: offered.filter(stays),
    started: started.filter(stays),
    leaving: leaving?.filter(stays),
  });
}

function hasUnknownArchitecture(cohort: string): boolean {
  return architectureOf(cohort) === UNKNOWN_ARCHITECTURE;
}

/**
 * Whether a device has installed the change, but has sent no heartbeat since the end of its soak. Such a
 * device may already be down, because it takes minutes until a device is marked offline.
 */
function isUnsoaked(target: Target, { nowMs, soakMs }: WaveFacts): boolean {
  const { heartbeatAtMs = nowMs - UNNOTICED_MS, isOnline, prior, process, stage, tookAtMs } = target;
  const hasInstalled = stage === "done" && tookAtMs !== undefined && prior !== "unfit";
  const soakEndsMs = (process?.sinceMs ?? 0) + soakMs;
  return hasInstalled && isOnline && heartbeatAtMs < soakEndsMs;
}

/**
 * Whether a device has begun to install the change. A device that postpones the change can already have the stage
 * `underWay`. It does not count, because it has changed nothing yet.
 */
function hasBegun(target: Target, sinceMs: number): boolean {
  if (fellSilent(target, sinceMs)) return true;
  const { deferral, stage } = target;
  if (stage === "underWay") return deferral === undefined;
  return stage === "done" || stage === "failed";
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
  const wasDropped = new Set(leaving);
  const nextListOf = (id: string) => {
    const target = targets.get(id);
    if (target === undefined) return "dropped";
    if (hasBegun(target, sinceMs)) return "starting";
    const hasTurn = !target.isOutsideWindow && isTurnOf(record, id, target.skipsCanaries);
    const keepsOffer = hasTurn && needsPlaceIn(cohort, target) && !wasDropped.has(id);
    if (keepsOffer) return "offered";
    const couldStillStart = target.toldAtMs !== undefined;
    return couldStillStart ? "leaving" : "dropped";
  };
  const next = Object.groupBy([...offered, ...leaving], nextListOf);
  const stillStarted = cohort.started.filter((id) => !targets.get(id)?.hasMissedWindow);
  return defined({
    ...cohort,
    offered: next.offered ?? [],
    leaving: next.leaving,
    started: stillStarted.concat(next.starting ?? []),
  });
}

function needsPlaceIn({ name }: Cohort, { cohort, prior, stage }: Target): boolean {
  return cohort === name && prior !== "ranWell" && stage !== "incapable";
}

/**
 * Moves the devices that have passed to `succeeded`, where they stay.
 *
 * A failed or silent device keeps its place in the wave. If the place went to the next device, a harmful version would
 * break one device after another.
 */
function withResults(cohort: Cohort, facts: WaveFacts): Cohort {
  const attempts = attemptsIn(cohort, facts);
  const passed = attempts.filter(({ result }) => result === "passed");
  const open = attempts.filter(({ result }) => result !== "passed");
  const openSoaks = open.flatMap(({ id, soak }) => soak === undefined ? [] : [{ id, soak }]);
  const soaks = mustSoak(cohort, facts) ? openSoaks : [];
  return {
    ...cohort,
    started: open.map(({ id }) => id),
    succeeded: [...cohort.succeeded, ...passed.map(({ id }) => id)],
    // `soaks` tracks each device's soak, and has room for only ten devices. Drop the devices that started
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
  const hasPostponedTooLong = deferral !== undefined && nowMs - deferral.sinceMs >= overdueMs;
  return !isPresent(target) || hasPostponedTooLong;
}

/** Whether the device would be unable to install the change now, even if the rollout let it start. */
export function isIdle(target: Target | undefined, facts: RolloutFacts): boolean {
  return target === undefined || target.stage === "waiting" || isAway(target, facts);
}

/**
 * Counts the first-wave devices that can still pass their soak. The status might show them as done
 * already.
 *
 * A device that went offline or on hold during its soak is normally not counted. But if no other device is trying the
 * change or has passed, the rollout must wait for that device. It then counts, unless a user has run `proceed`.
 */
export function stillSoaking(cohorts: readonly Cohort[], facts: WaveFacts): number {
  const firstWaves = cohorts.filter((cohort) => mustSoak(cohort, facts));
  const offered = firstWaves.flatMap((cohort) => cohort.offered);
  const starting = offered.filter((id) => !isIdle(facts.targets.get(id), facts));
  const attempts = firstWaves.flatMap((cohort) => attemptsIn(cohort, facts));
  const underWay = attempts.filter(({ result }) => result === "underWay");
  const active = starting.length + underWay.length;
  if (active > 0) return active;
  const hasUserProceeded = firstWaves.some(({ excused = 0 }) => excused > 0);
  if (facts.soakMs === 0 || hasUserProceeded) return 0;
  return countAwaitedSoaks(attempts, facts);
}

/** Counts the devices that went offline or on hold during their soak. Returns 0 if any other device has passed. */
function countAwaitedSoaks(attempts: readonly DeviceAttempt[], { targets }: WaveFacts): number {
  const runsChange = (id: string) => targets.get(id)?.stage === "done";
  const interrupted = attempts.filter(({ result }) => result === "paused" || result === "withdrawn");
  const awaited = interrupted.filter(({ id }) => runsChange(id));
  if (awaited.length === 0) return 0;
  const unpassed = new Set(attempts.map(({ id }) => id));
  const hasOnePassed = targets.keys().some((id) => runsChange(id) && !unpassed.has(id));
  return hasOnePassed ? 0 : awaited.length;
}

/**
 * Summarizes the current wave for the status of a release or deployment.
 *
 * @param soaking How many devices are still in their soak. The cohort's own list, `cohort.soaks`, cannot
 * give that number, because it also includes failed devices
 */
export function waveStatus(cohort: Cohort, soaking = 0): WaveStatus {
  const { name, size, soaks, started, succeeded, wave } = cohort;
  if (size === undefined) return { cohort: name, number: wave };
  const soakingInWave = Math.min(soaks.length, soaking);
  return defined({
    cohort: name,
    number: wave,
    size: Math.max(size, placesOf(cohort).length),
    started: started.length + succeeded.length,
    succeeded: succeeded.length,
    soaking: soakingInWave > 0 ? soakingInWave : undefined,
  });
}

/** Describes a wave, such as `wave 1 of aarch64 compiled (up to 10 devices): 10 started, 3 soaking, 6 succeeded`. */
export function waveText({ cohort, number, size, soaking, started = 0, succeeded = 0 }: WaveStatus): string {
  if (size === undefined) return `wave ${number} of ${cohort}: all remaining devices`;
  const progress = [`${started} started`];
  if (soaking) progress.push(`${soaking} soaking`);
  progress.push(`${succeeded} succeeded`);
  return `wave ${number} of ${cohort} (up to ${size} devices): ${progress.join(", ")}`;
}
