/**
 * Tells a new run from a restored copy of an old run. Backup tools create resources again with new UIDs and no status,
 * so that a finished run looks like a new one.
 *
 * The operator could mark the runs that it has seen, but it promises never to write their metadata. It looks for signs
 * of a restore instead. A run that an unknown tool restores among existing devices looks like a run that was created
 * again on purpose, and starts.
 *
 * @module
 */
import type { TaskRun, TaskRunStatus } from "../../contracts/tasks/task_run.ts";
import { SCHEDULE_UID_LABEL } from "../../contracts/tasks/task_schedule.ts";

/**
 * The label that Velero, and the tools built on it, put on everything that they restore. A run with this label is never
 * started, because the history that would show whether it has already run may be lost too. This rarely blocks a run
 * that never ran: the backup would have to date from the few seconds between the run's creation and its start.
 */
const RESTORE_LABEL = "velero.io/restore-name";

/** A run that is created within this time of a cluster's oldest device may have been restored along with it, in ms. */
const REBUILD_MS = 3_600_000;

/**
 * The prefix of the error of a run that is not started because it was restored from a backup. Older versions recognise
 * such a run by this prefix, so it must not change.
 */
const REFUSAL = "not started: ";

/** Whether the operator refused to start a task run because it is a copy of an old run, such as one from a backup. */
export function isRefusedCopy({ lastError, reason, refusedCopy }: TaskRunStatus): boolean {
  if (refusedCopy !== undefined) return refusedCopy;
  // Older operator versions do not set `refusedCopy`, so check the error message instead.
  return reason === "PlanLost" && lastError?.startsWith(REFUSAL) === true;
}

/** The facts that show whether a run is a restored copy. Each is read only when it is needed. */
export interface RunOrigins {
  /**
   * The name of the run that a schedule is starting or waiting for. Undefined if there is none, or no such schedule.
   */
  openRunOf(scheduleUid: string): Promise<string | undefined>;
  /**
   * When the oldest Device was created. In a cluster that was rebuilt from a backup, that is the time of the restore.
   * Undefined outside Kubernetes, since other stores keep their UIDs in a restore and need no such check.
   */
  storeFilledAt(): string | undefined;
  /** When the latest other run of this name was created. */
  namesakeCreatedAt(): Promise<string | undefined>;
}

/**
 * Checks whether a seemingly new task run is really an old run restored from a backup. If so, returns an error text.
 */
export async function whyNotToStart({ metadata, status }: TaskRun, origins: RunOrigins): Promise<string | undefined> {
  const { creationTimestamp, labels = {}, name } = metadata;
  if (labels[RESTORE_LABEL] !== undefined) {
    return `${REFUSAL}it was restored from a backup, as its label ${RESTORE_LABEL} shows`;
  }
  // Any status except `PlanNotWritten` shows that the run has already passed the checks below. Do not repeat them: they
  // would wrongly reject a run whose schedule has since been deleted.
  if (status !== undefined && status.reason !== "PlanNotWritten") return undefined;
  const scheduleUid = labels[SCHEDULE_UID_LABEL];
  if (scheduleUid !== undefined) {
    if (await origins.openRunOf(scheduleUid) === name) return undefined;
    return `${REFUSAL}it is a copy, because the schedule in its label ${SCHEDULE_UID_LABEL} never claimed it`;
  }
  const filledAtMs = Date.parse(origins.storeFilledAt() ?? "");
  if (!(Date.parse(creationTimestamp) - filledAtMs < REBUILD_MS)) return undefined;
  const earlier = await origins.namesakeCreatedAt();
  if (earlier === undefined || Date.parse(earlier) >= filledAtMs) return undefined;
  return `${REFUSAL}it was restored along with the devices, and has already run under another UID at ${earlier}`;
}
