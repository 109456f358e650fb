/**
 * Computes the device counts and rollout details that appear in a deployment's status.
 *
 * @module
 */
import type { WindowStatus } from "../../contracts/deployments/change_window.ts";
import { defined } from "../../contracts/core/defined.ts";
import { CONTAINER_KILL_SHOWN_MS } from "../../contracts/core/limits.ts";
import type { FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { isStable, type RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { SECRET_PROBLEMS_MAX, type SecretProblem } from "../../contracts/rollouts/value_change.ts";
import type { RolloutCount } from "../rollout/rollout_history.ts";
import { holdRule } from "../rollout/holds.ts";
import { type Outcome, Tally } from "../rollout/tally.ts";
import { hasFailedByChange, isPresent } from "../rollout/target.ts";
import { summarizeSavedEdits } from "./new_saved_edits.ts";
import { type RecentEvents, summarizeEvents } from "./recent_events.ts";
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
  readonly savedEdits?: RecentEvents;
  readonly kills?: RecentEvents;
  readonly cutAtShutdown?: FleetDeploymentStatus["cutAtShutdown"];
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
  const tally = tallyOf(standings);
  const all = [...standings.values()];
  const count = (matches: (standing: DeploymentStanding) => boolean | undefined) => all.filter(matches).length;
  const targets = tally.size;
  const ready = tally.succeeded.size;
  const failed = tally.failed.size;
  const pending = targets - ready - failed;
  const waiting = count(({ isWaiting }) => isWaiting);
  const due = count(isDue);
  const failedReruns = count(({ hasFailedRerun }) => hasFailedRerun);
  const secretProblems = countSecretProblems(all);
  return defined({
    counts: { targets, ready, failed, pending, waiting, due },
    tally,
    unhealthy: count(({ isUnhealthy, version }) => isUnhealthy && version?.isOnline),
    failedReruns: failedReruns > 0 ? failedReruns : undefined,
    savedEdits: summarizeSavedEdits(standings),
    kills: summarizeEvents(standings, ({ killedAtMs }) => killedAtMs, CONTAINER_KILL_SHOWN_MS),
    cutAtShutdown: countCutAtShutdown(standings),
    secretProblems: secretProblems.length > 0 ? secretProblems : undefined,
    isUnderWay: all.some(({ version }) => version?.slot === "uses"),
    isRemoving: all.some(({ isLeaving }) => isLeaving),
  });
}

function countCutAtShutdown(standings: ReadonlyMap<string, DeploymentStanding>): DeploymentSurvey["cutAtShutdown"] {
  const names: string[] = [];
  for (const [name, { isCutAtShutdown }] of standings) if (isCutAtShutdown) names.push(name);
  return names.length === 0 ? undefined : { devices: names.length, firstDevice: names.reduce((a, b) => a < b ? a : b) };
}

function tallyOf(standings: ReadonlyMap<string, DeploymentStanding>): RolloutCount["tally"] {
  const tally: RolloutCount["tally"] = new Tally();
  for (const [id, { outcome }] of standings) tally.add(id, { counts: historyCountsOf(outcome), outcome });
  return tally;
}

/** What one device adds to the counts in the rollout history. */
function historyCountsOf(outcome: Outcome | undefined) {
  if (outcome === undefined) return { targets: 1 };
  if (outcome.kind === "succeeded") return { targets: 1, current: 1 };
  if (outcome.reason === "RolledBack") return { targets: 1, rolledBack: 1 };
  return { targets: 1, failed: 1 };
}

function isDue({ outcome, version }: DeploymentStanding): boolean {
  return outcome === undefined && version !== undefined && isPresent(version);
}

/** Counts the devices that have each problem. Returns the first problems, sorted by reason and then by secret. */
function countSecretProblems(standings: readonly DeploymentStanding[]): SecretProblem[] {
  const counted = new Map<string, SecretProblem>();
  for (const { reason, secret } of standings.flatMap(({ secretProblems = [] }) => secretProblems)) {
    const key = `${reason} ${secret}`;
    const devices = (counted.get(key)?.devices ?? 0) + 1;
    counted.set(key, { reason, secret, devices });
  }
  const sorted = [...counted].sort(([a], [b]) => a < b ? -1 : 1);
  return sorted.slice(0, SECRET_PROBLEMS_MAX).map(([, problem]) => problem);
}

/**
 * Chooses which of a deployment's two rollouts its status shows: secrets and labels (true) or the workload version
 * (false). Secrets and labels are shown if their rollout is in worse trouble, or is the only one in progress.
 */
export function showsValues({ records }: StagedDeployment, standings: readonly DeploymentStanding[]): boolean {
  const { values, version } = records;
  if (values === undefined) return false;
  const affectsAnyDevice = standings.some((standing) => standing.values !== undefined);
  if (!affectsAnyDevice) return false;

  const valuesSeverity = severityOf(values);
  const versionSeverity = severityOf(version);
  if (valuesSeverity !== versionSeverity) return valuesSeverity > versionSeverity;
  if (valuesSeverity === SEVERITY.none) return !isStable(values) && !isVersionInProgress(version, standings);

  // One failure can stop both rollouts. Show the one that is blamed for more failed devices. On a tie, show the newer
  // one.
  const failedByValues = countFailedBy("values", standings);
  const failedByVersion = countFailedBy("version", standings);
  if (failedByValues !== failedByVersion) return failedByValues > failedByVersion;
  return version === undefined || values.startedAt >= version.startedAt;
}

function isVersionInProgress(record: RolloutRecord | undefined, standings: readonly DeploymentStanding[]): boolean {
  if (isStable(record)) return false;
  if (record?.soaking !== undefined) return true;
  return standings.some(({ values, version }) => {
    const needsVersion = version?.slot !== undefined;
    const isInstallingValues = values?.slot === "uses";
    return needsVersion && !isInstallingValues;
  });
}

function countFailedBy(part: Part, standings: readonly DeploymentStanding[]): number {
  const targets = standings.map((standing) => standing[part]);
  return targets.filter((target) => target !== undefined && hasFailedByChange(target)).length;
}

/** How much trouble each state of a rollout means. `dying` adds to the severity of a hold. */
const SEVERITY = { none: 0, dying: 1, hold: 2, urgentHold: 3 } as const;

function severityOf(record: RolloutRecord | undefined): number {
  const ofDying = record?.dying === undefined ? SEVERITY.none : SEVERITY.dying;
  const rule = holdRule(record?.hold);
  if (rule === undefined) return ofDying;
  const ofHold = rule.isUrgent ? SEVERITY.urgentHold : SEVERITY.hold;
  return ofHold + ofDying;
}
