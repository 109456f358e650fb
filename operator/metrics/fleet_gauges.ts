/**
 * The Prometheus gauges that describe the fleet. They are computed only from stored documents, so all ready operator
 * processes report the same numbers, whatever their uptime. A metric label holds the name of a resource or site, or
 * one of a fixed set of words, never a device ID.
 *
 * Prometheus's `increase()` misses whatever happened before a series began, and each new pod begins new series. So
 * figures such as "failed in the last hour" are gauges too, and no alert depends on a counter.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { BucketName } from "../../contracts/buckets.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { isTerminalRun, type TaskRun } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import { DEVICE_PROBLEMS, type DeviceProblemCode } from "../../fleet/devices/health/health.ts";
import { UNPATCHED_DAYS } from "../../fleet/devices/listing/patching.ts";
import { recentKills } from "../../fleet/deployments/cut_stops.ts";
import { newSavedEdits } from "../../fleet/deployments/new_saved_edits.ts";
import { windowAdvice } from "../../fleet/display/window_text.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { isOutageUrgent } from "../../fleet/liveness/downtime.ts";
import type { Timeline } from "../../fleet/rollout/timeline.ts";
import { bySite } from "../../fleet/status/fleet_counts.ts";
import { isRolloutHoldUrgent, rolloutHoldOf } from "../../fleet/status/rollout_hold_findings.ts";
import { resourceProblem, subjectOf } from "../../fleet/status/resource_health.ts";
import { isSoaking } from "../../fleet/status/obstacle_findings.ts";
import { RELEASE_FAILING_WINDOW_MS } from "../../fleet/status/rollout_findings.ts";
import { countReportedSilent } from "../../fleet/status/outages.ts";
import { reportedRuns, reportedSkip } from "../../fleet/status/task_findings.ts";
import { countsAsUrgent, unrecoveredDevices } from "../../fleet/status/unrecovered_devices.ts";
import type { BucketUsage } from "../../lib/bus/port.ts";
import type { DeploymentCache } from "../cache/deployment_cache.ts";
import type { FleetCache } from "../cache/fleet_cache.ts";
import { gauge, type Sample } from "./exposition.ts";

export interface FleetState {
  /** The current time on the NATS server's clock. */
  readonly nowMs: number;
  readonly fleet: FleetCache;
  readonly deployments: Pick<DeploymentCache, "surveys" | "deployments">;
  readonly tasks: {
    readonly runs: ReadonlyMap<string, TaskRun>;
    countOverdueReboots(runId: string, nowMs: number): number;
    absentCanaries(runId: string, nowMs: number): number;
  };
  readonly schedules: ReadonlyMap<string, TaskSchedule>;
  /** How many stored resources cannot be decoded. */
  readonly unreadable: number;
  readonly buckets: ReadonlyMap<BucketName, BucketUsage>;
}

/**
 * The maximum number of sites that a gauge names. Each site becomes an alert, and Prometheus drops alerts if an outage
 * of thousands of sites fills its queue.
 */
export const NAMED_SITES_MAX = 100;

type OneLabel = Sample<[string]>;
type TwoLabels = Sample<[string, string]>;

export function fleetGauges(state: FleetState): string[] {
  return [deviceGauges, releaseGauges, deploymentGauges, runGauges, scheduleGauges, bucketGauges, healthGauges].flatMap(
    (gauges) => gauges(state),
  );
}

function deviceGauges({ fleet: { fleetCounts: counts }, nowMs }: FleetState): string[] {
  const { downSites, intermittent, isTotal, scattered, silentSites } = counts.outages(nowMs);
  const urgentSites = silentSites.filter(({ isUrgent }) => isUrgent);
  return [
    gauge("devices", Object.entries(counts.byLiveness).map(([liveness, count]) => [[liveness.toLowerCase()], count])),
    gauge("device_states", Object.entries(counts.states.byState(nowMs)).map(([state, count]) => [[state], count])),
    gauge("newly_silent_devices", scattered),
    gauge("off_as_usual_devices", counts.states.offAsUsual(nowMs)),
    gauge("all_devices_silent", isTotal),
    gauge("intermittent_devices_silent", intermittent?.isUrgent ?? false),
    gauge("silent_sites", urgentSites.length),
    gauge("down_sites", downSites.length),
    gauge("site_silent", latestSites(urgentSites.map(({ silent, site }) => ({ site, atMs: silent.lastMs })))),
    gauge("site_down", latestSites(downSites.map(({ counts, site }) => ({ site, atMs: counts.lastUrgentMs(nowMs) })))),
    gauge(
      "unpatched_devices",
      UNPATCHED_DAYS.map((days) => [[`${days}`], counts.unpatchedSince(nowMs - days * 86_400_000)]),
    ),
    gauge("never_patched_devices", counts.unpatchedSince(0)),
    gauge("credentials_expire_timestamp_seconds", seconds(counts.credentialsExpireAtMs)),
  ];
}

/** Names the sites whose outages are newest, so that one more site always causes a new alert. */
function latestSites(outages: readonly { site: string; atMs: number }[]): OneLabel[] {
  const latestFirst = outages.toSorted((a, b) => b.atMs - a.atMs || bySite(a, b));
  return latestFirst.slice(0, NAMED_SITES_MAX).map(({ site }) => [[site], 1]);
}

function releaseGauges({ fleet, nowMs }: FleetState): string[] {
  const { counts, counts: { quarantines } } = fleet;
  // Recent failures are counted from the timestamps in the devices' statuses. Unlike Prometheus's `delta()`, that
  // survives a restart of the operator and includes failures from before the first scrape.
  const recent = (events: Timeline) => events.countFrom(nowMs - RELEASE_FAILING_WINDOW_MS);
  const active = [...fleet.releases].filter(({ metadata }) => counts.countsOf(metadata.name).targets > 0);
  const each = (samples: (name: string) => TwoLabels[]) => active.flatMap(({ metadata }) => samples(metadata.name));
  return [
    gauge(
      "release_devices",
      each((release) => {
        const { pending, rolledBack, targets: _, ...others } = counts.countsOf(release);
        const silent = counts.of(release).count("pendingSilent");
        const available = counts.of(release).count("due");
        return byState(release, {
          ...others,
          rolled_back: rolledBack,
          pending: available,
          pending_held: pending - silent - available,
          pending_silent: silent,
        });
      }),
    ),
    gauge(
      "release_recent_devices",
      each((release) =>
        (["succeeded", "failed"] as const).map((
          outcome,
        ) => [[release, outcome], recent(counts.of(release)[outcome])])
      ),
    ),
    gauge(
      "newly_quarantined_devices",
      quarantines.keys.map((release) => [[release], recent(quarantines.of(release).failed)]),
    ),
    ...rolloutGauges("release", active, nowMs),
  ];
}

function rolloutGauges(
  noun: "release" | "deployment",
  resources: readonly (AgentRelease | FleetDeployment)[],
  nowMs: number,
): string[] {
  const each = (value: (resource: AgentRelease | FleetDeployment) => number | boolean) =>
    resources.map((resource): OneLabel => [[resource.metadata.name], value(resource)]);
  return [
    gauge(`${noun}_paused`, each(({ spec }) => spec.paused ?? false)),
    gauge(
      `${noun}_awaiting_canaries`,
      each(({ status }) => status?.rollout !== undefined && status.rollout.openedAt === undefined),
    ),
    gauge(`${noun}_soaking`, each(isSoaking)),
    gauge(`${noun}_dying_devices`, each(({ status }) => status?.rollout?.dying ?? 0)),
    gauge(`${noun}_held`, resources.flatMap((resource) => withReason(resource.metadata.name, rolloutHoldOf(resource)))),
    gauge(`${noun}_hold_urgent`, each((resource) => isRolloutHoldUrgent(resource, nowMs))),
  ];
}

function deploymentGauges({ deployments: { deployments, surveys }, nowMs }: FleetState): string[] {
  const known = [...deployments];
  const active = known.map(({ resource }) => resource).filter(({ status }) => status?.targets);
  const samples = known.flatMap(({ name }) => {
    const survey = surveys.get(name);
    if (survey === undefined) return [];
    const { counts: { targets, ready, pending }, tally } = survey;
    const states = { ready, failed: tally.count("failed"), rolled_back: tally.count("rolledBack"), pending };
    return targets === 0 ? [] : byState(name, states);
  });
  const unhealthy = known.flatMap(({ name }): OneLabel[] => {
    const survey = surveys.get(name);
    return survey?.counts.targets ? [[[name], survey.unhealthy]] : [];
  });
  return [
    gauge("deployment_devices", samples),
    gauge("deployment_unhealthy_devices", unhealthy),
    gauge(
      "deployment_outage",
      active.map(({ metadata, status }) => [[metadata.name], status?.outageSince !== undefined]),
    ),
    gauge(
      "deployment_outage_urgent",
      active.map(({ metadata, status }) => [[metadata.name], isOutageUrgent(status ?? {}, nowMs)]),
    ),
    ...rolloutGauges("deployment", active, nowMs),
  ];
}

function runGauges({ nowMs, tasks }: FleetState): string[] {
  const reported = reportedRuns(tasks, nowMs);
  const targets = reported.flatMap(({ metadata: { name, uid }, status }) => {
    if (status === undefined) return [];
    const { failed, released, succeeded, targets } = status;
    const overdueReboots = tasks.countOverdueReboots(uid, nowMs);
    // A reboot task usually reaches its deadline before its reboots are overdue.
    if (isTerminalRun(status.phase)) return overdueReboots === 0 ? [] : byState(name, { not_back: overdueReboots });
    const running = Math.max(0, released - succeeded - failed - overdueReboots);
    return byState(name, {
      waiting: targets - released,
      released: running,
      not_back: overdueReboots,
      succeeded,
      failed,
    });
  });
  const failures = reported.flatMap(({ metadata, status }) =>
    status?.phase === "Failed" ? withReason(metadata.name, status) : []
  );
  return [
    gauge("run_devices", targets),
    gauge("run_failed", failures),
  ];
}

function scheduleGauges({ nowMs, schedules }: FleetState): string[] {
  const active = [...schedules].filter(([, { spec, status }]) => !spec.suspend && status?.nextTick !== undefined);
  return [
    gauge(
      "schedule_next_tick_timestamp_seconds",
      active.map(([schedule, { status }]) => [[schedule], seconds(status?.nextTick)]),
    ),
    gauge(
      "schedule_skipped",
      active.flatMap(([schedule, { status = {} }]) => withReason(schedule, reportedSkip(status, nowMs))),
    ),
  ];
}

function bucketGauges({ buckets }: FleetState): string[] {
  const each = (member: keyof BucketUsage) =>
    Array.from(buckets, ([bucket, usage]): OneLabel => [[bucket], usage[member]]);
  return [
    gauge("bucket_bytes", each("usedBytes")),
    gauge("bucket_limit_bytes", each("maxBytes")),
  ];
}

function byState(name: string, counts: Readonly<Record<string, number>>): TwoLabels[] {
  return Object.entries(counts).map(([state, count]) => [[name, state], count]);
}

function withReason(name: string, problem: { readonly reason?: string } | undefined): TwoLabels[] {
  return problem === undefined ? [] : [[[name, problem.reason ?? "Unknown"], 1]];
}

function seconds(at: string | number | undefined): number | undefined {
  return at === undefined ? undefined : new Date(at).getTime() / 1_000;
}

/**
 * Builds the gauges of devices and resources that are unhealthy or in an unknown state. Problems are labelled with the
 * codes that `fleetctl status` uses, such as `DevicesSilent`.
 */
function healthGauges({ deployments, fleet, nowMs, schedules, tasks, unreadable }: FleetState): string[] {
  const counts = fleet.fleetCounts;
  const runs = reportedRuns(tasks, nowMs);
  const resources = [
    ...fleet.releases,
    ...Array.from(deployments.deployments, ({ resource }) => resource),
    ...schedules.values(),
    ...runs,
  ];
  const unhealthy = resources.flatMap((resource): TwoLabels[] => {
    const finding = resourceProblem(resource)?.code;
    // A run that skipped only devices on hold is not unhealthy. Its status does not name the skipped devices, so assume
    // that they are all on hold if the fleet has at least that many devices on hold.
    const isExcused = finding === "RunLeftOut" && resource.kind === "TaskRun" &&
      (resource.status?.incapable ?? 0) <= counts.devicesOnHold;
    return finding === undefined || isExcused ? [] : [[[subjectOf(resource), finding], 1]];
  });
  for (const { resource, resource: { status } } of deployments.deployments) {
    if (status?.secretProblems !== undefined) unhealthy.push([[subjectOf(resource), "SecretProblem"], 1]);
    if (status?.failedReruns !== undefined) unhealthy.push([[subjectOf(resource), "RerunFailed"], 1]);
    if (newSavedEdits(status, nowMs) !== undefined) unhealthy.push([[subjectOf(resource), "EditsSaved"], 1]);
    if (recentKills(status, nowMs) !== undefined) unhealthy.push([[subjectOf(resource), "ContainerKilled"], 1]);
    if (status?.cutAtShutdown !== undefined) unhealthy.push([[subjectOf(resource), "ShutdownCutsStops"], 1]);
    if (windowAdvice(status?.window).length > 0) unhealthy.push([[subjectOf(resource), "WindowProblem"], 1]);
  }
  const withProblem = (finding: DeviceProblemCode) =>
    finding === "DevicesSilent" ? countReportedSilent(counts.states, nowMs) : counts.withProblem(finding);
  return [
    gauge("unhealthy_devices", [
      ...DEVICE_PROBLEMS.map((finding): OneLabel => [[finding], withProblem(finding)]),
      [["UpgradesStalled"], counts.stalledUpgrades(nowMs)],
      [["DevicesUnpatched"], counts.patching.behind({ runs: tasks.runs, schedules }, nowMs)],
    ]),
    gauge("unhealthy_resource", unhealthy),
    gauge("unrecovered_devices", unrecoveredByResource(fleet, nowMs)),
    gauge("unreadable_resources", unreadable),
    gauge(
      "run_unavailable_canaries",
      runs.filter(({ status }) => status?.phase === "Running")
        .map(({ metadata: { name, uid } }) => [[name], tasks.absentCanaries(uid, nowMs)]),
    ),
  ];
}

/** For each release or deployment, the most devices that one of its past rollouts has left offline or crashing. */
function unrecoveredByResource(fleet: FleetCache, nowMs: number): OneLabel[] {
  const most = new Map<string, number>();
  for (const { kind, record } of fleet.harmfulRollouts.values()) {
    const resource = `${KINDS[kind].singular}/${record.name}`;
    const { length } = unrecoveredDevices(record, (id) => fleet.device(id)?.device, nowMs).filter(countsAsUrgent);
    if (length > (most.get(resource) ?? 0)) most.set(resource, length);
  }
  return Array.from(most, ([resource, count]) => [[resource], count]);
}
