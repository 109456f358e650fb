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
import type { Buckets } from "../../lib/bus/port.ts";
import type { Action } from "../ports/fleet_access.ts";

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
    action: done.action,
    detail: done.detail ? bounded(done.detail) : undefined,
  });
  const history = await bus.bucket(BUCKETS.taskHistory);
  await history.put(`${ACTION_PREFIX}.${crypto.randomUUID()}`, new TextEncoder().encode(JSON.stringify(record)));
}
