/**
 * Waves: a change reaches ten devices, and ten times as many once those have passed. A device needs a *place* in the
 * wave to start, and a wave includes the waves before it.
 *
 * A *cohort* is the devices of one architecture, and for an agent also of one build type. Each cohort widens on its own,
 * but the cohorts of one architecture share the first wave.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import { instantAt } from "../../contracts/formats.ts";
import type { Cohort, RolloutRecord } from "../../contracts/rollout.ts";
import { FIRST_WAVE_SIZE, WAVE_SIZE_MAX } from "../../contracts/wave_limits.ts";
import { someNames } from "../display/format.ts";
import { isLate, type Result } from "./attempt.ts";
import { isTurnOf, placesOf } from "./gate.ts";
import { BRAKE_FAILURES_MIN } from "./groups.ts";
import type { Problem } from "./holds.ts";
import { isHoldInherited } from "./migration.ts";
import { attemptIn, isIdle, newCohort, type WaveFacts } from "./places.ts";
import { highestRanked, kindLabels, type Member, sample, traitOf } from "./sample.ts";
import { isImpaired, isTrying, type Target, UNKNOWN_ARCHITECTURE } from "./target.ts";

/** How many times as large as the wave before it a wave is. */
export const WAVE_GROWTH = 10;
/** A wave widens without waiting for one in this many of its devices. Some are always slow. */
const SLOW_ONE_IN = 5;
/** It widens although one in this many is lost. If the change is to blame, the analysis acts sooner. */
const LOST_ONE_IN = 2;

/**
 * What a device means to its wave.
 *
 * * `busy`: it is online and at work. After an hour without progress it is `late`.
 * * `paused`: it is offline, or fails in an outage. After an hour, not counting its usual hours, it is `gone`.
 * * `failed`: its attempt has ended without a pass, for any reason.
 */
type Role = "passed" | "busy" | "late" | "paused" | "gone" | "failed";

interface Place {
  readonly id: string;
  readonly target: Target | undefined;
  readonly result: Result;
  readonly role: Role;
}

/** The cohorts whose places count together, as they stand now. */
interface Wave {
  readonly cohorts: readonly Cohort[];
  readonly number: number;
  readonly size: number;
  readonly places: readonly Place[];
  /** The devices whose attempts say nothing about the change. Other devices get their places. */
  readonly spared: readonly Place[];
  /** How many of its devices a person has accepted as lost. */
  readonly excused: number;
  /** The devices whose turn it would be if they had a place. */
  readonly waiting: readonly Member[];
  /** Whether failing devices would wait too, if the change had worked anywhere. */
  readonly refusesFailing: boolean;
}

function wavesOf(record: RolloutRecord, facts: WaveFacts): Wave[] {
  const limited = record.cohorts?.filter(({ size }) => size !== undefined) ?? [];
  const architecture = ({ name }: Cohort) => name.split(" ")[0];
  // A device that has never reported may turn out to have any architecture.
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
  // If no device gets the change to run, or too many do not, the cause may well be the change.
  const spared = sparedAmong(all, record, hasPass && !isHoldInherited(record) ? size : 0);

  const listed = new Set(record.cohorts?.flatMap(placesOf));
  const names = cohorts.map(({ name }) => name);
  const needsPlace = ([id, target]: Member) =>
    target.stage === "due" && names.includes(target.cohort) && target.prior !== "ranWell" && !target.isOnHold &&
    !listed.has(id) && isTurnOf(record, id, target.skipsCanaries);
  const candidates = facts.targets.entries().filter(needsPlace).toArray();
  // An impaired device may start by itself later, so only a few may be left with a change that has worked nowhere.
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

/** @param healthyMax How many may be spared that were not impaired before */
function sparedAmong(places: readonly Place[], { phase }: RolloutRecord, healthyMax: number): Set<Place> {
  // After success, many new devices are switched off for shipping as soon as they are ready.
  const isShipped = ({ result, target }: Place) =>
    phase === "Succeeded" && result !== "passed" && target?.stage === "done" && !target.isOnline;
  const { impaired = [], healthy = [] } = Object.groupBy(
    places.filter((place) => place.result === "inconclusive" || isShipped(place)),
    ({ target }) => target !== undefined && isImpaired(target) ? "impaired" : "healthy",
  );
  return new Set([...impaired, ...healthy.slice(0, healthyMax)]);
}

function judgePlaces(cohort: Cohort, facts: WaveFacts): Place[] {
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
  // A device that has restarted and then fallen silent may be in an outage like any other silent device.
  if (result === "paused" || (result === "restarted" && !target?.isOnline)) return hasWaitedLong ? "gone" : "paused";
  return "failed";
}

function having({ places }: Wave, ...roles: Role[]): Place[] {
  return places.filter(({ role }) => roles.includes(role));
}

function roomIn({ places, size, spared }: Wave): number {
  return Math.min(size, WAVE_SIZE_MAX - spared.length) - places.length;
}

/** Whether that many devices, less those that a person has accepted, are at most one in `oneIn` of the wave. */
function areAtMost({ excused, places }: Wave, devices: number, oneIn: number): boolean {
  return (devices - excused) * oneIn <= places.length;
}

/**
 * The devices from which the wave expects no pass. A few paused devices are among them. If there are more, the wave waits: an outage
 * may hide that the change took them down.
 */
function lostIn(wave: Wave): Place[] {
  const areFew = areAtMost(wave, having(wave, "paused").length, SLOW_ONE_IN);
  return areFew ? having(wave, "failed", "gone", "paused") : having(wave, "failed", "gone");
}

function hasPassed(wave: Wave): boolean {
  const unfinished = wave.places.length - having(wave, "passed").length;
  return areAtMost(wave, unfinished, lostIn(wave).length === unfinished ? LOST_ONE_IN : SLOW_ONE_IN);
}

/** Later waves do not soak, and silence takes minutes to show. So a wave waits while the first devices are overdue. */
function areFirstAlive(wave: Wave, { nowMs, overdueMs }: WaveFacts): boolean {
  const first = having(wave, "passed").slice(0, FIRST_WAVE_SIZE).flatMap(({ target }) => target ?? []);
  const overdue = first.filter(({ extraSilenceMs, heartbeatAtMs = nowMs, isOnline, process }) =>
    isOnline && nowMs - Math.max(heartbeatAtMs, process?.sinceMs ?? 0) > overdueMs + extraSilenceMs
  );
  return overdue.length * SLOW_ONE_IN <= first.length;
}

/** A kind of device that waits for the second wave, although none of that kind has passed the first. */
interface Gap {
  readonly waiting: readonly Member[];
  readonly tried: readonly Place[];
}

/** The wave gives up on a kind after three attempts. If the change had caused their failures, the analysis would hold the rollout. */
function gapsIn(wave: Wave, facts: WaveFacts): Gap[] {
  const able = wave.waiting.filter(([, target]) => target.isOnline && !isImpaired(target));
  if (able.length === 0) return [];
  const gaps = kindLabels(facts.targets.values()).flatMap((key) =>
    Array.from(Map.groupBy(able, ([, target]) => traitOf(target, key)), ([trait, waiting]): Gap => ({
      waiting,
      tried: [...wave.places, ...wave.spared].filter(({ target }) => target && traitOf(target, key) === trait),
    }))
  );
  const isAwaited = ({ role }: Place) => role === "busy" || (role === "paused" && wave.excused === 0);
  return gaps.filter(({ tried }) => !tried.some(({ role }) => role === "passed"))
    .filter(({ tried }) => tried.length < BRAKE_FAILURES_MIN || tried.some(isAwaited));
}

/** Widens each full wave that has passed, and gives the free places to the devices that wait. */
export function advanceWaves(record: RolloutRecord, facts: WaveFacts): Cohort[] {
  let cohorts = record.cohorts ?? [];
  // Each change to a wave changes those that share its cohorts, so the waves are judged anew after it.
  for (const step of [notePass, widen, displace, admit]) {
    let waves = wavesOf({ ...record, cohorts }, facts);
    for (let index = 0; index < waves.length; index++) {
      const changed = step(waves[index] as Wave, facts, record);
      if (changed.length === 0) continue;
      cohorts = cohorts.map((cohort) => changed.find(({ name }) => name === cohort.name) ?? cohort);
      waves = wavesOf({ ...record, cohorts }, facts);
    }
  }
  return cohorts;
}

function isOver(wave: Wave, facts: WaveFacts): boolean {
  return roomIn(wave) <= 0 && hasPassed(wave) && areFirstAlive(wave, facts);
}

/** The devices of a later wave pass as soon as they run the change, so the wave soaks as a whole from then on. */
function notePass(wave: Wave, facts: WaveFacts): Cohort[] {
  if (wave.number === 1 || wave.cohorts[0]?.passedAt !== undefined || !isOver(wave, facts)) return [];
  return wave.cohorts.map((cohort) => ({ ...cohort, passedAt: instantAt(facts.nowMs) }));
}

function mayWiden(wave: Wave, facts: WaveFacts): boolean {
  if (wave.number === 1) return isOver(wave, facts) && gapsIn(wave, facts).length === 0;
  // Only the analysis judges this period, and a hold keeps the waves from advancing at all.
  return facts.nowMs - Date.parse(wave.cohorts[0]?.passedAt ?? "") >= facts.soakMs;
}

/** A cohort in which nothing has passed stays behind, and gets a first wave of its own. */
function widen(wave: Wave, facts: WaveFacts): Cohort[] {
  if (!mayWiden(wave, facts)) return [];
  const size = FIRST_WAVE_SIZE * WAVE_GROWTH ** wave.number;
  return wave.cohorts.filter(({ excused = 0, succeeded }) => succeeded.length + excused > 0).map(
    ({ passedAt: _, ...cohort }) => {
      const wider = { ...cohort, wave: wave.number + 1, size, soaks: [] };
      return size <= WAVE_SIZE_MAX ? wider : defined({ ...newCohort(cohort.name), wave: wider.wave, size: undefined });
    },
  );
}

/** Devices that cannot start give their places to those that can. A canary that defers keeps its place. */
function displace(wave: Wave, facts: WaveFacts, { openedAt }: RolloutRecord): Cohort[] {
  const leaving = wave.cohorts.flatMap(({ leaving = [] }) => leaving);
  const needed = wave.waiting.filter(([, { isOnline }]) => isOnline).length - Math.max(0, roomIn(wave)) -
    leaving.length;
  const canLeave = (id: string) =>
    isIdle(facts.targets.get(id), facts) && (openedAt !== undefined || facts.targets.get(id)?.deferral === undefined);
  const displaced = new Set(
    wave.cohorts.flatMap(({ offered }) => offered).filter(canLeave).slice(0, Math.max(0, needed)),
  );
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
      // The seed changes with each displacement. Otherwise a device that has given up its place would get it again.
      seed: [facts.change.identity, ...wave.cohorts.map(({ displaced }) => displaced)].join(),
    });
  if (room > 0) return draw(wave.waiting, room);
  // A wave that has passed takes more devices of the kinds that it has not proved, but never leaves over ten unproved.
  const open = isOver(wave, facts) ? gapsIn(wave, facts) : [];
  const more = open.filter(({ tried }) => !tried.some(({ role }) => role === "busy"))
    .flatMap(({ tried, waiting }) => draw(waiting, BRAKE_FAILURES_MIN - tried.length));
  const unpassed = wave.places.length - having(wave, "passed").length - wave.excused;
  return [...new Map(more)].slice(0, Math.max(0, FIRST_WAVE_SIZE - Math.max(0, unpassed)));
}

/** Why a wave cannot widen, or has not survived its soak. */
export function waveProblem(record: RolloutRecord, facts: WaveFacts): Problem | undefined {
  for (const wave of wavesOf(record, facts)) {
    const isAwaited = wave.waiting.some(([, { isOnline }]) => isOnline);
    const problem = restartsIn(wave, record) ?? (isAwaited ? blockageIn(wave) : totalFailureIn(wave, facts));
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/** This applies even if no device waits. Otherwise any change would succeed in a fleet that fits into one wave. */
function restartsIn(wave: Wave, { phase }: RolloutRecord): Problem | undefined {
  const restarted = wave.places.filter(({ result }) => result === "restarted" || result === "rebooted");
  const areFew = restarted.length - wave.excused < BRAKE_FAILURES_MIN && areAtMost(wave, restarted.length, LOST_ONE_IN);
  if (areFew || phase === "Succeeded") return undefined;
  return problemIn(wave, "WaveFailed", restarted, "restarted during the soak");
}

/** Why a full wave keeps online devices waiting, unless it can still pass. */
function blockageIn(wave: Wave): Problem | undefined {
  if (roomIn(wave) > 0) return undefined;
  const failed = having(wave, "failed");
  if (!areAtMost(wave, failed.length, LOST_ONE_IN)) return problemIn(wave, "WaveFailed", failed, "failed or restarted");
  const stuck = having(wave, "late", "gone");
  const late = having(wave, "late").length;
  const mayPass = areAtMost(wave, late + lostIn(wave).length, late > 0 ? SLOW_ONE_IN : LOST_ONE_IN);
  if (mayPass || stuck.length === 0) return undefined;
  return problemIn(wave, "WaveStuck", stuck, "have made no progress for an hour");
}

/** Finds a wave in which every device that could try the change has failed, even if those devices were failing before. */
function totalFailureIn(wave: Wave, facts: WaveFacts): Problem | undefined {
  const tried = [...wave.places, ...wave.spared].filter(({ role, target }) =>
    role === "passed" || !isIdle(target, facts)
  );
  const haveAllFailed = tried.every(({ role, target }) => role === "failed" && target?.stage === "failed");
  if (!haveAllFailed || tried.length - wave.excused < BRAKE_FAILURES_MIN) return undefined;
  // A few devices of one architecture that cannot run the change must not hold the other architectures.
  const goesOnElsewhere = facts.targets.values().some((target) => target.stage === "done" || isTrying(target));
  return wave.refusesFailing || !goesOnElsewhere ? problemIn(wave, "WaveFailed", tried, "failed") : undefined;
}

function problemIn(wave: Wave, reason: Problem["reason"], places: readonly Place[], what: string): Problem {
  const devices = places.map(({ id }) => id);
  const names = wave.cohorts.filter((cohort) => placesOf(cohort).length > 0).map(({ name }) => name).join(" and ");
  const size = new Set([...wave.places, ...places]).size;
  const where = `${size} devices in wave ${wave.number} of ${names}`;
  return { reason, message: `${devices.length} of ${where} ${what} (${someNames(devices)})`, devices };
}

/** Lets every wave widen without the devices that have not passed and are no longer trying. */
export function excuseLosses(cohorts: readonly Cohort[], facts: WaveFacts): Cohort[] {
  return cohorts.map((cohort) => ({
    ...cohort,
    excused: judgePlaces(cohort, facts).filter(({ role }) => role !== "passed" && role !== "busy").length,
  }));
}
