/**
 * Announces a planned stop to each part of the container loop that would otherwise mistake it for a failure.
 *
 * @module
 */
import type { DeploymentRecord } from "../kept_workloads.ts";
import type { PlannedDowntimes } from "../observe/planned_downtimes.ts";
import type { RestartCounts } from "../observe/restart_counts.ts";
import { effectsOf, type PlannedStop } from "../plan/planned_stop.ts";

/**
 * Call it before stopping containers that have not failed.
 *
 * @returns false if the stop has changed the deployment's record, and that record is not on disk
 */
export type AnnounceStop = (stop: PlannedStop) => Promise<boolean>;

interface StopListeners {
  readonly downtimes: Pick<PlannedDowntimes, "begin">;
  readonly restarts: Pick<RestartCounts, "forgiveCrashes" | "ignoreNextStart" | "noteExcusedExit">;
  /** Keeps the deployment's status at `ready` until its containers are back. */
  readonly keepReady: (deploymentId: string) => void;
  /** Changes and saves a deployment's record, and returns whether the record is on disk. */
  readonly updateRecord: (
    deploymentId: string,
    amend: (record: DeploymentRecord) => DeploymentRecord,
  ) => Promise<boolean>;
}

export function stopAnnouncer({ downtimes, keepReady, restarts, updateRecord }: StopListeners): AnnounceStop {
  return async (stop) => {
    const effects = effectsOf(stop);
    const { amendRecord, deploymentId, forgivesCrashes, interruption, restartsSoak, staysReady, stopped } = effects;
    for (const { id } of stopped) restarts.ignoreNextStart(id);
    if (forgivesCrashes) restarts.forgiveCrashes(deploymentId);
    if (restartsSoak) restarts.noteExcusedExit(deploymentId);
    downtimes.begin(deploymentId, interruption);
    if (staysReady) keepReady(deploymentId);
    // The record comes last, so that its write saves the downtime too.
    return amendRecord === undefined || await updateRecord(deploymentId, amendRecord);
  };
}
