/**
 * Feeds the service manager's watchdog (`WatchdogSec=`) only while every loop makes progress, so that a hung loop gets
 * the agent restarted.
 *
 * @module
 */
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { Notifier } from "../../lib/systemd/notify.ts";

export class LoopProgress {
  readonly #clock: Clock;
  readonly #stallMs: number;
  readonly #isBacklogged: () => boolean;
  #checkedAtMs: number;
  readonly #lastProgressMs = new Map<string, number>();

  /**
   * Creates a tracker of when each loop last made progress.
   *
   * @param stallMs Time without progress after which a loop counts as stalled
   * @param isBacklogged Whether answers from NATS are queued on a slow link. That time does not count as a stall: a
   * loop could just be waiting for its answer, and restarting the agent would discard the data received so far.
   */
  constructor(clock: Clock, stallMs: number, isBacklogged: () => boolean = () => false) {
    this.#clock = clock;
    this.#stallMs = stallMs;
    this.#isBacklogged = isBacklogged;
    this.#checkedAtMs = clock.monotonicMs();
  }

  record(loop: string): void {
    this.#lastProgressMs.set(loop, this.#clock.monotonicMs());
  }

  findStalledLoops(): string[] {
    const nowMs = this.#clock.monotonicMs();
    // If answers from NATS are queued on a slow link, do not count the time since the last check as a stall. The stall
    // timers are paused rather than reset, so that a hung loop is detected even on a link that is often slow.
    const excusedMs = this.#isBacklogged() ? nowMs - this.#checkedAtMs : 0;
    this.#checkedAtMs = nowMs;
    for (const [loop, atMs] of this.#lastProgressMs) this.#lastProgressMs.set(loop, Math.min(nowMs, atMs + excusedMs));
    return [...this.#lastProgressMs].filter(([, atMs]) => nowMs - atMs > this.#stallMs).map(([loop]) => loop);
  }
}

/**
 * The watchdog interval, or null if the watchdog is not enabled for this process.
 *
 * @param env `WATCHDOG_USEC` and `WATCHDOG_PID`; see sd_watchdog_enabled(3)
 */
export function watchdogIntervalMs(
  env: { readonly usec?: string | undefined; readonly pid?: string | undefined },
  pid: number,
): number | null {
  if (env.usec === undefined || !/^[1-9][0-9]{0,14}$/.test(env.usec)) return null;
  if (env.pid !== undefined && env.pid !== String(pid)) return null;
  return Math.max(1, Math.floor(Number(env.usec) / 1_000));
}

interface WatchdogOptions {
  readonly intervalMs: number;
  readonly notifier: Pick<Notifier, "notify">;
  readonly progress: LoopProgress;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Feeds the watchdog twice per interval, except while a loop is stalled. */
export async function feedWatchdog(options: WatchdogOptions, signal: AbortSignal): Promise<void> {
  const { intervalMs, notifier, progress, clock, log } = options;
  while (!signal.aborted) {
    const stalled = progress.findStalledLoops();
    if (stalled.length === 0) await notifier.notify({ watchdog: true });
    else {log.state(
        "watchdog",
        "a loop is stalled, no longer feeding the watchdog",
        { loops: stalled.join(", ") },
        "error",
      );}
    await pause(clock, intervalMs / 2, signal);
  }
}
