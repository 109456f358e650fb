/**
 * Reads every record of the history that tells what somebody has done.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import type { Decoder } from "../../contracts/core/codec.ts";
import { ACTION_PREFIX, actionRecord } from "../../contracts/history/actions.ts";
import { deviceRecord } from "../../contracts/history/device_history.ts";
import { historyFilter, releaseChangeRecord } from "../../contracts/history/history_records.ts";
import { storedDeploymentChange } from "../../contracts/history/history_workloads.ts";
import { READ_FILTER, readRecord } from "../../contracts/history/reads.ts";
import { restartFilter, restartRecord } from "../../contracts/history/restart.ts";
import { taskHistoryRecord } from "../../contracts/tasks/task_run.ts";
import type { Buckets } from "../../lib/bus/port.ts";
import { actOfAction, actOfChange, actOfRead, actOfRestart, actOfTask, actsOnDevices } from "../history/timeline.ts";
import { outlineOf } from "../history/workloads.ts";
import { type Act, decodeEntry, type History } from "../ports/fleet_access.ts";

/** How far a record's own time may be ahead of its arrival, in ms. Some times come from the clock of Kubernetes. */
const CLOCK_MARGIN_MS = 3_600_000;
/** Key filter for the changes of deployments. It leaves out their workloads, whose keys have only three tokens. */
const DEPLOYMENT_CHANGES = historyFilter("deployment-change").replace(">", "*.*.*");

/** Implements `FleetAccess.acts`. */
export async function readActs(bus: Buckets, sinceMs?: number): Promise<History<Act>> {
  const whole = await bus.bucket(BUCKETS.taskHistory);
  const history = sinceMs === undefined ? whole : whole.since?.(Math.max(0, sinceMs - CLOCK_MARGIN_MS)) ?? whole;
  const maxBytes = documentMaxBytes(BUCKETS.taskHistory);
  const unreadable = new Set<string>();
  async function read<T>(filter: string, decoder: Decoder<T>, actsOf: (record: T) => Act[]): Promise<Act[]> {
    const byKey = new Map<string, Act[]>();
    await history.snapshot(filter, (entry) => {
      if (entry.deleted) return void byKey.delete(entry.key);
      const record = decodeEntry(entry, decoder, maxBytes);
      if (record.kind === "value") byKey.set(entry.key, actsOf(record.value));
      else unreadable.add(entry.key);
    });
    return [...byKey.values()].flat();
  }
  const [actions, tasks, ...others] = await Promise.all([
    read(`${ACTION_PREFIX}.*`, actionRecord, actOfAction),
    read("*", taskHistoryRecord, actOfTask),
    read(historyFilter("change"), releaseChangeRecord, (change) => actOfChange("release", change)),
    read(DEPLOYMENT_CHANGES, storedDeploymentChange, (change) => actOfChange("deployment", outlineOf(change))),
    read("device.>", deviceRecord, actsOnDevices),
    read(restartFilter({ deviceId: "*" }), restartRecord, actOfRestart),
    read(READ_FILTER, readRecord, actOfRead),
  ]);
  const recordedTasks = new Set(actions.map(({ uid }) => uid));
  const found = [tasks.filter(({ uid }) => !recordedTasks.has(uid)), actions, ...others].flat();
  return { found, unreadable: [...unreadable].sort() };
}
