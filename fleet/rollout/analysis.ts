/**
 * Compares the devices that have a change with the *baseline*, which are those that do not. Devices also fail because
 * of power cuts, carriers and closing time, and people switch off a guard that raises false alarms.
 *
 * @module
 */
import { instantAt } from "../../contracts/core/formats.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import type { RolloutFacts } from "./change.ts";
import { type Crashes, nextCrashes, nextOutageAt, sampleOf } from "./crashes.ts";
import {
  areMany,
  areMost,
  blamedGroups,
  BRAKE_FAILURES_MIN,
  countOf,
  type Group,
  type Share,
  shareOf,
} from "./groups.ts";
import { holdRule, type Problem } from "./holds.ts";
import type { Member } from "./sample.ts";
import { fellSilent, hasFailedByChange, isOffAsUsual, isOnProbation, type Silence, type Target } from "./target.ts";

/** The change is to blame if the share of its devices in trouble is more than this many times that of the baseline. */
const UNLIKE_FACTOR = 2;
/**
 * The maximum age of the install attempts that the analysis considers, in ms. It applies if the rollout has succeeded,
 * or if its record does not say from when attempts count.
 */
export const LOOK_BACK_MS = 86_400_000;

export interface Analysis {
  readonly problem?: Problem | undefined;
  /**
   * How many devices went silent or keep crashing after the change. This field and the next three are copied into the
   * `RolloutRecord` fields of the same names.
   */
  readonly dying?: number | undefined;
  readonly doubtedAt?: string | undefined;
  readonly crashes?: Crashes | undefined;
  readonly outageAt?: string | undefined;
  /** Whether devices crash with and without the change alike. */
  readonly isOutage: boolean;
}

type Verdict = Pick<Analysis, "doubtedAt" | "dying" | "problem">;

/** The devices that one step compares. Devices on hold are in neither list. */
interface Comparison {
  readonly changed: readonly Member[];
  readonly baseline: readonly Target[];
  /**
   * Among the devices without the change: how many were healthy when the first device installed the change (`size`),
   * and how many of those are crashing now (`hit`).
   */
  readonly baselineCrashes: Share & { readonly sinceMs: number };
}

/** The time from which attempts count for the analysis. During a hold, attempts do not expire, however old they get. */
export function judgedSinceMs({ content, hold, phase, proceededAt }: RolloutRecord, nowMs: number): number {
  const oldestMs = phase === "Succeeded" && hold === undefined ? nowMs - LOOK_BACK_MS : 0;
  return Math.max(oldestMs, ...[content?.since, proceededAt].map((at) => at === undefined ? 0 : Date.parse(at)));
}

export function analyze(record: RolloutRecord, facts: RolloutFacts): Analysis {
  if (record.rule === "Unguarded") return { isOutage: false };
  const comparison = compare(record, facts);
  const { baselineCrashes, changed } = comparison;
  if (record.phase === "Succeeded") {
    // Once the rollout has succeeded, stopping it protects only newly added devices. Those are often switched off for
    // shipping right after they are set up, so a silent device counts only if it was still installing the change.
    const lost = silentAmong(changed, record, facts).filter(([, { stage }]) => stage === "underWay");
    const { doubtedAt, problem } = judgeSilence(lost, comparison, record, facts) ?? {};
    return { problem: problem ?? brakeProblem(changed, record, facts), doubtedAt, isOutage: false };
  }

  const failed = changed.filter(([, target]) => hasFailedByChange(target));
  const isOutage = areMany(baselineCrashes) &&
    failed.length <= UNLIKE_FACTOR * shareOf(baselineCrashes) * changed.length;
  const outageAt = nextOutageAt(record, isOutage, facts.nowMs);
  const pastOutageMs = outageAt === undefined ? undefined : Date.parse(outageAt);
  const outageMs = isOutage ? baselineCrashes.sinceMs : pastOutageMs;
  const crashes = nextCrashes(record.crashes ?? [], changed, outageMs, facts.nowMs);
  const remembered = new Set(crashes.map(({ id }) => id));
  // A device that has rolled back serves again, so it does not count as crashed. `brakeProblem` counts its failure.
  const crashed = changed.filter(([id, { fault }]) =>
    (fault === "crash" && !isOutage) || (remembered.has(id) && fault !== "change")
  );
  const silent = silentAmong(changed, record, facts);
  const verdict = judgeCrashes(crashed, sampleOf(crashes, changed), comparison, facts) ??
    judgeSilence(silent, comparison, record, facts);
  return {
    problem: verdict?.problem ?? (isOutage ? undefined : brakeProblem(changed, record, facts)),
    dying: verdict?.dying ?? fewDying(new Set([...crashed, ...silent]).size, changed.length),
    doubtedAt: verdict?.doubtedAt,
    crashes: crashes.length === 0 ? undefined : crashes,
    outageAt,
    isOutage,
  };
}

function compare(record: RolloutRecord, { nowMs, targets }: RolloutFacts): Comparison {
  const sinceMs = judgedSinceMs(record, nowMs);
  const changed: Member[] = [];
  const baseline: Target[] = [];
  let firstMs = Infinity;
  for (const member of targets) {
    const { isOnHold, stage, tookAtMs } = member[1];
    if (isOnHold) continue;
    // A device that was last heard from in the middle of its download may have installed the change since.
    if (tookAtMs === undefined && stage !== "underWay") baseline.push(member[1]);
    if (tookAtMs === undefined || tookAtMs < sinceMs) continue;
    changed.push(member);
    firstMs = Math.min(firstMs, tookAtMs);
  }
  return { changed, baseline, baselineCrashes: crashesAmong(baseline, firstMs) };
}

/**
 * Returns a `DevicesRestarting` verdict if the change is to blame for the crashes in some group of devices.
 *
 * @param sample The changed devices whose crashes are all remembered
 */
function judgeCrashes(
  crashed: readonly Member[],
  sample: readonly Member[],
  { baselineCrashes, changed }: Comparison,
  facts: RolloutFacts,
): Verdict | undefined {
  const verdictOn = (group: Group, devices: string): Verdict => {
    const message = `${countText(group, devices)} have restarted or keep failing on ${facts.change.title}; ` +
      baselineText(baselineCrashes, "do");
    return { problem: problemOf("DevicesRestarting", message, group), dying: group.hit.length };
  };
  const [group] = blamedGroups(changed, crashed, facts);
  if (group !== undefined) return verdictOn(group, "devices");
  if (sample.length === changed.length) return undefined;
  const sampled = new Set(sample);
  const [sampledGroup] = blamedGroups(sample, crashed.filter((member) => sampled.has(member)), facts);
  return sampledGroup && verdictOn(sampledGroup, "sampled devices");
}

/**
 * The devices that fell silent soon after they took the change, outside their usual hours. During a hold for silence,
 * the devices on probation count too. Otherwise a power cycle would let the change spread until they fell silent again.
 */
function silentAmong(changed: readonly Member[], { hold }: RolloutRecord, { nowMs }: RolloutFacts): Member[] {
  const isHeld = hold?.reason === "DevicesSilent";
  return changed.filter(([, target]) =>
    (fellSilent(target, 0) && !isOffAsUsual(target, nowMs)) || (isHeld && isOnProbation(target, nowMs))
  );
}

function judgeSilence(
  silent: readonly Member[],
  { baseline, changed }: Comparison,
  record: RolloutRecord,
  facts: RolloutFacts,
): Verdict | undefined {
  if (silent.length === 0) return undefined;
  const { change: { title }, nowMs, overdueMs } = facts;
  const counted = new Set(silent);
  const expected = changed.filter((member) => counted.has(member) || !isOffAsUsual(member[1], nowMs));
  // In the `Observing` phase, too few devices lack the change to show how many would go offline anyway. So the change
  // is blamed only if most devices are silent, rather than a tenth.
  const limit = record.phase === "Observing" ? areMost : areMany;
  for (const group of blamedGroups(expected, silent, facts, limit)) {
    // Compare only with devices that went silent at about the same time as this group. Otherwise shops that close later
    // in the day would look like a general outage, and the stopped rollout would resume.
    const times = group.hit.map(([, { comeback, silentSinceMs }]) => silentSinceMs ?? comeback?.leftAtMs ?? 0);
    times.sort((a, b) => a - b);
    const [fromMs, toMs] = [(times[0] ?? 0) - overdueMs, (times.at(-1) ?? 0) + overdueMs];
    const measureSilence = (devices: Iterable<Silence>) => silenceAmong(devices, fromMs, toMs, nowMs);
    const targets = measureSilence(baseline);
    const baselines = [targets, measureSilence(baseline.filter(group.includes)), measureSilence(facts.others())];
    if (baselines.some((one) => shareOf(countOf(group)) <= UNLIKE_FACTOR * shareOf(one))) continue;
    // In a network or power outage, these devices may just be the first to be marked offline. So before blaming the
    // change, pause the rollout for `overdueMs` to see whether other devices go silent too.
    const { doubtedAt = instantAt(nowMs) } = record;
    const mayBeOutage = !holdRule(record.hold)?.isUrgent;
    if (mayBeOutage && nowMs - Date.parse(doubtedAt) < overdueMs) return { dying: group.hit.length, doubtedAt };
    const message = `${countText(group)} fell silent soon after installing ${title}; ${baselineText(targets, "did")}`;
    return { problem: problemOf("DevicesSilent", message + probationText(group), group), dying: group.hit.length };
  }
  return undefined;
}

/**
 * Returns a `BrakeApplied` problem if too many finished attempts failed because of the change. Canaries are left out
 * until they have passed, because a failed canary has its own hold reason.
 */
function brakeProblem(
  changed: readonly Member[],
  { members }: RolloutRecord,
  facts: RolloutFacts,
): Problem | undefined {
  const canaries = new Set(members.map(({ id }) => id));
  const finished = changed.filter(([id, { stage }]) => (stage === "done" || stage === "failed") && !canaries.has(id));
  const [group] = blamedGroups(finished, finished.filter(([, target]) => hasFailedByChange(target)), facts);
  if (group === undefined) return undefined;
  const { cohort, trait } = group;
  const { attemptNoun, title } = facts.change;
  const { hit, size } = countOf(group);
  const where = (cohort && ` on ${cohort}`) ?? (trait && ` with ${trait}`) ?? "";
  const message = `${hit} of ${size} finished ${attemptNoun}s${where} failed because of ${title}`;
  return problemOf("BrakeApplied", message, group);
}

/**
 * Returns the number of silent or crashing devices if they are too few for a hold, but are most of the changed devices.
 * Such a change has not succeeded.
 */
function fewDying(dying: number, changed: number): number | undefined {
  return dying < BRAKE_FAILURES_MIN && 2 * dying > changed ? dying : undefined;
}

/** Counts the devices that were online at `fromMs` and are expected online now, and how many fell silent by `toMs`. */
function silenceAmong(devices: Iterable<Silence>, fromMs: number, toMs: number, nowMs: number): Share {
  const share = { size: 0, hit: 0 };
  for (const device of devices) {
    const { extraSilenceMs, silentSinceMs = Infinity } = device;
    if (silentSinceMs < fromMs || isOffAsUsual(device, nowMs)) continue;
    share.size++;
    if (silentSinceMs - extraSilenceMs <= toMs) share.hit++;
  }
  return share;
}

/**
 * Counts the online devices without the change that were healthy at `fromMs`, and how many of them are crashing now.
 *
 * Known limitation: if a device's clock jumps forward after a crash, the crash seems older than `fromMs` and is not
 * counted. A general outage can then be blamed on the change.
 */
function crashesAmong(baseline: readonly Target[], fromMs: number): Comparison["baselineCrashes"] {
  const crashes = { size: 0, hit: 0, sinceMs: Infinity };
  for (const { failingSinceMs = Infinity, isOnline } of baseline) {
    if (!isOnline || failingSinceMs < fromMs) continue;
    crashes.size++;
    if (failingSinceMs < Infinity) crashes.hit++;
    crashes.sinceMs = Math.min(crashes.sinceMs, failingSinceMs);
  }
  return crashes;
}

function problemOf(reason: Problem["reason"], message: string, { hit }: Group): Problem {
  return { reason, message, devices: hit.map(([id]) => id).sort() };
}

function countText({ cohort, hit, members, trait }: Group, devices = "devices"): string {
  return [`${hit.length} of ${members.length}`, cohort, devices, trait && `with ${trait}`].filter(Boolean).join(" ");
}

/** Explains why a hold for silence counts devices that are online. Empty if it counts none. */
function probationText({ hit }: Group): string {
  const back = hit.filter(([, { isOnline }]) => isOnline).length;
  return back === 0 ? "" : `; ${back} came back, but must stay online for twice as long as before`;
}

function baselineText({ hit, size }: Share, verb: string): string {
  return size === 0 ? "there is no unchanged device to compare them with" : `${hit} of the ${size} without it ${verb}`;
}
