/**
 * What `fleetctl nats resume` writes, after a restore or after the server has gone back to a snapshot of its disk.
 * No operator may be acting meanwhile. Every step can be repeated.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes, runKey } from "../../../contracts/buckets.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { deviceInfo } from "../../../contracts/devices/device.ts";
import type { TaskRun } from "../../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../../contracts/tasks/task_schedule.ts";
import { readActiveStore } from "../../../fleet/access/open_store.ts";
import { readResumeTimeMs, recordResume } from "../../../fleet/access/resume_record.ts";
import { leaveResumeMark } from "../../../fleet/access/server_settings.ts";
import { decodeEntry, reportedValue } from "../../../fleet/ports/fleet_access.ts";
import { EMBEDDED_STORE } from "../../../fleet/ports/resource_store.ts";
import { recordRestore } from "../../../fleet/schedules/past_ticks.ts";
import { openRunName } from "../../../fleet/schedules/schedule_plan.ts";
import { isFollowed } from "../../../lib/bus/buckets/republish.ts";
import type { BucketSpace, Bus } from "../../../lib/bus/port.ts";

/** A schedule starts a task within seconds of its tick, unless the server was down or had forgotten the tick. In ms. */
const LATE_START_MS = 30_000;

/** When a device first reported that the server has gone back. Undefined if none has since the last resume. */
export async function readRewindReportTime(bus: Bus): Promise<string | undefined> {
  // A device takes back its report only when it has learned of a resume, which can take long if it is offline.
  const resumedAtMs = await readResumeTimeMs(await bus.bucket(BUCKETS.taskHistory)) ?? 0;
  let firstMs = Infinity;
  await (await bus.bucket(BUCKETS.deviceInfo)).snapshot("*", (entry) => {
    const info = reportedValue(decodeEntry(entry, deviceInfo, documentMaxBytes(BUCKETS.deviceInfo)));
    if (info?.serverWentBack && entry.receivedAtMs > resumedAtMs) firstMs = Math.min(firstMs, entry.receivedAtMs);
  });
  return firstMs < Infinity ? new Date(firstMs).toISOString() : undefined;
}

/**
 * Picks the running tasks that must not go on, because devices may have finished them before the server went back.
 *
 * Without a device's report, the fleet may be healthy, so only the tasks that a schedule has started late are picked.
 * A schedule starts a forgotten tick again as soon as the server is up, under a new id that no device recognizes.
 */
export function tasksToStop(
  runs: readonly TaskRun[],
  schedules: readonly TaskSchedule[],
  isReported: boolean,
): TaskRun[] {
  const dueAt = new Map(schedules.map((one) => [openRunName(one), (one.status?.claim ?? one.status?.lastRun)?.dueAt]));
  const hasStartedLate = ({ metadata: { creationTimestamp, name } }: TaskRun) =>
    Date.parse(creationTimestamp) - Date.parse(dueAt.get(name) ?? creationTimestamp) > LATE_START_MS;
  return runs.filter((run) => run.status?.phase === "Running" && (isReported || hasStartedLate(run)));
}

/**
 * Leaves the buckets as a restore does: without desired state and intents, which the operators then write anew.
 *
 * @param stopped Tasks that lose their plans. The operator fails them, as it does a task that is newer than a backup
 */
export async function emptyFollowedBuckets(bus: Bus, space: BucketSpace, stopped: readonly TaskRun[]): Promise<void> {
  const plans = await bus.bucket(BUCKETS.taskPlan);
  for (const { metadata } of stopped) await plans.delete(runKey(metadata.uid));
  for (const name of Object.values(BUCKETS).filter(isFollowed)) await space.clear(name);
}

interface Resumption {
  /** When the hold began, by the server's clock. */
  readonly heldSince: string;
  readonly isAfterSnapshot: boolean;
  readonly warn: (text: string) => Promise<void>;
}

/** Records the resume for the operators, and then frees the devices. Nothing old may be left for devices to read. */
export async function releaseFleet(bus: Bus, { heldSince, isAfterSnapshot, warn }: Resumption): Promise<void> {
  try {
    const history = await bus.bucket(BUCKETS.taskHistory);
    await recordResume(history);
    // Schedules have forgotten the runs that they started meanwhile, and must not repeat them. A backup leaves out the
    // schedules in Kubernetes, but a snapshot includes them if Kubernetes runs on the same disk.
    const store = await readActiveStore(bus) ?? EMBEDDED_STORE;
    if (isAfterSnapshot || store.kind === "embedded") await recordRestore(history, heldSince);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    const risks = "a schedule may repeat a tick from before the restore, and a newer device may get an older version";
    await warn(`${risks}: ${errorText(error)}`);
  }
  await bus.bucket(BUCKETS.settings).then(leaveResumeMark, (error) => {
    // A server that an early release set up has no such bucket, so no device waits for a mark in it.
    if (!isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
  });
}
