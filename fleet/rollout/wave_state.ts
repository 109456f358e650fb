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
import { isImpaired, type Target, UNKNOWN_ARCHITECTURE } from "./target.ts";

/** The next wave can begin while up to 1/N of this wave's devices are unfinished, because some are always slow. */
export const SLOW_ONE_IN = 5;
/**
 * The next wave can begin even if up to 1/N of this wave's devices have failed or gone offline. The limit is generous
 * because `analysis.ts` stops the rollout much sooner if the change is to blame.
 */
export const LOST_ONE_IN = 2;

/**
 * How a device counts in its wave.
 *
 * * `busy`: the attempt is under way. After an hour without progress, an online device is `late`.
 * * `paused`: the device is offline, or fails in an outage. After an hour it is `gone`, unless it is switched off at
 *   its usual hours.
 * * `failed`: the attempt has ended without a pass, for any reason.
 */
type Role = "passed" | "busy" | "late" | "paused" | "gone" | "failed";

export interface Place {
  readonly id: string;
  readonly target: Target | undefined;
  readonly result: Result;
  readonly role: Role;
}

/** The current state of one wave. Several cohorts can share its limit on devices. */
export interface Wave {
  readonly cohorts: readonly Cohort[];
  readonly number: number;
  readonly size: number;
  readonly places: readonly Place[];
  /** The devices whose attempts say nothing about the change. They do not count against the wave's size. */
  readonly spared: readonly Place[];
  /** How many of the wave's failed or absent devices a person has accepted with `proceed`. */
  readonly excused: number;
  /** The devices that are waiting to join the wave. */
  readonly waiting: readonly Member[];
  /** Whether already failing devices are kept out of `waiting`, because no device of the wave has passed. */
  readonly refusesFailing: boolean;
}

/** The waves that have a limit. The last wave has none, and lists no devices. */
export function wavesOf(record: RolloutRecord, facts: WaveFacts): Wave[] {
  const limited = record.cohorts?.filter(({ size }) => size !== undefined) ?? [];
  const architecture = ({ name }: Cohort) => name.split(" ")[0];
  // Cohorts of the same architecture share their first wave. Devices of unknown architecture share it with every
  // cohort, because they may turn out to have any architecture.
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
  // A device with an inconclusive result, such as a failed download, is replaced in the wave by another. Previously
  // healthy devices are replaced only once some device has passed, and at most `size` of them: if the change starts
  // nowhere, or too many devices cannot start it, the change itself may be at fault.
  const spared = selectSpared(all, record, hasPass && !isHoldInherited(record) ? size : 0);

  const listed = new Set(record.cohorts?.flatMap(placesOf));
  const names = cohorts.map(({ name }) => name);
  const needsPlace = ([id, target]: Member) =>
    target.stage === "due" && names.includes(target.cohort) && target.prior !== "ranWell" && !target.isOnHold &&
    !listed.has(id) && isTurnOf(record, id, target.skipsCanaries);
  const candidates = facts.targets.entries().filter(needsPlace).toArray();
  // A device that was already failing, or cannot run the change now, may still start it later by itself. So until some
  // device has passed, such devices are admitted only up to the wave's size, counting those that were replaced.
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
 * Selects the devices whose attempts say nothing about the change, so that other devices can replace them.
 *
 * @param healthyMax How many may be selected that were neither failing nor unfit before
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
 * Whether `devices` is at most 1/`oneIn` of the wave's devices, after subtracting the failures that a person has
 * accepted with the `proceed` command.
 */
export function areAtMost({ excused, places }: Wave, devices: number, oneIn: number): boolean {
  return (devices - excused) * oneIn <= places.length;
}

/**
 * The wave's devices that are no longer expected to pass. Devices interrupted by going offline or by an outage
 * (`paused`) are included only if they are few. If they are many, the wave waits for them, because what looks like an
 * outage may be harm done by the change.
 */
export function lostIn(wave: Wave): Place[] {
  const areFew = areAtMost(wave, placesWithRole(wave, "paused").length, SLOW_ONE_IN);
  return areFew ? placesWithRole(wave, "failed", "gone", "paused") : placesWithRole(wave, "failed", "gone");
}

/** Whether a wave has passed: four in five of its devices have, or half have and the rest are in {@link lostIn}. */
export function hasPassed(wave: Wave): boolean {
  const unfinished = wave.places.length - placesWithRole(wave, "passed").length;
  return areAtMost(wave, unfinished, lostIn(wave).length === unfinished ? LOST_ONE_IN : SLOW_ONE_IN);
}
