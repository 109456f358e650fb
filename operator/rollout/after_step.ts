/**
 * Corrects a rollout's timestamps after the NATS server's clock has jumped, so that the rollout's rules can ignore such
 * jumps. The code calls a jump a "clock step".
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { Canary, RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { isAhead, steppedAtMs } from "../../fleet/liveness/clock_step.ts";
import type { Target } from "../../fleet/rollout/target.ts";
import type { FleetCache } from "../cache/fleet_cache.ts";

/**
 * Corrects the times in a rollout's record after the NATS server's clock has jumped. Times that start a waiting period,
 * such as a soak, move with the clock, so that the period keeps its length.
 *
 * Times from which failures are counted, such as `proceededAt`, are reset to now if they lie in the future. Otherwise
 * the rollout would ignore failures until the clock had caught up.
 *
 * @param byMs The sum of the jumps that this operator process has seen since the record was written
 */
export function adjustRecordForClockStep(record: RolloutRecord, byMs: number, nowMs: number): RolloutRecord {
  const adjustInstant = (instant: string, shiftMs = 0) => {
    const atMs = Date.parse(instant) + shiftMs;
    if (isAhead(atMs, nowMs)) return new Date(nowMs).toISOString();
    return shiftMs === 0 ? instant : new Date(atMs).toISOString();
  };
  const adjustSoak = ({ id, soak }: Canary): Canary => {
    const pausedAt = soak?.pausedAt && adjustInstant(soak.pausedAt, byMs);
    return defined({ id, soak: soak && defined({ ...soak, since: adjustInstant(soak.since, byMs), pausedAt }) });
  };
  const { cohorts, content, crashes, doubtedAt, members, outageAt, proceededAt, stableAt } = record;
  return defined({
    ...record,
    members: members.map(adjustSoak),
    cohorts: cohorts?.map(({ passedAt, soaks, ...cohort }) =>
      defined({ ...cohort, soaks: soaks.map(adjustSoak), passedAt: passedAt && adjustInstant(passedAt, byMs) })
    ),
    crashes: crashes?.map(({ at, lastAt, ...crash }) =>
      defined({ ...crash, at: adjustInstant(at), lastAt: lastAt && adjustInstant(lastAt, byMs) })
    ),
    doubtedAt: doubtedAt && adjustInstant(doubtedAt, byMs),
    outageAt: outageAt && adjustInstant(outageAt, byMs),
    stableAt: stableAt && adjustInstant(stableAt, byMs),
    proceededAt: proceededAt && adjustInstant(proceededAt),
    content: content?.since === undefined
      ? content
      : { ...content, since: adjustInstant(content.since, Math.min(0, byMs)) },
  });
}

/**
 * Corrects a target device's times after the NATS server's clock has jumped. A heartbeat from before the jump is
 * ignored. Periods that began before the jump, such as the device's soak, start again at the jump.
 */
export function adjustTargetForClockStep(target: Target, id: string, fleet: FleetCache, nowMs: number): Target {
  const mark = fleet.clockStep;
  const { comeback, deferral, process, toldAtMs, tookAtMs } = target;
  // A heartbeat dated in the future means that the clock was set back, so treat it as received now. Do this even if no
  // clock jump is on record, because a newly started operator process might not have noticed the jump yet.
  const heartbeatAtMs = isAhead(target.heartbeatAtMs ?? 0, nowMs) ? nowMs : target.heartbeatAtMs;
  if (mark === null) return heartbeatAtMs === target.heartbeatAtMs ? target : { ...target, heartbeatAtMs };
  const heartbeat = fleet.device(id)?.documents[BUCKETS.deviceHeartbeat];
  const stepMs = mark.receivedAtMs;
  const since = (atMs: number) => isAhead(atMs, nowMs) ? stepMs : Math.max(atMs, stepMs);
  return {
    ...target,
    heartbeatAtMs: heartbeat && steppedAtMs(heartbeat, mark) !== undefined ? 0 : heartbeatAtMs,
    toldAtMs: toldAtMs && since(toldAtMs),
    tookAtMs: tookAtMs !== undefined && isAhead(tookAtMs, nowMs) ? stepMs : tookAtMs,
    comeback: isAhead(comeback?.backAtMs ?? 0, nowMs) ? undefined : comeback,
    deferral: deferral && { ...deferral, sinceMs: since(deferral.sinceMs) },
    // The device's soak would start at `sinceMs`. If that is before the jump, move it up to the jump, so that the jump
    // cannot shorten the soak.
    process: process && { ...process, sinceMs: Math.min(nowMs, Math.max(process.sinceMs, stepMs)) },
  };
}
