/**
 * Notices that the service manager keeps restarting the agent.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { ServiceManager, ServiceState } from "../services/service_manager.ts";

/** First interval between checks of the agent, in ms. It is short because damage usually shows at boot. */
const CHECK_MIN_MS = 2_000;
/** Interval that the checks settle at, in ms. */
const CHECK_MAX_MS = 30_000;
/** Restarts in a row from which an agent counts as failing. After one, it may well be about to become ready. */
const FAILURES_MIN = 2;

/** The restarts of the agent since it last ran steadily. */
export interface Streak {
  /** The service manager's count at the last check. */
  readonly restarts: number;
  readonly failures: number;
  /** `failures` when the streak was last reported, or 0. */
  readonly reported: number;
}

/**
 * Counts the restarts since the last check. Pure. A streak is reported again whenever it has doubled, so that an intact
 * agent that waits for the network is not read from the disk at each of its restarts.
 */
export function nextStreak(last: Streak | undefined, { active, restarts }: ServiceState): Streak {
  const none = { restarts, failures: 0, reported: 0 };
  // Whoever has stopped the agent had a reason.
  if (last === undefined || active === "inactive" || active === "failed") return none;
  // A start by hand or by the updater resets the count.
  if (restarts < last.restarts) return none;
  if (restarts === last.restarts && active === "active") return none;
  const failures = last.failures + restarts - last.restarts;
  const isDue = failures >= Math.max(FAILURES_MIN, 2 * last.reported);
  return { restarts, failures, reported: isDue ? failures : last.reported };
}

interface WatchOptions {
  readonly services: Pick<ServiceManager, "show">;
  readonly clock: Clock;
  readonly log: Logger;
  /** Returns a test of whether the process that has this pid now is still running. */
  readonly follow: (pid: number) => () => boolean;
  readonly onFailing: () => Promise<void>;
}

/** Calls `onFailing` for each report of {@link nextStreak}, until the signal aborts. */
export async function watchForFailingAgent(options: WatchOptions, signal: AbortSignal): Promise<void> {
  const { services, clock, log, follow, onFailing } = options;
  let streak: Streak | undefined;
  let isStillRunning: (() => boolean) | undefined;
  const check = async () => {
    // Asking systemd starts a process, which would double the CPU time of an idle device.
    if (isStillRunning?.()) return;
    const state = await services.show();
    const reported = streak?.reported ?? 0;
    streak = nextStreak(streak, state);
    const steadyPid = state.active === "active" && streak.failures === 0 ? state.mainPid : undefined;
    isStillRunning = steadyPid === undefined ? undefined : follow(steadyPid);
    if (streak.reported > reported) await onFailing();
  };
  for (let pauseMs = CHECK_MIN_MS; !signal.aborted; pauseMs = Math.min(2 * pauseMs, CHECK_MAX_MS)) {
    try {
      await check();
    } catch (error) {
      if (signal.aborted) return;
      if (!isFleetError(error)) throw error;
      log.state("agent-check", "cannot check the agent", { error: errorText(error) }, "warn");
    }
    await pause(clock, pauseMs, signal);
  }
}
