/**
 * The rules of a rollout: canaries go first, the brake stops a version that keeps failing, and `maxInFlight` limits how
 * many devices upgrade at once. Pure; times are the broker's.
 *
 * @module
 */
import { type AgentRelease, type AgentReleaseSpec, releaseIdentity } from "../../contracts/agent_release.ts";
import { isTerminalPhase } from "../../contracts/agent_upgrade.ts";
import { defined } from "../../contracts/defined.ts";
import type { DeviceSpec } from "../../contracts/device_resource.ts";
import { canonicalDigest, sha256Hex } from "../../contracts/digest.ts";
import { bounded } from "../../contracts/formats.ts";
import { IN_FLIGHT_MAX, ROLLOUT_IDENTITIES_MAX } from "../../contracts/limits.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import {
  HOLD_REASONS,
  type HoldReason,
  ROLLOUT_SCHEMA,
  type RolloutRecord,
  type RolloutStatus,
} from "../../contracts/rollout.ts";
import { isRefusal } from "../conditions.ts";
import { partialList } from "../display/format.ts";
import type { AttemptContent, ClosedGate } from "../releases/attempt.ts";
import { chooseCanaries, type DeviceView, isAvailable, judgeCanary, withdrawnCanary } from "./canaries.ts";

/** Fewest failed devices that apply the brake: one or two may simply be broken. */
export const BRAKE_FAILURES_MIN = 3;
/** The brake applies when more than one in this many finished attempts has failed. */
const BRAKE_ONE_IN = 10;

/** How many devices a message names. */
const NAMED_MAX = 3;
const IDENTITIES = new WeakMap<AgentReleaseSpec, string>();

/** Leaves out the URLs: renewing a signed one must not restart the canaries or release the brake. */
export function rolloutIdentity(spec: AgentReleaseSpec): string {
  let identity = IDENTITIES.get(spec);
  if (identity === undefined) {
    const binaries = spec.artifacts.map(({ arch, form, sha256 }) => `${arch} ${form} ${sha256}`).sort();
    IDENTITIES.set(spec, identity = canonicalDigest({ version: spec.version, revision: spec.revision, binaries }));
  }
  return identity;
}

export function isRolloutOf({ metadata, spec }: AgentRelease, record: RolloutRecord): boolean {
  return record.releaseUid === resourceIdentity(metadata).uid && record.identity === rolloutIdentity(spec);
}

/** Whether an operator that knew no rollouts has already acted on this spec. */
export function predatesRollouts({ metadata, status }: AgentRelease): boolean {
  if (status === undefined || isRefusal(status)) return false;
  return status.rollout === undefined && status.observedGeneration === metadata.generation;
}

/** The stored record if it belongs to this identity of the release, or else a new one. */
export function currentRollout(release: AgentRelease, stored: RolloutRecord | undefined, nowMs: number): RolloutRecord {
  if (stored !== undefined && isRolloutOf(release, stored)) return stored;
  const { metadata, spec, status } = release;
  const earlier = stored?.releaseUid === resourceIdentity(metadata).uid ? stored : undefined;
  const fresh: RolloutRecord = {
    schema: ROLLOUT_SCHEMA,
    releaseUid: resourceIdentity(metadata).uid,
    identity: rolloutIdentity(spec),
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
  if (predatesRollouts(release)) return { ...fresh, rule: "Unguarded", openedAt: fresh.startedAt };
  // The record was lost. The status remembers an open gate and the brake, but canaries must be chosen again.
  const isKnown = status?.rollout?.identity === fresh.identity && status.rollout.openedAt !== undefined;
  return isKnown ? { ...fresh, ...status.rollout } : fresh;
}

export function rolloutSummary(record: RolloutRecord): RolloutStatus {
  const { identity, rule, startedAt, openedAt, canaries, canariesPassed, hold } = record;
  return defined({ identity, rule, startedAt, openedAt, canaries, canariesPassed, hold });
}

/** Whether a device may get an attempt. `undecided` lasts only until the release controller has run. */
export type Gate = "open" | "undecided" | ClosedGate;

const LISTED = new WeakMap<RolloutRecord, Record<"members" | "inFlight", ReadonlySet<string>>>();

export function gateOf(record: RolloutRecord | undefined, { maxInFlight }: AgentReleaseSpec, deviceId: string): Gate {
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

/** Attempts that have ended, and those among them that the version is to blame for. */
export interface Results {
  readonly ended: number;
  readonly failed: number;
}

export interface RolloutFacts {
  readonly nowMs: number;
  readonly spec: AgentReleaseSpec;
  readonly defaultSoakMs: number;
  /** See {@link chooseCanaries}. Undefined if the rule is not to be decided now. */
  readonly candidates: ReadonlyMap<string, DeviceView | undefined> | undefined;
  /** Undefined for a device that is not a target. */
  readonly view: (deviceId: string) => DeviceView | undefined;
  readonly retirement: (deviceId: string) => DeviceSpec["retired"];
  readonly results: (identities: readonly string[], sinceMs: number | undefined) => Results;
  /** Devices with a report that `results` does not include yet. They keep their slots until it does. */
  readonly uncounted: ReadonlySet<string>;
  /** Online targets that are upgrading, and those that want a slot, longest waiting first. Both may be out of date. */
  readonly upgrading: Iterable<string>;
  readonly queued: Iterable<string>;
}

/** One step of a rollout. */
export function nextRollout(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const { artifacts, revision, version } = facts.spec;
  const identities = artifacts.map((artifact) => releaseIdentity({ version, revision, artifact }));
  const attempted = [...record.attempted.filter((known) => !identities.includes(known)), ...identities];
  let next = { ...record, attempted: attempted.slice(-ROLLOUT_IDENTITIES_MAX) };
  if (next.hold !== undefined && next.hold.id === facts.spec.acknowledgedHold) next = proceed(next, facts);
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

function verdicts(
  { members }: RolloutRecord,
  { defaultSoakMs, retirement, spec: { soakSeconds }, view }: RolloutFacts,
) {
  const soakMs = soakSeconds === undefined ? defaultSoakMs : soakSeconds * 1_000;
  return members.map((canary) => {
    const target = view(canary.id);
    return target ? judgeCanary(canary, target, soakMs) : withdrawnCanary(canary, retirement(canary.id));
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
  const message = `${failed} of ${ended} finished upgrades failed because of version ${facts.spec.version}`;
  return { ...held(record, facts, "BrakeApplied", message), brakedAfter: ended };
}

function assignSlots(record: RolloutRecord, facts: RolloutFacts): string[] {
  const { maxInFlight } = facts.spec;
  if (maxInFlight === undefined) return [];
  const needsSlot = (id: string): boolean => {
    const { status, deferral } = facts.view(id) ?? {};
    if (!isAvailable(status)) return false;
    const phase = status?.upgrade?.phase;
    // A device that puts its attempt off downloads nothing, perhaps for weeks, even if it has announced the attempt.
    if (phase !== undefined && !isTerminalPhase(phase)) {
      return deferral === undefined || status?.desiredReason === "Pending";
    }
    if (status?.desiredReason !== "Pending" || deferral !== undefined) return false;
    return gateOf(record, facts.spec, id) !== "WaitingForCanaries";
  };
  const slots = new Set(record.inFlight.filter((id) => facts.uncounted.has(id) || needsSlot(id)));
  const fill = (ids: Iterable<string>, limit: number, wants: (id: string) => boolean): void => {
    for (const id of ids) {
      if (slots.size >= limit) return;
      if (!slots.has(id) && wants(id)) slots.add(id);
    }
  };
  // A device that was silent may come back in the middle of its upgrade.
  fill(facts.upgrading, IN_FLIGHT_MAX, (id) => facts.view(id)?.status.desiredReason === "Upgrading" && needsSlot(id));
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

/**
 * The same UUID until the spec changes or the device reports another attempt. If a hold withdraws an intent just as the
 * device picks it up, and it is written again later, the device recognizes it and does not run it twice.
 */
export function attemptIdOf({ metadata }: AgentRelease, attempt: AttemptContent, reportedId = ""): string {
  const { generation, uid } = resourceIdentity(metadata);
  const hex = sha256Hex(
    [uid, generation, attempt.releaseIdentity, attempt.deviceId, reportedId].join(),
  );
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(12, 15)}-8${hex.slice(15, 18)}-${hex.slice(18, 30)}`;
}
