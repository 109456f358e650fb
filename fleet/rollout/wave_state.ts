/**
 * The current state of each wave: which devices are in it, how they are doing, and which devices wait to join it.
 *
 * @module
 */
import type { Cohort, RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { WAVE_SIZE_MAX } from "../../contracts/rollouts/wave_limits.ts";
import { isLate, type Result } from "./attempt.ts";
import { isTurnOf, placesOf } from "./gate.ts";
import { isHoldInherited } from "./migration.ts";
import { attemptIn, type WaveFacts } from "./places.ts";
import type { Member } from "./sample.ts";
import { architectureOf, isImpaired, type Target, UNKNOWN_ARCHITECTURE } from "./target.ts";

/** The next wave can begin while up to 1/N of this wave's devices are unfinished, because some are always slow. */
export const SLOW_ONE_IN = 5;
/**
 * The next wave can begin even if up to 1/N of this wave's devices have failed or gone offline. The limit is generous
 * because `analysis.ts` stops the rollout sooner if the change is to blame.
 */
export const LOST_ONE_IN = 2;

/**
 * A device's progress in its wave.
 *
 * * `passed`: it has applied the change successfully.
 * * `busy`: it is applying the change.
 * * `late`: it is online, but has made no progress for an hour.
 * * `paused`: it is offline, or an outage has interrupted it.
 * * `gone`: like `paused`, but it has made no progress for an hour, and is not just switched off at its usual hours.
 * * `failed`: it has finished without success, for any reason.
 */
type Role = "passed" | "busy" | "late" | "paused" | "gone" | "failed";

export interface Place {
  readonly id: string;
  readonly target: Target | undefined;
  readonly result: Result;
  readonly role: Role;
}

/**
 * The current state of one wave. It draws its devices from one or more cohorts, which are groups of similar devices.
 */
export interface Wave {
  readonly cohorts: readonly Cohort[];
  readonly number: number;
  readonly size: number;
  readonly places: readonly Place[];
  /** Devices with an inconclusive result, such as a failed download. They do not count towards the wave's size. */
  readonly spared: readonly Place[];
  /** How many of the wave's failed or absent devices a person has accepted with `proceed`. */
  readonly excused: number;
  /** The devices that are waiting to join the wave. */
  readonly waiting: readonly Member[];
  /**
   * Whether the wave is turning away devices that were failing before the rollout. That ends once one of its devices
   * succeeds.
   */
  readonly refusesFailing: boolean;
}

/**
 * Returns a rollout's current waves. Omits the final wave, which takes all remaining devices and so has no device list.
 */
export function wavesOf(record: RolloutRecord, facts: WaveFacts): Wave[] {
  const limited = record.cohorts?.filter(({ size }) => size !== undefined) ?? [];
  const architecture = ({ name }: Cohort) => architectureOf(name);
  // A cohort is a group of similar devices. All cohorts of one architecture share a single first wave. A cohort of
  // unknown architecture could belong to any of them, so it shares with all.
  const shareFirstWave = (a: Cohort, b: Cohort) =>
    a.wave === 1 && b.wave === 1 &&
    (architecture(a) === architecture(b) || architecture(a) === UNKNOWN_ARCHITECTURE);
  const pools = limited.map((cohort) => limited.filter((other) => other === cohort || shareFirstWave(cohort, other)));
  const distinct = new Map(pools.map((pool) => [pool.map(({ name }) => name).join(), pool]));
  return [...distinct.values()].map((pool) => waveOf(pool, record, facts));
}

function waveOf(cohorts: readonly Cohort[], record: RolloutRecord, facts: WaveFacts): Wave {
  const { size = 0, wave: number = 1 } = cohorts[0] ?? {};
  const all = cohorts.flatMap((cohort) => judgePlaces(cohort, facts));
  const excused = cohorts.reduce((sum, { excused = 0 }) => sum + excused, 0);
  const hasPass = all.some(({ role }) => role === "passed");
  // A device with an inconclusive result, such as a failed download, is "spared": another device gets its place in the
  // wave. But if the change itself causes those results, that would spread it to ever more devices. So spare no healthy
  // device until one device has succeeded, and at most `size` healthy devices afterwards.
  const spared = selectSpared(all, record, hasPass && !isHoldInherited(record) ? size : 0);

  const listed = new Set(record.cohorts?.flatMap(placesOf));
  const names = cohorts.map(({ name }) => name);
  const needsPlace = ([id, target]: Member) =>
    target.stage === "due" && names.includes(target.cohort) && target.prior !== "ranWell" && !target.isOnHold &&
    !listed.has(id) && isTurnOf(record, id, target.skipsCanaries);
  const candidates = facts.targets.entries().filter(needsPlace).toArray();
  // An "impaired" device was already failing, or cannot run the change. It can still start the change after the wave
  // has replaced it with another device, so unlimited replacements could spread a bad change. Once the wave has picked
  // `size` devices, it therefore admits impaired ones only if a device has succeeded.
  const takesImpaired = hasPass || all.length - excused < size;
  return {
    cohorts,
    number,
    size,
    places: all.filter((place) => !spared.has(place)),
    spared: [...spared],
    excused,
    waiting: takesImpaired ? candidates : candidates.filter(([, target]) => !isImpaired(target)),
    refusesFailing: !takesImpaired && candidates.some(([, { isOnline, prior }]) => isOnline && prior === "failing"),
  };
}

/**
 * Selects the devices to replace in a wave because their result is inconclusive, as after a failed download.
 *
 * @param healthyMax The maximum number of healthy devices to select. Devices that were already failing, or cannot run
 * the change, are not limited
 */
function selectSpared(places: readonly Place[], { phase }: RolloutRecord, healthyMax: number): Set<Place> {
  // Devices that are added after the rollout has succeeded are often switched off for shipping as soon as they are set
  // up. Going offline then says nothing about the change.
  const isShipped = ({ result, target }: Place) =>
    phase === "Succeeded" && result !== "passed" && target?.stage === "done" && !target.isOnline;
  const { impaired = [], healthy = [] } = Object.groupBy(
    places.filter((place) => place.result === "inconclusive" || isShipped(place)),
    ({ target }) => target !== undefined && isImpaired(target) ? "impaired" : "healthy",
  );
  return new Set([...impaired, ...healthy.slice(0, healthyMax)]);
}

export function judgePlaces(cohort: Cohort, facts: WaveFacts): Place[] {
  const { leaving = [], offered, started, succeeded } = cohort;
  const placeOf = (id: string, result: Result): Place => {
    const target = facts.targets.get(id);
    return { id, target, result, role: roleOf(result, target, facts.nowMs) };
  };
  return [
    ...succeeded.map((id) => placeOf(id, "passed")),
    ...started.map((id) => placeOf(id, attemptIn(cohort, id, facts).result)),
    ...offered.map((id) => placeOf(id, "underWay")),
    ...leaving.map((id) => placeOf(id, "paused")),
  ];
}

function roleOf(result: Result, target: Target | undefined, nowMs: number): Role {
  if (result === "passed") return "passed";
  const hasWaitedLong = target !== undefined && isLate(target, nowMs);
  if (result === "underWay") return hasWaitedLong && target.isOnline ? "late" : "busy";
  if (result === "paused") return hasWaitedLong ? "gone" : "paused";
  return "failed";
}

export function placesWithRole({ places }: Wave, ...roles: Role[]): Place[] {
  return places.filter(({ role }) => roles.includes(role));
}

/**
 * How many more devices the wave can admit. Devices with inconclusive results (`spared`) do not count towards the
 * wave's size, but are still stored, so they count towards `WAVE_SIZE_MAX`.
 */
export function roomIn({ places, size, spared }: Wave): number {
  return Math.min(size, WAVE_SIZE_MAX - spared.length) - places.length;
}

/**
 * Whether `devices` is a small enough share of the wave: with `oneIn` = 5, at most a fifth. Failures that a person has
 * accepted (`excused`) are subtracted from `devices` first.
 */
export function areAtMost({ excused, places }: Wave, devices: number, oneIn: number): boolean {
  return (devices - excused) * oneIn <= places.length;
}

/**
 * Returns the devices that the wave no longer waits for: those that have failed or have long been unreachable. Recently
 * interrupted devices are included only if there are few. If there are many, the change itself could have cut them off.
 */
export function lostIn(wave: Wave): Place[] {
  const areFew = areAtMost(wave, placesWithRole(wave, "paused").length, SLOW_ONE_IN);
  return areFew ? placesWithRole(wave, "failed", "gone", "paused") : placesWithRole(wave, "failed", "gone");
}

/**
 * Whether enough of a wave's devices have succeeded. Normally 80% must. 50% is enough if the wave has stopped waiting
 * for all the others, because they have failed or are unreachable.
 */
export function hasPassed(wave: Wave): boolean {
  const unfinished = wave.places.length - placesWithRole(wave, "passed").length;
  return areAtMost(wave, unfinished, lostIn(wave).length === unfinished ? LOST_ONE_IN : SLOW_ONE_IN);
}
