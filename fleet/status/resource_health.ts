/**
 * Decides whether a release, deployment, run or schedule is healthy, from the resource alone. The `*_VERDICTS` tables
 * below say which states are problems. A status condition that this program does not know is a problem too.
 *
 * This module is the fallback: it reports the unhealthy resources that the more specific checks miss.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { Condition } from "../../contracts/resources/resource.ts";
import type { TaskRun, TaskRunPhase, TaskRunReason } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import { shell } from "../../lib/shell_command.ts";
import { CONDITION_REASONS, conditionOf } from "../resources/conditions.ts";
import { activeStop } from "../schedules/schedule_plan.ts";
import { deploymentState } from "../deployments/kind.ts";
import { counted, NAMED_DEVICES_MAX, partialList } from "../display/format.ts";
import { describeAction } from "../display/suggestions.ts";
import { KINDS } from "../kinds/registry.ts";
import { pendingCount, releaseState } from "../releases/kind.ts";
import { type Finding, type FindingCode, REASONS_SHOWN_MAX, suggest } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";
import { reportedRuns } from "./task_findings.ts";

export type JudgedResource = AgentRelease | FleetDeployment | TaskRun | TaskSchedule;

export interface ResourceProblem {
  readonly code: FindingCode;
  readonly detail: string;
}

/**
 * Maps each state of a resource to the problem to report, or to null for none. Temporary states map to null, because
 * separate checks detect a resource that is stuck.
 */
type Verdicts<State extends string> = Readonly<Record<State, FindingCode | null>>;

export const RELEASE_VERDICTS: Verdicts<ReturnType<typeof releaseState>> = {
  Complete: null,
  // `Soaking` ends by itself if devices keep sending heartbeats. If they go silent, the state becomes `Dying`, which is
  // reported.
  Soaking: null,
  // Having no targets is normal for a release once a later release has taken over its devices.
  NoTargets: null,
  // If this state lasts, a separate check reports `OperatorDown`.
  New: null,
  // If the canaries do not pass, the problem is reported as `ReleaseHeld`.
  Canaries: null,
  // If this state lasts, a separate check reports `UpgradesStalled`.
  Upgrading: null,
  // If this state lasts, a separate check reports `ReleaseStuck`.
  Waiting: null,
  // `Stuck` means that the remaining devices have failed or cannot upgrade. Those devices are reported instead.
  Stuck: null,
  NotAccepted: "NotAccepted",
  Conflict: "Conflict",
  Paused: "ReleasePaused",
  Held: "ReleaseHeld",
  Dying: "ReleaseDying",
};

export const DEPLOYMENT_VERDICTS: Verdicts<ReturnType<typeof deploymentState>> = {
  Ready: null,
  // If a deployment stays `New`, a separate check warns that the operator is not running (`OperatorDown`).
  New: null,
  // `Soaking` ends by itself if devices keep sending heartbeats. If they go silent, the state becomes `Dying`, which is
  // reported.
  Soaking: null,
  // If the canaries do not pass, the problem is reported as `DeploymentHeld`.
  Canaries: null,
  // If a deployment stays `Placing` or `Pending`, a separate check reports `DeploymentStuck`.
  Placing: null,
  Pending: null,
  NoTargets: "NoTargets",
  RemovalPending: "RemovalPending",
  NotAccepted: "NotAccepted",
  Degraded: "DeploymentFailing",
  Paused: "DeploymentPaused",
  Held: "DeploymentHeld",
  Dying: "DeploymentDying",
};

/** The problem to report for each state of a task. A running task has none: if it hangs, its deadline fails it. */
const RUN_VERDICTS: Verdicts<TaskRunPhase | TaskRunReason> = {
  Planning: null,
  Running: null,
  Complete: null,
  CanariesReleased: null,
  AllReleased: null,
  AllSucceeded: null,
  WaitingForGroups: "RunBlocked",
  PlanNotWritten: "RunBlocked",
  Failed: "RunFailed",
  NoTargets: "RunFailed",
  CanaryIncapable: "RunFailed",
  TooManyTargets: "RunFailed",
  TargetRevoked: "RunFailed",
  CanaryFailed: "RunFailed",
  CanaryTimedOut: "RunFailed",
  DevicesFailed: "RunFailed",
  DeadlineExceeded: "RunFailed",
  PlanLost: "RunFailed",
};

/** Names a resource as the subject of a finding, such as `release/agent`. */
export function subjectOf({ kind, metadata }: JudgedResource): string {
  return `${KINDS[kind].singular}/${metadata.name}`;
}

/** The gravest problem, or undefined for a healthy resource. */
export function resourceProblem(resource: JudgedResource): ResourceProblem | undefined {
  const [code, state] = verdictOf(resource);
  if (code !== null) return { code, detail: `Its state is ${state}` };
  const unknown = resource.status?.conditions?.find((condition) => !isKnown(condition));
  return unknown && { code: "UnknownState", detail: `${unknown.type} (${unknown.reason}): ${unknown.message}` };
}

function verdictOf(resource: JudgedResource): readonly [FindingCode | null, state: string] {
  switch (resource.kind) {
    case "AgentRelease": {
      const state = releaseState(resource);
      const blocksNoDevice = state === "Paused" && resource.status && pendingCount(resource.status) === 0;
      return [blocksNoDevice ? null : RELEASE_VERDICTS[state], state];
    }
    case "FleetDeployment": {
      const state = deploymentState(resource);
      const byHealth = resource.status?.unhealthy ? "DeploymentFailing" : null;
      return [DEPLOYMENT_VERDICTS[state] ?? byHealth, state];
    }
    case "TaskRun": {
      const { failed = 0, incapable = 0, phase = "Planning", reason } = resource.status ?? {};
      const byCounts = failed > 0 ? "RunFailing" : incapable > 0 && phase !== "Planning" ? "RunLeftOut" : null;
      return [RUN_VERDICTS[phase] ?? RUN_VERDICTS[reason ?? phase] ?? byCounts, reason ?? phase];
    }
    case "TaskSchedule": {
      const { metadata, spec, status } = resource;
      if (conditionOf(resource, "Accepted")?.status === "False") return ["NotAccepted", "NotAccepted"];
      if (activeStop(resource) !== undefined) return ["ScheduleStopped", "stopped"];
      // Report an active schedule that has no next run planned. Other checks report an overdue run (`ScheduleLate`) and
      // a spec that the operator has not processed (`OperatorDown`).
      const isIdle = status?.observedGeneration === metadata.generation && status.nextTick === undefined;
      return [isIdle && !spec.suspend ? "ScheduleLate" : null, "active, but without a next tick"];
    }
  }
}

function isKnown({ reason, type }: Condition): boolean {
  const known: Readonly<Record<string, readonly string[]>> = CONDITION_REASONS;
  return Object.hasOwn(known, type) && known[type]?.includes(reason) === true;
}

/**
 * Reports unreadable and rejected resources, and any unhealthy resource that `others` does not mention.
 *
 * @param others The problems that more specific checks have already found
 */
export function resourceFindings(view: FleetView, nowMs: number, others: readonly Finding[]): Finding[] {
  const reported = new Set(others.map(({ subject }) => subject));
  const { deployments, releases, schedules } = view;
  const resources = [...releases.values(), ...deployments.values(), ...schedules.values()];
  const findings = [...resources, ...reportedRuns(view, nowMs)].flatMap((resource): Finding[] => {
    const subject = subjectOf(resource);
    const describe = describeAction(KINDS[resource.kind].singular, resource.metadata.name);
    const common = {
      urgent: false,
      subject,
      ...suggest({ ...describe, command: shell`fleetctl describe ${subject}` }),
    };
    const accepted = conditionOf(resource, "Accepted");
    // Skip TaskRuns here. A run with a rejected spec fails, so it is already reported as a failed run.
    if (accepted?.status === "False" && resource.kind !== "TaskRun") {
      return [{
        ...common,
        code: "NotAccepted",
        what: "The operator does not accept its spec",
        why: [accepted.message],
        since: accepted.lastTransitionTime,
        next: resource.kind === "FleetDeployment"
          ? "Until the spec is corrected it reaches no new device, and devices keep what they run"
          : "It reaches no device until the spec is corrected",
      }];
    }
    const problem = resourceProblem(resource);
    // Skip `RunLeftOut` (a task excluded some devices). Another check has the details to decide whether that matters.
    if (problem === undefined || problem.code === "RunLeftOut" || reported.has(subject)) return [];
    const isUnknown = problem.code === "UnknownState";
    return [{
      ...common,
      code: problem.code,
      what: isUnknown ? "This version does not know one of its conditions" : "It is not healthy",
      why: [problem.detail],
      since: undefined,
      next: isUnknown
        ? "A problem may go unreported until fleetctl and the dashboard are as new as the operator"
        : "It may stay that way until someone looks into it",
    }];
  });
  return [...findings, ...unreadableFindings(view)];
}

function* unreadableFindings({ unreadable }: FleetView): Iterable<Finding> {
  const first = unreadable.entries().take(NAMED_DEVICES_MAX).toArray();
  if (first[0] === undefined) return;
  const names = partialList(first.map(([name]) => name), unreadable.size);
  yield {
    code: "Unreadable",
    urgent: false,
    subject: "fleet",
    what: `Cannot read ${counted(unreadable.size, "resource")}: ${names}`,
    why: first.slice(0, REASONS_SHOWN_MAX).map(([name, problem]) => `${name}: ${problem}`),
    since: undefined,
    next: "Their problems go unreported. Upgrade fleetctl if a newer version wrote them; otherwise apply them again",
    command: shell`fleetctl describe ${first[0][0]}`,
  };
}
