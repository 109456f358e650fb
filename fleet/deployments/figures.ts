/**
 * What a deployment's status says about its devices and its rollouts.
 *
 * @module
 */
import type { WindowStatus } from "../../contracts/deployments/change_window.ts";
import { defined } from "../../contracts/core/defined.ts";
import { isStable, type RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { SECRET_PROBLEMS_MAX, type SecretProblem } from "../../contracts/rollouts/value_change.ts";
import type { RolloutCount } from "../rollout/rollout_history.ts";
import { holdRule } from "../rollout/holds.ts";
import { Tally } from "../rollout/tally.ts";
import { hasFailedByChange, isPresent } from "../rollout/target.ts";
import { addCount } from "../rollout/timeline.ts";
import type { DeploymentTargetState } from "./reports.ts";
import type { Part, StagedDeployment } from "./staged_deployment.ts";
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
  /** The outcomes, as the history counts them. */
  readonly tally: RolloutCount["tally"];
  /** Online targets that are not healthy. Nobody knows the health of an offline device. */
  readonly unhealthy: number;
  readonly secretProblems?: SecretProblem[];
  readonly window?: WindowStatus | undefined;
  /** Whether an online target has started and not finished. */
  readonly isUnderWay: boolean;
  /** Whether a device that is no target any more is about to lose its entry. */
  readonly isRemoving: boolean;
  /** The rollout that the status shows. Default `version`. */
  readonly shown?: Part;
}

export function surveyOf(standings: ReadonlyMap<string, DeploymentStanding>): DeploymentSurvey {
  const tally: RolloutCount["tally"] = new Tally();
  const problems = new Map<string, number>();
  for (const [id, { outcome, problems: own = [] }] of standings) {
    const failure = outcome?.reason === "RolledBack" ? "rolledBack" : "failed";
    const count = outcome?.kind === "succeeded" ? "current" : failure;
    tally.add(id, { counts: { targets: 1, [count]: Number(outcome !== undefined) }, outcome });
    for (const problem of own) addCount(problems, problem, 1);
  }
  const all = [...standings.values()];
  const [targets, ready, failed] = [tally.size, tally.succeeded.size, tally.failed.size];
  const waiting = all.filter(({ isWaiting }) => isWaiting).length;
  const due = all.filter(({ outcome, version }) => !outcome && version && isPresent(version)).length;
  const secretProblems = [...problems.keys()].sort().slice(0, SECRET_PROBLEMS_MAX).map((problem) => {
    const [reason = "", secret = ""] = problem.split(" ");
    return { reason, secret, devices: problems.get(problem) ?? 0 };
  });
  return defined({
    counts: { targets, ready, failed, pending: targets - ready - failed, waiting, due },
    tally,
    unhealthy: all.filter(({ isUnhealthy, version }) => isUnhealthy && version?.isOnline).length,
    secretProblems: secretProblems.length > 0 ? secretProblems : undefined,
    isUnderWay: all.some(({ version }) => version?.slot === "uses"),
    isRemoving: all.some(({ isLeaving }) => isLeaving),
  });
}

/**
 * Whether the status shows the rollout of values instead of the workload's. It does if the rollout of values is in
 * worse trouble, or is the only one in progress.
 */
export function showsValues({ records }: StagedDeployment, standings: readonly DeploymentStanding[]): boolean {
  const { values, version } = records;
  if (values === undefined || standings.every((standing) => standing.values === undefined)) return false;
  if (severityOf(values) !== severityOf(version)) return severityOf(values) > severityOf(version);
  if (severityOf(values) > 0) {
    // One failure can hold both rollouts. The part that is blamed for more failures is shown, or else the later change.
    const countFailed = (part: Part) =>
      standings.filter(({ [part]: target }) => target && hasFailedByChange(target)).length;
    const lead = countFailed("values") - countFailed("version");
    return lead === 0 ? values.startedAt >= (version?.startedAt ?? "") : lead > 0;
  }
  const isVersionDue = standings.some((one) => one.version?.slot !== undefined && one.values?.slot !== "uses");
  const isVersionAtWork = !isStable(version) && (isVersionDue || version?.soaking !== undefined);
  return !isStable(values) && !isVersionAtWork;
}

function severityOf({ dying, hold }: Pick<RolloutRecord, "dying" | "hold"> = {}): number {
  return Number(dying !== undefined) + 2 * Number(hold !== undefined) + Number(holdRule(hold)?.isUrgent ?? false);
}
