/**
 * Derives each deployment's status from the desired state, the planned container steps and the results of those steps.
 *
 * @module
 */
import { image as imageReference } from "../../../contracts/containers/image_reference.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { valuesDigest } from "../../../contracts/containers/secrets.ts";
import { accepts } from "../../../contracts/core/codec.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { bounded, uuid } from "../../../contracts/core/formats.ts";
import { CONTAINERS_OFF } from "../../../contracts/deployments/device_fitness.ts";
import type {
  ContainerState,
  DeploymentPhase,
  DeploymentReason,
  DeploymentStatus,
} from "../../../contracts/deployments/fleet_deployment.ts";
import type { EngineContainer, PullProgress } from "../../podman/port.ts";
import { matchesSpec, specDigests } from "../container_labels.ts";
import type { DesiredState, DesiredStateEntry } from "../desired_state.ts";
import { withMemoryNote } from "../out_of_memory.ts";
import type { ContainerPlan, Problem } from "../plan/plan_containers.ts";
import { hasSucceeded, shouldStart, type SlotPlan, wasInterrupted } from "../plan/plan_slots.ts";

/** A deployment status without the device ID and timestamps. */
export interface DeploymentView extends
  Pick<
    DeploymentStatus,
    | "download"
    | "failedContainer"
    | "healthy"
    | "killed"
    | "limitedBy"
    | "missed"
    | "moreSavedEdits"
    | "savedEdits"
    | "serving"
    | "stopping"
  > {
  readonly deploymentId: string;
  readonly name?: string;
  readonly generation?: number;
  readonly version?: string;
  readonly revision?: number;
  readonly values?: string;
  readonly phase: DeploymentPhase;
  readonly reason?: DeploymentReason;
  readonly error?: string;
  readonly failedRerun?: string;
  readonly overdue?: boolean;
  readonly restartedAfterRollback?: boolean;
  readonly excusedExitAt?: string;
  readonly containers: readonly (DeploymentStatus["containers"][number] & { readonly reason?: DeploymentReason })[];
}

/** Looks up the failures, restarts and downloads of a container. A `slot` is the plan for one container. */
export interface SlotFacts {
  failureOf(slot: SlotPlan): Problem | null;
  /** How often the container has restarted since it last ran stably. */
  restartsOf(slot: SlotPlan): number;
  allRestartsOf(slot: SlotPlan): number;
  /** Whether the container has only just come back from an exit that was no crash. */
  isRecovering(slot: SlotPlan): boolean;
  tried(slot: SlotPlan): boolean;
  pulling(slot: SlotPlan): boolean;
  /** The download progress of the container's image. Undefined once the download has succeeded. */
  pullOf(slot: SlotPlan): PullProgress | undefined;
  digestOf(container: EngineContainer): string | undefined;
  /** Given the plan for a new container, returns the plan for the old container that it replaces. */
  predecessorOf?(slot: SlotPlan): SlotPlan | undefined;
  /** Whether the container's deployment has a change that is yet to begin, and that nothing keeps from beginning. */
  awaitsChange?(slot: SlotPlan): boolean;
}

interface SlotView extends Pick<Problem, "serving"> {
  readonly state: ContainerState;
  readonly reason?: DeploymentReason;
  readonly error?: string;
}

/** Builds each deployment's status, in the order of the desired state. Deployments being removed come last. */
export function deploymentViews(desiredState: DesiredState, plan: ContainerPlan, facts: SlotFacts): DeploymentView[] {
  const slots = Map.groupBy(plan.slots, ({ owner }) => owner.deploymentId);
  const views: DeploymentView[] = [];
  for (const [deploymentId, entry] of desiredState.entries) {
    const alone = plan.leftAlone.get(deploymentId);
    const identity = identityOf(entry);
    views.push(
      alone === undefined
        ? { ...identity, ...summarize(slots.get(deploymentId) ?? [], facts) }
        : { ...identity, phase: "failed", ...alone, containers: [] },
    );
  }
  for (const [deploymentId, alone] of plan.leftAlone) {
    // A status is stored under its deployment's UUID, so skip an entry whose key is not a UUID.
    if (desiredState.entries.has(deploymentId) || !accepts(uuid, deploymentId)) continue;
    views.push({ deploymentId, phase: "failed", ...alone, containers: [] });
  }
  for (const [deploymentId, removed] of slots) {
    if (desiredState.entries.has(deploymentId)) continue;
    views.push({ deploymentId, ...removalView(removed, facts) });
  }
  return views;
}

/**
 * Adds `healthy` to a deployment's status, to show whether the containers now in use work. The other fields cannot show
 * that during a change or after a rollback, because they describe the new version.
 *
 * @param serving The plans for the containers now in use
 */
export function withHealth(view: DeploymentView, serving: readonly SlotPlan[], facts: SlotFacts): DeploymentView {
  const wanted = serving.filter(({ wanted }) => wanted !== undefined);
  if (wanted.some((slot) => slotView(slot, facts).error !== undefined)) return { ...view, healthy: false };
  return view.phase === "failed" ? { ...view, healthy: wanted.length > 0 } : view;
}

/** Whether one of these containers has crashed, and has not run stably since. A failed health check is no restart. */
export function hasRestarted(slots: readonly SlotPlan[], facts: SlotFacts): boolean {
  return slots.some((slot) => slotView(slot, facts).reason === "ContainerRestarts");
}

/**
 * Returns the fields that a status copies from the desired state, so that the operator can tell which change the status
 * is about. An entry that an early release has stored has no `version`, and only `generation` identifies it.
 */
export function identityOf({ deploymentId, generation, name, revision, values, version }: DesiredStateEntry) {
  const named = version === undefined ? {} : { version, revision };
  return defined({ deploymentId, name, generation, ...named, values: valuesDigest(values) });
}

/** Lists a deployment's images that have failed to download, including those fetched ahead of a change window. */
export function missingImages(
  { containers, download }: DeploymentView,
  entry: DesiredStateEntry | undefined,
): string[] {
  const failed = containers.filter(({ reason }) => reason === "ImageUnavailable");
  const ahead = download?.state === "failed" ? entry?.next?.images ?? [] : [];
  return [...failed.flatMap(({ image, nextImage }) => nextImage ?? image ?? []), ...ahead.map(({ image }) => image)];
}

function removalView(slots: readonly SlotPlan[], facts: SlotFacts): Omit<DeploymentView, "deploymentId"> {
  const owner = slots[0]?.owner;
  const identity = owner === undefined ? {} : { name: owner.deployment };
  for (const slot of slots) {
    const failure = facts.failureOf(slot);
    if (failure === null) continue;
    const error = bounded(`${slot.owner.container}: ${failure.error}`);
    return { ...identity, phase: "failed", reason: failure.reason, error, containers: [] };
  }
  return { ...identity, phase: "progressing", reason: "Removing", containers: [] };
}

/** Describes a deployment by the plans for its containers. */
export function summarize(
  slots: readonly SlotPlan[],
  facts: SlotFacts,
): Pick<DeploymentView, "phase" | "reason" | "error" | "failedContainer" | "serving" | "containers"> {
  const seen = slots.map((slot) => ({ slot, view: slotView(slot, facts) }));
  const containers = seen.filter(({ slot }) => slot.wanted !== undefined)
    .map(({ slot, view: { reason, state } }) =>
      defined({
        name: slot.owner.container,
        state,
        reason,
        restarts: facts.allRestartsOf(slot) || undefined,
        pull: slot.state.kind === "present" ? undefined : facts.pullOf(slot),
        ...imageAndStart(slot, facts),
      })
    );
  // A change that is still downloading has not made any container crash, and may be the fix. `healthy` shows the crash.
  const bad = seen.find(({ slot, view }) =>
    view.error !== undefined && !(isCrashing(view) && facts.awaitsChange?.(slot))
  );
  if (bad !== undefined) {
    const { error = "", reason = "ContainerFailed", serving } = bad.view;
    const failedContainer = bad.slot.owner.container;
    const failure = defined({ reason, error: bounded(`${failedContainer}: ${error}`), failedContainer, serving });
    return { phase: "failed", ...failure, containers };
  }
  if (seen.every(({ slot, view }) => isRight(view) && slot.steps.length === 0)) return { phase: "ready", containers };
  const isStarting = seen.some(({ view }) => view.reason === "ContainerStarting");
  if (!isStarting && seen.every(({ slot, view }) => view.state === "pending" && !facts.tried(slot))) {
    return { phase: "pending", reason: "Waiting", containers };
  }
  const isPulling = seen.some(({ view }) => view.state === "pulling");
  const reason = isPulling ? "Pulling" : isStarting ? "ContainerStarting" : "Changing";
  return { phase: "progressing", reason, containers };
}

/**
 * Returns the image and start time to report for a container. If its replacement is still being prepared or has failed,
 * they describe the old container, because the device still runs that one.
 */
function imageAndStart(slot: SlotPlan, facts: SlotFacts) {
  const { owner, state, wanted } = facts.predecessorOf?.(slot) ?? slot;
  const nextImage = slot.wanted?.image;
  if (state.kind !== "present" || wanted === undefined) return { image: nextImage };
  const { container, container: { imageId, phase, startedAtS } } = state;
  // Report the image from the spec (`wanted`) only if the container was really created from that spec. If an earlier
  // agent created the container without saving its spec, `wanted` is just a guess.
  const image = matchesSpec(owner, specDigests(wanted), owner.generation) ? wanted.image : undefined;
  return {
    image: accepts(imageReference, image) ? image : undefined,
    digest: facts.digestOf(container),
    imageId: imageId.slice(0, 12) || undefined,
    nextImage: nextImage !== image && accepts(imageReference, nextImage) ? nextImage : undefined,
    startedAt: phase === "running" && startedAtS > 0 ? new Date(startedAtS * 1_000).toISOString() : undefined,
  };
}

function isCrashing({ reason }: SlotView): boolean {
  return reason === "ContainerRestarts" || reason === "ContainerUnhealthy";
}

function isRight({ state }: SlotView): boolean {
  return state === "running" || state === "completed";
}

function slotView(slot: SlotPlan, facts: SlotFacts): SlotView {
  const { state: found, wanted } = slot;
  const failure = facts.failureOf(slot);
  if (failure !== null) return { state: "failed", ...failure };
  if (wanted === undefined) return { state: "pending" };
  if (slot.awaitsOthers && found.kind === "present") return { state: "pending", reason: "Waiting" };
  if (found.kind !== "present") return { state: facts.pulling(slot) ? "pulling" : "pending" };
  const view = containerView(found.container, wanted, slot, facts);
  const hasCrashed = view.reason === "ContainerRestarts" ||
    view.reason === "ContainerFailed" && !wasInterrupted(found.container);
  return hasCrashed ? { ...view, error: withMemoryNote(view.error ?? "", found.container, wanted) } : view;
}

function containerView(
  container: EngineContainer,
  wanted: WorkloadContainer,
  slot: SlotPlan,
  facts: SlotFacts,
): SlotView {
  const restarts = facts.restartsOf(slot);
  const restarted = `restarted ${restarts} time${restarts === 1 ? "" : "s"} without running stably`;
  if (container.phase === "running") {
    const view: SlotView = wanted.healthCheck === undefined ? { state: "running" } : healthView(container);
    if (view.state === "running" && facts.isRecovering(slot)) return { state: "pending", reason: "ContainerStarting" };
    if (restarts === 0 || view.state === "failed") return view;
    const { previousExitCode: code } = container;
    const error = code === undefined ? restarted : `${restarted} (last exit code ${code})`;
    return { state: "restarting", reason: "ContainerRestarts", error };
  }
  if (container.phase === "other") return pausedOrBusy(container.state);
  if (container.phase === "exited") {
    const code = container.exitCode;
    if (!shouldStart(container, wanted)) {
      if (hasSucceeded(container)) return { state: "completed" };
      const end = wasInterrupted(container)
        ? "was stopped by a shutdown or a power failure"
        : `exited with code ${code}`;
      return { state: "failed", reason: "ContainerFailed", error: `${end} and will not be restarted` };
    }
    // After several crashes, the agent may have stopped the container itself, so the exit code would mislead.
    const error = restarts === 1 ? `exited with code ${code}` : restarted;
    if (restarts > 0) return { state: "restarting", reason: "ContainerRestarts", error };
    return { state: "restarting", reason: "ContainerEnded" };
  }
  return { state: slot.steps.length === 0 ? "running" : "pending" };
}

function healthView({ health }: EngineContainer): SlotView {
  if (health === "healthy") return { state: "running" };
  if (health !== "unhealthy") return { state: "pending", reason: "ContainerStarting" };
  return { state: "failed", reason: "ContainerUnhealthy", error: "is running, but its health check fails" };
}

function pausedOrBusy(state: string): SlotView {
  if (state !== "paused") return { state: "pending", reason: "ContainerBusy" };
  return { state: "failed", reason: "ContainerPaused", error: "was paused manually" };
}

/** Builds the statuses for a device with Podman disabled: every desired deployment fails with `PodmanDisabled`. */
export function viewsWithoutEngine(desiredState: DesiredState): DeploymentView[] {
  return [...desiredState.entries.values()].map((entry) => ({
    ...identityOf(entry),
    phase: "failed",
    reason: "PodmanDisabled",
    error: CONTAINERS_OFF,
    containers: [],
  }));
}

/**
 * Marks a deployment's status as `WaitingForWindow` if a change has missed its change window. A failed status is
 * returned unchanged, so that the failure stays visible.
 */
export function missedView(view: DeploymentView, missed: string | undefined): DeploymentView {
  if (missed === undefined || view.phase === "failed") return view;
  // Report the old containers as running, not pending. They keep running until changes are allowed again, which can
  // take a week.
  const containers = view.containers.map((one) =>
    one.state === "pending" && one.startedAt !== undefined ? { ...one, state: "running" as const } : one
  );
  return { ...view, phase: "pending", reason: "WaitingForWindow", missed, containers };
}
