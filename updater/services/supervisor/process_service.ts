/**
 * The service manager for devices without root or systemd. The updater supervises the agent itself, and behaves like
 * systemd with `Type=notify`, `Restart=always`, `KillMode=control-group` and no start limit
 * (`tests/conformance/service_manager.ts`).
 *
 * - A start ends at READY, at the first exit before it, at the timeout, or without a verdict. After a failed start the
 *   agent keeps being restarted until it is stopped.
 * - A stop leaves no agent process behind, not even one that left the process group.
 * - The agent outlives the updater. The next updater adopts it if it was READY, and otherwise stops it before a start.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { ManagedPaths } from "../../../contracts/core/managed_paths.ts";
import { onAbort, pause } from "../../../lib/async.ts";
import { loweredBound } from "../../../lib/config/bounds.ts";
import { type Clock, systemClock, withDeadline } from "../../../lib/deadline.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import type { Logger } from "../../../lib/log.ts";
import { agentCommand, type AgentSurroundings, newInvocationId } from "../agent_command.ts";
import { currentBootId, KILL_GRACE_MS, terminate, type Termination } from "../processes.ts";
import {
  type ManagedService,
  SERVICE_RESTART_DELAY_MS,
  type ServiceBounds,
  type ServiceState,
  type ServiceTimes,
  serviceTimes,
  type StartOutcome,
  type StopOutcome,
} from "../service_manager.ts";
import { AgentOutput, ProcessRecordFile } from "./agent_files.ts";
import { adoptAgent, AgentRun, spawnAgent } from "./agent_process.ts";
import { NotifyInbox } from "./notify_inbox.ts";
import { Supervision } from "./supervision.ts";

/** Interval between checks of the agent output's size, in ms. */
const AGENT_OUTPUT_CHECK_MS = 60_000;

export interface ProcessServiceBounds extends ServiceBounds {
  readonly restartDelayMs?: number;
  /** A ready agent that is silent for this long is restarted. Default: no watchdog. */
  readonly watchdogMs?: number;
}

interface ProcessServiceOptions extends AgentSurroundings {
  readonly paths: Pick<
    ManagedPaths,
    "agentLink" | "agentConfig" | "processRecord" | "agentOutput" | "notifySocket"
  >;
  readonly fs: FileSystem;
  readonly log: Logger;
  readonly bounds?: ProcessServiceBounds;
  readonly clock?: Clock;
}

export type ProcessService = ManagedService;

const STOPPING = { kind: "no-verdict", why: "stopping", message: "the updater is stopping" } as const;
const CANCELED = { kind: "no-verdict", why: "canceled", message: "the agent was stopped before it was ready" } as const;
const ACTIVE_STATES = {
  starting: "activating",
  running: "active",
  ending: "deactivating",
  restarting: "activating",
} as const;

class ProcessServiceAdapter implements ProcessService {
  readonly unit = "fleet-agent";
  readonly #options: ProcessServiceOptions;
  readonly #clock: Clock;
  readonly #times: ServiceTimes;
  readonly #closing = new AbortController();
  readonly #output: AgentOutput;
  readonly #record: ProcessRecordFile;
  readonly #inbox: NotifyInbox;
  #supervision: Supervision | null = null;
  /** How many times this updater process has started the agent. The agent derives its restart count from it. */
  #starts = 0;
  #stopping: Promise<StopOutcome> | null = null;
  /** Whether the last stop of the agent needed SIGKILL. */
  #failed = false;

  constructor(options: ProcessServiceOptions) {
    const { paths, fs, log, bounds, clock = systemClock, user } = options;
    this.#options = options;
    this.#clock = clock;
    this.#times = serviceTimes(bounds);
    this.#output = new AgentOutput(paths.agentOutput);
    this.#record = new ProcessRecordFile(fs, paths.processRecord, log);
    this.#inbox = new NotifyInbox({
      path: paths.notifySocket,
      clock,
      log,
      onNotification: (notification) => {
        const taken = this.#supervision?.run?.applyNotification(notification, clock.monotonicMs());
        if (taken !== true) log.debug("ignoring a notification from another process", { ...notification });
      },
      gid: user?.gid,
    });
  }

  /** Takes over the agent of an earlier updater, if it was ready. */
  async adopt(): Promise<void> {
    const record = await this.#record.load();
    if (record === null || !record.ready || record.bootId !== currentBootId()) return;
    const process = adoptAgent(record, this.#clock);
    if (process === null) return;
    this.#options.log.info("agent adopted", { pid: record.pid, invocationId: record.invocationId });
    this.#supervise(new AgentRun(process, record.invocationId, this.#clock.monotonicMs(), true));
  }

  async start(): Promise<StartOutcome> {
    await this.#stopping;
    if (this.#closing.signal.aborted) return STOPPING;
    const supervision = this.#supervision ?? this.#supervise(null);
    const { phase, run } = supervision;
    if (phase === "running" && run !== null) return { kind: "ready", invocationId: run.invocationId };
    const boundMs = this.#times.startBoundMs;
    try {
      return await withDeadline(boundMs, "start the agent", () => supervision.nextOutcome(), { clock: this.#clock });
    } catch (error) {
      if (!isFleetError(error, "E_DEADLINE")) throw error;
      return { kind: "no-verdict", why: "bus-error", message: `the start did not finish within ${boundMs} ms` };
    }
  }

  ensureRunning(): void {
    if (this.#closing.signal.aborted || this.#stopping !== null) return;
    if (this.#supervision === null) this.#supervise(null);
  }

  async leaveRunning(): Promise<void> {
    await this.#stopping;
    this.ensureRunning();
  }

  async stop(): Promise<StopOutcome> {
    if (this.#closing.signal.aborted) return STOPPING;
    this.#stopping ??= this.#stop().finally(() => this.#stopping = null);
    const boundMs = this.#times.stopBoundMs;
    const stopping = this.#stopping;
    try {
      return await withDeadline(boundMs, "stop the agent", () => stopping, { clock: this.#clock });
    } catch (error) {
      if (!isFleetError(error, "E_DEADLINE")) throw error;
      return { kind: "not-stopped", message: `the agent did not stop within ${boundMs} ms` };
    }
  }

  show(): Promise<ServiceState> {
    return Promise.resolve(this.#state());
  }

  async close(): Promise<void> {
    this.#closing.abort();
    const supervision = this.#supervision;
    supervision?.end(STOPPING);
    await supervision?.done;
    await this.#stopping;
    supervision?.run?.process.release();
    await this.#inbox.close();
    await this.#record.settled();
  }

  #state(): ServiceState {
    const supervision = this.#supervision;
    if (supervision === null) return { active: this.#failed ? "failed" : "inactive", restarts: 0 };
    const { phase, run, restarts } = supervision;
    return defined({
      active: this.#stopping === null ? ACTIVE_STATES[phase] : "deactivating",
      restarts,
      mainPid: phase === "restarting" ? undefined : run?.process.pid,
      invocationId: run?.invocationId,
      statusText: run?.statusText,
    });
  }

  #supervise(adopted: AgentRun | null): Supervision {
    const { log, bounds } = this.#options;
    this.#failed = false;
    const supervision = new Supervision({
      launch: () => this.#launch(),
      clear: (run) => this.#clear(run),
      flushNotifications: () => this.#inbox.flush(),
      outputTail: () => this.#output.tail(),
      onReady: (run) => this.#remember(run),
      clock: this.#clock,
      log,
      startTimeoutMs: this.#times.startTimeoutMs,
      restartDelayMs: loweredBound(SERVICE_RESTART_DELAY_MS, bounds?.restartDelayMs),
      watchdogMs: bounds?.watchdogMs,
    }, adopted);
    this.#supervision = supervision;
    void this.#boundOutput(supervision.signal);
    return supervision;
  }

  async #launch(): Promise<AgentRun> {
    const { paths, bounds, log } = this.#options;
    const invocationId = newInvocationId();
    const args = ["--config", paths.agentConfig];
    const command = agentCommand(selectedProgram(paths.agentLink), args, this.#options, {
      NOTIFY_SOCKET: paths.notifySocket,
      INVOCATION_ID: invocationId,
      FLEET_AGENT_STARTS: `${++this.#starts}`,
      ...(bounds?.watchdogMs === undefined ? {} : { WATCHDOG_USEC: `${bounds.watchdogMs * 1_000}` }),
    });
    const startedMs = this.#clock.monotonicMs();
    const process = await this.#output.begin((descriptor) => {
      const level = descriptor === null ? "warn" : "debug";
      log.state("agent output", "agent output file", { kept: descriptor !== null }, level);
      return spawnAgent(command, descriptor);
    });
    const run = new AgentRun(process, invocationId, startedMs);
    this.#remember(run);
    return run;
  }

  #remember(run: AgentRun): void {
    const bootId = currentBootId();
    if (bootId === undefined) return;
    const { process: { pid, startTicks }, invocationId, isReady } = run;
    this.#record.save({ schema: 1, bootId, pid, startTicks, invocationId, ready: isReady });
  }

  /**
   * Terminates the remaining processes of an agent run, and every process that has the agent's `NOTIFY_SOCKET` in its
   * environment.
   */
  #clear(run: AgentRun | null): Promise<Termination> {
    return terminate({
      mark: { name: "NOTIFY_SOCKET", value: this.#options.paths.notifySocket },
      timeoutMs: this.#times.stopTimeoutMs,
      signal: this.#closing.signal,
      leader: run?.process,
      leaderExited: run?.process.exited,
    }, this.#clock);
  }

  async #stop(): Promise<StopOutcome> {
    const supervision = this.#supervision;
    supervision?.end(CANCELED);
    await supervision?.done;
    const termination = await this.#clear(supervision?.run ?? null);
    if (termination !== "left") await this.#untilReaped(supervision?.run?.process.reaped);
    if (this.#closing.signal.aborted) return STOPPING;
    if (termination === "left") {
      return { kind: "not-stopped", message: "an agent process is still running and cannot be killed" };
    }
    supervision?.run?.process.release();
    this.#supervision = null;
    this.#failed = termination === "killed";
    if (supervision !== null) this.#options.log.info("agent stopped", { killed: this.#failed });
    this.#record.clear();
    return { kind: "stopped" };
  }

  /**
   * Waits until the process is reaped, for at most the kill grace period. Polling `/proc` is not enough: it shows a
   * zombie as soon as the main thread exits, while other threads may still hold the process's files open.
   */
  async #untilReaped(reaped: Promise<unknown> | undefined): Promise<void> {
    const waiting = new AbortController();
    using _ = onAbort(this.#closing.signal, () => waiting.abort());
    await Promise.race([reaped, pause(this.#clock, KILL_GRACE_MS, waiting.signal)]);
    waiting.abort();
  }

  async #boundOutput(signal: AbortSignal): Promise<void> {
    try {
      for (;;) {
        await this.#clock.sleep(AGENT_OUTPUT_CHECK_MS, signal);
        this.#output.trim();
      }
    } catch {
      // The supervision has ended.
    }
  }
}

/**
 * Resolves the agent's symlink to a binary. Do this once per start, so that a change to the symlink cannot mix two
 * binaries in one start.
 */
function selectedProgram(link: string): string {
  try {
    return Deno.realPathSync(link);
  } catch {
    return link;
  }
}

/**
 * Opens the service and adopts an earlier updater's agent. The caller must hold the updater's lock.
 *
 * @throws {FleetError} `E_NOTIFY_*` if the notify socket cannot be created
 */
export async function openProcessService(options: ProcessServiceOptions): Promise<ProcessService> {
  const adapter = new ProcessServiceAdapter(options);
  await adapter.adopt();
  return adapter;
}
