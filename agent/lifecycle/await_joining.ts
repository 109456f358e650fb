/**
 * Keeps systemd informed while a device waits to join, which can take days. The agent reports READY early so as not to
 * hold up the boot, but its status text still shows that it is starting.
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

/** The interfaces to the host that the agent can use before it has joined the fleet and got a device id. */
export type HostPorts = Pick<
  AgentPorts,
  "client" | "clock" | "fileSystem" | "lock" | "log" | "notifier" | "watchdogMs"
>;

/**
 * Waits until the device has joined the fleet, and resolves with the device's id.
 *
 * @param starting Aborted when the agent stops, or when its main loops take over feeding systemd's watchdog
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
  // Without the lock, two agents could each generate a device key.
  const lock = await takeLock(ports, paths);
  try {
    await reporter.enter("nats", "joining the fleet");
    return await joining.join(async (problem) => {
      await reporter.wait(stepOf(problem, clock), withClock(problem, clock), null);
      // Do not await `sayReadyEarly`. It asks the updater for its status, and a hung updater would delay the next
      // attempt to join.
      saying ??= sayReadyEarly(ports, waiting, starting).then((hasSaid) => {
        if (!hasSaid) saying = undefined;
      });
    }, starting);
  } finally {
    joined.abort();
    lock.release();
  }
}

/**
 * Tells systemd that the agent is READY, and starts feeding systemd's watchdog. Does nothing if the device is no longer
 * waiting to join, or if this agent is a new release that the updater may still roll back.
 *
 * @returns whether READY was sent
 */
async function sayReadyEarly(ports: HostPorts, waiting: AbortSignal, starting: AbortSignal): Promise<boolean> {
  const { client, clock, log, notifier, watchdogMs } = ports;
  // An agent that the updater can still roll back must not report READY here. It might be stuck joining because the new
  // release cannot read the device's existing key. The updater must then see a failed start, and roll back.
  if (await isCandidate(client, waiting) || waiting.aborted) return false;
  // `notify` rejects only if `starting` aborts. The agent has then finished starting or is stopping, so the error can
  // be ignored.
  await notifier.notify({ ready: true }, starting).catch(() => {});
  if (watchdogMs === null) return true;
  const progress = new LoopProgress(clock, Infinity);
  void feedWatchdog({ intervalMs: watchdogMs, notifier, progress, clock, log }, starting);
  return true;
}
