/**
 * The devices and resources that are not known to be healthy, under the codes of the findings that report them.
 *
 * @module
 */
import { DEVICE_PROBLEMS } from "../../fleet/devices/health.ts";
import { resourceProblem, subjectOf } from "../../fleet/status/resource_health.ts";
import { reportedRuns } from "../../fleet/status/task_findings.ts";
import { gauge, type Sample } from "./exposition.ts";
import type { FleetState } from "./fleet_gauges.ts";

export function healthGauges({ deployments, fleet, nowMs, schedules, tasks, unreadable }: FleetState): string[] {
  const counts = fleet.fleetCounts;
  const runs = reportedRuns(tasks, nowMs);
  const resources = [
    ...fleet.releases,
    ...Array.from(deployments.deployments, ({ resource }) => resource),
    ...schedules.values(),
    ...runs,
  ];
  const unhealthy = resources.flatMap((resource): Sample[] => {
    const finding = resourceProblem(resource)?.code;
    // A run's status does not say which devices it left out, so any that are on hold are taken to be among them.
    const isExcused = finding === "RunLeftOut" && resource.kind === "TaskRun" &&
      (resource.status?.incapable ?? 0) <= counts.held;
    return finding === undefined || isExcused ? [] : [[{ resource: subjectOf(resource), finding }, 1]];
  });
  return [
    gauge("unhealthy_devices", "Devices that are not known to be healthy, by the finding that reports them.", [
      ...DEVICE_PROBLEMS.map((finding): Sample => [{ finding }, counts.withProblem(finding)]),
      [{ finding: "UpgradesStalled" }, counts.stalledUpgrades(nowMs)],
    ]),
    gauge("unhealthy_resource", "1 for a resource that is not known to be healthy.", unhealthy),
    gauge("unreadable_resources", "Stored resources that this operator cannot decode.", unreadable),
    gauge(
      "run_unavailable_canaries",
      "Canaries that an active run waits for, and that are offline, on hold, retired or deleted.",
      runs.filter(({ status }) => status?.phase === "Running")
        .map(({ metadata: { name, uid } }) => [{ run: name }, tasks.absentCanaries(uid, nowMs)]),
    ),
  ];
}
