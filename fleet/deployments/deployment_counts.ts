/**
 * Counts each deployment's targets by state. Counts are incremental, so a document's change costs the same in any
 * fleet.
 *
 * A device is a target while it has an entry in `desired-state`, and is counted under that entry's generation. A
 * changed spec therefore needs no recount: all targets on another generation are pending.
 *
 * @module
 */
import type { DeploymentPhase } from "../../contracts/fleet_deployment.ts";
import { type LatestError, LatestErrors } from "../latest_errors.ts";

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

interface Tally {
  targets: number;
  ready: number;
  failed: number;
  readonly errors: LatestErrors;
}

/** Counts of every deployment. */
export class DeploymentCounts {
  /** By deployment UID, then by the generation of the entries. */
  readonly #tallies = new Map<string, Map<number, Tally>>();

  /** Replaces a device's contribution; undefined means none. @returns whether any count may have changed */
  move(uid: string, deviceId: string, before: Contribution | undefined, after: Contribution | undefined): boolean {
    if (sameContribution(before, after)) return false;
    if (before !== undefined) this.#count(uid, deviceId, before, -1);
    if (after !== undefined) this.#count(uid, deviceId, after, 1);
    return true;
  }

  /** @param generation The generation that the targets should run */
  countsOf(uid: string, generation: number): DeploymentFigures {
    const tallies = this.#tallies.get(uid);
    let targets = 0;
    for (const tally of tallies?.values() ?? []) targets += tally.targets;
    const { ready, failed } = tallies?.get(generation) ?? { ready: 0, failed: 0 };
    return { targets, ready, failed, pending: targets - ready - failed };
  }

  /** The latest error among the targets that failed a generation. */
  latestErrorOf(uid: string, generation: number): LatestError | null {
    return this.#tallies.get(uid)?.get(generation)?.errors.latest ?? null;
  }

  #count(uid: string, deviceId: string, { generation, report }: Contribution, by: 1 | -1): void {
    let tallies = this.#tallies.get(uid);
    if (tallies === undefined) this.#tallies.set(uid, tallies = new Map());
    let tally = tallies.get(generation);
    if (tally === undefined) {
      tally = { targets: 0, ready: 0, failed: 0, errors: new LatestErrors() };
      tallies.set(generation, tally);
    }
    tally.targets += by;
    const state = deploymentTargetState(generation, generation, report);
    if (state !== "pending") tally[state] += by;
    const hasFailed = by > 0 && state === "failed" && report !== null;
    const error = hasFailed ? report.error : undefined;
    tally.errors.set(deviceId, error, error === undefined ? "" : new Date(report?.receivedAtMs ?? 0).toISOString());
    if (tally.targets === 0) tallies.delete(generation);
    if (tallies.size === 0) this.#tallies.delete(uid);
  }
}

function sameContribution(a: Contribution | undefined, b: Contribution | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  if (a.generation !== b.generation || (a.report === null) !== (b.report === null)) return false;
  const [left, right] = [a.report, b.report];
  return left?.generation === right?.generation && left?.phase === right?.phase && left?.error === right?.error;
}
