/**
 * Answers to the service manager while a device waits to join, which may take days. A service that takes that long to
 * start holds up the boot, so the agent says READY early. Its status still names a startup step.
 *
 * @module
 */
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { isCandidate } from "../upgrade/updater_client.ts";
import { stepOf, withClock } from "./connect_nats.ts";
import type { Joining } from "./joining.ts";
import { ReadinessReporter } from "./readiness.ts";
import { takeLock } from "./run_startup.ts";
import type { AgentPorts } from "./session.ts";
import { feedWatchdog, LoopProgress } from "./watchdog.ts";

/** The ports that need no device id. */
export type HostPorts = Pick<
  AgentPorts,
  "client" | "clock" | "fileSystem" | "lock" | "log" | "notifier" | "watchdogMs"
>;

/**
 * Resolves with the device's id.
 *
 * @param starting Aborted when the agent's loops take over the watchdog, or the agent stops
 */
export async function awaitJoining(
  joining: Pick<Joining, "join">,
  paths: ManagedPaths,
  ports: HostPorts,
  starting: AbortSignal,
): Promise<string> {
  const { clock, log, notifier } = ports;
  const reporter = new ReadinessReporter(notifier, log);
  const joined = new AbortController();
  const waiting = AbortSignal.any([starting, joined.signal]);
  let saying: Promise<void> | undefined;
  // Two agents would make two keys.
  const lock = await takeLock(ports, paths);
  try {
    await reporter.enter("nats", "joining the fleet");
    return await joining.join(async (problem) => {
      await reporter.wait(stepOf(problem, clock), withClock(problem, clock), null);
      // The next try does not wait for this, because it asks the updater, which may hang.
      saying ??= sayReadyEarly(ports, waiting, starting).then((hasSaid) => {
        if (!hasSaid) saying = undefined;
      });
    }, starting);
  } finally {
    joined.abort();
    lock.release();
  }
}

/** @returns whether it has said READY, which it does only while the device is still waiting to join */
async function sayReadyEarly(ports: HostPorts, waiting: AbortSignal, starting: AbortSignal): Promise<boolean> {
  const { client, clock, log, notifier, watchdogMs } = ports;
  // A release that cannot read the device's key must be rolled back, not committed.
  if (await isCandidate(client, waiting) || waiting.aborted) return false;
  // It rejects only when the agent no longer needs it.
  await notifier.notify({ ready: true }, starting).catch(() => {});
  if (watchdogMs === null) return true;
  const progress = new LoopProgress(clock, Infinity);
  void feedWatchdog({ intervalMs: watchdogMs, notifier, progress, clock, log }, starting);
  return true;
}
