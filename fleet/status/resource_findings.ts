/**
 * Findings that apply to every kind of resource, and the net under all others: no unhealthy resource goes unreported.
 *
 * @module
 */
import { shell } from "../../lib/shell_command.ts";
import { conditionOf } from "../conditions.ts";
import { counted, NAMED_DEVICES_MAX, partialList } from "../display/format.ts";
import { type Finding, REASONS_SHOWN_MAX } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";
import { resourceProblem, subjectOf } from "./resource_health.ts";
import { reportedRuns } from "./task_findings.ts";

/** @param others The findings that are particular to each kind */
export function resourceFindings(view: FleetView, nowMs: number, others: readonly Finding[]): Finding[] {
  const reported = new Set(others.map(({ subject }) => subject));
  const { deployments, releases, schedules } = view;
  const resources = [...releases.values(), ...deployments.values(), ...schedules.values()];
  const findings = [...resources, ...reportedRuns(view, nowMs)].flatMap((resource): Finding[] => {
    const subject = subjectOf(resource);
    const common = { urgent: false, subject, command: shell`fleetctl describe ${subject}` };
    const accepted = conditionOf(resource, "Accepted");
    // A run whose spec is not accepted fails, and is reported for that.
    if (accepted?.status === "False" && resource.kind !== "TaskRun") {
      return [{
        ...common,
        code: "NotAccepted",
        what: "The operator does not accept its spec",
        why: [accepted.message],
        since: accepted.lastTransitionTime,
        next: "It reaches no device until the spec is corrected",
      }];
    }
    const problem = resourceProblem(resource);
    // Only its tally can tell that the devices which a run left out need nobody.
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
  return [...findings, ...unreadable(view)];
}

function* unreadable({ unreadable }: FleetView): Iterable<Finding> {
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
