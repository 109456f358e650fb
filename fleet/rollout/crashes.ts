/**
 * Remembers the devices whose containers have crashed. An agent reports a restarted container as failed for only a few
 * minutes, so a version that crashes every quarter of an hour would otherwise look healthy most of the time.
 *
 * @module
 */
import { instantAt } from "../../contracts/core/formats.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { CRASHES_MAX } from "../../contracts/rollouts/wave_limits.ts";
import { probationAfter, SOON_AFTER_MS } from "../liveness/exposure.ts";
import { hash, type Member } from "./sample.ts";
import { hasFailedByChange, type Target, type Targets } from "./target.ts";

export type Crashes = NonNullable<RolloutRecord["crashes"]>;
type Crash = Crashes[number];

/** How often an agent checks its containers, in ms. A crash can go unnoticed for that long. */
const CHECK_INTERVAL_MS = 60_000;
/** The longest time between two agents noticing the same outage, in ms. */
const OUTAGE_SPREAD_MS = 2 * CHECK_INTERVAL_MS;
/**
 * How long a device can keep reporting a crash after an outage has ended, in ms. The container first waits for its next
 * restart, and must then stay up for a while. This value covers both.
 */
const RECOVERY_MS = 600_000;
/** How often a rollout records that an outage is still going on (in its `outageAt` field), in ms. */
const OUTAGE_NOTE_MS = 60_000;
/**
 * How long a device must go without a crash before its crashes are forgotten, in ms. Spare devices that are switched
 * off can keep a rollout open for months, and unrelated crashes would otherwise add up until they hold it.
 */
const FORGOTTEN_AFTER_MS = 86_400_000;
/** A crash's `lastAt` is rounded down to a multiple of this many ms, so that crash loops seldom rewrite the record. */
const LAST_CRASH_STEP_MS = 300_000;

/**
 * Returns when an outage was last seen. Returns undefined if that was `RECOVERY_MS` ago or more. Devices take a while
 * to recover from an outage, and their crashes in that time must not be blamed on the rollout.
 */
export function nextOutageAt({ outageAt }: RolloutRecord, isOutage: boolean, nowMs: number): string | undefined {
  const ageMs = outageAt === undefined ? Infinity : nowMs - Date.parse(outageAt);
  if (isOutage && ageMs >= OUTAGE_NOTE_MS) return instantAt(nowMs);
  return ageMs < RECOVERY_MS ? outageAt : undefined;
}

/** Whether a failure at `atMs` came too early for an outage to explain it. Also true if there is no outage. */
function precedesOutage(atMs: number, outageSinceMs = Infinity): boolean {
  return atMs < outageSinceMs - OUTAGE_SPREAD_MS;
}

/**
 * Whether a present outage excuses a device's failure. It excuses no install that had failed before, or it would end the
 * hold on a bad change.
 */
export function isExcusedByOutage(target: Target, outageSinceMs: number | undefined): boolean {
  const { failedAtMs, fault, tookAtMs = Infinity } = target;
  if (outageSinceMs === undefined || !hasFailedByChange(target)) return false;
  return fault !== "change" || !precedesOutage(failedAtMs ?? tookAtMs, outageSinceMs);
}

/**
 * Updates the list of devices that have crashed during a rollout. A device leaves the list if an outage explains its
 * crash, or if another change, such as a corrected secret, may have cured it (see {@link countingCrash}). While
 * nothing holds the rollout, a device also leaves the list after a day without a crash (see {@link forgottenAtMs}).
 *
 * @param outageSinceMs The start of a current or recent outage: a period in which unchanged devices crash too
 */
export function nextCrashes(
  { crashes: remembered = [], hold }: RolloutRecord,
  changed: readonly Member[],
  outageSinceMs: number | undefined,
  nowMs: number,
): Crashes {
  const earlierCrashes = new Map(remembered.map((crash) => [crash.id, crash]));
  const isHeld = hold?.reason === "DevicesRestarting";
  const crashes: Crashes = [];
  for (const member of changed) {
    const [id, target] = member;
    const counting = countingCrash(member, earlierCrashes.get(id), isHeld, nowMs);
    if (counting === undefined || !precedesOutage(Date.parse(counting.at), outageSinceMs)) continue;
    const crash = withLastCrash(counting, target, nowMs);
    if (hold !== undefined || nowMs < forgottenAtMs(crash, target)) crashes.push(crash);
  }
  return crashes.sort((a, b) => sampleRankOf(a.id) - sampleRankOf(b.id)).slice(0, CRASHES_MAX);
}

/**
 * Notes in `lastAt` that the device is crashing now. An earlier operator recorded only a device's first crash, so a
 * crash without `lastAt` is treated as if another had just followed.
 */
function withLastCrash(crash: Crash, { fault, isOnline }: Target, nowMs: number): Crash {
  const isCrashing = isOnline && fault === "crash";
  if (!isCrashing && crash.lastAt !== undefined) return crash;
  return { ...crash, lastAt: instantAt(nowMs - nowMs % LAST_CRASH_STEP_MS) };
}

/**
 * Returns when a device's crashes are forgotten, or infinity while the device is offline. The device must have been
 * online for the last hour, because a weekend in which it was switched off does not show that the crashes have ended.
 */
function forgottenAtMs(
  { at, lastAt = at }: Crash,
  { onlineSinceMs = Infinity }: Pick<Target, "onlineSinceMs">,
): number {
  return Math.max(Date.parse(lastAt) + LAST_CRASH_STEP_MS + FORGOTTEN_AFTER_MS, onlineSinceMs + SOON_AFTER_MS);
}

/** The ms until the rollout forgets the next crash, or null if no crash is due to be forgotten. */
export function nextForgettingMs(
  { crashes = [], hold }: RolloutRecord,
  targets: Targets,
  nowMs: number,
): number | null {
  if (hold !== undefined) return null;
  const firstMs = Math.min(...crashes.map((crash) => forgottenAtMs(crash, targets.get(crash.id) ?? {})));
  return firstMs === Infinity ? null : Math.max(0, firstMs - nowMs);
}

/**
 * Returns the crash that counts against a device, if any. That is its first crash since its latest change.
 *
 * While crashes hold the rollout, an earlier crash also counts, until the device has stayed online with its latest
 * change twice as long as it lasted before. Any new secret restarts the containers, so a version that crashes after some
 * minutes would otherwise look cured, and reach more devices.
 */
function countingCrash([id, target]: Member, earlier: Crash | undefined, isHeld: boolean, nowMs: number) {
  const { comeback, fault, hasRestarted, silentSinceMs, stage, tookAtMs = 0 } = target;
  if (earlier !== undefined && Date.parse(earlier.at) >= tookAtMs) return earlier;
  if (hasRestarted && fault === "crash") {
    const atMs = Math.max(nowMs, tookAtMs);
    const lastedMs = Math.min(atMs - tookAtMs, SOON_AFTER_MS);
    return { id, at: instantAt(atMs), afterS: Math.ceil(lastedMs / 1_000) };
  }
  if (!isHeld || earlier === undefined) return undefined;
  const probationMs = probationAfter(Math.max((earlier.afterS ?? 0) * 1_000, CHECK_INTERVAL_MS));
  const onlineMs = (silentSinceMs ?? nowMs) - (comeback?.backAtMs ?? tookAtMs);
  // While a change is under way, `tookAtMs` can still be the time of the device's previous report.
  return stage === "underWay" || onlineMs < probationMs ? earlier : undefined;
}

/**
 * Returns a note that explains why a `DevicesRestarting` message counts devices (`hit`) that have not crashed since
 * their latest change. Empty if there are no such devices.
 */
export function crashProbationText(crashes: Crashes, hit: readonly Member[]): string {
  const times = new Map(crashes.map(({ at, id }) => [id, Date.parse(at)]));
  const count = hit.filter(([id, { tookAtMs = 0 }]) => (times.get(id) ?? Infinity) < tookAtMs).length;
  return count === 0 ? "" : `; ${count} got another change, but must stay online for twice as long as before`;
}

/**
 * Returns the devices from which a crash rate can be calculated. Normally that is every device with the change.
 *
 * The list of crashed devices (`crashes`) has a size limit. Once full, it keeps the devices with the lowest id hashes,
 * so crashes of the other devices are unknown. This function then returns only the devices up to the highest listed
 * hash, which are a random sample.
 */
export function sampleOf(crashes: Crashes, changed: readonly Member[]): readonly Member[] {
  const last = crashes[CRASHES_MAX - 1];
  return last === undefined ? changed : changed.filter(([id]) => sampleRankOf(id) <= sampleRankOf(last.id));
}

function sampleRankOf(deviceId: string): number {
  return hash(deviceId, 0);
}
