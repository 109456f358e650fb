/**
 * Stores each version of a deployment's container spec (its workload), so that other records can refer to it by digest.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { readWorkloads, storeWorkload } from "../../fleet/history/workloads.ts";
import { trimHistory } from "../cleanup/trim_history.ts";
import type { OperatorContext } from "../controller/context.ts";

/**
 * Saves a container spec to the history in the background. If `workload` is undefined, it rewrites the stored copy.
 * That keeps the copy for longer, because the history drops its oldest data first.
 */
export type WorkloadWriter = (digest: string, workload: PodmanV0 | undefined) => void;

/**
 * A special key in the work queue, which deletes old history to make room. Every other key is the digest of a workload
 * to write.
 */
const TRIM = "(trim)";

/**
 * Creates a {@link WorkloadWriter}.
 *
 * @param what The name of the writer's work queue
 */
export function createWorkloadWriter(context: OperatorContext, what: string): WorkloadWriter {
  const unwritten = new Map<string, PodmanV0>();
  const write = async (digest: string) => {
    const history = await context.bucket(BUCKETS.taskHistory);
    const given = unwritten.get(digest);
    const workload = given ?? (await readWorkloads(history, [digest])).get(digest);
    if (workload !== undefined) await storeWorkload(history, workload);
    if (given !== undefined) unwritten.delete(digest);
  };
  const queue = context.queue(what, async (key) => {
    await (key === TRIM ? trimHistory(context) : write(key));
    return null;
  });
  return (digest, workload) => {
    if (workload !== undefined) unwritten.set(digest, workload);
    queue.add(digest);
    // Trim the history now. Applying many large deployments at once could fill it before the next periodic cleanup.
    queue.add(TRIM);
  };
}
