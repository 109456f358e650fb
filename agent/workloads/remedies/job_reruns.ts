/**
 * Runs old jobs once more after an abandoned change, as `../plan/plan_reruns.ts` decides. No step waits for a job, so a
 * rerun never delays the agent's stop. The next agent process finds the job's copy, and goes on.
 *
 * The original keeps its exit code 0, so a copy that fails cannot keep the application down, not even after a reboot.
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
import { endRerun, nextRerunStep, type Rerun, type RerunStep, withRerunDeadline } from "../plan/plan_reruns.ts";

interface RerunOptions extends ApplyOptions {
  readonly changes: Pick<DeploymentChanges, "update">;
  readonly clock: Clock;
  readonly log: Logger;
  readonly onApplied: (applied: Applied) => void;
}

/**
 * Takes the steps of the reruns that are due.
 *
 * @returns whether the caller must plan again
 */
export async function tendReruns(
  { deployments, stopping, startupChecks }: PassPlan,
  options: RerunOptions,
): Promise<boolean> {
  const { clock, downtimes, gate } = options;
  const reruns = [...deployments].flatMap(([id, { reruns }]) =>
    startupChecks.has(id) || stopping.has(id) ? [] : reruns
  );
  for (const rerun of reruns) {
    const nowMs = clock.monotonicMs();
    const step = nextRerunStep(rerun, downtimes.excuses(rerun.slot.owner, nowMs), nowMs);
    if (step === undefined) continue;
    const { admitted } = await gate.run(() => applyStep(rerun, step, options));
    // A pass that followed a retry at once would start a failing job many times a second.
    if (admitted && step.kind !== "retry") return true;
  }
  return false;
}

async function applyStep(rerun: Rerun, step: RerunStep, options: RerunOptions): Promise<void> {
  if (step.kind === "wait") return await setDeadline(rerun, step.limitMs, options);
  if (step.kind === "end") return await end(rerun, step.error, options);
  const applied = await outcomeOf(async () => {
    if (step.kind === "run") await run(rerun, step.limitMs, options);
    else if (step.kind === "retry") await startContainer(rerun.slot, step.id, options);
    else await callEngine("stop", () => options.engine.stop(step.id, true));
    return { kind: "done" };
  });
  if (applied.kind === "unreachable") options.onApplied(applied);
  else if (step.kind === "stop") await end(rerun, step.error, options);
  else if (applied.kind === "failed") await end(rerun, applied.failure.error, options);
}

async function run(rerun: Rerun, limitMs: number, options: RerunOptions): Promise<void> {
  const { copy, slot, slot: { owner, wanted } } = rerun;
  options.log.info("running the previous job again", { deployment: owner.deployment, container: owner.container });
  // A power cut may have damaged the earlier copy, so it is not started again.
  if (copy !== undefined) await removeStopped(copy, options);
  // Podman would restart a job that refuses a newer schema without a pause, until its time is up.
  const once = { ...slot, owner: rerunOf(owner), wanted: { ...wanted, restartPolicy: "no" as const } };
  const id = await createContainer(once, successorName(owner), options);
  await setDeadline(rerun, limitMs, options);
  await startContainer(slot, id, options);
}

async function setDeadline(rerun: Rerun, limitMs: number, { changes, clock }: RerunOptions): Promise<void> {
  const endsMs = clock.monotonicMs() + limitMs;
  await changes.update(rerun.slot.owner.deploymentId, (record) => withRerunDeadline(record, rerun, endsMs));
}

/** Ends a rerun. The upkeep then removes the copy, as it does any container that belongs to no workload. */
async function end(rerun: Rerun, error: string | undefined, { changes, log }: RerunOptions): Promise<void> {
  const { container, deployment, deploymentId } = rerun.slot.owner;
  if (error !== undefined) log.warn("the previous job has failed to run again", { deployment, container, error });
  await changes.update(deploymentId, (record) => endRerun(record, rerun, error));
}
