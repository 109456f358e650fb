/**
 * Corrects the times of a rollout after a step (a jump) of the broker's clock, so that the rollout's rules need not
 * know about such steps.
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
 * Corrects the times in a rollout's record. Soaks move with the clock, so they last as long as they should. Any other
 * time that decides what counts from now on must merely not lie ahead, or failures would be ignored until the clock had
 * caught up.
 *
 * @param byMs The steps that this operator has seen since the record was written
 */
export function recordAfterStep(record: RolloutRecord, byMs: number, nowMs: number): RolloutRecord {
  const restated = (instant: string, shiftMs = 0) => {
    const atMs = Date.parse(instant) + shiftMs;
    if (isAhead(atMs, nowMs)) return new Date(nowMs).toISOString();
    return shiftMs === 0 ? instant : new Date(atMs).toISOString();
  };
  const soaking = ({ id, soak }: Canary): Canary => {
    const pausedAt = soak?.pausedAt && restated(soak.pausedAt, byMs);
    return defined({ id, soak: soak && defined({ ...soak, since: restated(soak.since, byMs), pausedAt }) });
  };
  const { cohorts, content, crashes, doubtedAt, members, outageAt, proceededAt, stableAt } = record;
  return defined({
    ...record,
    members: members.map(soaking),
    cohorts: cohorts?.map(({ passedAt, soaks, ...cohort }) =>
      defined({ ...cohort, soaks: soaks.map(soaking), passedAt: passedAt && restated(passedAt, byMs) })
    ),
    crashes: crashes?.map(({ at, id }) => ({ id, at: restated(at) })),
    doubtedAt: doubtedAt && restated(doubtedAt, byMs),
    outageAt: outageAt && restated(outageAt, byMs),
    stableAt: stableAt && restated(stableAt, byMs),
    proceededAt: proceededAt && restated(proceededAt),
    content: content?.since === undefined ? content : { ...content, since: restated(content.since, Math.min(0, byMs)) },
  });
}

/**
 * Corrects the times of a target. A heartbeat from before the last clock step proves nothing, and whatever the device
 * had begun is timed from that step.
 */
export function targetAfterStep(target: Target, id: string, fleet: FleetCache, nowMs: number): Target {
  const mark = fleet.clockStep;
  const { comeback, deferral, process, toldAtMs, tookAtMs } = target;
  // An operator that has just started may not have marked a backward clock step yet.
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
    // This is where a soak would begin, so in doubt the later time is the safe one.
    process: process && { ...process, sinceMs: Math.min(nowMs, Math.max(process.sinceMs, stepMs)) },
  };
}
