/**
 * The ports of an agent upgrade. Each adapter passes its port's conformance suite.
 *
 * @module
 */
import type { RunOutcome } from "../services/run_bounded.ts";
import type { Failure } from "./journal.ts";

export type { Fetcher, FetchRequest } from "../../lib/fetch/fetcher.ts";

/** Only `failed` is a verdict on the process. */
export type StartOutcome =
  | { readonly kind: "ready"; readonly invocationId?: string }
  | {
    readonly kind: "failed";
    /** systemd's `Result`. The last two are the machine's fault. */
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
    /** Last `STATUS=` of the process, read before anything stops it. */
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

/** Stopped means inactive or failed, with no process left. */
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
   * Starts the agent that the link selects and waits for READY, failure or the timeout. Returns `ready` if it is
   * already active. Earlier starts and failures never cause a refusal.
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
  /** Starts the agent if nothing else does so at boot. */
  ensureRunning(): void;
  /** Leaves the agent running. Jobs in progress end without a verdict. */
  close(): Promise<void>;
}

export type ProbeOutcome =
  | { readonly kind: "passed" }
  | { readonly kind: "failed" } & Required<Failure>;

export interface Prober {
  /** Runs `<path> --self-test`, bounded in time and output, and requires the compiled version. Never throws. */
  probe(path: string, targetVersion: string, signal: AbortSignal): Promise<ProbeOutcome>;
}

/**
 * Runs a candidate to completion, as a child process or in a transient unit, and leaves no process behind.
 *
 * @throws The runtime's spawn error, or a `FleetError`: of class `environment` if the machine is at fault, with code
 * `E_NOT_EXECUTABLE` if the candidate is
 */
export type CandidateRunner = (
  path: string,
  args: readonly string[],
  bounds: { readonly timeoutMs: number; readonly signal: AbortSignal },
) => Promise<RunOutcome>;
