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
import { SCHEDULE_UID_LABEL } from "../../../contracts/tasks/task_schedule.ts";
import { readActiveStore } from "../../../fleet/access/open_store.ts";
import { readResumeTimeMs, recordResume } from "../../../fleet/access/resume_record.ts";
import { leaveResumeMark } from "../../../fleet/access/server_settings.ts";
import { staleAtMs } from "../../../fleet/liveness/liveness.ts";
import { decodeEntry, type FleetAccess, reportedValue } from "../../../fleet/ports/fleet_access.ts";
import { EMBEDDED_STORE } from "../../../fleet/ports/resource_store.ts";
import { recordRestore } from "../../../fleet/schedules/past_ticks.ts";
import { isFollowed } from "../../../lib/bus/buckets/republish.ts";
import type { BucketSpace, Bus } from "../../../lib/bus/port.ts";

/** What the devices show about a server that has no restore hold. */
export type SnapshotEvidence =
  /** A device reports that the server has gone back. */
  | "reported"
  /** Devices are online, and none reports that. */
  | "none"
  /** No device is online. */
  | "unknown";

interface SnapshotSigns {
  readonly evidence: SnapshotEvidence;
  /** From when on the devices' reports are newer than the snapshot. Undefined if nothing points to a snapshot. */
  readonly noticedAt: string | undefined;
}

export async function readSnapshotSigns(
  bus: Bus,
  fleet: Pick<FleetAccess, "heartbeatTimes" | "nowMs">,
): Promise<SnapshotSigns> {
  const reportedAtMs = new Map<string, number | undefined>();
  await (await bus.bucket(BUCKETS.deviceInfo)).snapshot("*", (entry) => {
    const info = reportedValue(decodeEntry(entry, deviceInfo, documentMaxBytes(BUCKETS.deviceInfo)));
    reportedAtMs.set(entry.key, info?.serverWentBack ? entry.receivedAtMs : undefined);
  });
  const { found: heard } = await fleet.heartbeatTimes([...reportedAtMs.keys()]);
  const nowMs = fleet.nowMs();
  const isOnline = (id: string) => nowMs <= staleAtMs(heard.get(id) ?? { atMs: 0 });
  const resumedAtMs = await readResumeTimeMs(await bus.bucket(BUCKETS.taskHistory)) ?? 0;
  let firstMs = Infinity;
  for (const [id, atMs] of reportedAtMs) {
    // A device that was off during an earlier resume has not taken back its report yet.
    if (atMs !== undefined && (atMs > resumedAtMs || isOnline(id))) firstMs = Math.min(firstMs, atMs);
  }
  if (firstMs < Infinity) return { evidence: "reported", noticedAt: new Date(firstMs).toISOString() };
  if (reportedAtMs.keys().some(isOnline)) return { evidence: "none", noticedAt: undefined };
  return { evidence: "unknown", noticedAt: new Date(nowMs).toISOString() };
}

/**
 * Picks the running tasks that must not go on, because devices may have finished them before the server went back.
 * A schedule starts its forgotten tick again as soon as the server is up, under a new id that no device recognizes.
 */
export function tasksToStop(runs: readonly TaskRun[], evidence: SnapshotEvidence): TaskRun[] {
  const isSuspect = ({ metadata: { labels = {} } }: TaskRun) =>
    evidence === "reported" || (evidence === "unknown" && SCHEDULE_UID_LABEL in labels);
  return runs.filter((run) => run.status?.phase === "Running" && isSuspect(run));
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
