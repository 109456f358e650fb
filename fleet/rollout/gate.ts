/**
 * Decides from a rollout's record whether one device may start to install the change.
 *
 * @module
 */
import type { Cohort, RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { memoize } from "../../lib/memoize.ts";
import { holdRule } from "./holds.ts";
import type { Target } from "./target.ts";

/** Why a rollout keeps a device from getting its attempt. */
export type ClosedGate = "WaitingForCanaries" | "WaitingForWave" | "ReleaseHeld" | "Queued";
/** Whether a device may get an attempt. `undecided` lasts until the rollout's next step, or for a heartbeat or two. */
export type Gate = "open" | "undecided" | ClosedGate;

/** What a device's gate depends on, besides the record. */
export type Candidate = Pick<Target, "cohort" | "prior" | "skipsCanaries">;

/** The devices that count against the cohort's wave. */
export function placesOf({ leaving = [], offered, started, succeeded }: Cohort): string[] {
  return [...succeeded, ...started, ...offered, ...leaving];
}

/** The record's lists of devices, as sets. `taken` devices have started. `admitted` adds those that may start. */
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
    // This check comes before the check for a held rollout. A canary that keeps going offline starts and ends a hold
    // each time, which would otherwise flip the status of every waiting device between two reasons.
    if (!isTurnOf(record, deviceId, skipsCanaries)) return "WaitingForCanaries";
    if (stops === "all" || stops === "waves") return "ReleaseHeld";
    if (!isPastWaves(record, cohort) && !admitted.has(deviceId)) return "WaitingForWave";
  }
  return maxInFlight === undefined || inFlight.has(deviceId) ? "open" : "Queued";
}

/** Whether waves no longer limit how many of the cohort's devices may start. */
export function isPastWaves({ cohorts }: RolloutRecord, cohort: string): boolean {
  return cohorts?.some(({ name, size }) => name === cohort && size === undefined) ?? true;
}

/**
 * Whether a device may go ahead without waiting for the canaries any longer. A device that has already started always
 * may, because further canaries may be unable to start until that device's wave has passed.
 */
export function isTurnOf(record: RolloutRecord, deviceId: string, skipsCanaries = false): boolean {
  const { members, taken } = listedIn(record);
  return skipsCanaries || record.openedAt !== undefined || members.has(deviceId) || taken.has(deviceId);
}
