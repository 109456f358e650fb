/**
 * Decides, from the state of the containers, what the agent stores about each deployment and whether to roll it back.
 * This module has no side effects.
 *
 * @module
 */
import type { DeploymentRecord } from "../kept_workloads.ts";
import { afterListing, recordFailedRollback, type SeenInService, withCloseLook } from "./deployment_record.ts";
import type { ChangePlan } from "./plan_change.ts";
import type { PassPlan } from "./plan_pass.ts";
import { withSkippedJobs } from "./plan_reruns.ts";
import { hasEnded, hasSucceeded, type SlotPlan } from "./plan_slots.ts";

/** The restart history of containers. Each method takes a `slot`, which is the plan for one container. */
export interface RestartFacts {
  /** Counts the container's restarts since it last stayed up long enough to count as stable. */
  recentOf(slot: SlotPlan): number;
  /**
   * Whether the container might still be in a crash loop. It had already restarted when this agent first saw it, and
   * the agent has not watched it for long yet.
   */
  isInDoubt(slot: SlotPlan): boolean;
  /** Whether the container's exits since the previous listing, if any, were no crashes. */
  isExcused(slot: SlotPlan): boolean;
  /**
   * When the container's last failed run began. A run has failed if it became unhealthy, or if it crashed and Podman
   * did not restart it.
   */
  failedRunOf(slot: SlotPlan): number | undefined;
}

interface RecordFacts {
  readonly restarts: RestartFacts;
  /** Whether the last attempt at a change has failed. */
  hasFailed(change: ChangePlan): boolean;
  /** The current time on the monotonic clock. */
  readonly nowMs: number;
}

export interface RecordsPlan {
  /** The complete new set of records, keyed by deployment ID. */
  readonly records: ReadonlyMap<string, DeploymentRecord>;
  /** The records of the deployments that this plan starts to roll back. */
  readonly rollbacks: readonly DeploymentRecord[];
  /** Whether the records must be saved, and the containers planned again, before anything is done. */
  readonly mustReplan: boolean;
}

/**
 * Updates the record that the agent keeps on disk for each deployment, and decides which deployments to roll back.
 *
 * @param before The records as they were when the plan was made
 */
export function planRecords(
  { deployments, slots, stopping, startupChecks }: PassPlan,
  before: ReadonlyMap<string, DeploymentRecord>,
  { hasFailed, nowMs, restarts }: RecordFacts,
): RecordsPlan {
  const records = new Map(
    [...before].filter(([id]) => deployments.has(id) || startupChecks.has(id) || stopping.has(id)),
  );
  // If a deployment's record was dropped, `mustReplan` gets the records saved before its containers are removed.
  // Otherwise a boot without NATS would recreate the containers from the old record. If the disk cannot be written, the
  // containers are removed anyway, because that might free some space.
  let mustReplan = records.size < before.size;
  const rollbacks: DeploymentRecord[] = [];
  for (const [id, { change, record, revision }] of deployments) {
    // Skip a deployment whose new containers are in their startup check, because the background task of that check
    // updates its record. The record of a stopping deployment must keep its note on which containers to start again.
    if (startupChecks.has(id) || stopping.has(id)) continue;
    const kept = change?.isGoingBack && hasFailed(change) ? recordFailedRollback(record, revision) : record;
    const own = slots.filter(({ owner }) => owner.deploymentId === id);
    const listed = afterListing(kept, revision, seenIn(own, restarts), nowMs);
    const beginsRollback = kept.takenBack === undefined && listed.takenBack !== undefined;
    const next = beginsRollback ? withSkippedJobs(listed, [...records.values()]) : listed;
    records.set(id, withCloseLook(next, before.get(id), nowMs));
    if (next.takenBack === record.takenBack) continue;
    // A rollback has just been decided or given up. That changes which workload should run, so the containers must be
    // planned again.
    mustReplan = true;
    if (next.takenBack !== undefined) rollbacks.push(next);
  }
  return { records, rollbacks, mustReplan };
}

function seenIn(slots: readonly SlotPlan[], restarts: RestartFacts): SeenInService {
  const present = slots.flatMap((slot) =>
    slot.state.kind === "present" && slot.wanted
      ? [{
        ...slot,
        wanted: slot.wanted,
        container: slot.state.container,
        failedRunS: restarts.failedRunOf(slot),
        isExcused: restarts.isExcused(slot),
      }]
      : []
  );
  const isSettled = present.length === slots.length &&
    slots.every(({ awaitsOthers, steps }) => steps.length === 0 && !awaitsOthers);
  const isIll = slots.some((slot) => restarts.recentOf(slot) > 0) ||
    present.some(({ container, wanted }) =>
      hasEnded(container, wanted) ? !hasSucceeded(container) : wanted.healthCheck && container.health === "unhealthy"
    );
  const isWell = isSettled && slots.length > 0 && !slots.some((slot) => restarts.isInDoubt(slot)) &&
    present.every(({ container, wanted }) =>
      container.phase === "running" ? !wanted.healthCheck || container.health === "healthy" : hasSucceeded(container)
    );
  return { containers: present, isSettled, isHealthy: isIll ? false : isWell || undefined };
}
