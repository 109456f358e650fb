/**
 * The rules of a rollout: canaries go first, the brake stops a change that keeps failing, and `maxInFlight` limits how
 * many devices take it at once. Times are the broker's.
 *
 * Nothing in this folder knows a kind of resource. A kind describes its resource as a {@link Change}, and each device as
 * a {@link Target}.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { DeviceSpec } from "../../contracts/device_resource.ts";
import { bounded } from "../../contracts/formats.ts";
import { IN_FLIGHT_MAX, ROLLOUT_IDENTITIES_MAX } from "../../contracts/limits.ts";
import {
  HOLD_REASONS,
  type HoldReason,
  ROLLOUT_SCHEMA,
  type RolloutRecord,
  type RolloutStatus,
} from "../../contracts/rollout.ts";
import { partialList } from "../display/format.ts";
import { chooseCanaries, judgeCanary, type Target, withdrawnCanary } from "./canaries.ts";

/** Fewest failed devices that apply the brake: one or two may simply be broken. */
export const BRAKE_FAILURES_MIN = 3;
/** The brake applies when more than one in this many finished attempts has failed. */
const BRAKE_ONE_IN = 10;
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
  /** For messages, such as `release` and `version 1.2.0`. */
  readonly noun: string;
  readonly title: string;
  readonly uid: string;
  /** A digest of the content. Another one starts another rollout. */
  readonly identity: string;
  /** The identities under which devices report their attempts at it. */
  readonly attempts: readonly string[];
  readonly settings: RolloutSettings;
  /** The summary in the resource's status; `unguarded` if an operator that knew no rollouts has acted on this spec. */
  readonly summary: RolloutStatus | "unguarded" | undefined;
}

export function isRolloutOf({ identity, uid }: Change, record: RolloutRecord): boolean {
  return record.releaseUid === uid && record.identity === identity;
}

/** The stored record if it belongs to this change, or else a new one. */
export function currentRollout(change: Change, stored: RolloutRecord | undefined, nowMs: number): RolloutRecord {
  if (stored !== undefined && isRolloutOf(change, stored)) return stored;
  const { identity, summary, uid } = change;
  const earlier = stored?.releaseUid === uid ? stored : undefined;
  const fresh: RolloutRecord = {
    schema: ROLLOUT_SCHEMA,
    releaseUid: uid,
    identity,
    rule: "Undecided",
    startedAt: new Date(nowMs).toISOString(),
    canaries: 0,
    canariesPassed: 0,
    members: [],
    // Devices that are busy with the earlier identity still load the network.
    inFlight: earlier?.inFlight ?? [],
    attempted: [],
  };
  if (earlier !== undefined) return fresh;
  if (summary === "unguarded") return { ...fresh, rule: "Unguarded", openedAt: fresh.startedAt };
  // The record was lost. The status remembers an open gate and the brake, but canaries must be chosen again.
  return summary?.identity === identity && summary.openedAt !== undefined ? { ...fresh, ...summary } : fresh;
}

export function rolloutSummary(record: RolloutRecord): RolloutStatus {
  const { identity, rule, startedAt, openedAt, canaries, canariesPassed, hold } = record;
  return defined({ identity, rule, startedAt, openedAt, canaries, canariesPassed, hold });
}

/** Why a rollout keeps a device from getting its attempt. */
export type ClosedGate = "WaitingForCanaries" | "ReleaseHeld" | "Queued";

/** Whether a device may get an attempt. `undecided` lasts only until the rollout's next step. */
export type Gate = "open" | "undecided" | ClosedGate;

const LISTED = new WeakMap<RolloutRecord, Record<"members" | "inFlight", ReadonlySet<string>>>();

export function gateOf(record: RolloutRecord | undefined, { maxInFlight }: RolloutSettings, deviceId: string): Gate {
  if (record === undefined || (record.rule === "Undecided" && record.hold === undefined)) return "undecided";
  let listed = LISTED.get(record);
  if (listed === undefined) {
    listed = { members: new Set(record.members.map(({ id }) => id)), inFlight: new Set(record.inFlight) };
    LISTED.set(record, listed);
  }
  // Before the hold, so that a canary that comes and goes does not rewrite the status of every device.
  if (record.openedAt === undefined && !listed.members.has(deviceId)) return "WaitingForCanaries";
  if (stopsAttempts(record)) return "ReleaseHeld";
  return maxInFlight === undefined || listed.inFlight.has(deviceId) ? "open" : "Queued";
}

/** A deferring canary must keep its attempt: without one it has nothing to defer, and the hold would come and go. */
function stopsAttempts({ hold }: RolloutRecord): boolean {
  return hold !== undefined && hold.reason !== "CanaryDeferred";
}

/** Attempts that have ended, and those among them that the change is to blame for. */
export interface Results {
  readonly ended: number;
  readonly failed: number;
}

export interface RolloutFacts {
  readonly nowMs: number;
  readonly change: Change;
  readonly defaultSoakMs: number;
  /** See {@link chooseCanaries}. Undefined if the rule is not to be decided now. */
  readonly candidates: ReadonlyMap<string, Target | undefined> | undefined;
  /** Undefined for a device that is not a target. */
  readonly target: (deviceId: string) => Target | undefined;
  readonly retirement: (deviceId: string) => DeviceSpec["retired"];
  readonly results: (identities: readonly string[], sinceMs: number | undefined) => Results;
  /** Devices with a report that `results` does not include yet. They keep their slots until it does. */
  readonly uncounted: ReadonlySet<string>;
  /** Online targets that are under way, and those that want a slot, longest waiting first. Both may be out of date. */
  readonly underWay: Iterable<string>;
  readonly queued: Iterable<string>;
}

/** One step of a rollout. */
export function nextRollout(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const { attempts, settings } = facts.change;
  const attempted = [...record.attempted.filter((known) => !attempts.includes(known)), ...attempts];
  let next = { ...record, attempted: attempted.slice(-ROLLOUT_IDENTITIES_MAX) };
  if (next.hold !== undefined && next.hold.id === settings.acknowledgedHold) next = proceed(next, facts);
  if (next.rule === "Undecided") next = decideRule(next, facts);
  if (next.rule === "CanariesFirst" && next.openedAt === undefined) next = followCanaries(next, facts);
  if (next.rule !== "Unguarded" && next.openedAt !== undefined) next = judgeBrake(next, facts);
  return { ...next, inFlight: assignSlots(next, facts) };
}

/** Accepts the problem that the hold names, and no other: the remaining canaries must still pass. */
function proceed(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const next = { ...unheld(record), proceededAt: new Date(facts.nowMs).toISOString() };
  if (record.rule === "Undecided") return opened({ ...next, rule: "AllAtOnce" }, facts);
  const remaining = verdicts(record, facts).filter(({ state }) => state !== record.hold?.reason);
  return { ...next, members: remaining.map(({ canary }) => canary) };
}

function decideRule(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const { candidates } = facts;
  if (candidates === undefined) return record;
  if (candidates.size === 0) return opened({ ...record, rule: "AllAtOnce" }, facts);
  const members = chooseCanaries(candidates);
  if (members.length > 0) return { ...unheld(record), rule: "CanariesFirst", members, canaries: members.length };
  const named = [...candidates.keys()].sort().slice(0, NAMED_MAX);
  return held(
    record,
    facts,
    "NoCanaryOnline",
    `every canary is offline or on hold (${partialList(named, candidates.size)})`,
    named[0],
  );
}

function verdicts({ members }: RolloutRecord, facts: RolloutFacts) {
  const { noun, settings: { soakSeconds } } = facts.change;
  const soakMs = soakSeconds === undefined ? facts.defaultSoakMs : soakSeconds * 1_000;
  return members.map((canary) => {
    const target = facts.target(canary.id);
    return target ? judgeCanary(canary, target, soakMs) : withdrawnCanary(canary, facts.retirement(canary.id), noun);
  });
}

function followCanaries(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const all = verdicts(record, facts);
  const canariesPassed = all.filter(({ state }) => state === "passed").length;
  const next = { ...record, members: all.map(({ canary }) => canary), canariesPassed };
  for (const reason of HOLD_REASONS) {
    const [first, ...more] = all.filter(({ state }) => state === reason);
    if (first === undefined) continue;
    const others = more.length === 0 ? "" : ` (and ${more.length} more)`;
    return held(next, facts, reason, `canary ${first.canary.id}${others} ${first.problem}`, first.canary.id);
  }
  return canariesPassed === all.length ? opened(next, facts) : unheld(next);
}

export function brakeApplies({ ended, failed }: Results): boolean {
  return failed >= BRAKE_FAILURES_MIN && failed * BRAKE_ONE_IN > ended;
}

function judgeBrake(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const { attempted, brakedAfter, hold, proceededAt } = record;
  const { ended, failed } = facts.results(attempted, proceededAt === undefined ? undefined : Date.parse(proceededAt));
  // Only further results can release the brake. An operator that lags behind sees fewer.
  if (hold !== undefined && ended <= (brakedAfter ?? Infinity)) return record;
  if (!brakeApplies({ ended, failed })) return unheld(record);
  const message = `${failed} of ${ended} finished upgrades failed because of ${facts.change.title}`;
  return { ...held(record, facts, "BrakeApplied", message), brakedAfter: ended };
}

function assignSlots(record: RolloutRecord, facts: RolloutFacts): string[] {
  const { settings, settings: { maxInFlight } } = facts.change;
  if (maxInFlight === undefined) return [];
  const needsSlot = (id: string): boolean => {
    const slot = facts.target(id)?.slot;
    return slot === "uses" || (slot === "wants" && gateOf(record, settings, id) !== "WaitingForCanaries");
  };
  const slots = new Set(record.inFlight.filter((id) => facts.uncounted.has(id) || needsSlot(id)));
  const fill = (ids: Iterable<string>, limit: number, wants: (id: string) => boolean): void => {
    for (const id of ids) {
      if (slots.size >= limit) return;
      if (!slots.has(id) && wants(id)) slots.add(id);
    }
  };
  // A device that was silent may come back in the middle of its upgrade.
  fill(facts.underWay, IN_FLIGHT_MAX, (id) => facts.target(id)?.stage === "underWay" && needsSlot(id));
  const waiting = record.openedAt === undefined ? record.members.map(({ id }) => id) : facts.queued;
  if (!stopsAttempts(record)) fill(waiting, maxInFlight, needsSlot);
  return [...slots];
}

function opened(record: RolloutRecord, { nowMs }: RolloutFacts): RolloutRecord {
  return { ...unheld(record), members: [], openedAt: new Date(nowMs).toISOString() };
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

function unheld({ hold: _hold, brakedAfter: _brakedAfter, ...record }: RolloutRecord): RolloutRecord {
  return record;
}
