/**
 * Executes the planned steps of one slot, that is, of one named container of a deployment. Every step except an image
 * pull goes through `MutationGate`, which blocks it while the agent is starting or stopping.
 *
 * @module
 */
import { exposureText } from "../../../contracts/containers/workload_rules.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import type { DeploymentReason } from "../../../contracts/deployments/fleet_deployment.ts";
import { DiskFullError, engineError, ignoreRefusal } from "../../podman/engine_error.ts";
import type { ExposedBinds } from "../../podman/volumes/exposed_binds.ts";
import type { ContainerEngine, EngineContainer } from "../../podman/port.ts";
import { containerSpec, isRehearsal } from "../container_labels.ts";
import type { ImagePuller } from "../images/image_puller.ts";
import type { MutationGate } from "../mutation_gate.ts";
import type { ContainerIdentities } from "../observe/container_identities.ts";
import type { ContainerSurvey } from "../observe/container_survey.ts";
import type { PlannedDowntimes } from "../observe/planned_downtimes.ts";
import type { Problem } from "../plan/plan_containers.ts";
import type { SlotPlan, Step } from "../plan/plan_slots.ts";
import { awaitedChecks } from "../plan/start_order.ts";
import { checkoutRequests } from "./check_out.ts";
import { isComplete, type StopContainers, type StopTarget } from "./container_stops.ts";
import type { DeliveredSecrets } from "./delivered_secrets.ts";
import { canRepair } from "./repair_check.ts";
import type { SuspendedWork } from "./suspended_work.ts";

/** Delay before checking containers after a change, in ms: most broken ones exit by then. */
export const WORKLOAD_SETTLE_MS = 5_000;
/** Interval between looks at containers that are in their startup check, or that keep others waiting, in ms. */
export const CONTAINER_LOOK_MS = 1_000;

/**
 * On a full disk, the agent can free space by recreating a container, which discards its writable layer. It does so
 * only if the layer has at least this many bytes. If less space were freed, another program could fill it before the
 * container exists again.
 */
const LARGE_LAYER_BYTES = 64 * 1_024 * 1_024;

export interface ApplyOptions {
  readonly downtimes: Pick<PlannedDowntimes, "excuses" | "noteStart">;
  readonly engine: ContainerEngine;
  readonly exposedBinds: ExposedBinds;
  readonly gate: Pick<MutationGate, "run">;
  readonly identities: Pick<ContainerIdentities, "create" | "isMisplaced" | "start">;
  readonly puller: ImagePuller;
  readonly secrets: Pick<DeliveredSecrets, "provide">;
  readonly stopContainers: StopContainers;
  readonly suspended: Pick<SuspendedWork, "hasWaited">;
  readonly survey: Pick<ContainerSurvey, "recordCreation" | "recordRefusedRemoval" | "volumesOf">;
  /**
   * The plans of all containers. The repair of a damaged image must check every container that shares the damaged
   * layer.
   */
  readonly slots?: readonly SlotPlan[];
  readonly onProgress: () => void;
}

interface Failure {
  readonly failure: Problem;
  /** Identifies the container that failed, if the operation covered several containers. */
  readonly key: string | undefined;
}

export type Applied =
  | { readonly kind: "done" }
  /** The work waits for an image to download or, if `hasImages` is set, for the change window to open. */
  | { readonly kind: "waiting"; readonly hasImages?: true }
  /**
   * The work was aborted, or refused because the agent is starting or stopping. Completed steps stay in effect. A
   * half-finished replacement of containers has been undone, or will be resumed later.
   */
  | { readonly kind: "closed" }
  /** A new container failed, so the agent went back to the old containers. `isDown` means that they did not start. */
  | Failure & { readonly kind: "rolled-back"; readonly isDown?: true }
  | Failure & { readonly kind: "failed" }
  /** The engine is unreachable, so the state of the containers is unknown. */
  | { readonly kind: "unreachable"; readonly error: unknown };

/** Executes the planned steps for one container in order, until a step fails or has to wait. */
export function applySteps(slot: SlotPlan, options: ApplyOptions): Promise<Applied> {
  const { gate, puller, onProgress } = options;
  const created: Created = { id: null };
  return outcomeOf(async () => {
    for (const step of slot.steps) {
      onProgress();
      if (step.kind === "pull") {
        if (!await fetchImage(slot, step, options)) return { kind: "waiting" };
      } else if (step.kind === "stop") {
        const stop = await gate.run(() => callEngine("stop", () => stopOne(step, options)));
        if (!stop.admitted || !stop.value) return { kind: "closed" };
      } else if (!(await gate.run(() => mutate(slot, step, created, options))).admitted) return { kind: "closed" };
    }
    puller.forget(slot.key);
    return { kind: "done" };
  });
}

/** Runs `work`. If a step fails or Podman is unreachable, returns that as a result instead of throwing. */
export async function outcomeOf(work: () => Promise<Applied>): Promise<Applied> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof StepFailure) return { kind: "failed", failure: error.problem, key: error.key };
    if (isFleetError(error)) return { kind: "unreachable", error };
    throw error;
  }
}

/**
 * Pulls the images and fetches the secrets of several containers, without changing the containers.
 *
 * @param pullKeyOf Returns the key under which a container's pull is tracked
 * @returns whether all images are on the device
 */
export async function fetchImages(
  slots: readonly SlotPlan[],
  options: ApplyOptions,
  pullKeyOf = ({ key }: SlotPlan) => key,
): Promise<boolean> {
  let areThere = true;
  for (const slot of slots) {
    const { key, wanted } = slot;
    if (wanted !== undefined) await runForSlot(key, () => callEngine("create", () => options.secrets.provide(wanted)));
    for (const step of slot.steps.filter((step) => step.kind === "pull")) {
      options.onProgress();
      if (!await runForSlot(slot.key, () => fetchImage({ ...slot, key: pullKeyOf(slot) }, step, options))) {
        areThere = false;
      }
    }
  }
  return areThere;
}

/**
 * Executes a pull step without waiting for the download.
 *
 * @returns whether the image is on the device
 */
async function fetchImage(slot: SlotPlan, step: Extract<Step, { kind: "pull" }>, options: ApplyOptions) {
  let isThere = false;
  try {
    return isThere = await callEngine("pull", () => isImageThere(slot, step, options));
  } finally {
    if (!isThere && step.meanwhile !== null) await serveMeanwhile(slot, step.meanwhile, options);
  }
}

async function isImageThere(
  { imageId, key }: SlotPlan,
  { image, policy, repairs }: Extract<Step, { kind: "pull" }>,
  { engine, puller, slots = [] }: ApplyOptions,
): Promise<boolean> {
  if (imageId !== undefined && await engine.imageStore.imageId(imageId) !== null) return true;
  const state = puller.state(key, image);
  if (state?.kind === "pulling") return false;
  if (state?.kind === "failed") {
    puller.forget(key);
    if (policy !== "probe" || !isFleetError(state.error, "E_ENGINE_PULL")) throw state.error;
    throw engineError("E_ENGINE_PULL", `Cannot repair a damaged image: ${state.error.message}`, state.error);
  }
  const isPulled = state?.kind === "done";
  if ((isPulled || policy !== "always") && await engine.imageStore.imageId(image) !== null) return true;
  if (policy === "probe" && isPulled) return !repairs || await canRepair(key, repairs, slots, engine, puller);
  if (policy === "never") {
    throw engineError(
      "E_ENGINE_NO_IMAGE",
      `Cannot find ${image}: it is damaged or not on the device, and pullPolicy is never`,
    );
  }
  // The pull succeeded, but the image is still missing or damaged. Perhaps someone pruned it, or Podman resolves its
  // name to another image than the one it pulled, or a container still uses a damaged layer.
  if (isPulled) {
    puller.forget(key);
    throw engineError("E_ENGINE_NO_IMAGE", `Cannot find ${image}: it is damaged or missing after a successful pull`);
  }
  puller.want(key, image);
  return false;
}

/** Starts a container whose image is damaged, so that it can serve while the image is downloaded again. */
async function serveMeanwhile(slot: SlotPlan, id: string, options: ApplyOptions): Promise<void> {
  try {
    await options.gate.run(() => startContainer(slot, id, options));
  } catch (error) {
    // A failed start is ignored, because its cause may be the damaged image, which is about to be repaired.
    if (!(error instanceof StepFailure)) throw error;
  }
}

/** Passes the ID of a newly created container on to the later steps. The ID is null until then. */
interface Created {
  id: string | null;
}

async function mutate(
  slot: SlotPlan,
  step: Exclude<Step, { kind: "pull" | "stop" }>,
  created: Created,
  options: ApplyOptions,
): Promise<void> {
  const { engine, survey } = options;
  switch (step.kind) {
    case "create":
      created.id = await createContainer(slot, step.name, options);
      return;
    case "rename":
      return await callEngine("rename", () => engine.rename(step.id, step.name));
    case "start":
      return await startContainer(slot, requirePlanned(step.id ?? created.id), options);
    case "remove":
      return await callEngine("remove", () => engine.remove(step.id)).catch((error) => {
        if (error instanceof StepFailure) survey.recordRefusedRemoval(step.id);
        throw error;
      });
  }
}

/**
 * Stops one container.
 *
 * @returns false if the agent is exiting, and has left the stop to its successor
 * @throws {FleetError} if the engine fails
 */
export async function stopOne(
  target: StopTarget,
  { stopContainers }: Pick<ApplyOptions, "stopContainers">,
): Promise<boolean> {
  const stopped = await stopContainers([target]);
  if (stopped.failures.has(target)) throw stopped.failures.get(target);
  return isComplete(stopped);
}

/**
 * The size of a container's writable layer, in bytes. Returns 0 if the size is unknown or below `LARGE_LAYER_BYTES`.
 */
export async function largeLayerBytes(id: string, engine: Pick<ContainerEngine, "layerBytes">): Promise<number> {
  try {
    const sizeBytes = await engine.layerBytes(id);
    return sizeBytes >= LARGE_LAYER_BYTES ? sizeBytes : 0;
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return 0;
  }
}

/**
 * Begins the health checks that the `waiting` containers depend on, ahead of Podman's schedule.
 *
 * @returns whether the caller should list the containers again after {@link CONTAINER_LOOK_MS}
 */
export async function checkDependencies(
  waiting: readonly SlotPlan[],
  listed: readonly EngineContainer[],
  { engine, onProgress }: ApplyOptions,
): Promise<boolean> {
  let isChecking = false;
  for (const { id } of awaitedChecks(waiting, listed)) {
    onProgress();
    try {
      if (await engine.checkHealthEarly(id)) isChecking = true;
    } catch (error) {
      // Podman's own checks still run, and the next listing notices if Podman is unreachable.
      if (!isFleetError(error)) throw error;
    }
  }
  return isChecking;
}

export function isDiskFull(error: unknown): boolean {
  return error instanceof StepFailure && error.problem.missingBytes !== undefined;
}

function requirePlanned<T>(value: T | null | undefined): T {
  if (value === null || value === undefined) throw new Error("a step is planned for a container that does not exist");
  return value;
}

/**
 * Creates a container and returns its ID.
 *
 * @throws {StepFailure} if the creation fails, or a bind mount would expose a protected path of the device
 */
export async function createContainer(slot: SlotPlan, name: string, options: ApplyOptions): Promise<string> {
  const { imageId, owner, serviceNames, wanted } = slot;
  const { engine, exposedBinds, identities, onProgress, secrets, survey } = options;
  for (const { source, type } of wanted?.volumes ?? []) {
    const exposed = type === "bind" ? await callEngine("create", () => exposedBinds(source)) : undefined;
    if (exposed === undefined) continue;
    throw new StepFailure({ reason: "InvalidWorkload", error: `volume ${exposureText(source, exposed)}` });
  }
  const container = requirePlanned(wanted);
  await callEngine("create", () => secrets.provide(container));
  // The files come before the container, because a boot starts a created container without the agent. During a
  // rehearsal, the old containers still use their files.
  if (!isRehearsal(owner)) await callEngine("create", () => checkOut(slot, options));
  const create = (image: string) =>
    identities.create(owner, container, (identity) => {
      const spec = containerSpec(container, owner, name, identity);
      return engine.create({ ...spec, image, serviceNames, inheritedVolumes: survey.volumesOf(owner) });
    });
  const id = await callEngine("create", () =>
    create(imageId ?? container.image).catch((error) => {
      // Someone has removed the image that the container ran before, so the container is created from its tag instead.
      if (imageId === undefined || !isFleetError(error, "E_ENGINE_NO_IMAGE")) throw error;
      return create(container.image);
    }));
  onProgress();
  await survey.recordCreation(owner, id);
  return id;
}

/** Starts a container at its address. @throws {StepFailure} */
export async function startContainer(
  slot: SlotPlan,
  id: string,
  options: ApplyOptions,
): Promise<void> {
  const { downtimes, identities } = options;
  try {
    // A rollback can start an old container that was kept.
    await callEngine("start", () => checkOut(slot, options));
    await callEngine("start", () => identities.start(slot, id));
  } finally {
    // A failed start counts too. Otherwise a container that cannot start would excuse the others' crashes for ever.
    downtimes.noteStart(slot.owner);
  }
}

async function checkOut(slot: SlotPlan, { engine, onProgress }: ApplyOptions): Promise<void> {
  for (const request of checkoutRequests(slot)) await engine.checkouts.apply(request, onProgress);
}

const REASONS = {
  pull: "ImageUnavailable",
  create: "CreateFailed",
  rename: "RenameFailed",
  start: "StartFailed",
  stop: "StopFailed",
  remove: "RemoveFailed",
} as const satisfies Partial<Record<Step["kind"], DeploymentReason>>;

/** The failure reason to report for these error codes, whichever step failed. Other codes use {@link REASONS}. */
const CODE_REASONS: Readonly<Record<string, DeploymentReason>> = {
  E_ENGINE_NO_IMAGE: "ImageUnavailable",
  E_ENGINE_NAME_TAKEN: "NameTaken",
  E_ENGINE_NO_SECRET: "SecretMissing",
  E_ENGINE_NO_HARDWARE: "HardwareMissing",
};

/** A failure that affects only one deployment. */
export class StepFailure extends Error {
  readonly problem: Problem;
  /** Identifies the container that failed, if the operation covered several containers. */
  key: string | undefined;

  constructor(problem: Problem, key?: string) {
    super(problem.error);
    this.problem = { ...problem, error: bounded(problem.error) };
    this.key = key;
  }
}

/** Whether an error is a failure that a step can meet on a device, as opposed to a bug. */
export function isExpectedFailure(error: unknown): boolean {
  return isFleetError(error) || error instanceof StepFailure;
}

/** Runs a step for one container. If it throws a {@link StepFailure}, adds the container's `key` to the error. */
export async function runForSlot<T>(key: string, step: () => Promise<T>): Promise<T> {
  try {
    return await step();
  } catch (error) {
    if (error instanceof StepFailure) error.key = key;
    throw error;
  }
}

/**
 * Makes one engine call and maps its error to a deployment reason.
 *
 * @throws {StepFailure} if the engine refuses or times out; calls for other containers can still succeed
 * @throws {FleetError} `E_ENGINE_UNREACHABLE`
 */
export async function callEngine<T>(kind: keyof typeof REASONS, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    ignoreRefusal(error);
    const problem = { reason: CODE_REASONS[error.code] ?? REASONS[kind], error: errorText(error) };
    throw new StepFailure(error instanceof DiskFullError ? { ...problem, missingBytes: error.missingBytes } : problem);
  }
}

/** Runs a step, and returns false instead of throwing a {@link StepFailure}. */
export async function succeeds(step: () => Promise<unknown>): Promise<boolean> {
  try {
    await step();
    return true;
  } catch (error) {
    if (!(error instanceof StepFailure)) throw error;
    return false;
  }
}
