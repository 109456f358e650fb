/**
 * Tells when the history may have grown, so that an open page need not keep asking for it.
 *
 * @module
 */
import type { FleetView } from "../../fleet/status/fleet_view.ts";

/**
 * Returns a text that changes when a release, deployment, run or schedule is created, edited or deleted, when a rollout
 * or run starts, stops or ends, and when a schedule ticks. The progress of single devices leaves it unchanged.
 */
export function milestonesOf({ deployments, releases, runs, schedules }: FleetView): string {
  const ofRollouts = [...releases.values(), ...deployments.values()].map(({ metadata, status }) => {
    const { dying, hold, phase, startedAt } = status?.rollout ?? {};
    const conditions = status?.conditions?.map((condition) => condition.status);
    return [
      metadata.uid,
      metadata.generation,
      status?.observedGeneration,
      phase,
      startedAt,
      hold?.id,
      dying,
      conditions,
    ];
  });
  const ofValues = Array.from(deployments.values(), ({ status }) => status?.valueChange);
  const ofRuns = Array.from(
    runs.values(),
    ({ metadata, status }) => [metadata.uid, status?.phase, status?.completedAt],
  );
  const ofSchedules = Array.from(schedules.values(), ({ metadata }) => [metadata.uid, metadata.resourceVersion]);
  return JSON.stringify([ofRollouts, ofValues, ofRuns, ofSchedules]);
}
