/**
 * Distinguishes a new task run from a restored copy of an old one. Backup tools recreate resources with new UIDs and no
 * status, so a finished run looks new.
 *
 * `fleet-operator` could mark the runs that it has seen, but it promises never to write their metadata. It looks for
 * signs of a restore instead. This can miss a copy if an unknown tool restores it into a cluster that still has its
 * devices. Such a copy looks as if a user recreated it on purpose, so it starts.
 *
 * @module
 */
import type { TaskRun, TaskRunStatus } from "../../contracts/tasks/task_run.ts";
import { SCHEDULE_UID_LABEL } from "../../contracts/tasks/task_schedule.ts";

/**
 * The label that Velero, and the backup tools built on it, put on everything that they restore.
 *
 * A run with this label is never started. We cannot check whether it has already run, because the task history might be
 * lost too. It almost certainly has, because a run starts within seconds of its creation.
 */
const RESTORE_LABEL = "velero.io/restore-name";

/**
 * How long restoring a Kubernetes cluster is assumed to take, in ms. A restore creates Devices and runs anew. So a run
 * that was created within this time of the oldest Device might come from the same restore.
 */
const REBUILD_MS = 3_600_000;

/**
 * The prefix of the error of a run that is not started because it was restored from a backup. Older versions recognise
 * such a run by this prefix, so it must not change.
 */
const REFUSAL = "not started: ";

/**
 * Whether the operator refused to start a task run to avoid repeating it. That happens to a copy of an old run, such as
 * one from a backup.
 */
export function isRefusedCopy({ lastError, reason, refusedCopy }: TaskRunStatus): boolean {
  if (refusedCopy !== undefined) return refusedCopy;
  // Older operator versions do not set `refusedCopy`, so check the error message instead.
  return reason === "PlanLost" && lastError?.startsWith(REFUSAL) === true;
}

/** The facts that show whether a run is a restored copy. Each is read only when it is needed. */
export interface RunOrigins {
  /**
   * The name of a schedule's current run, which is being created or has not finished. Undefined if there is none, or
   * no such schedule.
   */
  openRunOf(scheduleUid: string): Promise<string | undefined>;
  /**
   * When the oldest Device was created. In a cluster that was rebuilt from a backup, that is the time of the restore.
   * Undefined outside Kubernetes, where a restored run keeps its UID and so does not look new.
   */
  storeFilledAt(): string | undefined;
  /** Returns when the most recent other task run with the same name was created. */
  namesakeCreatedAt(): Promise<string | undefined>;
}

/**
 * Checks whether a task run that has no plan yet is really a copy of an old run, such as one from a backup. If so,
 * returns the error with which the run fails instead of starting.
 */
export async function whyNotToStart({ metadata, status }: TaskRun, origins: RunOrigins): Promise<string | undefined> {
  const { creationTimestamp, labels = {}, name } = metadata;
  if (labels[RESTORE_LABEL] !== undefined) {
    return `${REFUSAL}it was restored from a backup, as its label ${RESTORE_LABEL} shows`;
  }
  // A run with a status has already passed the checks below. Repeating them would wrongly reject a run whose schedule
  // has since been deleted. The exception is `PlanNotWritten`: planning failed, perhaps before the checks had finished.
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
