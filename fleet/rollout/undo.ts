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
 * @param present The version of its spec, which may have no record yet
 */
export function stableFromHistory(records: readonly RolloutHistoryRecord[], present?: string): RolloutHistoryRecord[] {
  const oldestFirst = records.toSorted((a, b) => a.generation - b.generation);
  const path: string[] = [];
  const versions = oldestFirst.map(({ version }) => version);
  for (const version of present === undefined ? versions : [...versions, present]) {
    const known = path.indexOf(version);
    if (known === -1) path.push(version);
    else path.length = known + 1;
  }
  const good = new Map(oldestFirst.filter(wentWell).map((record) => [record.version, record]));
  return path.flatMap((version) => good.get(version) ?? []).reverse();
}
