/**
 * Finds the rollout that an undo goes back to.
 *
 * @module
 */
import type { RolloutHistoryRecord } from "../../contracts/history.ts";
import { wentWell } from "./history.ts";

/**
 * The last good rollout of another version than the present one.
 *
 * Returning to a version abandons those that came after it, however well they seemed to go, and whether an undo or a
 * reverted manifest did it. So a second undo goes further back, and never to what the first one left.
 *
 * @param records Those of one resource, in any order
 */
export function lastGoodRollout(
  records: readonly RolloutHistoryRecord[],
  presentVersion: string,
): RolloutHistoryRecord | undefined {
  const oldestFirst = records.toSorted((a, b) => a.generation - b.generation);
  const path: string[] = [];
  for (const version of [...oldestFirst.map(({ version }) => version), presentVersion]) {
    const known = path.indexOf(version);
    if (known === -1) path.push(version);
    else path.length = known + 1;
  }
  const good = new Map(oldestFirst.filter(wentWell).map((record) => [record.version, record]));
  return path.slice(0, -1).map((version) => good.get(version)).findLast((record) => record !== undefined);
}
