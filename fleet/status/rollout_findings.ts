/**
 * Finds the problems (findings) with agent releases and deployments that `fleetctl status` reports.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { LastOutage } from "../../contracts/resources/last_outage.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { conditionOf } from "../resources/conditions.ts";
import { deploymentState } from "../deployments/kind.ts";
import { MAY_MIGRATE } from "../deployments/migration_advice.ts";
import { age, counted, toKebabCase } from "../display/format.ts";
import { describeAction, devicesAction, hint, rolloutAction, type SuggestedAction } from "../display/suggestions.ts";
import { isAwaited } from "../display/waiting_text.ts";
import { failureLogsAction } from "../devices/advice/logs_command.ts";
import { continuedOutage, isOutageUrgent } from "../liveness/downtime.ts";
import { problemText } from "../releases/kind.ts";
import { FAILING_STATES } from "../releases/release_counts.ts";
import { isRolledBack, upText } from "../deployments/rolled_back.ts";
import { hasSucceeded } from "../rollout/conditions.ts";
import { type Tally, URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import { valueChangeText } from "../secrets/catalog.ts";
import { systemUpgradeLines } from "./change_lines.ts";
import {
  areDownloadsFailing,
  failureLines,
  type Finding,
  type FindingCode,
  instantOf,
  suggestWithNext,
} from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";
import { changeTitle, remedyHint, rolloutHoldFinding, rolloutHoldOf } from "./rollout_hold_findings.ts";
import { deploymentObstacles, releaseObstacles } from "./obstacle_findings.ts";
import { STAYS_URGENT } from "./outage_findings.ts";
import { isDeploymentOut } from "./outages.ts";

/** The period over which a release's recent failure rate is measured, in ms. */
export const RELEASE_FAILING_WINDOW_MS = 3_600_000;
/** A failing release raises an urgent alert only if more than this percentage of recent upgrade attempts failed. */
export const RELEASE_FAILING_PERCENT = 2;

/**
 * Explains why devices are unhealthy although they report only a failed download. A failed download leaves the previous
 * containers running, so those containers must be failing or missing too.
 */
const NONE_SERVE = "Their previous containers are failing too, or they have none";
const RETRIES = "Running containers stay up, and devices retry where that can help";

export function rolloutFindings(view: FleetView, nowMs: number): Finding[] {
  return [
    ...view.releases.values().flatMap((
      release,
    ) => [...releaseFailures(release, view, nowMs), ...releaseObstacles(release, view, nowMs)]),
    ...view.deployments.values().flatMap((deployment) => {
      const findings = [...deploymentFailures(deployment, view, nowMs), ...deploymentObstacles(deployment, view)];
      return findings.map((finding) => withValueChange(finding, deployment));
    }),
  ];
}

/**
 * The findings whose headline already names the change, as long as its rollout has not succeeded. They need no extra
 * line that says what is being rolled out.
 */
const TITLED_BY_CHANGE: readonly FindingCode[] = ["DeploymentDying", "DeploymentHeld", "DeploymentRolledBack"];

/**
 * Adds a line to a finding if the change being rolled out is an edited secret or label. Without that line, the user
 * would look for the fault in the container spec.
 */
function withValueChange(finding: Finding, { status }: FleetDeployment): Finding {
  if (status?.valueChange === undefined || hasSucceeded(status.rollout)) return finding;
  if (TITLED_BY_CHANGE.includes(finding.code)) return finding;
  return {
    ...finding,
    why: [`What is being rolled out is the ${valueChangeText(status.valueChange)}`, ...finding.why],
  };
}

function* releaseFailures(release: AgentRelease, view: FleetView, nowMs: number): Generator<Finding> {
  const { metadata: { name }, spec } = release;
  const subject = `release/${name}`;
  const counts = view.releaseCounts.countsOf(name);
  const tally = view.releaseCounts.of(name);
  const why = failureLines(tally, undefined);
  const hold = rolloutHoldFinding(release, view, why, nowMs);
  if (hold !== undefined) yield hold;
  if (rolloutHoldOf(release) !== undefined) return;
  const { failed, succeeded } = tally;
  // Stop if every failed device is quarantined, because a separate finding reports quarantined devices.
  if (failed.size === counts.quarantined) return;
  const fromMs = nowMs - RELEASE_FAILING_WINDOW_MS;
  const recent = failed.countFrom(fromMs);
  const toCome = spec.paused ? 0 : counts.pending;
  const urgent = !spec.paused && tally.count("due") > 0 && recent >= URGENT_DEVICES_MIN &&
    100 * recent > RELEASE_FAILING_PERCENT * (recent + succeeded.countFrom(fromMs));
  const worst = [...FAILING_STATES].reduce((a, b) => counts[b] > counts[a] ? b : a);
  const spreading = toCome === 0 ? "No more devices will start it" : `${counted(toCome, "more device")} will try it`;
  const devices = `${failed.size} of ${counted(counts.targets, "device")}`;
  const problems = problemText({ ...counts, ineligible: 0 });
  yield {
    code: "ReleaseFailing",
    urgent,
    subject,
    what: hasSucceeded(release.status?.rollout) || areDownloadsFailing(tally)
      ? `${devices} could not upgrade: ${problems}`
      : `Version ${spec.version} went wrong on ${devices}: ${problems}`,
    why,
    since: instantOf(failed.firstMs) ?? conditionOf(release, "Degraded")?.lastTransitionTime,
    ...suggestWithNext(
      urgent ? rolloutAction("release", "pause", name) : devicesAction("release", name, toKebabCase(worst)),
      hint`${spreading}; failed ones are not retried automatically${remedyHint(release, view)}`,
    ),
  };
}

function* deploymentFailures(deployment: FleetDeployment, view: FleetView, nowMs: number): Generator<Finding> {
  const { metadata: { creationTimestamp, name }, status } = deployment;
  if (status === undefined) return;
  const tally = view.deploymentTallies.get(resourceIdentity(deployment.metadata).uid);
  const failingSince = conditionOf(deployment, "Degraded")?.lastTransitionTime ?? creationTimestamp;
  const outage = recoveringFinding(deployment, view, nowMs) ?? unhealthyFinding(deployment, view, failingSince, nowMs);
  // In these three states, counts such as `status.failed` do not describe the deployment's current spec. So report only
  // unhealthy devices, because they are a problem whatever spec they run.
  if (["New", "NotAccepted", "NoTargets"].includes(deploymentState(deployment))) return yield* outage ? [outage] : [];
  const why = status.failed === 0 ? [] : failureLines(tally, status.lastError);
  const logs = status.failed === 0 ? undefined : exampleLogs(name, tally);
  const restored = countRestoredDevices(tally, view);
  const areAllRestored = restored > 0 && restored >= status.failed;
  const held = rolloutHoldFinding(deployment, view, why, nowMs);
  const hold = held && withLogs(held, logs);
  // If the stopped rollout is already an urgent finding, mention the outage in it instead of raising a second alert.
  if (hold?.urgent && outage !== undefined) return yield { ...hold, why: hold.why.toSpliced(1, 0, outage.what) };
  const up = areAllRestored && outage === undefined ? upText(status) : undefined;
  const prefixUpText = (what: string) => up === undefined ? what : `The application is ${up}. ${what}`;
  if (hold !== undefined) yield hold.code === "DeploymentHeld" ? { ...hold, what: prefixUpText(hold.what) } : hold;
  if (outage !== undefined) yield outage;
  if (hold !== undefined || outage !== undefined || status.failed === 0) return;
  const common = { urgent: false, subject: `deployment/${name}`, why, since: failingSince };
  const listFailed = devicesAction("deployment", name, "failed");
  const devices = `${status.failed} of ${counted(status.targets, "device")}`;
  const willRetry = status.failed > (tally?.failedWith("RolledBack") ?? 0);
  if (willRetry && !areAllRestored) {
    const remedy = remedyHint(deployment, view, "unknown");
    return yield withLogs({
      ...common,
      code: "DeploymentFailing",
      what: `${devices} cannot run it`,
      ...suggestWithNext(listFailed, hint`${RETRIES}${remedy}`),
    }, logs);
  }
  const remedy = remedyHint(deployment, view);
  const retry = willRetry ? "try this one again after an hour at the earliest" : "do not try this one again";
  const running = up === undefined ? "run the previous workload, and " : "";
  yield withLogs({
    ...common,
    code: "DeploymentRolledBack",
    what: prefixUpText(
      hasSucceeded(status.rollout)
        ? `${devices} went back to an earlier workload`
        : `${changeTitle(deployment)} was rolled back on ${devices}`,
    ),
    ...suggestWithNext(listFailed, hint`They ${running}${retry}${remedy}${remedy.text && " everywhere"}`),
  }, logs);
}

/** The finding for a deployment that is between the periods of a repeated, urgent outage. */
function recoveringFinding(deployment: FleetDeployment, view: FleetView, nowMs: number): Finding | undefined {
  const { metadata: { name }, status } = deployment;
  if (status?.lastOutage === undefined || status.outageSince !== undefined) return undefined;
  if (!isOutageUrgent(status, nowMs)) return undefined;
  const { lastOutage, rollout, targets, unhealthy = 0 } = status;
  const isOlderThanChange = Date.parse(lastOutage.from) < Date.parse(rollout?.startedAt ?? "");
  const remedy = remedyHint(deployment, view, isOlderThanChange ? "earlier" : "unknown");
  return {
    code: "DeploymentFailing",
    urgent: true,
    subject: `deployment/${name}`,
    what: "It keeps going down",
    why: [downtimeLine(lastOutage), `At the moment it is unhealthy on ${unhealthy} of ${counted(targets, "device")}`],
    since: lastOutage.from,
    ...suggestWithNext(describeAction("deployment", name), hint`${STAYS_URGENT}${remedy}`),
  };
}

function downtimeLine({ downMs, periods }: LastOutage): string {
  return `It has recovered ${periods === 1 ? "once" : `${periods} times`}, after a total of ${age(downMs)} of downtime`;
}

/**
 * The finding for a deployment that is unhealthy on some devices. Undefined if it is unhealthy on none.
 *
 * @param failingSince Used as the outage's start if the status lacks one
 */
function unhealthyFinding(
  deployment: FleetDeployment,
  view: FleetView,
  failingSince: string,
  nowMs: number,
): Finding | undefined {
  const { metadata, metadata: { name }, status } = deployment;
  const tally = view.deploymentTallies.get(resourceIdentity(metadata).uid);
  const unhealthy = status?.unhealthy ?? 0;
  if (status === undefined || unhealthy === 0) return undefined;
  const since = status.outageSince ?? (status.failed > 0 ? failingSince : instantOf(tally?.unhealthy.failed.firstMs));
  // Choose whose errors explain the outage. `tally` covers the devices on which the change failed, and
  // `tally.unhealthy` covers the unhealthy ones. Prefer `tally`, because it also knows what its devices have in common.
  // Use `tally.unhealthy` if the counts show that the two sets differ.
  const causes = unhealthy > status.failed || unhealthy < (tally?.failed.size ?? 0) ? tally?.unhealthy : tally;
  const earlier = continuedOutage(status);
  const isOlderThanChange =
    Date.parse(earlier?.from ?? status.outageSince ?? "") < Date.parse(status.rollout?.startedAt ?? "");
  const isOut = status.outageSince !== undefined || isDeploymentOut({ down: unhealthy, targets: status.targets });
  // The suggested remedy must not blame the latest change outright. Some unhealthy devices may have been failing before
  // the change, and others may not have received it.
  const remedy = remedyHint(deployment, view, isOlderThanChange ? "earlier" : "unknown");
  return withLogs({
    code: "DeploymentFailing",
    urgent: isOut && isOutageUrgent({ outageSince: since, lastOutage: earlier }, nowMs),
    subject: `deployment/${name}`,
    what: `It is unhealthy on ${unhealthy} of ${counted(status.targets, "device")}`,
    why: [
      ...failureLines(causes, status.lastError),
      ...areDownloadsFailing(causes) ? [NONE_SERVE] : [],
      ...isAwaited(deployment, "FirstHealthCheck") ? [MAY_MIGRATE] : [],
      ...systemUpgradeLines(view, tally?.unhealthy),
      ...earlier === undefined ? [] : [downtimeLine(earlier)],
    ],
    since: earlier?.from ?? since,
    ...suggestWithNext(devicesAction("deployment", name, "unhealthy"), hint`${RETRIES}${remedy}`),
  }, exampleLogs(name, causes));
}

/**
 * Suggests a command that shows the logs of one failed container. It picks the most frequent kind of failure that
 * leaves logs.
 */
function exampleLogs(name: string, tally: Tally | undefined): SuggestedAction | undefined {
  return tally?.reasons().flatMap((reason) =>
    failureLogsAction(reason.deviceId, name, tally.exampleOf(reason) ?? {}) ?? []
  )[0];
}

function withLogs(finding: Finding, logs: SuggestedAction | undefined): Finding {
  if (logs === undefined) return finding;
  const { actions = [], why } = finding;
  return { ...finding, why: [...why, `See what it printed: ${logs.command}`], actions: [...actions, logs] };
}

/** How many of the failed devices are online, and have gone back to their previous containers. */
function countRestoredDevices(tally: Tally | undefined, { devices }: FleetView): number {
  return [...tally?.failedDevices() ?? []]
    .filter(([id, outcome]) => isRolledBack(outcome) && devices.get(id)?.status?.liveness === "Online").length;
}

/**
 * Selects the deployments whose devices' reports must be read: those with failed, pending or unhealthy devices. Their
 * findings and progress charts are built from those reports.
 */
export function talliedDeployments({ deployments }: FleetView): FleetDeployment[] {
  return [...deployments.values()].filter(({ status }) => status?.failed || status?.pending || status?.unhealthy);
}
