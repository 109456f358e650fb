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
/** Longest interval between checks of the agent, in ms. The interval doubles after each check until it reaches this. */
const CHECK_MAX_MS = 30_000;
/**
 * An agent counts as failing after this many consecutive restarts. After a single restart, it might be about to become
 * ready.
 */
const FAILURES_MIN = 2;

/**
 * The agent's consecutive restarts. The streak ends when the agent is active and has not restarted between two checks.
 */
export interface Streak {
  /** The service manager's restart counter at the last check. */
  readonly restarts: number;
  readonly failures: number;
  /** The value of `failures` when the streak last triggered the `onFailing` callback, or 0. */
  readonly reported: number;
}

/**
 * Adds the restarts since the last check to the streak. Pure.
 *
 * Reporting a streak can make the updater hash the agent's binary to look for damage. An intact agent also keeps
 * restarting while it waits for the network, so a streak is reported again only when its length has doubled.
 */
export function nextStreak(last: Streak | undefined, { active, restarts }: ServiceState): Streak {
  const none = { restarts, failures: 0, reported: 0 };
  // A stopped agent ends the streak: assume that someone stopped it deliberately.
  if (last === undefined || active === "inactive" || active === "failed") return none;
  // The restart counter went down, so a person or the updater has started the agent afresh.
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
  /** Identifies the process that has `pid` now. The returned function tells whether that same process still runs. */
  readonly follow: (pid: number) => () => boolean;
  readonly onFailing: () => Promise<void>;
}

/**
 * Polls the agent's service until the signal aborts. Calls `onFailing` after {@link FAILURES_MIN} consecutive restarts,
 * and again whenever their number has doubled.
 */
export async function watchForFailingAgent(options: WatchOptions, signal: AbortSignal): Promise<void> {
  const { services, clock, log, follow, onFailing } = options;
  let streak: Streak | undefined;
  let isStillRunning: (() => boolean) | undefined;
  const check = async () => {
    // Skip the query while the same agent process is alive. Each query spawns `systemctl`, which would double the CPU
    // time of an idle device.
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
