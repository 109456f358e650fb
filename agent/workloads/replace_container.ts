/**
 * Puts a new container into the place of one that serves, as one mutation: it ends with the new one running, or with the old
 * one running again. The old one is removed last, so that whatever cuts this short, the next agent and Podman's own start at
 * boot find a container that has served before.
 *
 * @module
 */
import type { WorkloadContainer } from "../../contracts/podman_workload.ts";
import { type Ownership, podmanName, successorName } from "./container_labels.ts";
import type { Problem, Step } from "./plan_containers.ts";
import { createContainer, type CreateOptions } from "./create_container.ts";
import { isProven, type ProofOptions } from "./prove_container.ts";
import { during, StepFailure } from "./step_failure.ts";

/** What a replacement works with. */
export interface ReplaceOptions extends CreateOptions, ProofOptions {
  /** Called when the new container has started, and only has to prove itself. */
  readonly onStarted: () => void;
}

/** What came of it. */
export type Replaced =
  | { readonly kind: "done" }
  /** The new container does not run as it should; the old one runs again. */
  | { readonly kind: "refused"; readonly failure: Problem }
  /** Told to end; the old one runs again. */
  | { readonly kind: "closed" };

/**
 * Replaces a container.
 *
 * @param owner Whose the new container is
 * @param wanted What it is made from
 * @param step The container that serves, and the new one if it was made already
 * @param options What it works with
 * @throws {StepFailure} when the old one cannot be brought to its end, or neither runs
 * @throws {FleetError} when the engine cannot be asked: the next look goes on from what is there
 */
export async function replaceContainer(
  owner: Ownership,
  wanted: WorkloadContainer,
  { next, old }: Extract<Step, { kind: "replace" }>,
  options: ReplaceOptions,
): Promise<Replaced> {
  const { engine, turned } = options;
  const made = next ?? await createContainer(owner, wanted, successorName(owner), options);
  turned();
  if (old.phase === "running") await during("stop", () => engine.stop(old.id));
  turned();
  const outcome = await tryOut(made, owner, wanted, options);
  if (outcome !== "runs") return await takeBack(made, old.id, outcome, options);
  await during("remove", () => engine.remove(old.id));
  await during("rename", () => engine.rename(made, podmanName(owner)));
  return { kind: "done" };
}

/** @returns why the new container is taken back, if it is; null when the agent was told to end */
async function tryOut(
  made: string,
  owner: Ownership,
  wanted: WorkloadContainer,
  options: ReplaceOptions,
): Promise<"runs" | Problem | null> {
  if (options.signal.aborted) return null;
  try {
    await during("start", () => options.engine.start(made));
    options.onStarted();
    return await isProven(made, owner, wanted, options) ? "runs" : null;
  } catch (error) {
    if (!(error instanceof StepFailure)) throw error;
    return error.problem;
  }
}

async function takeBack(
  made: string,
  oldId: string,
  failure: Problem | null,
  { engine, turned }: ReplaceOptions,
): Promise<Replaced> {
  turned();
  // Ports and volumes first go back to the old one; what is left of the new one does not hurry. Podman 3 answers a stop of what
  // never ran with an error.
  await during("stop", () => engine.stop(made)).catch((error) => {
    if (!(error instanceof StepFailure)) throw error;
  });
  turned();
  try {
    await during("start", () => engine.start(oldId));
  } catch (error) {
    if (failure === null || !(error instanceof StepFailure)) throw error;
    const { error: why, reason } = failure;
    throw new StepFailure(reason, `${why}; nor does the previous container start again: ${error.message}`);
  }
  // Where that fails, the next look finds it.
  await during("remove", () => engine.remove(made)).catch(() => {});
  if (failure === null) return { kind: "closed" };
  const { problem } = new StepFailure(failure.reason, `the previous container runs again: ${failure.error}`);
  return { kind: "refused", failure: problem };
}
