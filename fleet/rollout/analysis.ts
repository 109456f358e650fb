/**
 * Compares the devices that have a change with the baseline, which are those that do not. Devices also fail because of
 * power cuts, carriers and closing time, and people switch off a guard that raises false alarms.
 *
 * @module
 */
import type { RolloutRecord } from "../../contracts/rollout.ts";
import { FIRST_WAVE_SIZE } from "../../contracts/wave_limits.ts";
import type { RolloutFacts } from "./change.ts";
import { holdRule, type Problem } from "./holds.ts";
import { kindLabels, type Member, traitOf } from "./sample.ts";
import { fellSilent, type Silence, SITE_LABEL, SOON_AFTER_MS, type Target, type Targets } from "./target.ts";
import { Timeline } from "./timeline.ts";

/** Fewest devices in trouble that hold a rollout: one or two may simply be broken. */
export const BRAKE_FAILURES_MIN = 3;
/** They must be more than one in this many. */
const BRAKE_ONE_IN = 10;
/** The change is to blame if the share of its devices in trouble is more than this many times that of the baseline. */
const UNLIKE_FACTOR = 2;
/** Where devices come and go, silence must also exceed what chance gives by this many standard deviations. */
const CHANCE_DEVIATIONS = 3;
/** If more devices than this fell silent before a rollout, that was an outage. No churn excuses losing every changed device. */
const CHURN_MAX_PERCENT = 40;
/** The most devices that fell silent within this time, in ms, were in an outage, unless they are only two. */
const OUTAGE_SPREAD_MS = 45_000;
/** How far back attempts count when no record says since when, and once a rollout has succeeded, in ms. */
export const LOOK_BACK_MS = 86_400_000;

export interface Analysis {
  readonly problem?: Problem | undefined;
  /** See `RolloutRecord`. */
  readonly dying?: number | undefined;
  readonly doubtedAt?: string | undefined;
  /** Whether devices crash with and without the change alike. */
  readonly isOutage: boolean;
}

/** How many devices can be compared, and how many of them are in trouble. */
interface Share {
  readonly size: number;
  readonly hit: number;
}

/** Devices with the change that are judged together, so that healthy devices of one kind cannot hide the failures of another. */
interface Group {
  /** A cohort, or a label's value. Both are undefined for all devices. */
  readonly cohort?: string;
  readonly trait?: string;
  readonly includes: (target: Target) => boolean;
  readonly size: number;
  readonly hit: readonly Member[];
}

export function areMany({ hit, size }: Share): boolean {
  return hit >= BRAKE_FAILURES_MIN && hit * BRAKE_ONE_IN > size;
}

/** Attempts from before this time do not count. A hold keeps its evidence, however old that gets. */
export function judgedSinceMs({ content, hold, phase, proceededAt }: RolloutRecord, nowMs: number): number {
  const oldestMs = phase === "Succeeded" && hold === undefined ? nowMs - LOOK_BACK_MS : 0;
  return Math.max(oldestMs, ...[content?.since, proceededAt].map((at) => at === undefined ? 0 : Date.parse(at)));
}

/** The percentage of the targets that have fallen silent in the last hour, if several have. It is the baseline once all have the change. */
export function churnOf(targets: Targets, nowMs: number): number {
  // This content may have silenced the devices that have it already, so they do not count as normal churn.
  const unchanged = targets.values().filter(({ tookAtMs }) => tookAtMs === undefined).toArray();
  const recent = silenceAmong(unchanged, nowMs - SOON_AFTER_MS, Infinity);
  const silences = new Timeline();
  for (const { silentSinceMs = 0 } of unchanged) silences.add(silentSinceMs, 1);
  const outage = silences.largestBurst(OUTAGE_SPREAD_MS, nowMs - SOON_AFTER_MS)?.count ?? 1;
  const habit = { size: recent.size, hit: recent.hit - (outage >= BRAKE_FAILURES_MIN ? outage : 0) };
  return habit.hit > 1 ? Math.min(Math.ceil(100 * shareOf(habit)), CHURN_MAX_PERCENT) : 0;
}

export function analyze(record: RolloutRecord, facts: RolloutFacts): Analysis {
  if (record.rule === "Unguarded") return { isOutage: false };
  const sinceMs = judgedSinceMs(record, facts.nowMs);
  const changed: Member[] = [];
  const baseline: Target[] = [];
  for (const member of facts.targets) {
    const { fault, isOnHold, stage, tookAtMs } = member[1];
    if (isOnHold || fault === "laterChange") continue;
    if (tookAtMs !== undefined && tookAtMs >= sinceMs) changed.push(member);
    // A device that was last heard from in the middle of its download may have installed the change since.
    else if (tookAtMs === undefined && stage !== "underWay") baseline.push(member[1]);
  }
  // After success, only the devices that join are protected. Many are switched off for shipping once they are ready.
  const isFinal = record.phase === "Succeeded";
  const crashed = isFinal ? [] : changed.filter(([, { fault }]) => fault === "crash");
  const silent = changed.filter(([, target]) =>
    fellSilent(target, sinceMs) && !(isFinal && target.stage !== "underWay")
  );
  const crashing = crashesAmong(baseline, crashed.length === 0 ? Infinity : earliestOf(changed));
  const isOutage = !isFinal && areMany(crashing) &&
    crashed.length <= UNLIKE_FACTOR * shareOf(crashing) * changed.length;
  const [restarting] = isOutage ? [] : groupsInTrouble(changed, crashed, facts.targets);
  if (restarting !== undefined) {
    const message = `${countText(restarting)} keep restarting or failing on ${facts.change.title}; ` +
      baselineText(crashing, "do");
    return { problem: problemOf("DevicesRestarting", message, restarting), dying: restarting.hit.length, isOutage };
  }
  const silence = judgeSilence(groupsInTrouble(changed, silent, facts.targets), baseline, record, facts);
  const problem = silence?.problem ?? brakeProblem(changed, record, facts, isOutage);
  const dying = silence?.dying ?? fewDying(new Set(isOutage ? silent : [...crashed, ...silent]).size, changed.length);
  return { problem, dying: isFinal ? undefined : dying, doubtedAt: silence?.doubtedAt, isOutage };
}

/** The groups in which too many devices are in trouble, widest first. */
function* groupsInTrouble(changed: readonly Member[], troubled: readonly Member[], targets: Targets): Generator<Group> {
  if (troubled.length < BRAKE_FAILURES_MIN) return;
  const groupOf = (includes: Group["includes"]): Group => ({
    includes,
    size: changed.filter(([, target]) => includes(target)).length,
    hit: troubled.filter(([, target]) => includes(target)),
  });
  const cohorts = [...new Set(troubled.map(([, { cohort }]) => cohort))].sort();
  const byCohort = cohorts.map((cohort) => ({ ...groupOf((one) => one.cohort === cohort), cohort }));
  yield* [groupOf(() => true), ...byCohort].filter(({ hit, size }) => areMany({ hit: hit.length, size }));
  // A site goes dark as a whole for reasons of its own, and has a finding for that.
  for (const key of kindLabels(targets.values()).filter((key) => key !== SITE_LABEL)) {
    for (const trait of new Set(troubled.map(([, target]) => traitOf(target, key)))) {
      const group = groupOf((target) => traitOf(target, key) === trait);
      if (group.hit.length >= BRAKE_FAILURES_MIN && 2 * group.hit.length > group.size) yield { ...group, trait };
    }
  }
}

function judgeSilence(
  groups: Iterable<Group>,
  baseline: readonly Target[],
  record: RolloutRecord,
  facts: RolloutFacts,
): Omit<Analysis, "isOutage"> | undefined {
  const { change: { title }, nowMs, overdueMs } = facts;
  for (const group of Iterator.from(groups).flatMap((all) => [all, ...afterOutages(all, baseline, facts)])) {
    // An outage excuses only silence that began at the same time. Otherwise shops that close later would lift a hold.
    const times = group.hit.map(([, { silentSinceMs = 0 }]) => silentSinceMs).sort((a, b) => a - b);
    const [firstMs = 0, lastMs = 0] = [times[0], times.at(-1)];
    const among = (devices: Iterable<Silence>) => silenceAmong(devices, firstMs - overdueMs, lastMs + overdueMs);
    const targets = among(baseline);
    const mayBeHabit = targets.size < FIRST_WAVE_SIZE && (group.hit.length < group.size || group.trait !== undefined);
    const churn = mayBeHabit ? (record.churnPercent ?? 0) / 100 : 0;
    const baselines = [targets, among(baseline.filter(group.includes)), among(facts.others())];
    if (isLikely(group, Math.max(churn, ...baselines.map(shareOf)))) continue;
    // Changed devices may show an outage before the baseline does, so the rollout pauses briefly before it is held.
    const { doubtedAt = new Date(nowMs).toISOString() } = record;
    const mayBeOutage = baselines.some(({ size }) => size > 0) && !holdRule(record.hold)?.isUrgent;
    if (mayBeOutage && nowMs - Date.parse(doubtedAt) < overdueMs) return { dying: group.hit.length, doubtedAt };
    const message = `${countText(group)} fell silent soon after installing ${title}; ${baselineText(targets, "did")}`;
    return { problem: problemOf("DevicesSilent", message, group), dying: group.hit.length };
  }
  return undefined;
}

/** The group without the devices that fell silent up to the last outage, if many others have fallen silent since. */
function afterOutages(group: Group, baseline: readonly Target[], { others, overdueMs }: RolloutFacts): Group[] {
  const endMs = [...baseline, ...others()].reduce((last, { silentSinceMs = 0 }) => Math.max(last, silentSinceMs), 0);
  const hit = group.hit.filter(([, one]) => (one.silentSinceMs ?? 0) - one.extraSilenceMs > endMs + overdueMs);
  const size = group.size - (group.hit.length - hit.length);
  return hit.length < group.hit.length && areMany({ hit: hit.length, size }) ? [{ ...group, hit, size }] : [];
}

/** Whether a group could lose that many devices without the change, if each falls silent with this probability. */
function isLikely({ hit, size }: Group, probability: number): boolean {
  const expected = probability * size;
  const deviation = Math.sqrt(expected * (1 - probability));
  return hit.length <= Math.max(UNLIKE_FACTOR * expected, expected + CHANCE_DEVIATIONS * deviation);
}

/** A failed canary has its own hold reason, so the brake counts only the other devices until the canaries have passed. */
function brakeProblem(
  changed: readonly Member[],
  { members }: RolloutRecord,
  { change: { attemptNoun, title }, targets }: RolloutFacts,
  isOutage: boolean,
): Problem | undefined {
  const canaries = new Set(members.map(({ id }) => id));
  const finished = changed.filter(([id, { stage }]) => (stage === "done" || stage === "failed") && !canaries.has(id));
  const failed = finished.filter(([, { fault }]) => fault === "change" || (fault === "crash" && !isOutage));
  const [group] = groupsInTrouble(finished, failed, targets);
  if (group === undefined) return undefined;
  const { cohort, hit, size, trait } = group;
  const where = (cohort && ` on ${cohort}`) ?? (trait && ` with ${trait}`) ?? "";
  const message = `${hit.length} of ${size} finished ${attemptNoun}s${where} failed because of ${title}`;
  return problemOf("BrakeApplied", message, group);
}

/** One or two silent or crashing devices hold nothing. But if they are most of the changed devices, the change has not succeeded. */
function fewDying(dying: number, changed: number): number | undefined {
  return dying < BRAKE_FAILURES_MIN && 2 * dying > changed ? dying : undefined;
}

/** Counts the devices that were online at `fromMs`. A device that fell silent after `toMs` counts as unaffected. */
function silenceAmong(devices: Iterable<Silence>, fromMs: number, toMs: number): Share {
  const share = { size: 0, hit: 0 };
  for (const { extraSilenceMs, silentSinceMs = Infinity } of devices) {
    if (silentSinceMs < fromMs) continue;
    share.size++;
    if (silentSinceMs < Infinity && silentSinceMs - extraSilenceMs <= toMs) share.hit++;
  }
  return share;
}

/** Counts the online devices that were well at `fromMs`. */
function crashesAmong(baseline: readonly Target[], fromMs: number): Share {
  const compared = baseline.filter(({ failingSinceMs = Infinity, isOnline }) => isOnline && failingSinceMs >= fromMs);
  return { size: compared.length, hit: compared.filter(({ failingSinceMs }) => failingSinceMs !== undefined).length };
}

function shareOf({ hit, size }: Share): number {
  return size === 0 ? 0 : hit / size;
}

function earliestOf(members: readonly Member[]): number {
  return members.reduce((earliest, [, { tookAtMs = Infinity }]) => Math.min(earliest, tookAtMs), Infinity);
}

function problemOf(reason: Problem["reason"], message: string, { hit }: Group): Problem {
  return { reason, message, devices: hit.map(([id]) => id).sort() };
}

function countText({ cohort, hit, size, trait }: Group): string {
  return [`${hit.length} of ${size}`, cohort, "devices", trait && `with ${trait}`].filter(Boolean).join(" ");
}

function baselineText({ hit, size }: Share, verb: string): string {
  return size === 0 ? "there is no unchanged device to compare them with" : `${hit} of the ${size} without it ${verb}`;
}
