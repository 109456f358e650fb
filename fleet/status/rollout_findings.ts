/**
 * Findings about releases and deployments.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import type { FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { shell } from "../../lib/shell_command.ts";
import { conditionOf } from "../conditions.ts";
import { deploymentState } from "../deployments/kind.ts";
import { age, counted, kebab, someNames } from "../display/format.ts";
import { windowAdvice } from "../display/window_text.ts";
import { logsCommand } from "../logs_command.ts";
import { problemText, releaseState } from "../releases/kind.ts";
import { FAILING_STATES } from "../releases/release_counts.ts";
import { pendingRemoval, REMOVAL_DELAY_MS } from "../removal.ts";
import { removalCause, removalProblem } from "../removal_advice.ts";
import { isRolledBack } from "../rolled_back.ts";
import { hasSucceeded } from "../rollout/conditions.ts";
import { type Tally, URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import { secretProblemText } from "../secrets/advice.ts";
import { secretText, valueChangeText } from "../secrets/catalog.ts";
import { areDownloadsFailing, failureLines, type Finding, instantOf } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";
import { changeTitle, holdFinding, holdOn, remedyHint } from "./hold_findings.ts";

/** How far back a release's failures count as happening now, in ms. */
export const RELEASE_FAILING_WINDOW_MS = 3_600_000;
/** Percentage of the attempts ended in that time above which failures are more than bad luck. */
export const RELEASE_FAILING_PERCENT = 2;
/** How long online devices may wait for a release while none is upgrading, in ms. */
export const RELEASE_STUCK_AFTER_MS = 3_600_000;
/** Percentage of a deployment's targets above which failures are urgent. */
export const DEPLOYMENT_FAILING_PERCENT = 10;
/** How long a deployment must be failing before it is urgent, in ms: devices retry by themselves. */
export const DEPLOYMENT_FAILING_AFTER_MS = 15 * 60_000;

/** How long a healthy device may take to get a deployment ready, in ms, not counting a pull that progresses. */
export const DEPLOYMENT_STUCK_AFTER_MS = 3_600_000;

export function rolloutFindings(view: FleetView, nowMs: number): Finding[] {
  return [
    ...view.releases.values().flatMap((
      release,
    ) => [...failures(release, view, nowMs), ...obstacles(release, view, nowMs)]),
    ...view.deployments.values().flatMap((deployment) => {
      const findings = [...deploymentFailures(deployment, view, nowMs), ...deploymentObstacles(deployment, view)];
      return findings.map((finding) => withValueChange(finding, deployment));
    }),
  ];
}

/** Without this, a reader would look for the cause in the workload. */
function withValueChange(finding: Finding, { status }: FleetDeployment): Finding {
  if (status?.valueChange === undefined || hasSucceeded(status.rollout)) return finding;
  if (finding.what.includes(secretText(status.valueChange))) return finding;
  return {
    ...finding,
    why: [`What is being rolled out is the ${valueChangeText(status.valueChange)}`, ...finding.why],
  };
}

function* failures(release: AgentRelease, view: FleetView, nowMs: number): Generator<Finding> {
  const { metadata: { name }, spec } = release;
  const subject = `release/${name}`;
  const counts = view.releaseCounts.countsOf(name);
  const tally = view.releaseCounts.of(name);
  const why = failureLines(tally, undefined);
  const hold = holdFinding(release, view, why);
  if (hold !== undefined) yield hold;
  if (holdOn(release) !== undefined) return;
  const { failed, succeeded } = tally;
  // Quarantined devices have a finding of their own.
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
    next: `${spreading}; failed ones are not retried automatically${remedyHint(release, view)}`,
    command: urgent
      ? shell`fleetctl release pause ${name}`
      : shell`fleetctl release devices ${name} --phase ${kebab(worst)}`,
  };
}

/** What keeps a release from devices on which it has not failed. */
function* obstacles(release: AgentRelease, view: FleetView, nowMs: number): Generator<Finding> {
  const { creationTimestamp, name } = release.metadata;
  const common = { subject: `release/${name}`, urgent: false };
  const { ineligible, pending } = view.releaseCounts.countsOf(name);
  const state = releaseState(release);
  const progressingSince = conditionOf(release, "Progressing")?.lastTransitionTime;
  const degraded = conditionOf(release, "Degraded");
  const conflict = conditionOf(release, "Conflict");
  if (conflict?.status === "True") {
    yield {
      ...common,
      code: "Conflict",
      what: "It is tied with another release",
      why: [conflict.message],
      since: conflict.lastTransitionTime,
      next: "Those devices get neither release until a priority or a selector changes",
      command: shell`fleetctl get releases`,
    };
  }
  // Devices without an updater have a finding of their own.
  if (ineligible > view.releaseCounts.of(name).count("awaitingUpdater")) {
    yield {
      ...common,
      code: "DevicesIneligible",
      what: `${counted(ineligible, "device")} cannot install it`,
      why: ["There is no matching artifact, or no updater that can fetch it"],
      // If other devices have failed, the condition's time is about those failures, so it is not used.
      since: degraded?.reason === "DevicesFailed" ? undefined : degraded?.lastTransitionTime,
      next: "They keep their agent, and upgrade by themselves once that is fixed",
      command: shell`fleetctl release devices ${name} --phase ineligible`,
    };
  }
  if (state === "Paused" && pending > 0) {
    yield {
      ...common,
      code: "ReleasePaused",
      what: `${counted(pending, "device")} waiting`,
      why: ["The release is paused; its history says by whom"],
      since: view.pausedAt.get(release.metadata.uid),
      next: `Nothing starts until someone runs '${shell`fleetctl release resume ${name}`}'`,
      command: shell`fleetctl release history ${name}`,
    };
  }
  const online = view.releaseCounts.of(name).count("due");
  // A soak may be as long as the spec says.
  if (state !== "Waiting" || online === 0 || isSoaking(release)) return;
  const { failed, succeeded } = view.releaseCounts.of(name);
  const sinceMs = Math.max(
    Date.parse(progressingSince ?? creationTimestamp),
    failed.lastMs ?? 0,
    succeeded.lastMs ?? 0,
  );
  if (nowMs - sinceMs < RELEASE_STUCK_AFTER_MS) return;
  yield {
    ...common,
    code: "ReleaseStuck",
    what: `${counted(online, "online device")} waiting, and none upgrading`,
    why: ["A device defers an upgrade while something blocks it, such as a full disk or a system upgrade"],
    since: instantOf(sinceMs),
    next: "Each starts by itself when that clears",
    command: shell`fleetctl release devices ${name} --phase pending`,
  };
}

export function isSoaking({ status }: AgentRelease | FleetDeployment): boolean {
  const { soaking, waves = [] } = status?.rollout ?? {};
  return Boolean(soaking) && waves.some((wave) => wave.soaking);
}

function* deploymentFailures(deployment: FleetDeployment, view: FleetView, nowMs: number): Generator<Finding> {
  const { metadata: { creationTimestamp, name }, status } = deployment;
  // Failures count while other devices are still being placed, as they do for the alert.
  if (status === undefined || ["New", "NotAccepted", "NoTargets"].includes(deploymentState(deployment))) return;
  const tally = view.deploymentTallies.get(resourceIdentity(deployment.metadata).uid);
  const [logs] = (tally?.reasons() ?? [])
    .flatMap(({ deviceId = "DEVICE", ...failure }) => logsCommand(deviceId, name, failure) ?? []);
  const output = logs === undefined ? [] : [`See what it printed: ${logs}`];
  const why = status.failed === 0 ? [] : [...failureLines(tally, status.lastError), ...output];
  const restored = restoredDevices(tally, view);
  const areAllRestored = restored > 0 && restored >= status.failed;
  // The operator counts a container that exits at its start as a crash, even if the previous container is back.
  const isOnlyRollback = areAllRestored && holdOn(deployment) === undefined && (status.rollout?.dying ?? 0) <= restored;
  const hold = isOnlyRollback ? undefined : holdFinding(deployment, view, why);
  if (hold !== undefined) yield hold;
  const rolledBack = Math.min(status.failed, tally?.failedWith("RolledBack") ?? 0);
  const failed = status.failed - rolledBack;
  const since = conditionOf(deployment, "Degraded")?.lastTransitionTime ?? creationTimestamp;
  const urgent = failed >= URGENT_DEVICES_MIN && 100 * failed > DEPLOYMENT_FAILING_PERCENT * status.targets &&
    nowMs - Date.parse(since) >= DEPLOYMENT_FAILING_AFTER_MS;
  // The hold's finding already gives the cause. But a hold does not restart containers, so urgent failures are still
  // reported.
  if (hold !== undefined && (hold.urgent || !urgent)) return;
  const common = {
    subject: `deployment/${name}`,
    why,
    since,
    command: shell`fleetctl deployment devices ${name} --phase failed`,
  };
  const targets = counted(status.targets, "device");
  if (urgent || (failed > 0 && !areAllRestored)) {
    // The count includes devices that were failing before the change, and devices that the change does not reach.
    const remedy = remedyHint(deployment, view, "unknown");
    yield {
      ...common,
      code: "DeploymentFailing",
      urgent,
      what: `${status.failed} of ${targets} cannot run it`,
      next: `Running containers stay up, and devices retry where that can help${remedy}`,
    };
  } else if (status.failed > 0) {
    const remedy = remedyHint(deployment, view);
    const retry = failed > 0 ? "try this one again after an hour at the earliest" : "do not try this one again";
    yield {
      ...common,
      code: "DeploymentRolledBack",
      urgent: false,
      what: hasSucceeded(status.rollout)
        ? `${status.failed} of ${targets} went back to an earlier workload`
        : `${changeTitle(deployment)} was rolled back on ${status.failed} of ${targets}`,
      next: `They run the previous workload, and ${retry}${remedy && `${remedy} everywhere`}`,
    };
  }
}

/** How many of the failed devices are online, and have gone back to their previous containers. */
function restoredDevices(tally: Tally | undefined, { devices }: FleetView): number {
  return [...tally?.failedDevices() ?? []]
    .filter(([id, { error }]) => isRolledBack(error) && devices.get(id)?.status?.liveness === "Online").length;
}

/** The deployments whose findings and curves need what their devices report. */
export function talliedDeployments({ deployments }: FleetView): FleetDeployment[] {
  return [...deployments.values()].filter(({ status }) => status?.failed || status?.pending);
}

function* deploymentObstacles(deployment: FleetDeployment, view: FleetView): Generator<Finding> {
  const { metadata, spec, status } = deployment;
  const common = { subject: `deployment/${metadata.name}`, urgent: false };
  const removal = pendingRemoval(deployment);
  if (removal !== undefined && deploymentState(deployment) === "RemovalPending") {
    const proceed = shell`fleetctl deployment proceed ${metadata.name}`;
    yield {
      ...common,
      code: "RemovalPending",
      urgent: true,
      what: removalProblem(removal, status?.targets),
      why: [removalCause(deployment)],
      since: instantOf(Date.parse(removal.removeAt) - REMOVAL_DELAY_MS),
      next: `Undoing or reverting the edit keeps them running. If you meant it, '${proceed}' removes them now`,
      command: shell`fleetctl deployment undo ${metadata.name}`,
    };
  }
  if (deploymentState(deployment) === "NoTargets") {
    yield {
      ...common,
      code: "NoTargets",
      what: "It runs on no device",
      why: ["No device is in one of its allowedGroups and matches its targetSelector"],
      since: undefined,
      next: "It starts on a device as soon as one matches",
      command: shell`fleetctl describe deployment ${metadata.name}`,
    };
  }
  if (status?.secretProblems !== undefined) {
    yield {
      ...common,
      code: "SecretProblem",
      what: "Some devices may not have the secrets that you expect",
      why: status.secretProblems.map(secretProblemText),
      since: undefined,
      next: "Their containers keep running",
      command: shell`fleetctl secret list`,
    };
  }
  const advice = windowAdvice(status?.window);
  if (advice.length > 0) {
    yield {
      ...common,
      code: "WindowProblem",
      what: "Some devices may not change in their window",
      why: advice.map(({ problem }) => problem),
      since: undefined,
      next: "They keep their containers meanwhile, and the other devices go on",
      command: shell`fleetctl deployment status ${metadata.name}`,
    };
  }
  if (spec.paused && status?.waiting) {
    yield {
      ...common,
      code: "DeploymentPaused",
      what: `${counted(status.waiting, "device")} waiting`,
      why: ["The deployment is paused; its history says by whom"],
      since: view.pausedAt.get(metadata.uid),
      next: `Nothing starts until someone runs '${shell`fleetctl deployment resume ${metadata.name}`}'`,
      command: shell`fleetctl deployment history ${metadata.name}`,
    };
  }
  const { stuck = [] } = view.deploymentTallies.get(resourceIdentity(metadata).uid) ?? {};
  if (!status?.pending || stuck.length === 0) return;
  yield {
    ...common,
    code: "DeploymentStuck",
    what: `Still not ready on ${counted(stuck.length, "online device")}: ${someNames(stuck)}`,
    why: [`They have had it for more than ${age(DEPLOYMENT_STUCK_AFTER_MS)}, and report neither success nor failure`],
    since: undefined,
    next: "Each keeps trying",
    command: shell`fleetctl deployment devices ${metadata.name} --phase pending`,
  };
}
