/**
 * Executes the planned steps of one slot. Every step but a pull is a mutation that the gate must admit.
 *
 * @module
 */
import { containerContent, type ContentHealthCheck } from "../../contracts/container_content.ts";
import { errorText, isFleetError } from "../../contracts/errors.ts";
import type { DeploymentReason } from "../../contracts/fleet_deployment.ts";
import { bounded } from "../../contracts/formats.ts";
import type { WorkloadContainer } from "../../contracts/podman_workload.ts";
import { exposureText } from "../../contracts/workload_rules.ts";
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import { engineError } from "../podman/engine_error.ts";
import type { ExposedBinds } from "../podman/exposed_binds.ts";
import type { ContainerEngine } from "../podman/port.ts";
import { containerSpec, LABELS, type Ownership, podmanName, successorName } from "./container_labels.ts";
import type { ContainerSurvey } from "./container_survey.ts";
import type { ImagePuller } from "./images.ts";
import type { MutationGate } from "./mutation_gate.ts";
import { type Problem, shouldStart, slotKey, type SlotPlan, type Step } from "./plan_containers.ts";
import { canRepair } from "./repair_check.ts";

/** Delay before checking containers after a change, in ms: most broken ones exit by then. */
export const WORKLOAD_SETTLE_MS = 5_000;
/** Interval between checks of a new container that has yet to prove itself, in ms. */
const CONTAINER_LOOK_MS = 1_000;

interface ApplyOptions {
  readonly engine: ContainerEngine;
  readonly exposedBinds: ExposedBinds;
  readonly gate: MutationGate;
  readonly puller: ImagePuller;
  readonly survey: Pick<ContainerSurvey, "created" | "volumesOf">;
  /** The whole plan, since a repair depends on the other slots that hold the damaged layer. */
  readonly slots?: readonly SlotPlan[];
  readonly clock: Clock;
  /** How long a new container must run before the old one is removed. */
  readonly provenMs: number;
  /** Called when the new container of a replacement has started and only has to be verified. */
  readonly onStarted: () => void;
  readonly onProgress: () => void;
  /** Rolls back a replacement whose new container has not started yet or is waiting for its health check. */
  readonly signal: AbortSignal;
}

export type Applied =
  | { readonly kind: "done" }
  /** The image is being pulled. */
  | { readonly kind: "waiting" }
  /** The gate closed or the signal aborted. Finished steps stay; an unfinished replacement was rolled back. */
  | { readonly kind: "closed" }
  /** The new container failed and the old one is running again. */
  | { readonly kind: "rolled-back"; readonly failure: Problem }
  | { readonly kind: "failed"; readonly failure: Problem }
  /** The engine is unreachable, so the slot's state is unknown. */
  | { readonly kind: "unreachable"; readonly error: unknown };

const DONE: Applied = { kind: "done" };

/** Executes a slot's steps in order until one fails or has to wait. */
export async function applySteps(slot: SlotPlan, options: ApplyOptions): Promise<Applied> {
  const { gate, puller, onProgress } = options;
  const created: Created = { id: null };
  try {
    for (const step of slot.steps) {
      onProgress();
      if (step.kind === "pull") {
        if (await fetchImage(slot, step, options)) continue;
        return { kind: "waiting" };
      }
      const mutation = await gate.run(() => mutate(slot, step, created, options));
      if (!mutation.admitted) return { kind: "closed" };
      if (mutation.value.kind !== "done") return mutation.value;
    }
  } catch (error) {
    if (error instanceof StepFailure) return { kind: "failed", failure: error.problem };
    if (isFleetError(error)) return { kind: "unreachable", error };
    throw error;
  }
  puller.forget(slot.key);
  return DONE;
}

/** @returns whether the image is on the device */
async function fetchImage(slot: SlotPlan, step: Extract<Step, { kind: "pull" }>, options: ApplyOptions) {
  let isThere = false;
  try {
    return isThere = await during("pull", () => isImageThere(slot, step, options));
  } finally {
    if (!isThere && step.meanwhile !== null) await serveMeanwhile(step.meanwhile, options);
  }
}

async function isImageThere(
  { key }: SlotPlan,
  { image, policy, repairs }: Extract<Step, { kind: "pull" }>,
  { engine, puller, slots = [] }: ApplyOptions,
): Promise<boolean> {
  const state = puller.state(key, image);
  if (state?.kind === "pulling") return false;
  if (state?.kind === "failed") {
    puller.forget(key);
    if (policy !== "probe" || !isFleetError(state.error, "E_ENGINE_PULL")) throw state.error;
    throw engineError("E_ENGINE_PULL", `Cannot repair a damaged image: ${state.error.message}`, state.error);
  }
  const isPulled = state?.kind === "done";
  if ((isPulled || policy !== "always") && await engine.imageId(image) !== null) return true;
  if (policy === "probe" && isPulled) return !repairs || await canRepair(key, repairs, slots, engine, puller);
  if (policy === "never") {
    throw engineError(
      "E_ENGINE_NO_IMAGE",
      `Cannot find ${image}: it is damaged or not on the device, and pullPolicy is never`,
    );
  }
  // Someone pruned the image after the pull, the reference resolves differently, or a damaged layer is still in use.
  if (isPulled) {
    puller.forget(key);
    throw engineError("E_ENGINE_NO_IMAGE", `Cannot find ${image}: it is damaged or missing after a successful pull`);
  }
  puller.want(key, image);
  return false;
}

/** Restarts the container that an interrupted replacement stopped, so that it serves during the pull. */
async function serveMeanwhile(id: string, { engine, gate }: ApplyOptions): Promise<void> {
  try {
    await gate.run(() => during("start", () => engine.start(id)));
  } catch (error) {
    // This may be the very fault that the new container fixes.
    if (!(error instanceof StepFailure)) throw error;
  }
}

/** The container that an earlier step created. */
interface Created {
  id: string | null;
}

async function mutate(
  { owner, wanted }: SlotPlan,
  step: Exclude<Step, { kind: "pull" }>,
  created: Created,
  options: ApplyOptions,
): Promise<Applied> {
  const { engine } = options;
  switch (step.kind) {
    case "replace":
      return await replaceContainer(owner, planned(wanted), step, options);
    case "create":
      created.id = await createContainer(owner, planned(wanted), step.name, options);
      return DONE;
    case "rename":
      await during("rename", () => engine.rename(planned(step.id ?? created.id), step.name));
      return DONE;
    case "start":
      await during("start", () => engine.start(planned(step.id ?? created.id)));
      return DONE;
    case "stop":
      await during("stop", () => engine.stop(step.id));
      return DONE;
    case "remove":
      // Anonymous volumes go only with the slot itself.
      await during("remove", () => engine.remove(step.id, wanted === undefined));
      return DONE;
  }
}

function planned<T>(value: T | null | undefined): T {
  if (value === null || value === undefined) throw new Error("a step is planned for a container that does not exist");
  return value;
}

/** Creates a container and returns its ID. @throws {StepFailure} also if a bind would expose a protected path */
async function createContainer(
  owner: Ownership,
  wanted: WorkloadContainer,
  name: string,
  { engine, exposedBinds, onProgress, survey }: ApplyOptions,
): Promise<string> {
  for (const { source, type } of wanted.volumes ?? []) {
    const exposed = type === "bind" ? await exposedBinds(source) : undefined;
    if (exposed !== undefined) throw new StepFailure("InvalidWorkload", `volume ${exposureText(source, exposed)}`);
  }
  const key = slotKey(owner.deploymentId, owner.container);
  const spec = containerSpec(wanted, owner, name);
  const id = await during("create", () => engine.create({ ...spec, inheritedVolumes: survey.volumesOf(key) }));
  onProgress();
  await survey.created(key, id);
  return id;
}

/**
 * Replaces a container as one mutation that ends with the new or the old one running. The old one is removed last, so
 * after any interruption the next agent, and Podman at boot, find a container that is known to work.
 *
 * @throws {StepFailure} if the old container cannot be stopped, or neither one runs
 * @throws {FleetError} if the engine is unreachable; the next pass resumes from what it finds
 */
async function replaceContainer(
  owner: Ownership,
  wanted: WorkloadContainer,
  { next, old }: Extract<Step, { kind: "replace" }>,
  options: ApplyOptions,
): Promise<Applied> {
  const { engine, onProgress } = options;
  const created = next ?? await createContainer(owner, wanted, successorName(owner), options);
  onProgress();
  if (old.phase === "running") await during("stop", () => engine.stop(old.id));
  onProgress();
  const outcome = await tryOut(created, owner, wanted, options);
  if (outcome !== "runs") return await rollBack(created, old.id, outcome, options);
  await during("remove", () => engine.remove(old.id));
  await during("rename", () => engine.rename(created, podmanName(owner)));
  return { kind: "done" };
}

/** @returns "runs", the new container's problem, or null if the signal aborted */
async function tryOut(
  created: string,
  owner: Ownership,
  wanted: WorkloadContainer,
  options: ApplyOptions,
): Promise<"runs" | Problem | null> {
  if (options.signal.aborted) return null;
  try {
    await during("start", () => options.engine.start(created));
    options.onStarted();
    return await isProven(created, owner, wanted, options) ? "runs" : null;
  } catch (error) {
    if (!(error instanceof StepFailure)) throw error;
    return error.problem;
  }
}

async function rollBack(
  created: string,
  oldId: string,
  failure: Problem | null,
  { engine, onProgress }: ApplyOptions,
): Promise<Applied> {
  onProgress();
  // Free the ports and volumes first; removal can wait. Podman 3 fails to stop a container that never ran.
  await during("stop", () => engine.stop(created)).catch((error) => {
    if (!(error instanceof StepFailure)) throw error;
  });
  onProgress();
  try {
    await during("start", () => engine.start(oldId));
  } catch (error) {
    if (failure === null || !(error instanceof StepFailure)) throw error;
    const { error: why, reason } = failure;
    throw new StepFailure(reason, `${why}; the previous container also failed to start: ${error.message}`);
  }
  // If this fails, the next pass removes it.
  await during("remove", () => engine.remove(created)).catch(() => {});
  if (failure === null) return { kind: "closed" };
  const error = bounded(`rolled back to the previous container: ${failure.error}`);
  return { kind: "rolled-back", failure: { reason: failure.reason, error } };
}

/**
 * Waits until a new container has run for `provenMs` and passed its health check, if any, or has completed its job.
 *
 * @returns false if the signal aborted before the health check had a result
 * @throws {StepFailure} if the container fails
 */
async function isProven(
  id: string,
  owner: Ownership,
  wanted: WorkloadContainer,
  { clock, engine, provenMs, signal, onProgress }: ApplyOptions,
): Promise<boolean> {
  const labels = {
    [LABELS.device]: owner.deviceId,
    [LABELS.deploymentId]: owner.deploymentId,
    [LABELS.container]: owner.container,
  };
  const { healthCheck } = containerContent(wanted);
  const sinceMs = clock.monotonicMs();
  let startedAtS: number | null = null;
  while (true) {
    onProgress();
    const container = (await engine.list(labels)).find((found) => found.id === id);
    if (container === undefined) throw new StepFailure("ContainerFailed", "was removed right after starting");
    if (container.phase === "exited") {
      if (!shouldStart(container, wanted) && container.exitCode === 0) return true;
      throw new StepFailure("ContainerFailed", `exited with code ${container.exitCode} right after starting`);
    }
    startedAtS ??= container.startedAtS;
    if (container.startedAtS !== startedAtS) {
      throw new StepFailure("ContainerRestarts", "exited right after starting and was restarted by Podman");
    }
    const runsMs = clock.monotonicMs() - sinceMs;
    if (runsMs < provenMs) {
      await clock.sleep(CONTAINER_LOOK_MS);
      continue;
    }
    if (container.phase !== "running") {
      throw new StepFailure("ContainerFailed", `is ${container.state} right after starting`);
    }
    if (healthCheck === undefined || container.health === "healthy") return true;
    if (container.health === "unhealthy" || runsMs > longestStartMs(healthCheck)) {
      throw new StepFailure("ContainerUnhealthy", "did not pass its first health check");
    }
    // A health check can take longer than a drain allows.
    if (signal.aborted) return false;
    await pause(clock, WORKLOAD_SETTLE_MS, signal);
  }
}

/** The longest a health check can take to produce its first result. */
function longestStartMs({ intervalS, retries, startPeriodS, timeoutS }: ContentHealthCheck): number {
  return (startPeriodS + (retries + 1) * (intervalS + timeoutS)) * 1_000;
}

const REASONS = {
  pull: "ImageUnavailable",
  create: "CreateFailed",
  rename: "RenameFailed",
  start: "StartFailed",
  stop: "StopFailed",
  remove: "RemoveFailed",
} as const satisfies Partial<Record<Step["kind"], DeploymentReason>>;

/** Error codes whose reason does not depend on the step. */
const CODE_REASONS: Readonly<Record<string, DeploymentReason>> = {
  E_ENGINE_NO_IMAGE: "ImageUnavailable",
  E_ENGINE_NAME_TAKEN: "NameTaken",
  E_ENGINE_NO_SECRET: "SecretMissing",
};

/** A failure that affects only this slot. */
class StepFailure extends Error {
  readonly problem: Problem;

  constructor(reason: DeploymentReason, error: string) {
    super(error);
    this.problem = { reason, error: bounded(error) };
  }
}

/**
 * Makes one engine call and maps its error to a deployment reason.
 *
 * @throws {StepFailure} if the engine refuses or times out; other slots may still succeed
 * @throws {FleetError} `E_ENGINE_UNREACHABLE`
 */
async function during<T>(kind: keyof typeof REASONS, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    if (!isFleetError(error) || error.code === "E_ENGINE_UNREACHABLE") throw error;
    throw new StepFailure(CODE_REASONS[error.code] ?? REASONS[kind], errorText(error));
  }
}
