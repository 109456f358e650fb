/**
 * Takes the steps of one place, in order, each of them a mutation that the gate must admit.
 *
 * @module
 */
import { isFleetError } from "../../contracts/errors.ts";
import type { PlacePlan, Problem, Step } from "./plan_containers.ts";
import type { MutationGate } from "../mutation_gate.ts";
import { engineError } from "../podman/engine_error.ts";
import { createContainer } from "./create_container.ts";
import type { ImagePuller } from "./image_puller.ts";
import { replaceContainer, type Replaced, type ReplaceOptions } from "./replace_container.ts";
import { during, StepFailure } from "./step_failure.ts";

/** What the steps work with. */
export interface ApplyOptions extends ReplaceOptions {
  readonly gate: MutationGate;
  readonly puller: ImagePuller;
}

/** What came of the steps. */
export type Applied =
  /** `closed` also stands for a gate that was closed; what was done before stays. */
  | Replaced
  /** The image is on its way. */
  | { readonly kind: "waiting" }
  | { readonly kind: "failed"; readonly failure: Problem }
  /** The engine cannot be asked now: nothing is known of the place. */
  | { readonly kind: "unreachable"; readonly error: unknown };

const DONE: Replaced = { kind: "done" };

/**
 * Takes the steps of a place until one fails or must wait.
 *
 * @param place The place
 * @param options What the steps work with
 */
export async function applyPlace(place: PlacePlan, options: ApplyOptions): Promise<Applied> {
  const { gate, puller, turned } = options;
  const made: Made = { id: null };
  try {
    for (const step of place.steps) {
      turned();
      if (step.kind === "pull") {
        if (await fetchImage(place, step, options)) continue;
        return { kind: "waiting" };
      }
      const mutation = await gate.run(() => mutate(place, step, made, options));
      if (!mutation.admitted) return { kind: "closed" };
      if (mutation.value.kind !== "done") return mutation.value;
    }
  } catch (error) {
    if (error instanceof StepFailure) return { kind: "failed", failure: error.problem };
    if (isFleetError(error)) return { kind: "unreachable", error };
    throw error;
  }
  puller.forget(place.key);
  return DONE;
}

/** @returns whether the image is there */
async function fetchImage(place: PlacePlan, step: Extract<Step, { kind: "pull" }>, options: ApplyOptions) {
  let isThere = false;
  try {
    return isThere = await during("pull", () => isImageThere(place, step, options));
  } finally {
    if (!isThere && step.meanwhile !== null) await serveMeanwhile(step.meanwhile, options);
  }
}

async function isImageThere(
  { key }: PlacePlan,
  { image, policy }: Extract<Step, { kind: "pull" }>,
  { engine, puller }: ApplyOptions,
): Promise<boolean> {
  const state = puller.state(key, image);
  if (state?.kind === "pulling") return false;
  if (state?.kind === "failed") {
    puller.forget(key);
    throw state.error;
  }
  if (policy === "always" && state?.kind === "done") return true;
  if (policy !== "always" && await engine.imageId(image) !== null) return true;
  if (policy === "never") {
    throw engineError("E_ENGINE_NO_IMAGE", `Cannot find ${image}: it is not on the device, and pullPolicy is never`);
  }
  // Pulled, and gone again: somebody tidies up, or the reference names another image than the registry gave.
  if (state?.kind === "done") {
    puller.forget(key);
    throw engineError("E_ENGINE_NO_IMAGE", `Cannot find ${image}: it was pulled and is not on the device`);
  }
  puller.want(key, image);
  return false;
}

/** A container that was stopped by a replacement that was cut short serves on while an image is on its way. */
async function serveMeanwhile(id: string, { engine, gate }: ApplyOptions): Promise<void> {
  try {
    await gate.run(() => during("start", () => engine.start(id)));
  } catch (error) {
    // It may be the very fault that the new container is to end.
    if (!(error instanceof StepFailure)) throw error;
  }
}

/** The container that the steps of a place have made. */
interface Made {
  id: string | null;
}

async function mutate(
  { owner, wanted }: PlacePlan,
  step: Exclude<Step, { kind: "pull" }>,
  made: Made,
  options: ApplyOptions,
): Promise<Replaced> {
  const { engine } = options;
  switch (step.kind) {
    case "replace":
      return await replaceContainer(owner, planned(wanted), step, options);
    case "create":
      made.id = await createContainer(owner, planned(wanted), step.name, options);
      return DONE;
    case "rename":
      await during("rename", () => engine.rename(planned(step.id ?? made.id), step.name));
      return DONE;
    case "start":
      await during("start", () => engine.start(planned(step.id ?? made.id)));
      return DONE;
    case "stop":
      await during("stop", () => engine.stop(step.id));
      return DONE;
    case "remove":
      await during("remove", () => engine.remove(step.id));
      return DONE;
  }
}

function planned<T>(value: T | null | undefined): T {
  if (value === null || value === undefined) throw new Error("a step is planned for a container that there is not");
  return value;
}
