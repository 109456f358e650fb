/**
 * Tells a shard that hangs from one that is only slow.
 *
 * @module
 */

import { type Clock, systemClock } from "../lib/deadline.ts";

/**
 * How long a shard may go without finishing a test or a step. Its total time is no sign of a hang: beside the other
 * shards of a slow machine, a shard can take more than ten times as long as alone.
 */
export const HUNG_AFTER_MS = 20 * 60_000;
const CHECK_INTERVAL_MS = 10_000;
/**
 * What the default reporter of `deno test` prints between a title and its result. Only results count as progress,
 * because a leaked server may keep printing.
 */
const RESULT_SEPARATOR = " ... ";

/**
 * Watches a shard's output until the shard hangs or ends.
 *
 * @param ended Aborts when the shard has ended
 * @returns whether it hangs
 */
export async function isHung(
  readOutput: () => Promise<string>,
  ended: AbortSignal,
  clock: Clock = systemClock,
): Promise<boolean> {
  let finished = 0;
  let progressAtMs = clock.monotonicMs();
  while (!ended.aborted && clock.monotonicMs() - progressAtMs < HUNG_AFTER_MS) {
    await clock.sleep(CHECK_INTERVAL_MS, ended).catch(() => {});
    const count = (await readOutput()).split(RESULT_SEPARATOR).length - 1;
    if (count > finished) progressAtMs = clock.monotonicMs();
    finished = count;
  }
  return !ended.aborted;
}
