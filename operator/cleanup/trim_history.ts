/**
 * Deletes the oldest records when the history bucket is nearly full.
 *
 * NATS could do that by itself, but a flood of edits would then push out the records of tasks. A restored or moved
 * fleet needs those records to avoid running a task twice.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { BUCKET_CROWDED_PERCENT } from "../../lib/bus/admin/admin_bus.ts";
import type { OperatorContext } from "../controller/context.ts";
import { type ListedEntry, listEntries, purgeEntries } from "./entries.ts";

/**
 * Trimming shrinks the history to this percentage of its capacity. Each trim reads the whole bucket, so it frees enough
 * space to last a while.
 */
export const HISTORY_TRIMMED_PERCENT = 60;

/**
 * Matches the keys that trimming never deletes. Operators use these keys for their heartbeat, to test the disk, and to
 * find the time of the last restore. The keys take up very little space.
 */
const NEVER_DROPPED = /^(operator|restore)\./;
/** Matches the history keys that belong to tasks: runs (no dot in the key) and schedule firings (`tick.…`). */
const OF_TASKS = /^([^.]+$|tick\.)/;

/**
 * Drops the oldest records if the history bucket is nearly full.
 *
 * @returns the number of entries dropped
 */
export async function trimHistory(context: Pick<OperatorContext, "bucket" | "space">): Promise<number> {
  const { space } = context;
  if (space === undefined) return 0;
  const { maxBytes, usedBytes } = await space.usage(BUCKETS.taskHistory);
  if (100 * usedBytes < BUCKET_CROWDED_PERCENT * maxBytes) return 0;
  const entries = new Map<string, ListedEntry>();
  await listEntries(await context.bucket(BUCKETS.taskHistory), ">", (entry) => {
    entries.delete(entry.key);
    if (!NEVER_DROPPED.test(entry.key)) entries.set(entry.key, entry);
  });
  const budgetBytes = maxBytes * HISTORY_TRIMMED_PERCENT / 100;
  return await purgeEntries(space, BUCKETS.taskHistory, excess([...entries.values()], budgetBytes));
}

/**
 * Selects the oldest entries that exceed the budget. Tasks and rollouts each get half of the budget, plus whatever the
 * other kind leaves unused.
 */
function excess(oldestFirst: readonly ListedEntry[], budgetBytes: number): ListedEntry[] {
  const { rollouts = [], tasks = [] } = Object.groupBy(
    oldestFirst,
    ({ key }) => OF_TASKS.test(key) ? "tasks" : "rollouts",
  );
  const shareBeside = (others: readonly ListedEntry[]) => Math.max(budgetBytes / 2, budgetBytes - sizeOf(others));
  return [...oldestBeyond(rollouts, shareBeside(tasks)), ...oldestBeyond(tasks, shareBeside(rollouts))];
}

function oldestBeyond(oldestFirst: readonly ListedEntry[], budgetBytes: number): ListedEntry[] {
  let leftBytes = sizeOf(oldestFirst);
  const dropped: ListedEntry[] = [];
  for (const entry of oldestFirst) {
    if (leftBytes <= budgetBytes) break;
    dropped.push(entry);
    leftBytes -= entry.sizeBytes;
  }
  return dropped;
}

function sizeOf(entries: readonly ListedEntry[]): number {
  return entries.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}
