/**
 * Decides whether a change is harming devices, by comparing the devices that have it with those that do not (the
 * *baseline*). Devices also go offline because of power cuts, network outages or shops closing. Without the comparison,
 * those would stop rollouts, and users would turn the protection off.
 *
 * Once no device waits, no baseline shows how many devices come and go anyway. Only the silence of most devices is then
 * evidence.
 *
 * A fix that does not cure the unhealthy devices of an unstable version gets `DevicesRestarting`, although it did not
 * bring them down. The other holds are not urgent, so the page for that outage would otherwise end.
 *
 * @module
 */
import { instantAt } from "../../contracts/core/formats.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import type { RolloutFacts } from "./change.ts";
import { type Crashes, crashProbationText, isExcusedByOutage, nextCrashes, nextOutageAt, sampleOf } from "./crashes.ts";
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
import { fellSilent, hasFailedByChange, isExpectedBack, isOnProbation, type Silence, type Target } from "./target.ts";

/** A change is blamed if devices with it fail more than this many times as often as devices without it. */
const UNLIKE_FACTOR = 2;
/**
 * The analysis ignores installs that are older than this, in ms. An install's age is normally measured at the rollout's
 * start. Once the rollout has succeeded, the age is measured at the current time.
 */
export const LOOK_BACK_MS = 86_400_000;

export interface Analysis {
  readonly problem?: Problem | undefined;
  /**
   * How many devices went silent or keep crashing after the change. Set only if they make the change suspect.
   *
   * The rollout's record stores `dying`, and also these fields:
   *
   * - `doubtedAt`: since when it is unclear whether the change or an outage has silenced devices.
   * - `crashes`: the devices whose crashes count against the change.
   * - `outageAt`: when devices were last seen crashing both with and without the change.
   */
  readonly dying?: number | undefined;
  readonly doubtedAt?: string | undefined;
  readonly crashes?: Crashes | undefined;
  readonly outageAt?: string | undefined;
  /**
   * Since when many devices without the change crash too, while those with it do not fail much more often. That points
   * to a general outage rather than a bad change. Undefined if there is none now.
   */
  readonly outageSinceMs?: number | undefined;
  /** Set if the failure of the overdue devices would apply the brake. The record stores it. */
  readonly awaitsOverdue?: true | undefined;
}

type Verdict = Pick<Analysis, "doubtedAt" | "dying" | "problem">;

/**
 * The two sets of devices to compare: those with the change, and those without it (`baseline`). A device that a user
 * has put on hold is in neither set.
 */
interface Comparison {
  readonly changed: readonly Member[];
  readonly baseline: readonly Target[];
  /**
   * Among the devices without the change: how many were healthy when the first device installed the change (`size`),
   * and how many of those are crashing now (`hit`).
   */
  readonly baselineCrashes: Share & { readonly sinceMs: number };
}

/**
 * Returns the earliest install time that the failure analysis considers. For a rollout that has succeeded and is not
 * stopped, the analysis looks back at most a day.
 */
export function judgedSinceMs({ content, hold, phase, proceededAt }: RolloutRecord, nowMs: number): number {
  const oldestMs = phase === "Succeeded" && hold === undefined ? nowMs - LOOK_BACK_MS : 0;
  return Math.max(oldestMs, ...[content?.since, proceededAt].map((at) => at === undefined ? 0 : Date.parse(at)));
}

export function analyze(record: RolloutRecord, facts: RolloutFacts): Analysis {
  if (record.rule === "Unguarded") return {};
  const comparison = compare(record, facts);
  const { baselineCrashes, changed } = comparison;
  if (record.phase === "Succeeded") {
    // After a rollout has succeeded, only new devices still need protection. New devices are often switched off for
    // shipping right after setup, so going offline is suspicious only in the middle of the install.
    const lost = silentAmong(changed, record, facts).filter(([, { stage }]) => stage === "underWay");
    const { doubtedAt, problem } = judgeSilence(lost, comparison, record, facts) ?? {};
    return {
      problem: problem ?? brakeProblem(changed, hasFailedByChange, record, facts),
      doubtedAt,
      awaitsOverdue: wouldBrake(changed, hasFailedByChange, record, facts),
    };
  }

  const failed = changed.filter(([, target]) => hasFailedByChange(target));
  const isOutage = areMany(baselineCrashes) &&
    failed.length <= UNLIKE_FACTOR * shareOf(baselineCrashes) * changed.length;
  const outageAt = nextOutageAt(record, isOutage, facts.nowMs);
  const pastOutageMs = outageAt === undefined ? undefined : Date.parse(outageAt);
  const outageSinceMs = isOutage ? baselineCrashes.sinceMs : undefined;
  const crashes = nextCrashes(record, changed, outageSinceMs ?? pastOutageMs, facts.nowMs);
  const remembered = new Set(crashes.map(({ id }) => id));
  // A device that has rolled back runs its previous version again, so it does not count as crashed. `brakeProblem`
  // counts it as a failed install instead.
  const crashed = changed.filter(([id, { fault }]) =>
    (fault === "crash" && !isOutage) || (remembered.has(id) && fault !== "change")
  );
  const silent = silentAmong(changed, record, facts);
  const verdict = judgeCrashes(crashed, crashes, comparison, facts) ??
    judgeSilence(silent, comparison, record, facts);
  const isFailure = (target: Target) => hasFailedByChange(target) && !isExcusedByOutage(target, outageSinceMs);
  return {
    problem: verdict?.problem ?? brakeProblem(changed, isFailure, record, facts),
    dying: verdict?.dying ?? fewDying(new Set([...crashed, ...silent]).size, changed.length),
    doubtedAt: verdict?.doubtedAt,
    crashes: crashes.length === 0 ? undefined : crashes,
    outageAt,
    outageSinceMs,
    awaitsOverdue: wouldBrake(changed, isFailure, record, facts),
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
    // `baseline` holds the devices without the change. Leave out a device that was last heard from in the middle of its
    // download (`underWay`), because it might have installed the change since.
    if (tookAtMs === undefined && stage !== "underWay") baseline.push(member[1]);
    if (tookAtMs === undefined || tookAtMs < sinceMs) continue;
    changed.push(member);
    firstMs = Math.min(firstMs, tookAtMs);
  }
  return { changed, baseline, baselineCrashes: crashesAmong(baseline, firstMs) };
}

/**
 * Yields the groups in which the change is to blame for crashes or failed installs.
 *
 * Only a deployment's own two rollouts see its containers fail. If a release or another deployment could take the blame
 * for that, no rollout would be held, and the failures would spread.
 */
function blamedForFailures(
  changed: readonly Member[],
  failed: readonly Member[],
  facts: RolloutFacts,
): Iterable<Group> {
  const { ownSubjects } = facts.change;
  const changesOn = (id: string) => facts.changesOn(id).filter(({ subject }) => ownSubjects?.includes(subject) ?? true);
  return blamedGroups(changed, failed, { ...facts, changesOn });
}

/** Returns a `DevicesRestarting` verdict if the change is to blame for the crashes in some group of devices. */
function judgeCrashes(
  crashed: readonly Member[],
  remembered: Crashes,
  { baseline, baselineCrashes, changed }: Comparison,
  facts: RolloutFacts,
): Verdict | undefined {
  const verdictOn = (group: Group, devices: string): Verdict => {
    const message = `${countText(group, devices)} have restarted or keep failing on ${facts.change.title}; ` +
      baselineCrashesText(baseline, baselineCrashes) + crashProbationText(remembered, group.hit);
    return { problem: problemOf("DevicesRestarting", message, group), dying: group.hit.length };
  };
  const [group] = blamedForFailures(changed, crashed, facts);
  if (group !== undefined) return verdictOn(group, "devices");
  const sample = sampleOf(remembered, changed);
  if (sample.length === changed.length) return undefined;
  const sampled = new Set(sample);
  const [sampledGroup] = blamedForFailures(sample, crashed.filter((member) => sampled.has(member)), facts);
  return sampledGroup && verdictOn(sampledGroup, "sampled devices");
}

/**
 * Returns the devices that went offline soon after they installed the change, except those that are expected back.
 *
 * If offline devices have already stopped the rollout, the result includes those that only just came back. Otherwise
 * the rollout would resume as soon as someone rebooted the hung devices. The change would then spread until those
 * devices hung again.
 */
function silentAmong(changed: readonly Member[], { hold }: RolloutRecord, { nowMs }: RolloutFacts): Member[] {
  const isHeld = hold?.reason === "DevicesSilent";
  return changed.filter(([, target]) =>
    (fellSilent(target, 0) && !isExpectedBack(target, nowMs)) || (isHeld && isOnProbation(target, nowMs))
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
  const expected = changed.filter((member) => counted.has(member) || !isExpectedBack(member[1], nowMs));
  // Normally the change is suspected when over a tenth of its devices go offline. After the last wave (the `Observing`
  // phase), over half must go offline. By then, too few unchanged devices remain to show how many would go offline
  // anyway.
  const limit = record.phase === "Observing" ? areMost : areMany;
  for (const group of blamedGroups(expected, silent, facts, limit)) {
    // Look for a general outage only around the time at which this group went silent. Suppose that a bad change
    // silences devices at noon, and shops switch off unchanged devices in the evening. Counting those would suggest a
    // general outage, and the held rollout would resume.
    const times = group.hit.map(([, { comeback, silentSinceMs }]) => silentSinceMs ?? comeback?.leftAtMs ?? 0);
    times.sort((a, b) => a - b);
    const [fromMs, toMs] = [(times[0] ?? 0) - overdueMs, (times.at(-1) ?? 0) + overdueMs];
    const measureSilence = (devices: Iterable<Silence>) => silenceAmong(devices, fromMs, toMs, nowMs);
    const targets = measureSilence(baseline);
    const baselines = [targets, measureSilence(baseline.filter(group.includes)), measureSilence(facts.others())];
    if (baselines.some((one) => shareOf(countOf(group)) <= UNLIKE_FACTOR * shareOf(one))) continue;
    // A network or power outage might just have begun, with this group as the first devices to be marked offline. So
    // before blaming the change, pause the rollout for 1.5 heartbeat intervals (`overdueMs`) to see whether other
    // devices go silent too.
    const { doubtedAt = instantAt(nowMs) } = record;
    const mayBeOutage = !holdRule(record.hold)?.isUrgent;
    if (mayBeOutage && nowMs - Date.parse(doubtedAt) < overdueMs) return { dying: group.hit.length, doubtedAt };
    const message = `${countText(group)} fell silent soon after installing ${title}; ${baselineText(targets, "did")}`;
    return { problem: problemOf("DevicesSilent", message + probationText(group), group), dying: group.hit.length };
  }
  return undefined;
}

/**
 * Returns a `BrakeApplied` problem, which stops the rollout, if the change has made too many installs fail. Canaries
 * that are still in their soak are not counted, because a separate rule handles their failures.
 */
function brakeProblem(
  changed: readonly Member[],
  isFailure: (target: Target) => boolean,
  { members }: RolloutRecord,
  facts: RolloutFacts,
): Problem | undefined {
  const canaries = new Set(members.map(({ id }) => id));
  const finished = changed.filter(([id, { stage }]) => (stage === "done" || stage === "failed") && !canaries.has(id));
  const [group] = blamedForFailures(finished, finished.filter(([, target]) => isFailure(target)), facts);
  if (group === undefined) return undefined;
  const { cohort, trait } = group;
  const { attemptNoun, title } = facts.change;
  const { hit, size } = countOf(group);
  const where = (cohort && ` on ${cohort}`) ?? (trait && ` with ${trait}`) ?? "";
  const message = `${hit} of ${size} finished ${attemptNoun}s${where} failed because of ${title}`;
  return problemOf("BrakeApplied", message, group);
}

/**
 * Whether the brake would apply if the online devices that are overdue had failed. They may only be migrating data, so
 * they hold nothing. But a bad version looks the same until their wait ends, and must not spread meanwhile.
 */
function wouldBrake(
  changed: readonly Member[],
  isFailure: (target: Target) => boolean,
  record: RolloutRecord,
  facts: RolloutFacts,
): true | undefined {
  const isCounted = ({ isOnline, isOverdue }: Target) => isOnline && isOverdue;
  if (!changed.some(([, target]) => isCounted(target))) return undefined;
  const asFailed = changed.map(([id, target]): Member => [
    id,
    isCounted(target) ? { ...target, stage: "failed", fault: "change" } : target,
  ]);
  return brakeProblem(asFailed, isFailure, record, facts) && true;
}

/**
 * Detects a bad change in a very small rollout. For example, if two of three updated devices crash, they are too few to
 * stop the rollout, but the change has not succeeded.
 *
 * @param dying The number of updated devices that are offline or crashing
 * @returns `dying` if those devices are too few to stop the rollout, but are most of the updated (`changed`) devices
 */
function fewDying(dying: number, changed: number): number | undefined {
  return dying < BRAKE_FAILURES_MIN && 2 * dying > changed ? dying : undefined;
}

/**
 * Measures how many devices went offline in a period. `size` counts the devices that were online at `fromMs`, and `hit`
 * those of them that were offline by `toMs`. Devices that are expected back are skipped.
 */
function silenceAmong(devices: Iterable<Silence>, fromMs: number, toMs: number, nowMs: number): Share {
  const share = { size: 0, hit: 0 };
  for (const device of devices) {
    const { extraSilenceMs, silentSinceMs = Infinity } = device;
    if (silentSinceMs < fromMs || isExpectedBack(device, nowMs)) continue;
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

/**
 * Returns a note that explains why a `DevicesSilent` message counts devices that are online again. They are on
 * probation: they count until they have stayed online long enough. Empty if there are no such devices.
 */
function probationText({ hit }: Group): string {
  const back = hit.filter(([, { isOnline }]) => isOnline).length;
  return back === 0 ? "" : `; ${back} came back, but must stay online for twice as long as before`;
}

/** Says how many online devices without the change crash, including those that the comparison leaves out. */
function baselineCrashesText(baseline: readonly Target[], compared: Share): string {
  const online = baseline.filter(({ isOnline }) => isOnline);
  const hit = online.filter(({ failingSinceMs, isCrashing }) => isCrashing || failingSinceMs !== undefined).length;
  const earlier = hit > compared.hit ? `, ${hit - compared.hit} of them because of an earlier problem` : "";
  return baselineText({ hit, size: online.length }, "do") + earlier;
}

function baselineText({ hit, size }: Share, verb: string): string {
  return size === 0 ? "there is no unchanged device to compare them with" : `${hit} of the ${size} without it ${verb}`;
}
