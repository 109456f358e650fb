/**
 * Decides when a wave must hold (stop) its rollout, because devices have failed (`WaveFailed`) or stalled
 * (`WaveStuck`).
 *
 * @module
 */
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { someNames } from "../display/format.ts";
import { placesOf } from "./gate.ts";
import { BRAKE_FAILURES_MIN } from "./groups.ts";
import type { Problem } from "./holds.ts";
import { isIdle, type WaveFacts } from "./places.ts";
import { isTrying } from "./target.ts";
import {
  areAtMost,
  LOST_ONE_IN,
  lostIn,
  type Place,
  placesWithRole,
  roomIn,
  SLOW_ONE_IN,
  type Wave,
  wavesOf,
} from "./wave_state.ts";

/** Returns the reason to hold a rollout if too many devices in a wave have failed, restarted or stalled. */
export function waveProblem(record: RolloutRecord, facts: WaveFacts): Problem | undefined {
  for (const wave of wavesOf(record, facts)) {
    const isAwaited = wave.waiting.some(([, { isOnline }]) => isOnline);
    const problem = restartsIn(wave, record) ?? (isAwaited ? blockageIn(wave) : totalFailureIn(wave, facts));
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/**
 * Returns `WaveFailed` if too many of a wave's devices restarted during their soak. This applies even if no device
 * waits for a later wave. Otherwise a change that causes restarts would succeed in a fleet that fits into one wave.
 */
function restartsIn(wave: Wave, { phase }: RolloutRecord): Problem | undefined {
  const restarted = wave.places.filter(({ result }) => result === "restarted" || result === "rebooted");
  const areFew = restarted.length - wave.excused < BRAKE_FAILURES_MIN && areAtMost(wave, restarted.length, LOST_ONE_IN);
  if (areFew || phase === "Succeeded") return undefined;
  return problemIn(wave, "WaveFailed", restarted, "restarted during the soak");
}

/**
 * Checks a wave that online devices are waiting for. Returns a problem if the wave has no room for more devices, and so
 * many of its devices have failed or stalled that it cannot pass.
 */
function blockageIn(wave: Wave): Problem | undefined {
  if (roomIn(wave) > 0) return undefined;
  const failed = placesWithRole(wave, "failed");
  if (!areAtMost(wave, failed.length, LOST_ONE_IN)) return problemIn(wave, "WaveFailed", failed, "failed or restarted");
  const stuck = placesWithRole(wave, "late", "gone");
  const late = placesWithRole(wave, "late").length;
  const mayPass = areAtMost(wave, late + lostIn(wave).length, late > 0 ? SLOW_ONE_IN : LOST_ONE_IN);
  if (mayPass || stuck.length === 0) return undefined;
  return problemIn(wave, "WaveStuck", stuck, "have made no progress for an hour");
}

/**
 * Returns `WaveFailed` for a wave in which every device that could try the change has failed. Devices that were already
 * failing before the rollout count too.
 */
function totalFailureIn(wave: Wave, facts: WaveFacts): Problem | undefined {
  const tried = [...wave.places, ...wave.spared].filter(({ role, target }) =>
    role === "passed" || !isIdle(target, facts)
  );
  const haveAllFailed = tried.every(({ role, target }) => role === "failed" && target?.stage === "failed");
  if (!haveAllFailed || tried.length - wave.excused < BRAKE_FAILURES_MIN) return undefined;
  // `WaveFailed` stops the rollout on every architecture. So tolerate a few failures on one architecture while other
  // devices run or try the change.
  //
  // The exception is a wave that turns away devices that were failing before the rollout (`refusesFailing`). Those
  // devices are waiting for a success in this wave, and it has none.
  const goesOnElsewhere = facts.targets.values().some((target) => target.stage === "done" || isTrying(target));
  return wave.refusesFailing || !goesOnElsewhere ? problemIn(wave, "WaveFailed", tried, "failed") : undefined;
}

function problemIn(wave: Wave, reason: Problem["reason"], places: readonly Place[], what: string): Problem {
  const devices = places.map(({ id }) => id);
  const names = wave.cohorts.filter((cohort) => placesOf(cohort).length > 0).map(({ name }) => name).join(" and ");
  const size = new Set([...wave.places, ...places]).size;
  const where = `${size} devices in wave ${wave.number} of ${names}`;
  return { reason, message: `${devices.length} of ${where} ${what} (${someNames(devices)})`, devices };
}
