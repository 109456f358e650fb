/**
 * The rules of a rollout: canaries go first, waves follow, the brake stops a change that keeps failing, and
 * `maxInFlight` limits how many devices take it at once. Times are the broker's.
 *
 * The rules know no kind of resource. A kind describes its resource as a {@link Change}, and each device as
 * a {@link Target}.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { DeviceSpec } from "../../contracts/device_resource.ts";
import { bounded } from "../../contracts/formats.ts";
import { IN_FLIGHT_MAX, ROLLOUT_IDENTITIES_MAX } from "../../contracts/limits.ts";
import {
  type Canary,
  HOLD_REASONS,
  type HoldReason,
  ROLLOUT_SCHEMA,
  type RolloutRecord,
  type RolloutStatus,
} from "../../contracts/rollout.ts";
import { partialList } from "../display/format.ts";
import {
  BRAKE_FAILURES_MIN,
  brakeApplies,
  brakeMark,
  brakeProblem,
  hasNewResults,
  type Results,
  totalOf,
} from "./brake.ts";
import { chooseCanaries, judgeCanary, type Target, wasGoneAlready, withdrawnCanary } from "./canaries.ts";
import { type Gate, gateOf, isDecided, isWaveHold, listedIn, stopsAll, stopsAttempts } from "./gate.ts";
import { contentAfter, isDyingHold, judgeSurvival } from "./survival.ts";
import type { Peers } from "./survival_index.ts";
import {
  advanceWaves,
  excuseUnlucky,
  failedSoak,
  failedWave,
  followWaves,
  isAwaited,
  resumedCohort,
  stillSoaking,
  type WaveFacts,
  waveStatus,
} from "./waves.ts";

/** How many slots and places fit in a record together, with the longest ids. */
const LISTED_MAX = 6_500;
/** For how long canaries that are labeled after a rollout has begun still go before its second wave, in ms. */
const LATE_CANARIES_MS = 300_000;
/** How many devices a message names. */
const NAMED_MAX = 3;

/** The fields of a spec that steer its rollout. */
export interface RolloutSettings {
  readonly paused?: boolean;
  readonly soakSeconds?: number;
  readonly maxInFlight?: number;
  readonly acknowledgedHold?: string;
}

/** What a resource wants on its devices. */
export interface Change {
  /** For messages, such as `release`, `upgrade` and `version 1.2.0`. */
  readonly noun: string;
  readonly attemptNoun: string;
  readonly title: string;
  readonly uid: string;
  /** A digest of the content. Another one starts another rollout. */
  readonly identity: string;
  /** What the devices that have it run. Unlike the identity, it stays the same through a retry. */
  readonly content: string;
  /** The identities under which devices report their attempts at it. */
  readonly attempts: readonly string[];
  readonly settings: RolloutSettings;
  /** When the identity was started over, for a reason outside the spec. A rollout that began earlier is over. */
  readonly sinceMs?: number;
  /** Lengthens the default soak, for a kind whose devices are slow to notice a failure. */
  readonly defaultSoakFactor?: number;
  /** The summary in the resource's status; `unguarded` if an operator that knew no rollouts has acted on this spec. */
  readonly summary: RolloutStatus | "unguarded" | undefined;
}

export function isRolloutOf(change: Change, record: RolloutRecord): boolean {
  return record.releaseUid === change.uid && isSummaryOf(change, record);
}

function isSummaryOf({ identity, sinceMs }: Change, summary: RolloutStatus): boolean {
  return summary.identity === identity && (sinceMs === undefined || Date.parse(summary.startedAt) >= sinceMs);
}

/** The stored record if it belongs to this change, or else a new one. */
export function currentRollout(change: Change, stored: RolloutRecord | undefined, nowMs: number): RolloutRecord {
  if (stored !== undefined && isRolloutOf(change, stored)) return stored;
  const { identity, sinceMs = 0, summary, uid } = change;
  const earlier = stored?.releaseUid === uid ? stored : undefined;
  const fresh: RolloutRecord = {
    schema: ROLLOUT_SCHEMA,
    releaseUid: uid,
    identity,
    rule: "Undecided",
    startedAt: new Date(Math.max(nowMs, sinceMs)).toISOString(),
    canaries: 0,
    canariesPassed: 0,
    members: [],
    // Devices that are busy with the earlier identity still load the network.
    inFlight: earlier?.inFlight ?? [],
    cohorts: [],
    attempted: [],
    content: contentAfter(earlier, change.content, nowMs),
  };
  // Old deaths keep a hold but begin none, and nobody has asked to try this identity again.
  if (earlier?.identity === identity && isDyingHold(earlier.hold)) return defined({ ...fresh, hold: earlier.hold });
  if (earlier !== undefined) return fresh;
  if (summary === "unguarded" && sinceMs === 0) {
    return defined({ ...fresh, rule: "Unguarded", openedAt: fresh.startedAt, cohorts: undefined });
  }
  if (typeof summary !== "object" || !isSummaryOf(change, summary) || summary.openedAt === undefined) return fresh;
  // The record was lost. The status remembers the waves and the brake, but canaries must be chosen again.
  const { waves, ...remembered } = summary;
  return defined({ ...fresh, ...remembered, cohorts: waves?.map(resumedCohort) });
}

export function rolloutSummary(record: RolloutRecord): RolloutStatus {
  const { identity, rule, startedAt, openedAt, canaries, canariesPassed, hold, dying, soaking, cohorts } = record;
  const waves = cohorts?.map(waveStatus);
  return defined({ identity, rule, startedAt, openedAt, canaries, canariesPassed, hold, dying, soaking, waves });
}

export interface RolloutFacts extends Pick<WaveFacts, "inLine"> {
  readonly nowMs: number;
  readonly change: Change;
  readonly defaultSoakMs: number;
  /** See {@link chooseCanaries}. Undefined if canaries are not to be chosen now. */
  readonly candidates: ReadonlyMap<string, Target | undefined> | undefined;
  /** Whether the change goes back to content that has run well. Canaries that are all offline then hold nothing. */
  readonly isReturn: boolean;
  /** Those of the devices in `inLine`. */
  readonly cohorts: readonly string[];
  /** Undefined for a device that is not a target. */
  readonly target: (deviceId: string) => Target | undefined;
  readonly retirement: (deviceId: string) => DeviceSpec["retired"];
  /** By cohort. */
  readonly results: (identities: readonly string[], sinceMs: number | undefined) => ReadonlyMap<string, Results>;
  /** When the latest result that this operator knows of was reported. */
  readonly latestResultMs?: number;
  /** Devices with a report that `results` does not include yet. They keep their slots and places until it does. */
  readonly uncounted: ReadonlySet<string>;
  /** Online targets that are under way, and those that want a slot, longest waiting first. Both may be out of date. */
  readonly underWay: Iterable<string>;
  readonly queued: Iterable<string>;
  /** How the targets fare on what they run. Without it, nobody is found to be dying or to have recovered. */
  readonly peers?: readonly Peers[];
}

/** One step of a rollout. */
export function nextRollout(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const { attempts, settings } = facts.change;
  const attempted = [...record.attempted.filter((known) => !attempts.includes(known)), ...attempts];
  let next: RolloutRecord = { ...record, attempted: attempted.slice(-ROLLOUT_IDENTITIES_MAX) };
  if (next.hold !== undefined && next.hold.id === settings.acknowledgedHold) next = proceed(next, facts);
  if (next.rule !== "Unguarded") next = followSurvival(next, facts);
  if (next.rule === "Undecided") next = decideRule(next, facts);
  else if (takesLateCanaries(next, facts.nowMs)) next = withLateCanaries(next, facts);
  if (next.rule === "CanariesFirst" && next.openedAt === undefined && !stopsAll(next)) {
    next = followCanaries(next, facts);
  }
  if (next.rule !== "Unguarded" && isDecided(next)) next = judgeBrake(next, facts);
  if (next.rule !== "Undecided") next = judgeWaves(next, facts);
  const soaking = stillSoaking(next.cohorts ?? [], waveFacts(next, facts)) || undefined;
  return defined({ ...next, soaking, inFlight: assignSlots(next, facts) });
}

/** The record with the soaks of these devices begun anew, as after a reboot that says nothing about the change. */
export function withoutSoaks(record: RolloutRecord, deviceIds: ReadonlySet<string>): RolloutRecord {
  if (deviceIds.size === 0) return record;
  const members = record.members.map((canary) => deviceIds.has(canary.id) ? { id: canary.id } : canary);
  const cohorts = record.cohorts?.map((cohort) => ({
    ...cohort,
    soaks: cohort.soaks.filter(({ id }) => !deviceIds.has(id)),
  }));
  return defined({ ...record, members, cohorts });
}

/** Accepts the problem that the hold names, and no other: the remaining canaries and waves must still pass. */
function proceed(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const cohorts = record.cohorts && excuseUnlucky(record.cohorts, waveFacts(record, facts));
  const proceededAt = new Date(facts.nowMs).toISOString();
  const next = defined({ ...unheld(record), cohorts, dying: undefined, proceededAt });
  if (record.hold?.reason === "NoCanaryOnline") return opened({ ...next, rule: "AllAtOnce" }, facts);
  const remaining = verdicts(record, facts).filter(({ state }) => state !== record.hold?.reason);
  return { ...next, members: remaining.map(({ canary }) => canary) };
}

/**
 * A canary that has run the content well has nothing to prove, and the change that is being undone may have killed it.
 * One that cannot run it is left out too, unless no canary can: the change must not go on untried.
 */
function unproven(candidates: RolloutFacts["candidates"]): Map<string, Target | undefined> {
  const all = [...candidates ?? []];
  const fit = all.filter(([, target]) => !target?.isUnfit);
  return new Map((fit.length > 0 ? fit : all).filter(([, target]) => !target?.hasRunBefore));
}

function canariesFirst({ openedAt: _openedAt, ...record }: RolloutRecord, members: Canary[]): RolloutRecord {
  return { ...unheld(record), rule: "CanariesFirst", members, canaries: members.length };
}

/** One `kubectl apply` may deliver the change just before the labels of its canaries. */
export function takesLateCanaries({ cohorts, hold, openedAt, rule }: RolloutRecord, nowMs: number): boolean {
  if (rule !== "AllAtOnce" || hold !== undefined || !cohorts?.every(({ wave }) => wave === 1)) return false;
  return nowMs - Date.parse(openedAt ?? "") < LATE_CANARIES_MS;
}

function withLateCanaries(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  // A person who has proceeded without canaries, or is going back, does not want to wait for them.
  const members = record.proceededAt === undefined ? chooseCanaries(unproven(facts.candidates)) : [];
  return members.length === 0 ? record : canariesFirst(record, members);
}

function decideRule(undecided: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  if (facts.candidates === undefined || stopsAll(undecided)) return undecided;
  // Devices still report the failures of the content's earlier rollout, which it has outlived.
  const record = facts.isReturn ? { proceededAt: undecided.startedAt, ...undecided } : undecided;
  const candidates = unproven(facts.candidates);
  const members = chooseCanaries(candidates);
  if (members.length > 0) return canariesFirst(record, members);
  if (candidates.size === 0 || facts.isReturn) return opened({ ...record, rule: "AllAtOnce" }, facts);
  return withoutCanaries(record, facts, [...candidates.keys()]);
}

function withoutCanaries(record: RolloutRecord, facts: RolloutFacts, absent: readonly string[]): RolloutRecord {
  const named = absent.toSorted().slice(0, NAMED_MAX);
  const message = `every canary is offline or on hold (${partialList(named, absent.length)})`;
  return held({ ...record, rule: "Undecided", members: [], canaries: 0 }, facts, "NoCanaryOnline", message, named[0]);
}

function soakMsOf(
  { change: { defaultSoakFactor = 1, settings: { soakSeconds } }, defaultSoakMs }: RolloutFacts,
): number {
  return soakSeconds === undefined ? defaultSoakMs * defaultSoakFactor : soakSeconds * 1_000;
}

function verdicts({ members }: RolloutRecord, facts: RolloutFacts) {
  const [{ noun }, soakMs] = [facts.change, soakMsOf(facts)];
  return members.map((canary) => {
    const target = facts.target(canary.id);
    return target ? judgeCanary(canary, target, soakMs) : withdrawnCanary(canary, facts.retirement(canary.id), noun);
  });
}

function followCanaries(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const all = verdicts(record, facts).filter(({ canary }) => !wasGoneAlready(facts.target(canary.id)));
  const gone = record.members.length - all.length;
  if (gone > 0 && all.length === 0) return withoutCanaries(record, facts, record.members.map(({ id }) => id));
  const canariesPassed = all.filter(({ state }) => state === "passed").length;
  const next = {
    ...record,
    canaries: record.canaries - gone,
    members: all.map(({ canary }) => canary),
    canariesPassed,
  };
  for (const reason of HOLD_REASONS) {
    const [first, ...more] = all.filter(({ state }) => state === reason);
    if (first === undefined) continue;
    const others = more.length === 0 ? "" : ` (and ${more.length} more)`;
    return held(next, facts, reason, `canary ${first.canary.id}${others} ${first.problem}`, first.canary.id);
  }
  if (canariesPassed < all.length) return isWaveHold(next) ? next : unheld(next);
  const proved = all.flatMap(({ canary }) => facts.target(canary.id)?.cohort ?? []);
  const cohorts = followWaves(next.cohorts ?? [], { ...waveFacts(next, facts), cohorts: proved })
    .map((cohort) => proved.includes(cohort.name) ? { ...cohort, hasSoaked: true } : cohort);
  return opened({ ...next, cohorts }, facts);
}

function followSurvival(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const { change: { content, title }, defaultSoakMs: spreadMs, nowMs, peers } = facts;
  const lifeOf = (id: string) => facts.target(id)?.life;
  const survival = peers && judgeSurvival(record, { content, title, nowMs, peers, lifeOf, spreadMs });
  if (survival === undefined) return record;
  const { doubtedAt, dying, hold } = survival;
  const next = defined({ ...record, doubtedAt, dying });
  if (hold !== undefined) return held(next, facts, hold.reason, hold.message, hold.device);
  return isDyingHold(record.hold) ? unheld(next) : next;
}

function judgeBrake(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const { attempted, hold, openedAt, proceededAt } = record;
  const { latestResultMs = 0 } = facts;
  const results = facts.results(attempted, proceededAt === undefined ? undefined : Date.parse(proceededAt));
  const { ended, failed } = totalOf(results);
  const isBraked = hold?.reason === "BrakeApplied";
  if (stopsAll(record) && !isBraked) return record;
  if (isBraked && !hasNewResults(record, { ended, failed }, latestResultMs)) return record;
  // Canaries have holds of their own. Until they have passed, the brake is for the devices that skip them.
  const failedCanaries = record.members.filter(({ id }) => facts.target(id)?.stage === "failed").length;
  const isTooEarly = openedAt === undefined && !brakeApplies({ ended, failed: failed - failedCanaries });
  const problem = isTooEarly ? undefined : brakeProblem(results, facts.change);
  if (problem === undefined) return isBraked ? unheld(record) : record;
  return { ...held(record, facts, "BrakeApplied", problem), ...brakeMark({ ended, failed }, latestResultMs) };
}

function waveFacts(record: RolloutRecord, facts: RolloutFacts): WaveFacts {
  const common = { ...facts, soakMs: soakMsOf(facts), deferralMs: facts.defaultSoakMs, overdueMs: facts.defaultSoakMs };
  // During a pause nobody can start, and the search for somebody who can would go through the whole fleet.
  const inLine: WaveFacts["inLine"] = (cohort, line) =>
    facts.change.settings.paused && line !== "taken" ? [] : facts.inLine(cohort, line);
  if (record.openedAt !== undefined) return { ...common, inLine, isItsTurn: () => true };
  const { members } = listedIn(record);
  return {
    ...common,
    // A canary that defers holds the rollout, and needs its attempt for that.
    deferralMs: Infinity,
    cohorts: [...members].flatMap((id) => facts.target(id)?.cohort ?? []),
    inLine: (cohort, line) => line === "taken" ? facts.inLine(cohort, line) : members,
    isItsTurn: (id) => members.has(id),
  };
}

function judgeWaves(record: RolloutRecord, rolloutFacts: RolloutFacts): RolloutRecord {
  if (record.cohorts === undefined && record.openedAt !== undefined) return record;
  const facts = waveFacts(record, rolloutFacts);
  const followed = followWaves(record.cohorts ?? [], facts);
  const isOwnHold = isWaveHold(record);
  if ((stopsAttempts(record) && !isOwnHold) || (record.dying ?? 0) >= BRAKE_FAILURES_MIN) {
    return { ...record, cohorts: followed };
  }
  // The soak comes first: the search for a device that waits may pass all those whose statuses lag behind.
  const soak = failedSoak(followed, facts);
  const failed = record.hold === undefined || isOwnHold
    ? failedWave(followed, facts) ?? (soak && (isOwnHold || !isAwaited(followed, facts)) ? soak : undefined)
    : undefined;
  if (failed === undefined) return { ...isOwnHold ? unheld(record) : record, cohorts: advanceWaves(followed, facts) };
  const { cohorts, devices, number, places, reason } = failed;
  const what = reason === "WaveStuck" ? "have not finished within an hour" : "failed, restarted or fell silent";
  const message = `${devices.length} of ${places} devices in wave ${number} of ${cohorts.join(" and ")} ` +
    `${what} (${partialList(devices.slice(0, NAMED_MAX), devices.length)})`;
  return held({ ...record, cohorts: followed }, rolloutFacts, reason, message, devices[0]);
}

function assignSlots(record: RolloutRecord, facts: RolloutFacts): string[] {
  const { settings, settings: { maxInFlight } } = facts.change;
  if (maxInFlight === undefined) return [];
  const { members, places } = listedIn(record);
  const isAdmitted = (id: string, gates: readonly Gate[]): boolean => {
    const target = facts.target(id);
    return target?.slot === "wants" && gates.includes(gateOf(record, settings, id, target));
  };
  const uses = (id: string) => facts.target(id)?.slot === "uses";
  const keeps = (id: string) => uses(id) || isAdmitted(id, ["open", "Queued", "ReleaseHeld", "undecided"]);
  const slots = new Set(record.inFlight.filter((id) => facts.uncounted.has(id) || keeps(id)));
  const fill = (ids: Iterable<string>, limit: number, wants: (id: string) => boolean): void => {
    for (const id of ids) {
      if (slots.size >= Math.min(limit, LISTED_MAX - places.size)) return;
      if (!slots.has(id) && wants(id)) slots.add(id);
    }
  };
  // A device that was silent may come back in the middle of its upgrade.
  fill(facts.underWay, IN_FLIGHT_MAX, (id) => facts.target(id)?.stage === "underWay" && keeps(id));
  const offered = record.cohorts?.flatMap((cohort) => cohort.offered) ?? [];
  for (const waiting of stopsAll(record) ? [] : [members, settings.paused ? [] : facts.queued, offered]) {
    fill(waiting, maxInFlight, (id) => uses(id) || isAdmitted(id, ["open", "Queued"]));
  }
  return [...slots];
}

function opened(record: RolloutRecord, { nowMs }: RolloutFacts): RolloutRecord {
  const { cohorts = [] } = record;
  return { ...unheld(record), members: [], cohorts, openedAt: new Date(nowMs).toISOString() };
}

/** Each hold has an id of its own, so an acknowledgement that stays in a manifest approves nothing later. */
function held(
  record: RolloutRecord,
  { nowMs }: RolloutFacts,
  reason: HoldReason,
  message: string,
  device?: string,
): RolloutRecord {
  const id = record.hold?.reason === reason ? record.hold.id : `${reason}-${Math.floor(nowMs).toString(36)}`;
  return { ...record, hold: defined({ id, reason, device, message: bounded(message) }) };
}

function unheld({ hold: _hold, brakedAfter: _after, brakedOn: _on, ...record }: RolloutRecord): RolloutRecord {
  return record;
}
