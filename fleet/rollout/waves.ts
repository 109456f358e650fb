/**
 * Waves: a change reaches ten devices, and ten times as many once those have passed. A device needs a *place* in the
 * wave to start, and a wave includes the waves before it.
 *
 * A *cohort* is the devices of one architecture, and for an agent also of one build type. Each cohort widens on its
 * own, but the cohorts of one architecture share the first wave.
 *
 * A device is *spared* if its attempt says nothing about the change, so that another device gets its place. It is
 * *excused* if a person has accepted its failure with `proceed`.
 *
 * This file starts and fills the waves. `wave_state.ts` computes their progress, and `wave_holds.ts` decides when a
 * wave must stop the rollout.
 *
 * Known limitation: if no target can run a workload at first, ten devices are sent it anyway, and are later replaced in
 * the first wave by ten that can run it. A bad change can then reach both sets of ten.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import type { Cohort, RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { FIRST_WAVE_SIZE, WAVE_SIZE_MAX } from "../../contracts/rollouts/wave_limits.ts";
import { BRAKE_FAILURES_MIN } from "./groups.ts";
import { isIdle, newCohort, type WaveFacts } from "./places.ts";
import { highestRanked, kindLabels, type Member, sample, traitOf } from "./sample.ts";
import { isImpaired } from "./target.ts";
import {
  hasPassed,
  judgePlaces,
  type Place,
  placesWithRole,
  roomIn,
  SLOW_ONE_IN,
  type Wave,
  wavesOf,
} from "./wave_state.ts";

/** Each wave is this many times the size of the previous one. */
export const WAVE_GROWTH = 10;
/**
 * How many devices of one kind the first wave tries, if none of them passes. Devices are of one kind if they share a
 * label value, such as `model=pi4`. This many failures are enough to stop the rollout.
 */
const TRIES_PER_KIND = BRAKE_FAILURES_MIN;

/** Starts the next wave wherever the current one has succeeded, and fills the waves with waiting devices. */
export function advanceWaves(record: RolloutRecord, facts: WaveFacts): Cohort[] {
  let cohorts = record.cohorts ?? [];
  let waves = wavesOf(record, facts);
  for (const step of [notePass, widen, displace, admit]) {
    for (let index = 0; index < waves.length; index++) {
      const changed = step(waves[index] as Wave, facts, record);
      if (changed.length === 0) continue;
      cohorts = cohorts.map((cohort) => changed.find(({ name }) => name === cohort.name) ?? cohort);
      // Recompute all waves, because updating one can affect others: devices of unknown architecture are part of
      // several first waves.
      waves = wavesOf({ ...record, cohorts }, facts);
    }
  }
  return cohorts;
}

/**
 * Whether the first ten devices that passed still send heartbeats. A dead device stays marked as online for minutes, so
 * this counts the online devices whose heartbeat is overdue. Returns false if they are more than a fifth of the devices
 * checked.
 */
function areFirstAlive(wave: Wave, { nowMs, overdueMs }: WaveFacts): boolean {
  const first = placesWithRole(wave, "passed").slice(0, FIRST_WAVE_SIZE).flatMap(({ target }) => target ?? []);
  const overdue = first.filter(({ extraSilenceMs, heartbeatAtMs = nowMs, isOnline, process }) =>
    isOnline && nowMs - Math.max(heartbeatAtMs, process?.sinceMs ?? 0) > overdueMs + extraSilenceMs
  );
  return overdue.length * SLOW_ONE_IN <= first.length;
}

/**
 * A kind of device that the first wave has not covered: some devices of that kind are waiting, and none has passed.
 * Devices are of the same *kind* if they share a label value, such as `model=pi4`.
 */
interface Gap {
  readonly waiting: readonly Member[];
  readonly tried: readonly Place[];
}

function gapsIn(wave: Wave, facts: WaveFacts): Gap[] {
  const able = wave.waiting.filter(([, target]) => target.isOnline && !isImpaired(target));
  if (able.length === 0) return [];
  const gaps = kindLabels(facts.targets.values()).flatMap((key) =>
    Array.from(Map.groupBy(able, ([, target]) => traitOf(target, key)), ([trait, waiting]): Gap => ({
      waiting,
      tried: [...wave.places, ...wave.spared].filter(({ target }) => target && traitOf(target, key) === trait),
    }))
  );
  // The wave waits for a `busy` device. It also waits for a `paused` device, which is offline or was interrupted by an
  // outage. It stops waiting for paused devices once a user has excused any of its devices with `proceed`.
  const isAwaited = ({ role }: Place) => role === "busy" || (role === "paused" && wave.excused === 0);
  return gaps.filter(({ tried }) => !tried.some(({ role }) => role === "passed"))
    .filter(({ tried }) => tried.length < TRIES_PER_KIND || tried.some(isAwaited));
}

/** Whether the wave is full, enough of its devices have succeeded, and the first of them still send heartbeats. */
function isOver(wave: Wave, facts: WaveFacts): boolean {
  return roomIn(wave) <= 0 && hasPassed(wave) && areFirstAlive(wave, facts);
}

/**
 * Records when a wave succeeded, from the second wave on. Devices in those waves have no individual soak. The whole
 * wave is watched instead, starting at the recorded time.
 */
function notePass(wave: Wave, facts: WaveFacts): Cohort[] {
  if (wave.number === 1 || wave.cohorts[0]?.passedAt !== undefined || !isOver(wave, facts)) return [];
  return wave.cohorts.map((cohort) => ({ ...cohort, passedAt: instantAt(facts.nowMs) }));
}

function mayWiden(wave: Wave, facts: WaveFacts): boolean {
  if (wave.number === 1) return isOver(wave, facts) && gapsIn(wave, facts).length === 0;
  // From the second wave on, the next wave starts `soakMs` after this one has succeeded. Failures during that delay
  // need no check here, because `analysis.ts` stops the rollout for them.
  const passedAt = wave.cohorts[0]?.passedAt;
  return passedAt !== undefined && facts.nowMs - Date.parse(passedAt) >= facts.soakMs;
}

/**
 * Starts the next, larger wave once `wave` has finished. Each cohort (the devices of one architecture and build type)
 * advances separately. It advances only if one of its own devices has succeeded, or a user has excused one's failure. A
 * cohort that stays behind gets a first wave of its own.
 */
function widen(wave: Wave, facts: WaveFacts): Cohort[] {
  if (!mayWiden(wave, facts)) return [];
  const size = FIRST_WAVE_SIZE * WAVE_GROWTH ** wave.number;
  const proven = wave.cohorts.filter(({ excused = 0, succeeded }) => succeeded.length + excused > 0);
  return proven.map(({ passedAt: _, ...cohort }) => {
    const wider = { ...cohort, wave: wave.number + 1, size, soaks: [] };
    if (size <= WAVE_SIZE_MAX) return wider;
    // The last wave admits every device, so the cohort no longer needs its lists of admitted devices.
    return defined({ ...newCohort(cohort.name), wave: wider.wave, size: undefined });
  });
}

/**
 * Makes room in the wave for devices that can start, by removing devices that cannot. A removed device that was already
 * sent the change is listed in `leaving`. It takes up room until the operator has withdrawn the change.
 *
 * During the canary phase, a canary that postpones its upgrade is not removed. Otherwise such canaries would keep
 * replacing each other, none would time out, and the rollout would stall without reporting a problem.
 */
function displace(wave: Wave, facts: WaveFacts, { phase }: RolloutRecord): Cohort[] {
  const leaving = wave.cohorts.flatMap(({ leaving = [] }) => leaving);
  const ready = wave.waiting.filter(([, { isOnline }]) => isOnline).length;
  const needed = ready - Math.max(0, roomIn(wave)) - leaving.length;
  const isDeferringCanary = (id: string) => phase === "Canaries" && facts.targets.get(id)?.deferral !== undefined;
  const idle = wave.cohorts.flatMap(({ offered }) => offered)
    .filter((id) => isIdle(facts.targets.get(id), facts) && !isDeferringCanary(id));
  const displaced = new Set(idle.slice(0, Math.max(0, needed)));
  if (displaced.size === 0) return [];
  return wave.cohorts.map(({ displaced: before = 0, leaving = [], offered, ...cohort }) => {
    const told = offered.filter((id) => displaced.has(id) && facts.targets.get(id)?.toldAtMs !== undefined);
    return defined({
      ...cohort,
      offered: offered.filter((id) => !displaced.has(id)),
      leaving: leaving.length + told.length === 0 ? undefined : [...leaving, ...told],
      displaced: before + 1,
    });
  });
}

function admit(wave: Wave, facts: WaveFacts): Cohort[] {
  const admitted = nextMembers(wave, facts);
  return admitted.length === 0 ? [] : wave.cohorts.map((cohort) => {
    const ids = admitted.filter(([, target]) => target.cohort === cohort.name).map(([id]) => id);
    return { ...cohort, offered: [...cohort.offered, ...ids] };
  });
}

function nextMembers(wave: Wave, facts: WaveFacts): Member[] {
  const room = roomIn(wave);
  if (wave.waiting.length === 0) return [];
  if (wave.number > 1) return room > 0 ? highestRanked(wave.waiting, room) : [];
  const draw = (waiting: readonly Member[], count: number) =>
    sample(waiting, count, {
      placed: [...wave.places, ...wave.spared].flatMap(({ target }) => target ?? []),
      keys: kindLabels(facts.targets.values()),
      // The seed changes whenever a device is removed from the wave to make room for another. With a fixed seed, the
      // removed device would be chosen again.
      seed: [facts.change.identity, ...wave.cohorts.map(({ displaced }) => displaced)].join(),
    });
  if (room > 0) return draw(wave.waiting, room);
  // The first wave can succeed without covering every label value, such as `model=pi4`. In that case, add devices with
  // the missing values, but never put more than ten devices at risk at once.
  const open = isOver(wave, facts) ? gapsIn(wave, facts) : [];
  const more = open.filter(({ tried }) => !tried.some(({ role }) => role === "busy"))
    .flatMap(({ tried, waiting }) => draw(waiting, TRIES_PER_KIND - tried.length));
  // A bad change must harm at most ten devices in the first wave. Assume that it has harmed each device that has not
  // passed, unless a user has accepted that device's failure.
  const unpassed = wave.places.length - placesWithRole(wave, "passed").length - wave.excused;
  const extraRoom = FIRST_WAVE_SIZE - Math.max(0, unpassed);
  // Devices are picked per label value, so one device can be picked twice. The map removes such duplicates.
  return extraRoom > 0 ? [...new Map(more)].slice(0, extraRoom) : [];
}

/**
 * Counts the devices of each wave that have not passed and are no longer trying, such as failed or offline ones. Stores
 * that number as `excused`, so that they do not block the next wave.
 */
export function excuseLosses(cohorts: readonly Cohort[], facts: WaveFacts): Cohort[] {
  return cohorts.map((cohort) => ({
    ...cohort,
    excused: judgePlaces(cohort, facts).filter(({ role }) => role !== "passed" && role !== "busy").length,
  }));
}
