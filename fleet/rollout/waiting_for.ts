/**
 * What a rollout that stands still waits for. The operator writes it into the status, and previews work it out too.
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
import { type RolloutFacts, soakMsOf } from "./change.ts";
import { gateOf } from "./gate.ts";
import { isCanary, isOffAsUsual, isPresent, type Target } from "./target.ts";

type Facts = Pick<RolloutFacts, "change" | "nowMs" | "overdueMs" | "targets">;

/** Why one device keeps the rollout waiting, and when that ends by itself. */
interface Delay {
  readonly id: string;
  readonly reason: AwaitedReason;
  readonly untilMs?: number | undefined;
}

/**
 * Lists what the rollout is waiting for. Undefined while a device is installing the change or free to start, when
 * nothing is left to do, and during a pause or any hold but `NoCanaryOnline`.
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

  const unfinished: string[] = [];
  let areOthersReady = false;
  for (const [id, target] of targets) {
    if (!isUnfinished(target)) continue;
    if (obstacleOf(target, nowMs) !== undefined) unfinished.push(id);
    else if (target.stage === "underWay" || gateOf(record, settings, id, target) === "open") return undefined;
    else areOthersReady = true;
  }
  // Report it as a reason of its own if every canary was offline throughout its last change window. The rollout would
  // never advance: it would drop these canaries each night when they go offline, and choose them again each morning.
  if (members.length > 0 && members.every(({ id }) => targets.get(id)?.window?.wasAbsent)) {
    return groupDelays(members.map(({ id }) => ({ id, reason: "CanariesOffInWindow" })));
  }

  // While devices wait for a later wave, only the canaries and the current wave are reported as delays.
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
    // A device that has restarted keeps its soak in the record, but will never finish it.
    const { result, soak } = judgeAttempt(target, soaks.get(id), { nowMs, soakMs, isOutage: false });
    const isSoaking = target.stage === "done" && result !== "restarted" && result !== "passed";
    if (!isSoaking || soak === undefined) return [];
    // A soak (trial period) ends only with the device's next heartbeat. An idle device on a metered link sends those
    // rarely, so no end time is predicted for it.
    return [{ id, reason: "Soak", untilMs: target.extraSilenceMs > 0 ? undefined : Date.parse(soak.since) + soakMs }];
  });
  const pauseEndsMs = cohorts.flatMap(({ passedAt }) => passedAt ? Date.parse(passedAt) + soakMs : []);
  const pause = areOthersReady && pauseEndsMs.length > 0 ? Math.min(...pauseEndsMs) : undefined;
  return groupDelays(delays, pause);
}

function isUnfinished(target: Target | undefined): boolean {
  const { isOnHold = false, stage = "done" } = target ?? {};
  // For an agent release, a device that a person has put on hold has the stage `incapable`, but still has to upgrade.
  return stage === "incapable" ? isOnHold : stage !== "done" && stage !== "failed";
}

/** Why the device could not go on even if the rollout allowed it to. */
function obstacleOf(target: Target, nowMs: number): Omit<Delay, "id"> | undefined {
  const { backByMs, deferral, isOnHold, isOnline, stage, window } = target;
  if (isOnHold) return { reason: "OnHold" };
  if (window !== undefined && window.opensMs > nowMs) return { reason: "Window", untilMs: window.opensMs };
  if (isOnline) return deferral !== undefined && stage !== "done" ? { reason: "Deferring" } : undefined;
  return isOffAsUsual(target, nowMs) ? { reason: "OffAsUsual", untilMs: backByMs } : { reason: "Offline" };
}

/**
 * Groups the delays by reason. Returns undefined if there are none.
 *
 * @param pauseEndsMs When the first wave that has passed may widen
 */
function groupDelays(delays: readonly Delay[], pauseEndsMs?: number): Awaited[] | undefined {
  const byReason = Map.groupBy(delays, ({ reason }) => reason);
  const list = AWAITED_REASONS.flatMap((reason): Awaited[] => {
    if (reason === "NextWave") return pauseEndsMs ? [{ reason, until: new Date(pauseEndsMs).toISOString() }] : [];
    const same = byReason.get(reason);
    if (same === undefined) return [];
    const times = same.flatMap(({ untilMs }) => untilMs ?? []);
    // For devices in their soak (trial period), report the latest end time, because most of them must finish before the
    // next wave. For other reasons report the earliest, because the rollout continues as soon as one device's window
    // opens or one device comes back.
    const pick = reason === "Soak" ? Math.max : Math.min;
    const until = times.length === 0 ? undefined : new Date(times.reduce((a, b) => pick(a, b))).toISOString();
    const names = same.reduce<string[]>((first, { id }) => withFirstName(first, id, AWAITED_NAMES_MAX), []);
    return [defined({ reason, devices: same.length, names, until })];
  });
  return list.length === 0 ? undefined : list;
}
