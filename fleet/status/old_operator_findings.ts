/**
 * Reports the resources that use a feature for which the running operator is too old.
 *
 * @module
 */
import { shell } from "../../lib/shell_command.ts";
import { oldOperatorProblems, UPGRADE_OPERATOR } from "../resources/old_operator.ts";
import type { Finding } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";
import { subjectOf } from "./resource_health.ts";

export function oldOperatorFindings({ deployments, operatorCapabilities, runs, schedules }: FleetView): Finding[] {
  return [...deployments.values(), ...runs.values(), ...schedules.values()].flatMap((resource): Finding[] => {
    const problems = oldOperatorProblems(resource, operatorCapabilities);
    if (problems.length === 0) return [];
    const consequence = resource.kind === "FleetDeployment"
      ? "Part of its spec is ignored"
      : "No device is told to reboot";
    return [{
      code: "NotAccepted",
      urgent: false,
      subject: subjectOf(resource),
      what: problems.join("; "),
      why: [],
      since: undefined,
      next: `${consequence} until you ${UPGRADE_OPERATOR}`,
      command: shell`fleetctl version`,
    }];
  });
}
