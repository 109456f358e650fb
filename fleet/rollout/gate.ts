/**
 * Decides from a rollout's record whether one device may start to install the change.
 *
 * @module
 */
import type { Cohort, RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { memoize } from "../../lib/memoize.ts";
import { holdRule } from "./holds.ts";
import type { Target } from "./target.ts";

/** Why a device is not yet allowed to install a rollout's change. */
export type ClosedGate = "WaitingForCanaries" | "WaitingForWave" | "ReleaseHeld" | "Queued";
/**
 * Whether a device is allowed to install a rollout's change. `undecided` is brief: it lasts until the operator next
 * evaluates the rollout, or until one or two more heartbeats arrive.
 */
export type Gate = "open" | "undecided" | ClosedGate;

/** The facts about a device that are needed to decide whether it is allowed to install a change. */
export type Candidate = Pick<Target, "cohort" | "prior" | "skipsCanaries">;

/** Lists the devices that take up a place in the current wave of a cohort (a group of similar devices). */
export function placesOf({ leaving = [], offered, started, succeeded }: Cohort): string[] {
  return [...succeeded, ...started, ...offered, ...leaving];
}

/**
 * Turns a rollout's device lists into sets, for fast lookups. `taken` holds the devices that have started to install
 * the change. `admitted` holds those devices plus the ones that are allowed to start.
 */
export const listedIn = memoize(({ cohorts = [], inFlight, members }: RolloutRecord) => {
  const taken = new Set(cohorts.flatMap(({ started, succeeded }) => [...started, ...succeeded]));
  const admitted = taken.union(new Set(cohorts.flatMap(({ offered }) => offered)));
  return { members: new Set(members.map(({ id }) => id)), admitted, taken, inFlight: new Set(inFlight) };
});

export function gateOf(
  record: RolloutRecord | undefined,
  { maxInFlight }: { readonly maxInFlight?: number },
  deviceId: string,
  { cohort, prior, skipsCanaries }: Candidate,
): Gate {
  if (record === undefined) return "undecided";
  const stops = holdRule(record.hold)?.stops;
  if (stops === undefined && (record.rule === "Undecided" || record.doubtedAt !== undefined)) return "undecided";
  const { admitted, inFlight } = listedIn(record);
  if (prior === "ranWell") {
    if (stops === "all") return "ReleaseHeld";
  } else {
    // Check for `WaitingForCanaries` before `ReleaseHeld`. A canary with a flaky link makes the rollout stop and resume
    // repeatedly, and the status of every waiting device should not change each time.
    if (!isTurnOf(record, deviceId, skipsCanaries)) return "WaitingForCanaries";
    if (stops === "all" || stops === "waves") return "ReleaseHeld";
    if (record.awaitsOverdue) return "WaitingForWave";
    if (!isPastWaves(record, cohort) && !admitted.has(deviceId)) return "WaitingForWave";
  }
  return maxInFlight === undefined || inFlight.has(deviceId) ? "open" : "Queued";
}

/** Whether a cohort (a group of similar devices) is past its last wave, so that waves hold none of its devices back. */
export function isPastWaves({ cohorts }: RolloutRecord, cohort: string): boolean {
  return cohorts?.some(({ name, size }) => name === cohort && size === undefined) ?? true;
}

/**
 * Whether a device no longer has to wait for the canaries. A device that has started to install never waits again.
 * Making it wait could deadlock: the remaining canaries might be waiting for the next wave, which cannot start until
 * this device's wave has passed.
 */
export function isTurnOf(record: RolloutRecord, deviceId: string, skipsCanaries = false): boolean {
  const { members, taken } = listedIn(record);
  return skipsCanaries || record.openedAt !== undefined || members.has(deviceId) || taken.has(deviceId);
}
