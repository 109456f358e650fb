/**
 * Works out what a stalled rollout is waiting for. The answer appears in its status, and in previews of a change.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import {
  type Awaited,
  AWAITED_NAMES_MAX,
  AWAITED_REASONS,
  type AwaitedReason,
  type RolloutRecord,
} from "../../contracts/rollouts/rollout_record.ts";
import { withFirstName } from "../display/format.ts";
import { judgeAttempt } from "./attempt.ts";
import { soakMsFor } from "./canaries.ts";
import { type RolloutFacts, soakMsOf } from "./change.ts";
import { gateOf } from "./gate.ts";
import { isCanary, isPresent, type Target } from "./target.ts";

type Facts = Pick<RolloutFacts, "change" | "nowMs" | "overdueMs" | "targets">;

/** Why one device keeps the rollout waiting and, if known, when the wait will end. */
interface Delay {
  readonly id: string;
  readonly reason: AwaitedReason;
  readonly untilMs?: number | undefined;
}

/**
 * Lists what a stalled rollout is waiting for, such as offline devices. Returns undefined if the rollout:
 *
 * - can make progress, or has finished
 * - is paused
 * - has stopped itself, for any reason other than `NoCanaryOnline`
 */
export function waitingFor(record: RolloutRecord, facts: Facts): Awaited[] | undefined {
  const { change: { settings }, nowMs, targets } = facts;
  const { cohorts = [], hold, members } = record;
  if (settings.paused) return undefined;
  if (hold?.reason === "NoCanaryOnline") {
    const canaries = targets.entries().filter(([, target]) => isCanary(target) && !isPresent(target));
    return groupDelays(canaries.map(([id]): Delay => ({ id, reason: "CanariesAway" })).toArray());
  }
  if (hold !== undefined) return undefined;
  if (record.awaitsOverdue) {
    const overdue = targets.entries().filter(([, target]) => target.isOverdue && isPresent(target));
    return groupDelays(overdue.map(([id]): Delay => ({ id, reason: "FirstHealthCheck" })).toArray());
  }

  const unfinished: string[] = [];
  let areOthersReady = false;
  for (const [id, target] of targets) {
    if (!isUnfinished(target)) continue;
    if (obstacleOf(target, nowMs) !== undefined) unfinished.push(id);
    else if (target.stage === "underWay" || gateOf(record, settings, id, target) === "open") return undefined;
    else areOthersReady = true;
  }
  // Every canary was offline for its whole last change window, for example because it is switched off at night. This
  // gets its own reason because waiting will not help: the rollout would pick the same canaries every morning.
  if (members.length > 0 && members.every(({ id }) => targets.get(id)?.window?.wasAbsent)) {
    return groupDelays(members.map(({ id }) => ({ id, reason: "CanariesOffInWindow" })));
  }

  // Choose the devices to report. Some devices could be ready and merely waiting for their turn. In that case, report
  // only the devices ahead of them: the canaries, and the devices in the current wave (`placed`).
  const placed = cohorts.flatMap(({ offered, passedAt, started }) => passedAt ? [] : [...offered, ...started]);
  const canaries = members.map(({ id }) => id);
  const rest = areOthersReady || record.phase === "Canaries" ? canaries : unfinished;
  const soakMs = soakMsOf(facts);
  const soaks = new Map([...members, ...cohorts.flatMap(({ soaks }) => soaks)].map(({ id, soak }) => [id, soak]));
  const delays = [...new Set([...placed, ...rest])].flatMap((id): Delay[] => {
    const target = targets.get(id);
    if (target === undefined || !(isUnfinished(target) || target.stage === "done")) return [];
    const delay = obstacleOf(target, nowMs);
    if (delay !== undefined) return [{ id, ...delay }];
    // Check whether the stored soak is still running. A restart of the agent or containers under test ends the soak,
    // but does not delete its record.
    const soakFacts = { nowMs, soakMs: soakMsFor(record, id, soakMs) };
    const { result, soak } = judgeAttempt(target, soaks.get(id), soakFacts);
    const isSoaking = target.stage === "done" && result !== "restarted" && result !== "passed";
    if (!isSoaking || soak === undefined) return [];
    // A soak ends only when a heartbeat arrives after its time is up. An idle device on a metered link sends heartbeats
    // rarely, so no end time is predicted for it.
    return [{ id, reason: "Soak", untilMs: target.extraSilenceMs > 0 ? undefined : Date.parse(soak.since) + soakMs }];
  });
  const pauseEndsMs = cohorts.flatMap(({ passedAt }) => passedAt ? Date.parse(passedAt) + soakMs : []);
  const pause = areOthersReady && pauseEndsMs.length > 0 ? Math.min(...pauseEndsMs) : undefined;
  return groupDelays(delays, pause);
}

function isUnfinished(target: Target | undefined): boolean {
  const { isOnHold = false, stage = "done" } = target ?? {};
  // An agent release marks a device as `incapable` while a user has put it on hold. Such a device counts as unfinished,
  // because it will upgrade afterwards.
  return stage === "incapable" ? isOnHold : stage !== "done" && stage !== "failed";
}

/** Returns why a device could not make progress even if it were its turn, such as being offline. */
function obstacleOf(target: Target, nowMs: number): Omit<Delay, "id"> | undefined {
  const { backByMs = -Infinity, deferral, isOnHold, isOnline, isOverdue, stage, window } = target;
  if (isOnHold) return { reason: "OnHold" };
  if (window !== undefined && window.opensMs > nowMs) return { reason: "Window", untilMs: window.opensMs };
  if (isOnline && isOverdue) return { reason: "FirstHealthCheck" };
  if (isOnline) return deferral !== undefined && stage !== "done" ? { reason: "Deferring" } : undefined;
  return nowMs < backByMs ? { reason: "OffAsUsual", untilMs: backByMs } : { reason: "Offline" };
}

/**
 * Groups the delays by reason. Returns undefined if there are none.
 *
 * @param pauseEndsMs When the pause between two waves ends, if the rollout is in such a pause
 */
function groupDelays(delays: readonly Delay[], pauseEndsMs?: number): Awaited[] | undefined {
  const byReason = Map.groupBy(delays, ({ reason }) => reason);
  const list = AWAITED_REASONS.flatMap((reason): Awaited[] => {
    if (reason === "NextWave") return pauseEndsMs ? [{ reason, until: new Date(pauseEndsMs).toISOString() }] : [];
    const same = byReason.get(reason);
    if (same === undefined) return [];
    const times = same.flatMap(({ untilMs }) => untilMs ?? []);
    // For devices in their soak, report the latest end time, because most of them must finish before the next wave. For
    // other reasons report the earliest, because the rollout continues as soon as one device's window opens or one
    // device comes back.
    const pick = reason === "Soak" ? Math.max : Math.min;
    const until = times.length === 0 ? undefined : new Date(times.reduce((a, b) => pick(a, b))).toISOString();
    const names = same.reduce<string[]>((first, { id }) => withFirstName(first, id, AWAITED_NAMES_MAX), []);
    return [defined({ reason, devices: same.length, names, until })];
  });
  return list.length === 0 ? undefined : list;
}
