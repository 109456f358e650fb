/**
 * Counts each deployment's targets by state.
 *
 * A device is a target while it has an entry in `desired-state` or waits for one, and is counted under the workload and
 * revision in that entry. A changed spec therefore needs no recount: all targets with another one are pending.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { DeploymentPhase, DeploymentStatus } from "../../contracts/fleet_deployment.ts";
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
  /** The digest of the entry's values. */
  readonly values?: string;
  readonly phase: DeploymentPhase;
  readonly reason?: string;
}

/** Whether a report is about an entry's values. An agent that is too old for them refuses the entry without naming any. */
export function hasValues(report: ReportFacts, values: string | undefined): boolean {
  return report.values === values || report.generation === undefined || report.reason === "UnknownWorkload";
}

/**
 * How the workload in a device's entry went there. It depends only on two stored documents, so every operator counts
 * alike, and fleetctl lists exactly the devices behind a count.
 *
 * @param generation The one in the entry
 * @param values The digest of the entry's values
 */
export function entryState(
  generation: number,
  report: ReportFacts | null | undefined,
  values?: string,
): DeploymentTargetState {
  if (report && !hasValues(report, values)) return "pending";
  // A device that cannot read its entry reports no generation, and runs none of it.
  if (report?.phase === "failed" && (report.generation ?? generation) === generation) return "failed";
  return report?.phase === "ready" && report.generation === generation ? "ready" : "pending";
}

/** A device's report on a deployment. */
export interface ReportedState extends ReportFacts {
  readonly error?: string;
  /** When the device entered this phase, by its own clock. It only tells one spell from the next. */
  readonly spell?: number;
  /** When the broker received it. */
  readonly receivedAtMs: number;
}

export function reportedState(status: DeploymentStatus, receivedAtMs: number): ReportedState {
  const { error, generation, phase, reason, since, values } = status;
  return defined({ generation, values, phase, reason, error, spell: Math.max(0, Date.parse(since)), receivedAtMs });
}

/** What one device adds to a deployment's counts. */
export interface Contribution {
  /** The workload and revision in its entry; undefined if it has none that can be read, or waits for other values. */
  readonly identity: string | undefined;
  /** Generation of the entry. */
  readonly generation: number;
  readonly values?: string | undefined;
  /** Whether a round of values passes it by, so that it proves nothing. */
  readonly isBystander?: boolean;
  readonly report: ReportedState | null;
  /** Whether it is online and not on hold. */
  readonly isAvailable: boolean;
}

/** Counts of one deployment. */
export type DeploymentFigures = Readonly<Record<DeploymentTargetState, number>> & {
  readonly targets: number;
  /** Pending targets that have not been given the workload. */
  readonly waiting: number;
  /** Pending targets that are online and not on hold. */
  readonly due: number;
};

/** Counts of every deployment. */
export class DeploymentCounts {
  /** By the deployment's UID and the identity of the entries. */
  readonly #tallies = new Tallies<"finished" | "readyBystanders">();
  /** By UID. */
  readonly #targets = new Map<string, number>();
  readonly #available = new Map<string, number>();

  /** Replaces a device's contribution; undefined means none. @returns whether any count may have changed */
  move(uid: string, deviceId: string, before: Contribution | undefined, after: Contribution | undefined): boolean {
    addCount(this.#targets, uid, Number(after !== undefined) - Number(before !== undefined));
    addCount(this.#available, uid, Number(after?.isAvailable ?? false) - Number(before?.isAvailable ?? false));
    const standing = (each: Contribution) => {
      const outcome = deploymentOutcome(each);
      const readyBystanders = Number(each.isBystander === true && outcome?.kind === "succeeded");
      return { outcome, counts: { finished: Number(each.isAvailable && outcome !== undefined), readyBystanders } };
    };
    if (before?.identity) this.#tallies.move(`${uid} ${before.identity}`, deviceId, standing(before), undefined);
    if (after?.identity) this.#tallies.move(`${uid} ${after.identity}`, deviceId, undefined, standing(after));
    return !sameContribution(before, after);
  }

  /** @param identity Of the workload and revision that the targets should run */
  countsOf(uid: string, identity: string): DeploymentFigures {
    const targets = this.#targets.get(uid) ?? 0;
    const tally = this.#tallies.of(`${uid} ${identity}`);
    const [ready, failed] = [tally.succeeded.size, tally.failed.size];
    const due = (this.#available.get(uid) ?? 0) - tally.count("finished");
    return { targets, ready, failed, pending: targets - ready - failed, waiting: targets - tally.size, due };
  }

  /** How many of the ready targets speak for the present rollout. */
  succeededOf(uid: string, identity: string): number {
    const tally = this.#tallies.of(`${uid} ${identity}`);
    return tally.succeeded.size - tally.count("readyBystanders");
  }

  /** How many of the failed targets run the previous workload again. */
  rolledBackOf(uid: string, identity: string): number {
    return this.#tallies.of(`${uid} ${identity}`).failedWith("RolledBack");
  }

  /** The latest error among the targets that failed a workload and revision. */
  lastErrorOf(uid: string, identity: string): string | undefined {
    return this.#tallies.of(`${uid} ${identity}`).lastError;
  }
}

/** How the workload in a device's entry went there; undefined while it is pending. */
export function deploymentOutcome(
  { generation, report, values }: Pick<Contribution, "generation" | "report" | "values">,
): Outcome | undefined {
  const state = entryState(generation, report, values);
  if (report === null || state === "pending") return undefined;
  const { error, reason, receivedAtMs: atMs } = report;
  return { kind: state === "ready" ? "succeeded" : state, atMs, reason, error };
}

function sameContribution(a: Contribution | undefined, b: Contribution | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  if (a.identity !== b.identity || a.isAvailable !== b.isAvailable) return false;
  if (a.values !== b.values || a.isBystander !== b.isBystander || a.report?.values !== b.report?.values) return false;
  if (a.generation !== b.generation || (a.report === null) !== (b.report === null)) return false;
  const [left, right] = [a.report, b.report];
  return left?.generation === right?.generation && left?.phase === right?.phase && left?.error === right?.error &&
    left?.spell === right?.spell;
}
