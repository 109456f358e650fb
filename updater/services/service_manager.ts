/**
 * The interface to the agent's service manager, and its timeouts. Each adapter passes the same conformance suite.
 *
 * @module
 */
import {
  SERVICE_START_TIMEOUT_MS,
  SERVICE_STOP_TIMEOUT_MS,
  UPDATER_START_BOUND_MS,
  UPDATER_STOP_BOUND_MS,
} from "../../contracts/core/limits.ts";
import { loweredBound } from "../../lib/config/bounds.ts";

/** Delay before a service is restarted (RestartSec), in ms. */
export const SERVICE_RESTART_DELAY_MS = 3_000;

/** Configured timeouts of the agent's service. They can shorten the compiled-in timeouts, but not extend them. */
export interface ServiceBounds {
  readonly startTimeoutMs?: number;
  readonly stopTimeoutMs?: number;
}

/**
 * Time limits for starting and stopping the agent. The service manager enforces the `…TimeoutMs` values. The `…BoundMs`
 * values limit the updater's wait, and add a margin so that the service manager always times out first.
 */
export interface ServiceTimes extends Required<ServiceBounds> {
  readonly startBoundMs: number;
  readonly stopBoundMs: number;
}

export function serviceTimes(bounds: ServiceBounds = {}): ServiceTimes {
  const startTimeoutMs = loweredBound(SERVICE_START_TIMEOUT_MS, bounds.startTimeoutMs);
  const stopTimeoutMs = loweredBound(SERVICE_STOP_TIMEOUT_MS, bounds.stopTimeoutMs);
  return {
    startTimeoutMs,
    stopTimeoutMs,
    startBoundMs: startTimeoutMs + (UPDATER_START_BOUND_MS - SERVICE_START_TIMEOUT_MS),
    stopBoundMs: stopTimeoutMs + (UPDATER_STOP_BOUND_MS - SERVICE_STOP_TIMEOUT_MS),
  };
}

/** The result of starting the agent. Only `failed` means that the agent's process failed. */
export type StartOutcome =
  | { readonly kind: "ready"; readonly invocationId?: string }
  | {
    readonly kind: "failed";
    /** systemd's `Result`. `oom-kill` and `resources` are the device's fault, not the binary's. */
    readonly result:
      | "protocol"
      | "exit-code"
      | "signal"
      | "core-dump"
      | "timeout"
      | "watchdog"
      | "oom-kill"
      | "resources";
    readonly exitCode?: number;
    readonly signal?: string;
    /** The last `STATUS=` notification of the process, read before anything stops the service. */
    readonly statusText?: string;
    /** Last output lines, oldest first, bounded. */
    readonly lastLines: readonly string[];
    readonly durationMs: number;
    readonly invocationId?: string;
  }
  | {
    readonly kind: "no-verdict";
    readonly why: "canceled" | "refused" | "bus-error" | "stopping";
    readonly message: string;
  };

/** The result of stopping the agent. `stopped` means that its service is inactive or failed, with no process left. */
export type StopOutcome =
  | { readonly kind: "stopped" }
  | { readonly kind: "not-stopped"; readonly message: string }
  | { readonly kind: "no-verdict"; readonly message: string };

export interface ServiceState {
  readonly active: "active" | "activating" | "deactivating" | "inactive" | "failed";
  readonly mainPid?: number;
  readonly invocationId?: string;
  readonly statusText?: string;
  /** Automatic restarts since the last start. */
  readonly restarts: number;
}

/** Controls the agent's unit. A failure of the process is an outcome, never an exception. */
export interface ServiceManager {
  /** Name of the unit, for status fields. */
  readonly unit: string;
  /** The unit's name in journald, if its output goes there. */
  readonly journalUnit?: string;
  /**
   * Starts the agent that the symlink points at, and waits for READY, failure or the timeout. Returns `ready` if the
   * agent is already active. Earlier starts and failures never cause a refusal.
   */
  start(): Promise<StartOutcome>;
  /** Starts the agent unless it is running or starting, without waiting, and keeps it running from then on. */
  leaveRunning(): Promise<void>;
  /** Stops the agent and waits until no process is left or the timeout passes. Succeeds if it is not running. */
  stop(): Promise<StopOutcome>;
  show(): Promise<ServiceState>;
}

/** A service manager with hooks for the updater's startup and shutdown. */
export interface ManagedService extends ServiceManager {
  /** Starts the agent at boot, unless the service manager does so by itself, as systemd does. */
  ensureRunning(): void;
  /** Leaves the agent running. A start or stop in progress resolves as neither a success nor a failure of the agent. */
  close(): Promise<void>;
}
