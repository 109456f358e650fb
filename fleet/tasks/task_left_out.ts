/**
 * The devices that a run leaves out, as documents and back: beside the plan, so that the resource has their number only.
 *
 * @module
 */
import { leftOutKey } from "../../contracts/buckets.ts";
import { TASK_PLAN_CHUNK_DEVICES_MAX } from "../../contracts/limits.ts";
import { TASK_PLAN_SCHEMA, type TaskLeftOut } from "../../contracts/task_plan.ts";
import type { PlanChunkDocument } from "./task_plan_documents.ts";
import type { LeftOutDevice } from "./task_targets.ts";

/** Whose devices were left out. */
export interface LeftOutList {
  readonly runId: string;
  /** The planner's own. */
  readonly nonce: string;
  /** Whether a manifest will tell the nonce; a run that fails while it is planned has none. */
  readonly isPlanned: boolean;
}

/**
 * Makes the documents about left out devices, the first one last: who finds it finds all.
 *
 * @param list Whose they are
 * @param devices The devices, in order
 */
export function leftOutDocuments(
  { isPlanned, nonce, runId }: LeftOutList,
  devices: readonly LeftOutDevice[],
): PlanChunkDocument[] {
  const parts = [...Map.groupBy(devices, ({ reason }) => reason)].flatMap(([reason, alike]) => {
    const slices = Math.ceil(alike.length / TASK_PLAN_CHUNK_DEVICES_MAX);
    return Array.from({ length: slices }, (_, slice) => {
      const from = slice * TASK_PLAN_CHUNK_DEVICES_MAX;
      return { reason, some: alike.slice(from, from + TASK_PLAN_CHUNK_DEVICES_MAX) };
    });
  });
  return parts.map(({ reason, some }, index): PlanChunkDocument => {
    const document: TaskLeftOut = {
      schema: TASK_PLAN_SCHEMA,
      runId,
      nonce,
      index,
      documents: parts.length,
      reason,
      canaries: some.filter(({ isCanary }) => isCanary).map(({ id }) => id),
      others: some.filter(({ isCanary }) => !isCanary).map(({ id }) => id),
    };
    const key = leftOutKey(runId, index > 0 || isPlanned ? nonce : null, index);
    return { key, bytes: new TextEncoder().encode(JSON.stringify(document)) };
  }).reverse();
}

/**
 * The devices of such a document.
 *
 * @param document The document
 */
export function leftOutDevices({ canaries, others, reason }: TaskLeftOut): LeftOutDevice[] {
  return [
    ...canaries.map((id) => ({ id, isCanary: true, reason })),
    ...others.map((id) => ({ id, isCanary: false, reason })),
  ];
}
