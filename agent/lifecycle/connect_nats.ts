/**
 * Connects to NATS and opens the buckets, for both startup and the self-test. Each failure is attributed to its step
 * (DNS, TLS, clock and so on), so that a bad network is not mistaken for a bad binary.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { CLOCK_EARLIEST_MS } from "../../contracts/core/limits.ts";
import type { ReadinessStep } from "../../contracts/devices/readiness.ts";
import { BusConnectError } from "../../lib/bus/bus_error.ts";
import type { FailedAttempt } from "../../lib/bus/client/connect.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import { type ReadinessReporter, type RetryWindow, StartupError } from "./readiness.ts";

interface ConnectorWindow {
  readonly windowMs: number;
  readonly onAttempt: (failed: FailedAttempt) => void;
  readonly signal: AbortSignal;
}

/**
 * Connects to NATS. Throws the last error if no attempt succeeds within `window.windowMs`. Once connected, the client
 * reconnects forever.
 */
export type Connector = (window: ConnectorWindow) => Promise<Bus>;

interface ConnectOptions {
  readonly connect: Connector;
  readonly window: RetryWindow;
  readonly reporter: ReadinessReporter;
  readonly clock: Clock;
}

/** Returns which step of connecting failed. If the clock was never set, it is blamed as the most likely cause. */
export function stepOf(error: unknown, clock: Clock): ReadinessStep {
  if (clockProblem(clock.nowMs()) !== null) return "clock";
  if (!(error instanceof BusConnectError)) return "nats";
  // Report the steps `proxy` and `websocket` as `network`. An older updater does not know those two names, and would
  // blame the new agent release for the failure. The error message still names the real cause.
  return error.step === "proxy" || error.step === "websocket" ? "network" : error.step;
}

export function withClock(error: Error, clock: Clock): string {
  const clockError = clockProblem(clock.nowMs());
  return clockError === null ? error.message : `${clockError.message}, and ${error.message}`;
}

/**
 * Connects to NATS, retrying within the startup's retry window and reporting each failed attempt.
 *
 * @throws {StartupError} of class `environment` when the window runs out
 */
export async function connectNats(options: ConnectOptions, signal: AbortSignal): Promise<Bus> {
  const { clock, connect, reporter, window } = options;
  await reporter.enter("nats", "connecting to NATS");
  const endMs = clock.monotonicMs() + window.leftMs;
  try {
    return await window.spend(() =>
      connect({
        windowMs: window.leftMs,
        signal,
        onAttempt: ({ error, retryInMs }) => {
          // Do not report the last failed attempt here, because `connect` throws that attempt's error.
          if (retryInMs === null) return;
          void reporter.wait(stepOf(error, clock), withClock(error, clock), endMs - clock.monotonicMs());
        },
      })
    );
  } catch (error) {
    signal.throwIfAborted();
    if (!isFleetError(error) || error.retry === "permanent") throw error;
    throw new StartupError(stepOf(error, clock), withClock(error, clock), "environment", error);
  }
}

/**
 * Returns an error if the device's clock has never been set. The error helps to explain failed connections: with such a
 * clock, no certificate is valid yet. An unset clock alone does not fail the agent's startup, because containers do not
 * need the correct time.
 */
export function clockProblem(nowMs: number): FleetError | null {
  if (nowMs >= CLOCK_EARLIEST_MS) return null;
  return new FleetError(`The clock is before ${new Date(CLOCK_EARLIEST_MS).toISOString()}: it has never been set`, {
    code: "E_CLOCK",
    retry: "transient",
    failureClass: "environment",
  });
}

/**
 * The NATS buckets that the agent must open to finish starting. The heartbeat bucket is left out: it lives in memory,
 * so after a NATS restart it is missing until `fleet-operator` recreates it.
 */
export interface AgentBuckets {
  readonly desiredState: KvBucket;
  readonly deviceInfo: KvBucket;
  readonly upgradeIntent: KvBucket;
  readonly upgradeStatus: KvBucket;
}

/**
 * Opens the NATS buckets that the agent needs to finish starting. A device never creates buckets.
 *
 * @throws {FleetError} `E_BUS_NO_BUCKET` if one is missing or forbidden; `E_BUS_*`
 */
export async function openBuckets(bus: Pick<Bus, "bucket">): Promise<AgentBuckets> {
  const [desiredState, deviceInfo, upgradeIntent, upgradeStatus] = await Promise.all([
    bus.bucket(BUCKETS.desiredState),
    bus.bucket(BUCKETS.deviceInfo),
    bus.bucket(BUCKETS.upgradeIntent),
    bus.bucket(BUCKETS.upgradeStatus),
  ]);
  return { desiredState, deviceInfo, upgradeIntent, upgradeStatus };
}
