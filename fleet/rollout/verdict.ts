/**
 * Whether a change is one to go back to.
 *
 * @module
 */
import type { RolloutRecord } from "../../contracts/rollout.ts";
import { brakeApplies } from "./brake.ts";
import { stopsAll } from "./gate.ts";

/** A change is good with one in this many of its devices still on their way: a few are always slow. */
const STRAGGLERS_ONE_IN = 10;

/** Undefined leaves the last verdict as it is, so a good change stays good while more devices join. */
export type Verdict = "good" | "bad" | undefined;

export interface VerdictFacts {
  readonly succeeded: number;
  /** Failures that the change is to blame for. */
  readonly blamed: number;
  /** Targets that are online and not on hold, and have not finished. */
  readonly due: number;
  /** Whether a soak has yet to pass. */
  readonly isUnproven: boolean;
}

export function verdictOn(record: RolloutRecord, { blamed, due, isUnproven, succeeded }: VerdictFacts): Verdict {
  if (stopsAll(record) || blamed > succeeded) return "bad";
  if (isUnproven || record.openedAt === undefined || record.hold !== undefined) return undefined;
  // A person may have released the brake. That lets the change go on, and does not vouch for it.
  if (brakeApplies({ ended: succeeded + blamed, failed: blamed })) return undefined;
  return succeeded > blamed && due * STRAGGLERS_ONE_IN <= succeeded ? "good" : undefined;
}
