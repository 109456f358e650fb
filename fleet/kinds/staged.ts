/**
 * Hides the differences between agent releases and deployments, so that commands and dashboard pages can handle both.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { ChangeRecord, RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import { deploymentProgress, describeDeploymentProgress, pendingAdvice } from "../deployments/kind.ts";
import { deploymentChange } from "../deployments/staged_deployment.ts";
import { causeAdvice } from "../devices/advice/workload_advice.ts";
import { isOnHold } from "../devices/holds.ts";
import { counted } from "../display/format.ts";
import type { FleetAccess, History } from "../ports/fleet_access.ts";
import { offersUndo } from "../history/rollback_targets.ts";
import { conditionOf } from "../resources/conditions.ts";
import { type Description, withoutRepeats } from "../resources/kind.ts";
import { isPlacedOn } from "../resources/placement.ts";
import { describeReleaseProgress, pendingCount, releaseProgress } from "../releases/kind.ts";
import { releaseChange } from "../releases/staged_release.ts";
import type { ResourceOf, StagedKind, StagedResource } from "../ports/resource_store.ts";
import type { Progress, StagedNoun } from "../rollout/advice.ts";
import { type AwaitedResume, readVisibleDevices, refusalAmong, RESTORE_HOLD, resumeAdvice } from "./awaited_resume.ts";
import type { Change } from "../rollout/change.ts";

interface StagedDefinition {
  readonly noun: StagedNoun;
  /**
   * What messages call the thing that is rolled out. `attemptNoun` is what they call its installation on one device.
   */
  readonly contentNoun: "version" | "workload";
  readonly attemptNoun: "upgrade" | "change";
  /** The resource name that examples in help texts use. */
  readonly exampleName: string;
  /** Reads the rollout history, newest first. A deployment's records may lack their workloads. */
  rollouts(fleet: FleetAccess, name?: string): Promise<History<RolloutHistoryRecord>>;
  /** Adds to these rollouts whatever they lack of the content that they have rolled out. */
  withContent(fleet: FleetAccess, rollouts: readonly RolloutHistoryRecord[]): Promise<readonly RolloutHistoryRecord[]>;
  changes(fleet: FleetAccess, name: string): Promise<History<ChangeRecord<StagedResource["spec"]>>>;
}

export const STAGED: Readonly<Record<StagedKind, StagedDefinition>> = {
  AgentRelease: {
    noun: "release",
    contentNoun: "version",
    attemptNoun: "upgrade",
    exampleName: "agent",
    rollouts: (fleet, name) => fleet.rollouts(name),
    withContent: (_fleet, rollouts) => Promise.resolve(rollouts),
    changes: (fleet, name) => fleet.releaseChanges(name),
  },
  FleetDeployment: {
    noun: "deployment",
    contentNoun: "workload",
    attemptNoun: "change",
    exampleName: "web",
    rollouts: (fleet, name) => fleet.deploymentRollouts(name),
    withContent: (fleet, rollouts) => fleet.withWorkloads(rollouts),
    changes: (fleet, name) => fleet.deploymentChanges(name),
  },
};

/** Reads the rollout history with the content of every rollout, as the table of a history shows it. */
export async function readRolloutsInFull(
  kind: StagedKind,
  fleet: FleetAccess,
  name?: string,
): Promise<History<RolloutHistoryRecord>> {
  const history = await STAGED[kind].rollouts(fleet, name);
  return { ...history, found: await STAGED[kind].withContent(fleet, history.found) };
}

export function isStaged(resource: ResourceOf[keyof ResourceOf]): resource is StagedResource {
  return resource.kind in STAGED;
}

export function changeOf(resource: StagedResource): Change {
  return resource.kind === "AgentRelease" ? releaseChange(resource) : deploymentChange(resource);
}

/**
 * Returns the rollout in a resource's status. Undefined if the spec has since changed in a way that starts a new
 * rollout, or if the rollout has not yet decided whether to use canaries.
 */
export function continuedRollout(resource: StagedResource | undefined): RolloutStatus | undefined {
  const rollout = resource?.status?.rollout;
  return resource && rollout?.identity === changeOf(resource).identity && rollout.rule !== "Undecided"
    ? rollout
    : undefined;
}

/**
 * Says how many devices are still to come, if a rollout counts as done without them because of `waitForOffline: false`.
 * Returns undefined for any other rollout. Helm, Flux and Argo CD go by the same conditions.
 */
export function offlineTargetsText(resource: StagedResource): string | undefined {
  const { metadata, status } = resource;
  if (status?.observedGeneration !== metadata.generation) return undefined;
  if (conditionOf(resource, "Reconciling")?.reason !== "OfflineTargetsLeft") return undefined;
  if (conditionOf(resource, "Stalled") !== undefined) return undefined;
  const succeeded = "current" in status ? status.current : status.ready;
  return `${counted(status.targets - succeeded, "device")} still to come (offline or on hold)`;
}

/** Describes a rollout's progress. One that waits for `fleetctl nats resume` is blocked, whatever its status says. */
export async function progressOf(
  resource: StagedResource,
  fleet: FleetAccess,
): Promise<{ progress: Progress; description: Description; resume?: AwaitedResume }> {
  const { description, progress } = await storedProgressOf(resource, fleet);
  let resume = await fleet.isRestoreHeld() ? RESTORE_HOLD : undefined;
  // A finished rollout needs no list of the devices, because a refusing device reports what it really runs.
  const needsDevices = progress !== "done" && resume === undefined;
  const devices = needsDevices ? await readVisibleDevices(fleet) : [];
  if (needsDevices) resume = await refusalAmong(devices, resource, fleet);
  if (resume === undefined) return { description: withHolds(description, resource, devices, fleet.nowMs()), progress };
  // The stored advice would blame the operator or the devices' connections. Failures stay real after a snapshot.
  const kept = progress === "blocked" && resume !== RESTORE_HOLD ? description.advice : [];
  return { progress: "blocked", description: { ...description, advice: [resumeAdvice(resume), ...kept] }, resume };
}

/** Corrects the advice for a pending deployment by the holds of its targets. */
function withHolds(
  description: Description,
  resource: StagedResource,
  devices: readonly Device[],
  nowMs: number,
): Description {
  if (resource.kind !== "FleetDeployment") return description;
  const onHold = devices.filter((device) => isOnHold(device, nowMs) && isPlacedOn(resource, device)).length;
  const advice = description.advice.map((one) => one.code === "Pending" ? pendingAdvice(resource, onHold) : one);
  return { ...description, advice };
}

async function storedProgressOf(
  resource: StagedResource,
  fleet: FleetAccess,
): Promise<{ progress: Progress; description: Description }> {
  const canUndo = await offersUndo(resource, fleet);
  if (resource.kind === "AgentRelease") {
    return { progress: releaseProgress(resource), description: describeReleaseProgress(resource, canUndo) };
  }
  const description = await withFailureAdvice(describeDeploymentProgress(resource, canUndo), resource, fleet);
  return { progress: deploymentProgress(resource), description };
}

/**
 * If a deployment has failed on some devices, adds advice on how to fix the error that one of those devices reports.
 */
export async function withFailureAdvice(
  description: Description,
  deployment: FleetDeployment,
  fleet: FleetAccess,
): Promise<Description> {
  if (!description.advice.some(({ code }) => code === "DevicesFailed")) return description;
  return { ...description, advice: withoutRepeats([...await causeAdvice(deployment, fleet), ...description.advice]) };
}

/** Counts the devices of a release or deployment by state. `waiting` devices have not been sent the change yet. */
export function targetCounts({ status }: StagedResource): Record<"waiting" | "running" | "failed", number> {
  if (status === undefined) return { waiting: 0, running: 0, failed: 0 };
  if ("current" in status) {
    return { waiting: pendingCount(status), running: status.upgrading, failed: status.failed + status.rolledBack };
  }
  const { failed, pending, waiting = 0 } = status;
  return { waiting, running: pending - waiting, failed };
}
