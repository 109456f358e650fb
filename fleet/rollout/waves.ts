/**
 * Waves: a change reaches ten devices, and ten times as many once those have succeeded.
 *
 * Each cohort widens on its own successes, but the cohorts of one architecture share the first wave. A wave includes the
 * waves before it. The record lists its devices, so whatever makes a device a target, it meets the same limit.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { Canary, Cohort, WaveStatus } from "../../contracts/rollout.ts";
import { COHORTS_MAX, FIRST_WAVE_SIZE, WAVE_SIZE_MAX } from "../../contracts/wave_limits.ts";
import { BRAKE_FAILURES_MIN } from "./brake.ts";
import { judgeCanary, type Target } from "./canaries.ts";

/** How many times as large as the wave before it a wave is. */
const GROWTH = 10;
const UNKNOWN_ARCHITECTURE = "unknown";
/** A wave widens without waiting for one in this many of its devices. Some are always slow. */
const SLOW_ONE_IN = 5;
/** It widens although one in this many has been unlucky. If the change is to blame, the brake acts sooner. */
const UNLUCKY_ONE_IN = 2;
/** How long an online device may take before its wave stops counting on it, in ms: longer than a slow download. */
const LATE_AFTER_MS = 3_600_000;

/** Devices that have taken the change, or that wait: able to start now, offline, or online but unable to run it. */
export type WaveLine = "taken" | WaitingLine;
export type WaitingLine = "ready" | "offline" | "unfit";

export interface WaveFacts {
  readonly nowMs: number;
  readonly soakMs: number;
  /** How long a deferring device keeps its place. It then waits for another, so this spaces out its attempts. */
  readonly deferralMs: number;
  /** After how long without a heartbeat a device may have died, although it still counts as online. */
  readonly overdueMs: number;
  readonly cohorts: Iterable<string>;
  /** Longest waiting first. It may name devices that do not belong. */
  readonly inLine: (cohort: string, line: WaveLine) => Iterable<string>;
  readonly target: (deviceId: string) => Target | undefined;
  /** False for a device that must wait for the canaries. */
  readonly isItsTurn: (deviceId: string) => boolean;
  /** Devices that may have started without `target` showing it yet. */
  readonly uncounted: ReadonlySet<string>;
}

/** A cohort's name begins with its architecture. */
export function cohortName(arch: string | undefined, form?: string): string {
  const name = arch ?? UNKNOWN_ARCHITECTURE;
  return form === undefined ? name : `${name} ${form}`;
}

function newCohort(name: string): Cohort {
  return { name, wave: 1, size: FIRST_WAVE_SIZE, offered: [], started: [], succeeded: [], soaks: [] };
}

/** The devices that have a place in the cohort's wave. */
export function placesOf({ offered, started, succeeded }: Cohort): string[] {
  return [...succeeded, ...started, ...offered];
}

/** Whether any device has passed with the change. One that has no waves counts as having worked. */
export function hasWorked(cohorts: readonly Cohort[] | undefined): boolean {
  return cohorts?.some(({ hasSoaked, succeeded, wave }) => wave > 1 || hasSoaked || succeeded.length > 0) ?? true;
}

/** While nobody else takes a change, devices that cannot run it get the first wave's places, and report the cause. */
function isLeftToUnfit(cohorts: readonly Cohort[], { target }: WaveFacts): boolean {
  return !hasWorked(cohorts) && cohorts.flatMap(placesOf).every((id) => target(id)?.isUnfit);
}

/** Records which devices have started and succeeded since the last step. */
export function followWaves(known: readonly Cohort[], facts: WaveFacts): Cohort[] {
  const added = [...new Set(facts.cohorts)].filter((name) => !known.some((cohort) => cohort.name === name));
  const all = [...known, ...added.sort().map(newCohort)].slice(0, COHORTS_MAX);
  const keepsUnfit = isLeftToUnfit(all, facts);
  return all.map((cohort) => cohort.size === undefined ? cohort : follow(cohort, facts, keepsUnfit));
}

function follow(cohort: Cohort, facts: WaveFacts, keepsUnfit: boolean): Cohort {
  const listed = new Set(placesOf(cohort));
  // After a lost record or a restore, only the devices know that they have taken the change.
  const unlisted = Iterator.from(facts.inLine(cohort.name, "taken"))
    .filter((id) => !listed.has(id) && belongs(cohort, facts.target(id)) && hasStarted(facts.target(id)))
    .take(WAVE_SIZE_MAX - listed.size);
  const offered = cohort.offered.filter((id) => !hasStarted(facts.target(id)));
  const taken = new Set([...cohort.started, ...cohort.offered, ...unlisted]).difference(new Set(offered));
  const verdicts = [...taken].filter((id) => !facts.target(id)?.isUnfit).map((id) => judge(cohort, id, facts));
  const keepsOffer = (id: string) => {
    const target = facts.target(id);
    if (target?.isUnfit) return keepsUnfit;
    return facts.uncounted.has(id) || (belongs(cohort, target) && target.stage !== "incapable" && facts.isItsTurn(id));
  };
  const unfinished = verdicts.filter(({ state }) => state !== "succeeded").map(({ place }) => place);
  return {
    ...cohort,
    offered: offered.filter(keepsOffer),
    started: unfinished.map(({ id }) => id),
    succeeded: [...cohort.succeeded, ...verdicts.filter(({ state }) => state === "succeeded").map((v) => v.place.id)],
    soaks: unfinished.filter(({ soak }) => soak !== undefined).slice(0, FIRST_WAVE_SIZE),
  };
}

function belongs({ name }: Cohort, target: Target | undefined, isUnfit = false): target is Target {
  return target?.cohort === name && !target.hasRunBefore && (target.isUnfit ?? false) === isUnfit;
}

/** A device that defers its attempt may have announced it, but has changed nothing. */
function hasStarted(target: Target | undefined): boolean {
  const { deferral, isUnfit, stage } = target ?? {};
  if (isUnfit) return false;
  return stage === "done" || stage === "failed" || (stage === "underWay" && deferral === undefined);
}

/** Judges a device that has started. An unlucky one may still recover. */
function judge(
  cohort: Cohort,
  id: string,
  facts: WaveFacts,
): { place: Canary; state: "succeeded" | "busy" | "unlucky" } {
  const place = cohort.soaks.find((soaking) => soaking.id === id) ?? { id };
  const target = facts.target(id);
  if (target === undefined) return { place, state: "unlucky" };
  const { canary, state } = judgeCanary(place, target, mustSoak(cohort) ? facts.soakMs : 0);
  if (state === "passed") return { place, state: "succeeded" };
  return { place: mustSoak(cohort) ? canary : place, state: state === "waiting" ? "busy" : "unlucky" };
}

function mustSoak({ hasSoaked, wave }: Cohort): boolean {
  return wave === 1 && !hasSoaked;
}

function unluckyOf(cohort: Cohort, facts: WaveFacts): string[] {
  return cohort.started.filter((id) => judge(cohort, id, facts).state === "unlucky");
}

/** Nothing is known to be wrong with these devices, but they have had their attempt for too long. */
function lateOf({ offered, started }: Cohort, { nowMs, target }: WaveFacts): string[] {
  return [...offered, ...started].filter((id) => {
    const { deferral, isOnHold, isOnline, stage, toldAtMs = nowMs } = target(id) ?? {};
    const isExpected = isOnline && !isOnHold && deferral === undefined && (stage === "due" || stage === "underWay");
    return isExpected && nowMs - toldAtMs >= LATE_AFTER_MS;
  });
}

/** Lets every wave do without the devices that are unlucky or late now. */
export function excuseUnlucky(cohorts: readonly Cohort[], facts: WaveFacts): Cohort[] {
  return cohorts.map((cohort) => ({
    ...cohort,
    excused: unluckyOf(cohort, facts).length + lateOf(cohort, facts).length,
  }));
}

/**
 * The cohorts whose places count against this one's size, including itself. A device that has never reported may turn
 * out to have any architecture.
 */
function sharing(cohort: Cohort, all: readonly Cohort[]): Cohort[] {
  const architecture = ({ name }: Cohort) => name.split(" ")[0];
  if (cohort.wave > 1) return [cohort];
  const mayBeAlike = (other: Cohort) =>
    architecture(other) === architecture(cohort) || [cohort, other].map(architecture).includes(UNKNOWN_ARCHITECTURE);
  return all.filter((other) => other.wave === 1 && mayBeAlike(other));
}

function roomIn(cohort: Cohort, all: readonly Cohort[]): number {
  return (cohort.size ?? Infinity) - sharing(cohort, all).flatMap(placesOf).length;
}

/** Whether the cohort's wave can do without this many of its devices. */
function canSpare(cohort: Cohort, devices: number, oneIn: number): boolean {
  const places = placesOf(cohort).length;
  return places > 0 && (devices - (cohort.excused ?? 0)) * oneIn <= places;
}

function hasSucceeded(cohort: Cohort, facts: WaveFacts): boolean {
  const unfinished = cohort.offered.length + cohort.started.length;
  return canSpare(cohort, unfinished, unluckyOf(cohort, facts).length === unfinished ? UNLUCKY_ONE_IN : SLOW_ONE_IN);
}

/** Widens each full wave that has succeeded, and gives the free places to the devices that wait. */
export function advanceWaves(before: readonly Cohort[], facts: WaveFacts): Cohort[] {
  const cohorts = before.map((cohort) => {
    const isOver = roomIn(cohort, before) <= 0 && hasSucceeded(cohort, facts);
    return isOver && isFirstWaveAlive(cohort, facts) ? widened(cohort) : cohort;
  });
  // Offline devices get only the places that nobody else wants.
  for (const line of ["ready", "offline"] as const) {
    for (const { name } of before) admit(cohorts, name, line, facts);
  }
  if (isLeftToUnfit(cohorts, facts)) { for (const { name } of before) admit(cohorts, name, "unfit", facts); }
  return cohorts;
}

/** Later waves do not soak, and silence takes minutes to show. So a wave waits while the first devices are overdue. */
function isFirstWaveAlive({ succeeded }: Cohort, { nowMs, overdueMs, target }: WaveFacts): boolean {
  const first = succeeded.slice(0, FIRST_WAVE_SIZE).map(target);
  const heardAtMs = ({ heartbeatAtMs = nowMs, process }: Target) => Math.max(heartbeatAtMs, process?.sinceMs ?? 0);
  const overdue = first.filter((device) =>
    device?.isOnline && nowMs - heardAtMs(device) > overdueMs + (device.extraSilenceMs ?? 0)
  );
  return overdue.length * SLOW_ONE_IN <= first.length;
}

function widened(cohort: Cohort): Cohort {
  const places = placesOf(cohort).length;
  const wave = cohort.wave + 1;
  if (places < WAVE_SIZE_MAX) return { ...cohort, wave, size: Math.min(places * GROWTH, WAVE_SIZE_MAX), soaks: [] };
  return resumedCohort({ cohort: cohort.name, number: wave });
}

/** Changes `cohorts`. A device that can start takes the place of one that cannot, if there is no other. */
function admit(cohorts: Cohort[], name: string, line: WaitingLine, facts: WaveFacts): void {
  const cohort = cohorts.find((known) => known.name === name);
  if (cohort?.size === undefined) return;
  const room = roomIn(cohort, cohorts);
  const idle = line !== "ready" ? [] : sharing(cohort, cohorts).flatMap(({ offered }) => offered)
    .filter((id) => !facts.uncounted.has(id) && isIdle(facts.target(id), facts));
  const admitted = [...waiting(cohort, line, facts).take(Math.max(0, room + idle.length))];
  if (admitted.length === 0) return;
  const displaced = new Set(idle.slice(0, Math.max(0, admitted.length - room)));
  for (const [index, other] of cohorts.entries()) {
    const offered = other.offered.filter((id) => !displaced.has(id));
    cohorts[index] = { ...other, offered: other === cohort ? [...offered, ...admitted] : offered };
  }
}

function isIdle(target: Target | undefined, { deferralMs, nowMs }: WaveFacts): boolean {
  if (target === undefined || !target.isOnline || target.isOnHold || target.stage === "waiting") return true;
  if (target.isUnfit) return true;
  return target.deferral !== undefined && nowMs - target.deferral.sinceMs >= deferralMs;
}

function* waiting(cohort: Cohort, line: WaitingLine, facts: WaveFacts): Generator<string> {
  const seen = new Set(placesOf(cohort));
  for (const id of facts.inLine(cohort.name, line)) {
    if (seen.has(id)) continue;
    seen.add(id);
    const target = facts.target(id);
    if (!belongs(cohort, target, line === "unfit") || target.stage !== "due" || target.isOnHold) continue;
    if (target.isOnline === (line !== "offline")) yield id;
  }
}

/** A wave that has too many unlucky or late devices to widen, while others wait for it. */
export interface FailedWave {
  readonly reason: "WaveFailed" | "WaveStuck";
  readonly cohorts: readonly string[];
  readonly number: number;
  readonly places: number;
  /** The unlucky ones, or the late ones if it is stuck. */
  readonly devices: readonly string[];
}

export function failedWave(cohorts: readonly Cohort[], facts: WaveFacts): FailedWave | undefined {
  for (const cohort of cohorts) {
    if (roomIn(cohort, cohorts) > 0) continue;
    const wave = sharing(cohort, cohorts).filter((member) => placesOf(member).length > 0);
    const viable = wave.filter((member) => canSpare(member, unluckyOf(member, facts).length, UNLUCKY_ONE_IN));
    if (viable.some((member) => !isStuck(member, facts))) continue;
    if (waiting(cohort, "ready", facts).next().done) continue;
    const [reason, devicesOf] = viable.length > 0 ? ["WaveStuck", lateOf] as const : ["WaveFailed", unluckyOf] as const;
    return {
      reason,
      cohorts: wave.map(({ name }) => name),
      number: cohort.wave,
      places: wave.flatMap(placesOf).length,
      devices: wave.flatMap((member) => devicesOf(member, facts)),
    };
  }
  return undefined;
}

function isStuck(cohort: Cohort, facts: WaveFacts): boolean {
  const late = lateOf(cohort, facts).length;
  return late > 0 && !canSpare(cohort, late + unluckyOf(cohort, facts).length, SLOW_ONE_IN);
}

export function isAwaited(cohorts: readonly Cohort[], facts: WaveFacts): boolean {
  return cohorts.some((cohort) =>
    (["ready", "offline"] as const).some((line) => !waiting(cohort, line, facts).next().done)
  );
}

/** A first wave that nobody waits for must pass its soak all the same, or a small fleet would succeed with anything. */
export function failedSoak(cohorts: readonly Cohort[], facts: WaveFacts): FailedWave | undefined {
  const first = cohorts.filter((cohort) => mustSoak(cohort) && placesOf(cohort).length > 0);
  const hasRun = (target: Target | undefined) => target?.stage === "done" && !target.isOnHold;
  const unlucky = first.flatMap((cohort) =>
    unluckyOf(cohort, facts).filter((id) => hasRun(facts.target(id)) && cohort.soaks.some((soak) => soak.id === id))
  );
  const fallen = first.reduce((left, { excused = 0 }) => left - excused, unlucky.length);
  const isMost = cohorts.every(({ wave }) => wave === 1) && 2 * fallen > cohorts.flatMap(placesOf).length;
  if (fallen < BRAKE_FAILURES_MIN && !isMost) return undefined;
  const places = first.flatMap(placesOf).length;
  return { reason: "WaveFailed", cohorts: first.map(({ name }) => name), number: 1, places, devices: unlucky };
}

/** How many devices of the first waves may yet pass the soak. The counts of a status may show them as done already. */
export function stillSoaking(cohorts: readonly Cohort[], facts: WaveFacts): number {
  return cohorts.filter(mustSoak).flatMap((cohort) => [
    ...cohort.offered.filter((id) => !isIdle(facts.target(id), facts)),
    ...cohort.started.filter((id) => judge(cohort, id, facts).state === "busy"),
  ]).length;
}

/** Whether time alone can change the waves: a soak ends, a device defers too long, or an overdue heartbeat comes. */
export function dependsOnTime(cohorts: readonly Cohort[]): boolean {
  return cohorts.some((cohort) => cohort.soaks.length > 0 || roomIn(cohort, cohorts) <= 0);
}

export function waveStatus({ name, size, soaks, started, succeeded, wave }: Cohort): WaveStatus {
  if (size === undefined) return { cohort: name, number: wave };
  return defined({
    cohort: name,
    number: wave,
    size,
    started: started.length + succeeded.length,
    succeeded: succeeded.length,
    soaking: soaks.length || undefined,
  });
}

/** A cohort in the wave that a status remembers. Its places are found again by {@link followWaves}. */
export function resumedCohort({ cohort, number, size }: WaveStatus): Cohort {
  return defined({ ...newCohort(cohort), wave: number, size });
}

/** Such as `wave 1 of aarch64 compiled (up to 10 devices): 10 started, 3 soaking, 6 succeeded`. */
export function waveText({ cohort, number, size, soaking, started = 0, succeeded = 0 }: WaveStatus): string {
  if (size === undefined) return `wave ${number} of ${cohort}: all remaining devices`;
  const progress = [`${started} started`, ...soaking ? [`${soaking} soaking`] : [], `${succeeded} succeeded`];
  return `wave ${number} of ${cohort} (up to ${size} devices): ${progress.join(", ")}`;
}
