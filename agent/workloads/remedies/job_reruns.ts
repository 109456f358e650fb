/**
 * Runs old jobs once more after an abandoned change, as `../plan/plan_reruns.ts` decides. No step waits for a job, so a
 * rerun never delays the agent's stop. The next agent process finds the job's copy, and goes on.
 *
 * @module
 */
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { removeStopped } from "../act/apply_change.ts";
import {
  type Applied,
  type ApplyOptions,
  callEngine,
  createContainer,
  outcomeOf,
  startContainer,
} from "../act/apply_steps.ts";
import type { DeploymentChanges } from "../act/deployment_changes.ts";
import { rerunOf, successorName } from "../container_labels.ts";
import type { PassPlan } from "../plan/plan_pass.ts";
import { beginRerun, endRerun, nextRerunStep, type Rerun, type RerunStep } from "../plan/plan_reruns.ts";

interface RerunOptions extends ApplyOptions {
  readonly changes: Pick<DeploymentChanges, "update">;
  readonly clock: Clock;
  readonly log: Logger;
  readonly onApplied: (applied: Applied) => void;
}

/**
 * Takes the next step of one rerun.
 *
 * @returns whether the containers or a record may have changed, so that the caller must plan again
 */
export async function tendReruns({ deployments, trials }: PassPlan, options: RerunOptions): Promise<boolean> {
  const reruns = [...deployments].flatMap(([id, { reruns }]) => trials.has(id) ? [] : reruns);
  for (const rerun of reruns) {
    const step = nextRerunStep(rerun, options.clock.monotonicMs());
    if (step !== undefined) return (await options.gate.run(() => applyStep(rerun, step, options))).admitted;
  }
  return false;
}

async function applyStep(rerun: Rerun, step: RerunStep, options: RerunOptions): Promise<void> {
  if (step.kind === "end") return await end(rerun, step.error, options);
  const applied = await outcomeOf(async () => {
    if (step.kind === "run") await run(rerun, step.limitMs, options);
    else await callEngine("stop", () => options.engine.stop(step.id, true));
    return { kind: "done" };
  });
  if (applied.kind === "unreachable") options.onApplied(applied);
  else if (step.kind === "stop") await end(rerun, step.error, options);
  else if (applied.kind === "failed") await end(rerun, applied.failure.error, options);
}

async function run(rerun: Rerun, limitMs: number, options: RerunOptions): Promise<void> {
  const { changes, clock, log } = options;
  const { copy, slot, slot: { owner, wanted } } = rerun;
  log.info("running the previous job again", { deployment: owner.deployment, container: owner.container });
  // A power cut may have damaged the earlier copy, so it is not started again.
  if (copy !== undefined) await removeStopped(copy, options);
  const once = { ...slot, owner: rerunOf(owner), wanted: { ...wanted, restartPolicy: "no" as const } };
  const id = await createContainer(once, successorName(owner), options);
  await changes.update(owner.deploymentId, (record) => beginRerun(record, rerun, clock.monotonicMs() + limitMs));
  await startContainer(slot, id, options);
}

/** Ends a rerun. The upkeep then removes the copy, as it does any container that belongs to no workload. */
async function end(rerun: Rerun, error: string | undefined, { changes, log }: RerunOptions): Promise<void> {
  const { container, deployment, deploymentId } = rerun.slot.owner;
  if (error !== undefined) log.warn("the previous job has failed to run again", { deployment, container, error });
  await changes.update(deploymentId, (record) => endRerun(record, rerun, error));
}
