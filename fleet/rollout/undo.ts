/**
 * Reads the stable versions off a history, for a resource whose rollouts an earlier operator ran, which kept no list.
 *
 * @module
 */
import type { RolloutHistoryRecord } from "../../contracts/history.ts";
import { wentWell } from "./history.ts";

/**
 * The latest good rollout of each version that is still on the way back, newest first.
 *
 * Returning to a version abandons those that came after it, however well they seemed to go.
 *
 * @param records Those of one resource, in any order
 */
export function stableFromHistory(records: readonly RolloutHistoryRecord[]): RolloutHistoryRecord[] {
  const oldestFirst = records.toSorted((a, b) => a.generation - b.generation);
  const path: string[] = [];
  for (const { version } of oldestFirst) {
    const known = path.indexOf(version);
    if (known === -1) path.push(version);
    else path.length = known + 1;
  }
  const good = new Map(oldestFirst.filter(wentWell).map((record) => [record.version, record]));
  return path.flatMap((version) => good.get(version) ?? []).reverse();
}

/** The last good rollout of another version than the present one. */
export function lastGoodRollout(records: readonly RolloutHistoryRecord[], present: string) {
  const stable = stableFromHistory(records);
  return stable[stable.findIndex(({ version }) => version === present) + 1];
}
