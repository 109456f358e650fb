/**
 * Counts each deployment's targets by state.
 *
 * A device is a target while it has an entry in `desired-state`, and is counted under that entry's generation. A
 * changed spec therefore needs no recount: all targets on another generation are pending.
 *
 * @module
 */
import type { DeploymentPhase } from "../../contracts/fleet_deployment.ts";
import { type Outcome, Tallies } from "../rollout/tally.ts";
import { addCount } from "../rollout/timeline.ts";

/** States of a target; each target is in exactly one. */
export const DEPLOYMENT_TARGET_STATES = ["ready", "failed", "pending"] as const;
/** One of {@link DEPLOYMENT_TARGET_STATES}. */
export type DeploymentTargetState = (typeof DEPLOYMENT_TARGET_STATES)[number];

/** The parts of a device's report that decide its state. */
export interface ReportFacts {
  /** Absent if the device cannot read its entry. */
  readonly generation?: number;
  readonly phase: DeploymentPhase;
}

/**
 * The state that a target is counted in. It depends only on two stored documents, so every operator counts alike, and
 * fleetctl lists exactly the devices behind a count.
 *
 * @param wanted The deployment's generation
 * @param assigned The generation in the device's entry; null if the entry is malformed
 */
export function deploymentTargetState(
  wanted: number,
  assigned: number | null,
  report: ReportFacts | null,
): DeploymentTargetState {
  if (assigned !== wanted || report === null || report.generation !== assigned) {
    // A device that cannot read its entry reports no generation, and runs none of it.
    const isRefused = assigned === wanted && report?.phase === "failed" && report.generation === undefined;
    return isRefused ? "failed" : "pending";
  }
  return report.phase === "ready" || report.phase === "failed" ? report.phase : "pending";
}

/** A device's report on a deployment. */
export interface ReportedState extends ReportFacts {
  readonly reason?: string;
  readonly error?: string;
  /** When the broker received it. */
  readonly receivedAtMs: number;
}

/** What one device adds to a deployment's counts. */
export interface Contribution {
  /** Generation of the entry; 0 for an entry that cannot be read. */
  readonly generation: number;
  readonly report: ReportedState | null;
}

/** Counts of one deployment. */
export type DeploymentFigures = Readonly<Record<DeploymentTargetState, number>> & { readonly targets: number };

/** Counts of every deployment. */
export class DeploymentCounts {
  /** By the deployment's UID and the generation of the entries. */
  readonly #tallies = new Tallies();
  /** By UID. */
  readonly #targets = new Map<string, number>();

  /** Replaces a device's contribution; undefined means none. @returns whether any count may have changed */
  move(uid: string, deviceId: string, before: Contribution | undefined, after: Contribution | undefined): boolean {
    addCount(this.#targets, uid, Number(after !== undefined) - Number(before !== undefined));
    const standing = (each: Contribution) => ({ outcome: deploymentOutcome(each) });
    if (before) this.#tallies.move(`${uid} ${before.generation}`, deviceId, standing(before), undefined);
    if (after) this.#tallies.move(`${uid} ${after.generation}`, deviceId, undefined, standing(after));
    return !sameContribution(before, after);
  }

  /** @param generation The generation that the targets should run */
  countsOf(uid: string, generation: number): DeploymentFigures {
    const targets = this.#targets.get(uid) ?? 0;
    const { failed, succeeded } = this.#tallies.of(`${uid} ${generation}`);
    return { targets, ready: succeeded.size, failed: failed.size, pending: targets - succeeded.size - failed.size };
  }

  /** The latest error among the targets that failed a generation. */
  lastErrorOf(uid: string, generation: number): string | undefined {
    return this.#tallies.of(`${uid} ${generation}`).lastError;
  }
}

/** How the generation in a device's entry went there; undefined while it is pending. */
export function deploymentOutcome({ generation, report }: Contribution): Outcome | undefined {
  const state = deploymentTargetState(generation, generation, report);
  if (report === null || state === "pending") return undefined;
  const { error, reason, receivedAtMs: atMs } = report;
  return { kind: state === "ready" ? "succeeded" : state, atMs, reason, error };
}

function sameContribution(a: Contribution | undefined, b: Contribution | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  if (a.generation !== b.generation || (a.report === null) !== (b.report === null)) return false;
  const [left, right] = [a.report, b.report];
  return left?.generation === right?.generation && left?.phase === right?.phase && left?.error === right?.error;
}
