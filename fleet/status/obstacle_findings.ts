/**
 * Explains why a release or deployment is not reaching some devices. Failed installations are reported elsewhere.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { shell } from "../../lib/shell_command.ts";
import { conditionOf } from "../resources/conditions.ts";
import { deploymentState } from "../deployments/kind.ts";
import { age, counted, someNames } from "../display/format.ts";
import { awaitedBy, isAwaited, waitingText } from "../display/waiting_text.ts";
import { canaryAdvice, windowAdvice } from "../display/window_text.ts";
import { describeAction, devicesAction, hint, rolloutAction } from "../display/suggestions.ts";
import { RELEASE_TOO_OLD_CURE } from "../releases/agent_schemas.ts";
import { releaseState } from "../releases/kind.ts";
import { pendingRemoval, REMOVAL_DELAY_MS } from "../deployments/removal.ts";
import { removalCause, removalProblem } from "../deployments/removal_advice.ts";
import { isStopped } from "../rollout/advice.ts";
import { secretProblemText } from "../secrets/advice.ts";
import { type Finding, instantOf, suggest, suggestWithNext } from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";

/** A release counts as stuck if online devices have waited this long for it, in ms, and none is upgrading. */
export const RELEASE_STUCK_AFTER_MS = 3_600_000;
/**
 * A deployment counts as stuck on a healthy device if it is not ready after this long, in ms. Time spent on an image
 * pull that makes progress does not count.
 */
export const DEPLOYMENT_STUCK_AFTER_MS = 3_600_000;

/** Reports why devices are not getting an agent release, such as a pause. Failed upgrades are reported elsewhere. */
export function* releaseObstacles(release: AgentRelease, view: FleetView, nowMs: number): Generator<Finding> {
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
  // Skip this finding if every ineligible device merely lacks an updater, because another finding reports that.
  const unfit = ineligible - view.releaseCounts.of(name).count("awaitingUpdater");
  const tooOld = view.releaseCounts.of(name).count("releaseTooOld");
  if (unfit > 0) {
    yield {
      ...common,
      code: "DevicesIneligible",
      what: `${counted(ineligible, "device")} cannot install it`,
      why: [
        ...unfit > tooOld ? ["There is no matching artifact, or no updater that can fetch it"] : [],
        ...tooOld > 0
          ? [`Its agent is too old for the deployments of ${counted(tooOld, "device")}; ${RELEASE_TOO_OLD_CURE}`]
          : [],
      ],
      // Leave out the start time if the release is `Degraded` because of failed upgrades. That condition's timestamp
      // then says when the failures began, not when devices became ineligible.
      since: degraded?.reason === "DevicesFailed" ? undefined : degraded?.lastTransitionTime,
      next: "They keep their agent, and upgrade by themselves once that is fixed",
      ...suggest(devicesAction("release", name, "ineligible")),
    };
  }
  if (state === "Paused" && pending > 0) {
    yield {
      ...common,
      code: "ReleasePaused",
      what: `${counted(pending, "device")} waiting`,
      why: ["The release is paused; its history says by whom"],
      since: view.pausedAt.get(release.metadata.uid),
      ...suggestWithNext(
        shell`fleetctl release history ${name}`,
        hint`Nothing starts until someone runs ${rolloutAction("release", "resume", name)}`,
      ),
    };
  }
  const online = view.releaseCounts.of(name).count("due");
  // A rollout that is watching its upgraded devices ("soaking") is not stuck: the spec can ask for a long wait.
  if (state !== "Waiting" || online === 0 || isSoaking(release)) return;
  const { failed, succeeded } = view.releaseCounts.of(name);
  const sinceMs = Math.max(
    Date.parse(progressingSince ?? creationTimestamp),
    failed.lastMs ?? 0,
    succeeded.lastMs ?? 0,
  );
  if (nowMs - sinceMs < RELEASE_STUCK_AFTER_MS) return;
  const awaited = waitingText(awaitedBy(release));
  const isDeferred = awaited === undefined || isAwaited(release, "Deferring");
  yield {
    ...common,
    code: "ReleaseStuck",
    what: `${counted(online, "online device")} waiting, and none upgrading`,
    why: [
      ...awaited === undefined ? [] : [`It waits for ${awaited}`],
      ...isDeferred
        ? ["A device defers an upgrade while something blocks it, such as a full disk or a system upgrade"]
        : [],
    ],
    since: instantOf(sinceMs),
    next: "Each starts by itself when that clears",
    ...suggest(devicesAction("release", name, "pending")),
  };
}

/** Whether a rollout is waiting on purpose, to see if its updated devices stay healthy before it updates more. */
export function isSoaking(resource: AgentRelease | FleetDeployment): boolean {
  const { soaking, waitingFor, waves = [] } = resource.status?.rollout ?? {};
  if (waitingFor !== undefined) return isAwaited(resource, "Soak", "NextWave");
  return Boolean(soaking) && waves.some((wave) => wave.soaking);
}

export function* deploymentObstacles(deployment: FleetDeployment, view: FleetView): Generator<Finding> {
  const { metadata, spec, status } = deployment;
  const common = { subject: `deployment/${metadata.name}`, urgent: false };
  const removal = pendingRemoval(deployment);
  if (removal !== undefined && deploymentState(deployment) === "RemovalPending") {
    const proceed = rolloutAction("deployment", "proceed", metadata.name);
    yield {
      ...common,
      code: "RemovalPending",
      urgent: true,
      what: removalProblem(removal, status?.targets),
      why: [removalCause(deployment)],
      since: instantOf(Date.parse(removal.removeAt) - REMOVAL_DELAY_MS),
      ...suggestWithNext(
        rolloutAction("deployment", "undo", metadata.name),
        hint`Undoing or reverting the edit keeps them running. If you meant it, ${proceed} removes them now`,
      ),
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
      ...suggest(describeAction("deployment", metadata.name)),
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
  if (status?.failedReruns !== undefined) {
    yield {
      ...common,
      code: "RerunFailed",
      what: `A previous job failed to run again on ${counted(status.failedReruns, "device")}`,
      why: [
        "A change that was rolled back had run its own version of the job",
        "If the job is a migration, it may have found a newer schema than it knows; the job's log shows its output",
      ],
      since: undefined,
      next: "The containers run, but may use that change's files or schema until you ship another version of the job",
      ...suggest(devicesAction("deployment", metadata.name)),
    };
  }
  const advice = windowAdvice(status?.window);
  if (advice.length > 0) {
    const [canaries] = canaryAdvice(metadata.name, status?.rollout?.waitingFor);
    const areOthersFree = canaries === undefined && !isStopped(deployment);
    yield {
      ...common,
      code: "WindowProblem",
      what: canaries?.problem ?? "Some devices may not change in their window",
      why: advice.map(({ problem }) => problem),
      since: undefined,
      next: areOthersFree
        ? "They keep their containers meanwhile, and the other devices go on"
        : "Every device that waits keeps its containers meanwhile",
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
      ...suggestWithNext(
        shell`fleetctl deployment history ${metadata.name}`,
        hint`Nothing starts until someone runs ${rolloutAction("deployment", "resume", metadata.name)}`,
      ),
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
    ...suggest(devicesAction("deployment", metadata.name, "pending")),
  };
}
