/**
 * Computes the device counts and rollout details that appear in a deployment's status.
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

/** How many devices a deployment targets, and how many of them are in each state. */
export type DeploymentFigures = Readonly<Record<DeploymentTargetState, number>> & {
  readonly targets: number;
  /** How many of the `pending` devices have not been sent the workload yet. */
  readonly waiting: number;
  /** How many of the `pending` devices are online and not on hold. */
  readonly due: number;
};

export interface DeploymentSurvey {
  readonly counts: DeploymentFigures;
  /** The number of devices with each outcome, for the rollout history. */
  readonly tally: RolloutCount["tally"];
  /** The number of online target devices that are unhealthy. Offline devices are left out: their health is unknown. */
  readonly unhealthy: number;
  /** The number of targets on which a previous job has failed to run again. Absent if there are none. */
  readonly failedReruns?: number;
  readonly secretProblems?: SecretProblem[];
  readonly window?: WindowStatus | undefined;
  /** Whether any online target device is in the middle of installing a change. */
  readonly isUnderWay: boolean;
  /** Whether the deployment is about to be removed from any device that it no longer targets. */
  readonly isRemoving: boolean;
  /** Which rollout the status shows: that of the workload (`version`, the default), or that of secrets and labels. */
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
    failedReruns: all.filter(({ hasFailedRerun }) => hasFailedRerun).length || undefined,
    secretProblems: secretProblems.length > 0 ? secretProblems : undefined,
    isUnderWay: all.some(({ version }) => version?.slot === "uses"),
    isRemoving: all.some(({ isLeaving }) => isLeaving),
  });
}

/**
 * Chooses which of a deployment's two rollouts its status shows: secrets and labels (true) or the workload version
 * (false). Secrets and labels are shown if their rollout is in worse trouble, or is the only one in progress.
 */
export function showsValues({ records }: StagedDeployment, standings: readonly DeploymentStanding[]): boolean {
  const { values, version } = records;
  if (values === undefined || standings.every((standing) => standing.values === undefined)) return false;
  if (severityOf(values) !== severityOf(version)) return severityOf(values) > severityOf(version);
  if (severityOf(values) > 0) {
    // One failure can stop both rollouts. Show the one that is blamed for more failed devices. On a tie, show the newer
    // one.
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
