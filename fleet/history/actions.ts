/**
 * Records what people do to schedules, task runs, join tokens, secrets and access rules.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { defined } from "../../contracts/core/defined.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { ACTION_PREFIX, type ActionRecord } from "../../contracts/history/actions.ts";
import { type ChangeAuthor, HISTORY_SCHEMA } from "../../contracts/history/history_records.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { TaskRun, TaskRunSpec } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import type { Buckets } from "../../lib/bus/port.ts";
import { joined } from "../display/format.ts";
import type { Action } from "../ports/fleet_access.ts";
import type { ResourceOf, ResourceStore } from "../ports/resource_store.ts";
import { labelPairs } from "../resources/kind.ts";
import { sameJson } from "../resources/same_json.ts";
import { aroundWrites, readableOrNull } from "./changes.ts";

/**
 * Writes an action to the history, like `FleetAccess.recordAction`, for a caller that has only a bus.
 *
 * @throws {FleetError} `E_BUS_*`
 */
export async function storeAction(bus: Buckets, author: ChangeAuthor, done: Action, nowMs: number): Promise<void> {
  const record: ActionRecord = defined({
    schema: HISTORY_SCHEMA,
    at: new Date(nowMs).toISOString(),
    author,
    kind: done.kind,
    name: bounded(done.name),
    uid: done.uid,
    device: done.device,
    action: done.action,
    detail: done.detail ? bounded(done.detail) : undefined,
  });
  const history = await bus.bucket(BUCKETS.taskHistory);
  await history.put(`${ACTION_PREFIX}.${crypto.randomUUID()}`, new TextEncoder().encode(JSON.stringify(record)));
}

/** Wraps a store so that it passes each change of a schedule or a task run to `record`. */
export function recordingTasks(store: ResourceStore, record: (action: Action) => Promise<void>): ResourceStore {
  return aroundWrites(store, async (kind, name, write) => {
    if (kind !== "TaskSchedule" && kind !== "TaskRun") return await write();
    const before = await readableOrNull(store, kind, name);
    const written = await write();
    if (!written.ok) return written;
    const after = "resource" in written ? written.resource : null;
    const change = after === null ? { action: "Deleted" } : changeOf(before, after);
    if (change !== undefined) await record({ kind: kind === "TaskRun" ? "task" : "schedule", name, ...change });
    return written;
  });
}

function changeOf(
  before: TaskRun | TaskSchedule | null,
  after: ResourceOf[ResourceKind],
): Omit<Action, "kind" | "name"> | undefined {
  if (before === null) {
    if (after.kind === "TaskRun") return { action: "Created", detail: taskText(after.spec), uid: after.metadata.uid };
    return { action: after.metadata.generation === 1 ? "Created" : "Changed" };
  }
  const detail = specChangeText(before.spec, after.spec);
  return detail === undefined ? undefined : { action: "Changed", detail };
}

/** Says what a task does, and to which devices. */
export function taskText({ allowedGroups, rebootV1, targetSelector }: TaskRunSpec): string {
  const targets = [`groups ${allowedGroups.join()}`, labelPairs(targetSelector.matchLabels ?? {}).join()];
  return `${rebootV1 ? "reboot" : "system upgrade"} of ${joined(targets, " with ")}`;
}

/** Names the fields of a spec that have changed, with their new values if those are simple: `paused=true, rollout`. */
export function specChangeText(before: object, after: object): string | undefined {
  const [from, to] = [new Map(Object.entries(before)), new Map(Object.entries(after))];
  const changed = [...new Set([...to.keys(), ...from.keys()])].filter((key) => !sameJson(from.get(key), to.get(key)));
  return joined(changed.map((key) => {
    // A stored change has the digest of a deployment's `podmanV0` in the field `workload`.
    if (key === "podmanV0" || key === "workload") return "containers";
    const value = to.get(key);
    return value === undefined ? `${key} removed` : typeof value === "object" ? key : `${key}=${value}`;
  }));
}
