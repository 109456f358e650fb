/**
 * Remembers the devices whose containers have crashed. An agent reports a restarted container as failed for only a few
 * minutes, so a version that crashes every quarter of an hour would otherwise look healthy most of the time.
 *
 * @module
 */
import { instantAt } from "../../contracts/core/formats.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { CRASHES_MAX } from "../../contracts/rollouts/wave_limits.ts";
import { hash, type Member } from "./sample.ts";

export type Crashes = NonNullable<RolloutRecord["crashes"]>;

/** How much earlier one agent can notice an outage than another, in ms: each looks at its containers once a minute. */
const OUTAGE_SPREAD_MS = 120_000;
/**
 * How long after an outage a device may still report a crash, in ms: the longest pause between restarts, plus the time
 * that a container must then stay up.
 */
const RECOVERY_MS = 600_000;
/** How often `outageAt` is updated while an outage lasts, in ms. */
const OUTAGE_NOTE_MS = 60_000;

/**
 * The record's next `outageAt`, which remembers an outage for a while after it ends. Otherwise the devices that recover
 * last would seem to have crashed on their own.
 */
export function nextOutageAt({ outageAt }: RolloutRecord, isOutage: boolean, nowMs: number): string | undefined {
  const ageMs = outageAt === undefined ? Infinity : nowMs - Date.parse(outageAt);
  if (isOutage && ageMs >= OUTAGE_NOTE_MS) return instantAt(nowMs);
  return ageMs < RECOVERY_MS ? outageAt : undefined;
}

/**
 * Adds the current crashes to the remembered ones. A crash is forgotten when its device gets another change, such as a
 * corrected secret, or when the crash turns out to be part of an outage.
 *
 * @param outageSinceMs Set during and shortly after an outage, in which devices without the change crash too
 */
export function nextCrashes(
  remembered: Crashes,
  changed: readonly Member[],
  outageSinceMs: number | undefined,
  nowMs: number,
): Crashes {
  const times = new Map(remembered.map(({ at, id }) => [id, Date.parse(at)]));
  const crashes: Crashes = [];
  for (const [id, { fault, hasRestarted, tookAtMs = 0 }] of changed) {
    const earlierMs = times.get(id) ?? -Infinity;
    if (earlierMs < tookAtMs && !(hasRestarted && fault === "crash")) continue;
    const atMs = earlierMs < tookAtMs ? Math.max(nowMs, tookAtMs) : earlierMs;
    if (atMs < (outageSinceMs ?? Infinity) - OUTAGE_SPREAD_MS) crashes.push({ id, at: instantAt(atMs) });
  }
  return crashes.sort((a, b) => sampleRankOf(a.id) - sampleRankOf(b.id)).slice(0, CRASHES_MAX);
}

/**
 * The changed devices whose crashes are all in the list: every device, until the list is full. A full list keeps the
 * devices whose ids have the lowest hashes, so it is complete for a random sample of the fleet.
 */
export function sampleOf(crashes: Crashes, changed: readonly Member[]): readonly Member[] {
  const last = crashes[CRASHES_MAX - 1];
  return last === undefined ? changed : changed.filter(([id]) => sampleRankOf(id) <= sampleRankOf(last.id));
}

function sampleRankOf(deviceId: string): number {
  return hash(deviceId, 0);
}
