/**
 * What a rollout's record allows one device.
 *
 * @module
 */
import type { RolloutRecord } from "../../contracts/rollout.ts";
import type { Target } from "./canaries.ts";
import { hasWorked, placesOf } from "./waves.ts";

/** Why a rollout keeps a device from getting its attempt. */
export type ClosedGate = "WaitingForCanaries" | "WaitingForWave" | "ReleaseHeld" | "Queued";

/** Whether a device may get an attempt. `undecided` lasts until the rollout's next step, or for a heartbeat or two. */
export type Gate = "open" | "undecided" | ClosedGate;

/** What a device's gate depends on, besides the record. */
export type Entrant = Pick<Target, "cohort" | "hasRunBefore" | "isUnfit">;

type Listed = Readonly<Record<"members" | "places" | "taken" | "inFlight", ReadonlySet<string>>>;
const LISTED = new WeakMap<RolloutRecord, Listed>();

/** The record's lists as sets. */
export function listedIn(record: RolloutRecord): Listed {
  let listed = LISTED.get(record);
  if (listed === undefined) {
    const { cohorts, inFlight, members } = record;
    const places = new Set(cohorts?.flatMap(placesOf));
    const taken = new Set(cohorts?.flatMap(({ started, succeeded }) => [...started, ...succeeded]));
    listed = { members: new Set(members.map(({ id }) => id)), places, taken, inFlight: new Set(inFlight) };
    LISTED.set(record, listed);
  }
  return listed;
}

export function gateOf(
  record: RolloutRecord | undefined,
  { maxInFlight }: { readonly maxInFlight?: number },
  deviceId: string,
  { cohort, hasRunBefore, isUnfit }: Entrant,
): Gate {
  if (record === undefined || !isDecided(record)) return "undecided";
  if (record.doubtedAt !== undefined && record.hold === undefined) return "undecided";
  const { inFlight, places } = listedIn(record);
  if (hasRunBefore) {
    if (stopsAll(record)) return "ReleaseHeld";
  } else {
    // Before the hold, so that a canary that comes and goes does not rewrite the status of every device.
    if (!isTurnOf(record, deviceId)) return "WaitingForCanaries";
    if (stopsAttempts(record)) return "ReleaseHeld";
    // It starts by itself once it is fit, so only a few may be left holding a change that has worked nowhere.
    if (isUnfit) {
      return record.openedAt === undefined || places.has(deviceId) || hasWorked(record.cohorts)
        ? "open"
        : "WaitingForWave";
    }
    if (!isPastWaves(record, cohort) && !places.has(deviceId)) return "WaitingForWave";
  }
  return maxInFlight === undefined || inFlight.has(deviceId) ? "open" : "Queued";
}

/** Whether the cohort's devices need no place any more. */
export function isPastWaves({ cohorts }: RolloutRecord, cohort: string): boolean {
  return cohorts?.some(({ name, size }) => name === cohort && size === undefined) ?? true;
}

export function isDecided({ hold, rule }: RolloutRecord): boolean {
  return rule !== "Undecided" || hold !== undefined;
}

function isTurnOf(record: RolloutRecord, deviceId: string): boolean {
  return record.openedAt !== undefined || listedIn(record).members.has(deviceId);
}

/** A device that defers or is late must keep its attempt: without one it would be neither, and the hold would come and go. */
export function stopsAttempts({ hold }: RolloutRecord): boolean {
  return hold !== undefined && hold.reason !== "CanaryDeferred" && hold.reason !== "WaveStuck";
}

/** Whether the hold also stops the devices that skip the canaries and the waves. */
export function stopsAll(record: RolloutRecord): boolean {
  return record.hold !== undefined && !record.hold.reason.includes("Canary") && !isWaveHold(record);
}

export function isWaveHold({ hold }: RolloutRecord): boolean {
  return hold?.reason === "WaveFailed" || hold?.reason === "WaveStuck";
}
