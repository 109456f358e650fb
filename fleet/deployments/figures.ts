/**
 * What a deployment's status says about its devices and its rollouts.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { RolloutRecord } from "../../contracts/rollout.ts";
import { SECRET_PROBLEMS_MAX, type SecretProblem } from "../../contracts/value_change.ts";
import { holdRule } from "../rollout/holds.ts";
import { Tally } from "../rollout/tally.ts";
import { addCount } from "../rollout/timeline.ts";
import { isStable } from "../rollout/transitions.ts";
import type { DeploymentTargetState } from "./reports.ts";
import type { StagedDeployment } from "./rollout.ts";
import type { DeploymentStanding } from "./standing.ts";

/** Counts of one deployment. */
export type DeploymentFigures = Readonly<Record<DeploymentTargetState, number>> & {
  readonly targets: number;
  /** Pending targets that have not been given the workload. */
  readonly waiting: number;
  /** Pending targets that are online and not on hold. */
  readonly due: number;
};

export interface DeploymentSurvey {
  readonly counts: DeploymentFigures;
  readonly rolledBack: number;
  readonly lastError?: string;
  readonly secretProblems?: SecretProblem[];
  /** Whether an online target has started and not finished. */
  readonly isUnderWay: boolean;
  /** Whether a device that is no target any more is about to lose its entry. */
  readonly isRemoving: boolean;
  /** Whether any device has yet to finish with the workload and could, and whether changed values concern any. */
  readonly isVersionDue: boolean;
  readonly hasValueTargets: boolean;
}

export function surveyOf(standings: ReadonlyMap<string, DeploymentStanding>): DeploymentSurvey {
  const failures = new Tally();
  const problems = new Map<string, number>();
  const count = { ready: 0, waiting: 0, due: 0, underWay: 0, versionDue: 0, valueTargets: 0 };
  for (const [id, { isWaiting, outcome, problems: own = [], values, version }] of standings) {
    const isAvailable = version !== undefined && version.isOnline && !version.isOnHold;
    if (outcome?.kind === "failed") failures.add(id, { outcome });
    if (outcome?.kind === "succeeded") count.ready++;
    if (isWaiting) count.waiting++;
    if (isAvailable && outcome === undefined) count.due++;
    if (version?.slot === "uses") count.underWay++;
    if (version?.slot !== undefined && values?.slot !== "uses") count.versionDue++;
    if (values !== undefined) count.valueTargets++;
    for (const problem of own) addCount(problems, problem, 1);
  }
  const [{ due, ready, waiting }, failed, targets] = [count, failures.size, standings.size];
  const secretProblems = [...problems.keys()].sort().slice(0, SECRET_PROBLEMS_MAX).map((problem) => {
    const [reason = "", secret = ""] = problem.split(" ");
    return { reason, secret, devices: problems.get(problem) ?? 0 };
  });
  return defined({
    counts: { targets, ready, failed, pending: targets - ready - failed, waiting, due },
    rolledBack: failures.failedWith("RolledBack"),
    lastError: failures.lastError,
    secretProblems: secretProblems.length > 0 ? secretProblems : undefined,
    isUnderWay: count.underWay > 0,
    isRemoving: standings.values().some(({ isLeaving }) => isLeaving),
    isVersionDue: count.versionDue > 0,
    hasValueTargets: count.valueTargets > 0,
  });
}

/** Whether the status shows the rollout of values instead of the workload's: if it is in worse trouble, or the only one at work. */
export function showsValues({ records: { values, version } }: StagedDeployment, survey: DeploymentSurvey): boolean {
  if (values === undefined || !survey.hasValueTargets) return false;
  if (troubleOf(values) + troubleOf(version) > 0) return troubleOf(values) >= troubleOf(version);
  const isVersionAtWork = !isStable(version) && (survey.isVersionDue || version?.soaking !== undefined);
  return !isStable(values) && !isVersionAtWork;
}

function troubleOf({ dying, hold }: Pick<RolloutRecord, "dying" | "hold"> = {}): number {
  return Number(dying !== undefined) + 2 * Number(hold !== undefined) + Number(holdRule(hold)?.isUrgent ?? false);
}
