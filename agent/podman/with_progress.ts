/**
 * Keeps the watchdog informed while the workload loop waits for a long step.
 *
 * @module
 */
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";

/** How often a long step reports that it is still at work, in ms. */
const PROGRESS_MS = 10_000;

/**
 * Runs `work`, and calls `onProgress` every few seconds and at the end. Every request to Podman has a time limit, so
 * these calls cannot hide a hang for ever.
 */
export async function withProgress<T>(clock: Clock, onProgress: () => void, work: () => Promise<T>): Promise<T> {
  const ended = new AbortController();
  const report = async () => {
    while (!ended.signal.aborted) {
      await pause(clock, PROGRESS_MS, ended.signal);
      onProgress();
    }
  };
  const reporting = report();
  try {
    return await work();
  } finally {
    ended.abort();
    await reporting;
  }
}
