/**
 * Which trial a device gets if it connects late after a boot, and would otherwise undo every upgrade. Pure.
 *
 * The old system gets the longer time too, so a bad package on a late device still becomes a suspect. The price is that
 * a device which never connects within an hour has no protection.
 *
 * @module
 */
import type { LateTrial } from "../../../contracts/devices/upgrade_trial.ts";
import type { AgentStart, UpgradeRecord } from "./upgrade_guard.ts";

/** After so many rollbacks in a row whose old system has not passed either, a task runs without a trial. */
const ROLLBACKS_MAX = 2;

/** What a device remembers after a rollback whose old system has not passed its first boot. */
export interface Lateness {
  /** How many such rollbacks there have been in a row. */
  readonly rollbacks: number;
  /** The length of the guard's usual trial, in seconds. An agent that is ready within that time is prompt. */
  readonly usualSeconds: number;
  /** False once a prompt boot has restored the usual trial. */
  readonly isLate: boolean;
  /** Whether a prompt boot has restored the usual trial since a system last passed its checks. */
  readonly hasRestored: boolean;
}

/** How the next trial differs from the usual one. */
export function nextTrial(lateness: Lateness | undefined): LateTrial | undefined {
  if (!lateness?.isLate) return undefined;
  return lateness.rollbacks < ROLLBACKS_MAX ? "long" : "skipped";
}

/** Adds a rollback, by how the old system has done. */
export function afterComparison(lateness: Lateness | undefined, { late }: UpgradeRecord): Lateness | undefined {
  if (late === undefined) return afterPass(lateness);
  return { hasRestored: false, ...lateness, ...late, rollbacks: (lateness?.rollbacks ?? 0) + 1, isLate: true };
}

/** Adds a boot that has passed the guard's checks. It may have needed the long trial for that. */
export function afterPass(lateness: Lateness | undefined): Lateness | undefined {
  return lateness?.isLate ? { ...lateness, rollbacks: 0, hasRestored: false } : undefined;
}

/** Adds a run of dpkg without a trial. The next task has a long trial again, and one more rollback skips another. */
export function afterSkip(lateness: Lateness | undefined): Lateness | undefined {
  return lateness && { ...lateness, rollbacks: Math.min(lateness.rollbacks, ROLLBACKS_MAX - 1) };
}

/**
 * Restores the usual trial if the agent was prompt in this boot.
 *
 * That happens only once until a system passes. A modem may connect at once after every power-on, and late after every
 * reboot, and its device would never be patched. Nor does a boot count in which the old system has failed another check.
 */
export function afterAgentStart(
  lateness: Lateness | undefined,
  { bootId, readySeconds }: AgentStart,
  record: UpgradeRecord | null,
): Lateness | undefined {
  if (!lateness?.isLate || lateness.hasRestored || readySeconds > lateness.usualSeconds) return lateness;
  if (record?.late !== undefined && record.bootId === bootId) return lateness;
  return { ...lateness, rollbacks: 0, isLate: false, hasRestored: true };
}
