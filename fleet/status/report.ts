/**
 * Summarizes a fleet: which problems need a person, what is under way, and what comes next. The report is plain data,
 * and `fleetctl status -o json` prints it unchanged.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { Liveness } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { FailureReason, ProgressPoint } from "../../contracts/history/history_records.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { Awaited } from "../../contracts/rollouts/rollout_record.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import { deploymentState } from "../deployments/kind.ts";
import type { Tone } from "../display/blocks.ts";
import { counted } from "../display/format.ts";
import { awaitedBy } from "../display/waiting_text.ts";
import { releaseState } from "../releases/kind.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import { unprovenState } from "../rollout/conditions.ts";
import { type CommonTrait, Tally, URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import { installedBeforeMs } from "./change_lines.ts";
import { withControlPlane } from "./control_plane_findings.ts";
import { deviceFindings } from "./device_findings.ts";
import { type Finding, FINDING_CODES, instantOf } from "./finding.ts";
import type { SiteCounts } from "./fleet_counts.ts";
import { fleetFindings } from "./fleet_findings.ts";
import type { FleetView } from "./fleet_view.ts";
import { unrecoveredDeviceFindings } from "./rollout_hold_findings.ts";
import { outageFindings } from "./outage_findings.ts";
import { resourceFindings } from "./resource_health.ts";
import { rolloutFindings } from "./rollout_findings.ts";
import { soakingAheadMs } from "./soaks_ahead.ts";
import type { DevicesByState } from "./state_counts.ts";
import { savedEditFindings } from "./saved_edit_findings.ts";
import { stopFindings } from "./stop_findings.ts";
import { taskFindings } from "./task_findings.ts";

/**
 * A finish time is estimated from how many devices finished within this recent period, in ms. It is about as long as
 * one system upgrade takes.
 */
const PACE_WINDOW_MS = 30 * 60_000;

/** The progress of a release, a deployment or a run. */
export interface Activity {
  /** The resource's kind and name, as in a {@link Finding}. */
  readonly subject: string;
  readonly state: string;
  readonly targets: number;
  readonly succeeded: number;
  readonly failed: number;
  readonly startedAt: string;
  readonly canariesDoneAt?: string | undefined;
  readonly deadline?: string | undefined;
  /** What the rollout waits for, while no device is installing the change. */
  readonly waitingFor?: readonly Awaited[] | undefined;
  /**
   * The estimated finish time, based on recent progress and the remaining soaks. Undefined if the activity is stopped,
   * if it waits for devices or a change window, or if too few devices have finished recently.
   */
  readonly estimatedEnd: string | undefined;
  readonly progress: readonly ProgressPoint[];
  readonly reasons: readonly FailureReason[];
  readonly commonTrait: CommonTrait | undefined;
}

export interface Upcoming {
  readonly at: string;
  readonly subject: string;
  readonly event: "deadline" | "tick" | "window";
}

export interface StatusReport {
  readonly at: string;
  /** The problems that need a person, urgent ones first. */
  readonly findings: readonly Finding[];
  readonly underWay: readonly Activity[];
  /** The coming deadlines, scheduled runs and change windows, soonest first. */
  readonly upcoming: readonly Upcoming[];
  readonly devices: number;
  readonly states: DevicesByState;
  readonly liveness: Readonly<Record<Liveness, number>>;
  /** The devices that are not online because they are off at their usual hours. No finding reports them. */
  readonly offAsUsual: number;
  readonly sites: readonly SiteCounts[];
}

/** Builds the status report from a view of the fleet. `nowMs` is the broker's time. */
export function statusReport(view: FleetView, nowMs: number): StatusReport {
  const findings = withControlPlane(allFindings(view, nowMs), view.controlPlane, nowMs);
  const releases = [...view.releases.values()].filter(({ metadata, status }) => {
    const { pending, upgrading } = view.releaseCounts.countsOf(metadata.name);
    return pending + upgrading > 0 || unprovenState(status?.rollout) === "Soaking";
  });
  const deployments = [...view.deployments.values()]
    .filter(({ status }) => status?.pending || unprovenState(status?.rollout) === "Soaking");
  const runs = [...view.runs.values()].filter(({ status }) => status?.completedAt === undefined);
  const schedules = [...view.schedules.values()];
  const underWay = [
    ...releases.map((release) => releaseActivity(view, release, nowMs)),
    ...deployments.map((deployment) => deploymentActivity(view, deployment, nowMs)),
    ...runs.map((run) => runActivity(view, run, nowMs)),
  ].sort(bySubject);
  const upcoming = [
    ...underWay.map(({ deadline, subject }) => ({ at: deadline ?? "", subject, event: "deadline" as const })),
    ...schedules.map(({ metadata: { name }, status }) => (
      { at: status?.nextTick ?? "", subject: `schedule/${name}`, event: "tick" as const }
    )),
    ...deployments.flatMap(({ metadata: { name }, status }) =>
      Array.from(
        new Set(status?.window?.openings.map(({ opensAt }) => opensAt)),
        (at) => ({ at, subject: `deployment/${name}`, event: "window" as const }),
      )
    ),
  ].filter(({ at }) => Date.parse(at) > nowMs);
  return {
    at: new Date(nowMs).toISOString(),
    findings: sortFindings(findings, view),
    underWay,
    upcoming: upcoming.sort((a, b) => Date.parse(a.at) - Date.parse(b.at) || bySubject(a, b)),
    devices: view.counts.devices,
    states: view.counts.states.byState(nowMs),
    liveness: view.counts.byLiveness,
    offAsUsual: view.counts.states.offAsUsual(nowMs),
    sites: view.counts.sites(nowMs),
  };
}

function allFindings(view: FleetView, nowMs: number): Finding[] {
  const findings = [outageFindings, fleetFindings, rolloutFindings, taskFindings].flatMap((find) => find(view, nowMs));
  findings.push(...unrecoveredDeviceFindings(view, nowMs, findings));
  // Run `resourceFindings` and `deviceFindings` last, as a catch-all. They report each resource or device that is not
  // known to be healthy and has no finding yet.
  for (const find of [resourceFindings, deviceFindings]) findings.push(...find(view, nowMs, findings));
  return [...findings, ...savedEditFindings(view, nowMs), ...stopFindings(view, nowMs), ...view.imageFindings];
}

/**
 * Sorts the reported problems by urgency, then by code. If the same failing devices have stopped several rollouts, the
 * newest rollout comes first, because the user should try undoing it first.
 */
function sortFindings(findings: readonly Finding[], view: FleetView): Finding[] {
  const rank = ({ code, urgent }: Finding) => FINDING_CODES.indexOf(code) - (urgent ? FINDING_CODES.length : 0);
  const sorted = findings.toSorted((a, b) => rank(a) - rank(b) || bySubject(a, b));
  const isDying = ({ code }: Finding) => code === "ReleaseDying" || code === "DeploymentDying";
  // Sort the `ReleaseDying` and `DeploymentDying` findings as one group, newest rollout first. The two codes are
  // adjacent in `FINDING_CODES`, so this does not disturb the order of the other codes.
  const latestFirst = sorted.filter(isDying).sort((a, b) =>
    Number(b.urgent) - Number(a.urgent) || installedBeforeMs(view, a.subject) - installedBeforeMs(view, b.subject)
  );
  return sorted.map((finding) => isDying(finding) ? latestFirst.shift() ?? finding : finding);
}

function bySubject(a: { readonly subject: string }, b: { readonly subject: string }): number {
  return a.subject < b.subject ? -1 : 1;
}

export function releaseActivity(view: FleetView, release: AgentRelease, nowMs: number): Activity {
  const { creationTimestamp, name } = release.metadata;
  const { current, targets, upgrading } = view.releaseCounts.countsOf(name);
  const tally = view.releaseCounts.of(name);
  const { openedAt, rule, startedAt = creationTimestamp } = release.status?.rollout ?? {};
  const canariesDoneAt = rule === "CanariesFirst" ? openedAt : undefined;
  const state = releaseState(release);
  const counts = { targets, succeeded: current, failed: tally.failed.size };
  return {
    subject: `release/${name}`,
    state,
    ...counts,
    canariesDoneAt,
    ...estimateStagedProgress(release, tally, startedAt, upgrading + tally.count("due"), nowMs),
  };
}

export function deploymentActivity(view: FleetView, deployment: FleetDeployment, nowMs: number): Activity {
  const { metadata, status } = deployment;
  const { failed = 0, pending = 0, ready: succeeded = 0, rollout, targets = 0 } = status ?? {};
  const { openedAt, rule, startedAt = metadata.creationTimestamp } = rollout ?? {};
  const tally = view.deploymentTallies.get(resourceIdentity(metadata).uid) ?? new Tally();
  return {
    subject: `deployment/${metadata.name}`,
    state: deploymentState(deployment),
    targets,
    succeeded,
    failed,
    canariesDoneAt: rule === "CanariesFirst" ? openedAt : undefined,
    ...estimateStagedProgress(deployment, tally, startedAt, pending, nowMs),
  };
}

export function runActivity(view: FleetView, { metadata, status }: TaskRun, nowMs: number): Activity {
  const { failed = 0, phase = "Planning", startedAt = metadata.creationTimestamp, succeeded = 0, targets = 0 } =
    status ?? {};
  const tally = view.runTallies.get(metadata.uid);
  // Estimate an end only once all targets are allowed to start. After the canaries, all other targets start at once, so
  // the canaries' pace says nothing about theirs.
  const remaining = status?.reason === "AllReleased" ? targets - succeeded - failed : 0;
  return {
    subject: `task/${metadata.name}`,
    state: phase,
    targets,
    succeeded,
    failed,
    canariesDoneAt: instantOf(tally?.canariesDoneMs),
    deadline: status?.expiresAt,
    ...estimateProgress(tally ?? new Tally(), startedAt, remaining, nowMs),
  };
}

function estimateStagedProgress(
  resource: StagedResource,
  tally: Tally,
  startedAt: string,
  remaining: number,
  nowMs: number,
) {
  const paced = estimateProgress(tally, startedAt, remaining, nowMs);
  const paceEndsMs = remaining === 0 ? nowMs : Date.parse(paced.estimatedEnd ?? "");
  const endsMs = paceEndsMs + (soakingAheadMs(resource, nowMs) ?? NaN);
  const awaited = awaitedBy(resource);
  return {
    ...paced,
    estimatedEnd: endsMs > nowMs ? instantOf(endsMs) : undefined,
    waitingFor: awaited.length > 0 ? awaited : undefined,
  };
}

function estimateProgress(tally: Tally, startedAt: string, remaining: number, nowMs: number) {
  const fromMs = Math.max(Date.parse(startedAt), nowMs - PACE_WINDOW_MS);
  const finished = tally.succeeded.countFrom(fromMs) + tally.failed.countFrom(fromMs);
  const hasPace = remaining > 0 && finished >= URGENT_DEVICES_MIN;
  return {
    startedAt,
    estimatedEnd: hasPace ? instantOf(nowMs + remaining * (nowMs - fromMs) / finished) : undefined,
    progress: tally.progress(Date.parse(startedAt)),
    reasons: tally.reasons(),
    commonTrait: tally.commonTrait(),
  };
}

/**
 * The hint for a fleet without devices. A new fleet looks the same as a fleet whose NATS lost all data while its
 * devices and operators were off.
 */
export const IF_IT_HAD_DEVICES = "If the fleet had devices, its data is lost or this is the wrong NATS server";

/**
 * Builds the status report's headline, for the terminal and the dashboard. It says that all is well only if a complete
 * check found no problem, and no device is unexpectedly down or silent.
 *
 * @param hasGaps Whether some data was unreadable, so that a problem could have been missed
 */
export function headline(
  { devices, findings, liveness, states }: Pick<StatusReport, "devices" | "findings" | "liveness" | "states">,
  hasGaps: boolean,
): { readonly text: string; readonly tone: Tone } {
  const urgent = findings.filter((finding) => finding.urgent).length;
  if (urgent > 0) {
    return { text: `${counted(urgent, "thing")} ${urgent === 1 ? "needs" : "need"} you now`, tone: "bad" };
  }
  if (devices > 0 && liveness.Online + states.excused === 0) return { text: "No device is online", tone: "busy" };
  if (hasGaps) return { text: "Nothing urgent in what could be read", tone: "busy" };
  if (devices === 0) return { text: "The fleet has no devices", tone: "busy" };
  const isClear = findings.length + states.down + states.silent === 0;
  return { text: isClear ? "Nothing needs you now" : "Nothing is urgent", tone: states.down > 0 ? "busy" : "good" };
}

/** The counts that follow "N of M devices online", as in `, 2 of them down, 1 silent`. Empty if every device is up. */
export function statesText(
  { liveness, offAsUsual, states: { down, excused, silent, up } }: Pick<
    StatusReport,
    "liveness" | "offAsUsual" | "states"
  >,
  format: (count: number) => string = String,
): string {
  const installing = liveness.Online - up - down;
  const parts = [
    [down, "of them down"],
    [installing, "of them installing"],
    [offAsUsual, "off at their usual hours"],
    [excused - installing - offAsUsual, "on hold or intermittent"],
    [silent, "silent"],
  ] as const;
  return parts.filter(([count]) => count > 0).map(([count, words]) => `, ${format(count)} ${words}`).join("");
}
