/**
 * Estimates how long a rollout will still spend soaking, that is, watching updated devices before it continues.
 *
 * @module
 */
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import type { WaveStatus } from "../../contracts/rollouts/rollout_record.ts";
import { FIRST_WAVE_SIZE, WAVE_SIZE_MAX } from "../../contracts/rollouts/wave_limits.ts";
import { awaitedBy } from "../display/waiting_text.ts";
import { changeOf, targetCounts } from "../kinds/staged.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import { isStopped } from "../rollout/advice.ts";
import { overdueAfterMs } from "../rollout/attempt.ts";
import { soakMsOf } from "../rollout/change.ts";
import { isWithCanaries } from "../rollout/conditions.ts";
import { WAVE_GROWTH } from "../rollout/waves.ts";

/**
 * Estimates how long a rollout will still spend soaking (watching updated devices before it continues), in ms. Returns
 * undefined if the rollout also waits for something else, such as a person, an offline device or a change window.
 */
export function soakingAheadMs(resource: StagedResource, nowMs: number): number | undefined {
  const { status } = resource;
  const { soaking, waves = [] } = status?.rollout ?? {};
  const awaited = awaitedBy(resource);
  const needsWindow = status !== undefined && "window" in status && status.window !== undefined;
  if (isStopped(resource) || isWithCanaries(status?.rollout) || needsWindow) return undefined;
  if (awaited.some(({ reason }) => reason !== "Soak" && reason !== "NextWave")) return undefined;

  const soakMs = soakMsOf({ change: changeOf(resource), overdueMs: overdueAfterMs(HEARTBEAT_INTERVAL_MS) });
  const { waiting } = targetCounts(resource);
  const soaks = Math.max(soaking ? 1 : 0, ...waves.map((wave) => wavesToWiden(wave, waiting)));
  if (awaited.length === 0) return soaks * soakMs;
  // The current soak has already begun, so count only what is left of it.
  const leftMs = Math.max(0, ...awaited.map(({ until = "" }) => Date.parse(until) - nowMs));
  return leftMs + Math.max(0, soaks - 1) * soakMs;
}

/**
 * Counts the further waves needed to reach all waiting devices. A rollout can have several series of waves, such as one
 * per architecture. The status has only a total of waiting devices, so this assumes that all are in this series.
 */
function wavesToWiden({ number, size, started = 0 }: WaveStatus, waiting: number): number {
  if (size === undefined) return 0;
  let waves = 0;
  let limit = FIRST_WAVE_SIZE * WAVE_GROWTH ** (number - 1);
  for (; limit <= WAVE_SIZE_MAX && limit < started + waiting; limit *= WAVE_GROWTH) waves++;
  return waves;
}
