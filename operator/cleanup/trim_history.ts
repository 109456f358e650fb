/**
 * Deletes the oldest records when the history bucket is nearly full.
 *
 * NATS could do that by itself, but a flood of edits would then push out the records of tasks. A restored or moved
 * fleet needs those records to avoid running a task twice.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { READ_PREFIX } from "../../contracts/history/reads.ts";
import { BUCKET_CROWDED_PERCENT } from "../../lib/bus/admin/admin_bus.ts";
import type { OperatorContext } from "../controller/context.ts";
import { type ListedEntry, listEntries, purgeEntries } from "./entries.ts";

/**
 * Trimming shrinks the history to this percentage of its capacity. Each trim reads the whole bucket, so it frees enough
 * space to last a while.
 */
export const HISTORY_TRIMMED_PERCENT = 60;
/**
 * The records of reads may keep this percentage of the capacity on top of that, so they take nothing from the other
 * records. They also keep whatever the others do not need.
 */
const READS_PERCENT = 5;

/**
 * Matches the keys that trimming never deletes. Operators use these keys for their heartbeat, to test the disk, and to
 * find the time of the last restore. The keys take up very little space.
 */
const NEVER_DROPPED = /^(operator|restore)\./;
/**
 * The kinds of records that compete for space, by their keys. Each kind may keep its `share` of the space that the
 * kinds before it have left, plus whatever the records after it do not need. Rollouts and edits get the rest.
 */
const SHARES = [
  { keys: /^device\.\d+\.labels\./, share: 0.1 },
  { keys: /^(device|restart)\./, share: 0.2 },
  // The records of tasks are those of runs (no dot in the key) and of schedule firings.
  { keys: /^([^.]+$|tick\.)/, share: 0.5 },
];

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
  const kindOf = ({ key }: ListedEntry) => key.startsWith(`${READ_PREFIX}.`) ? "reads" : "others";
  const { others = [], reads = [] } = Object.groupBy(entries.values(), kindOf);
  const budgetBytes = maxBytes * HISTORY_TRIMMED_PERCENT / 100;
  const readsBytes = Math.max(maxBytes * READS_PERCENT / 100, budgetBytes - sizeOf(others));
  const dropped = [...excessReads(reads, readsBytes), ...excess(others, budgetBytes)];
  return await purgeEntries(space, BUCKETS.taskHistory, dropped);
}

/** Selects the oldest reads of the callers that exceed an equal part of the budget, so that none evicts another's. */
function excessReads(oldestFirst: readonly ListedEntry[], budgetBytes: number): ListedEntry[] {
  const callers = [...Map.groupBy(oldestFirst, ({ key }) => key.split(".")[1]).values()]
    .map((reads) => ({ reads, sizeBytes: sizeOf(reads) })).sort((a, b) => a.sizeBytes - b.sizeBytes);
  let leftBytes = budgetBytes;
  return callers.flatMap(({ reads, sizeBytes }, index) => {
    const allowedBytes = Math.min(sizeBytes, leftBytes / (callers.length - index));
    leftBytes -= allowedBytes;
    return oldestBeyond(reads, allowedBytes);
  });
}

/** Selects the oldest entries of each kind that exceed its part of the budget. */
function excess(
  oldestFirst: readonly ListedEntry[],
  budgetBytes: number,
  [kind, ...laterKinds] = SHARES,
): ListedEntry[] {
  if (kind === undefined) return oldestBeyond(oldestFirst, budgetBytes);
  const { others = [], own = [] } = Object.groupBy(oldestFirst, ({ key }) => kind.keys.test(key) ? "own" : "others");
  const allowedBytes = Math.max(budgetBytes * kind.share, budgetBytes - sizeOf(others));
  const leftBytes = budgetBytes - Math.min(allowedBytes, sizeOf(own));
  return [...oldestBeyond(own, allowedBytes), ...excess(others, leftBytes, laterKinds)];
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
