/**
 * Supervises the agent until it is told to stop, as systemd does with `Restart=always`: starts the agent, waits for
 * READY, and restarts it whenever it exits.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { onAbort, pause } from "../../../lib/async.ts";
import { type Clock, untilTimeout } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import type { Termination } from "../processes.ts";
import { lastLines } from "../run_bounded.ts";
import type { StartOutcome } from "../service_manager.ts";
import { EXIT_EXEC } from "../systemd/unit_properties.ts";
import { type AgentRun, type ProcessExit, SpawnError } from "./agent_process.ts";

interface SupervisionContext {
  /** Starts the currently selected binary. @throws {SpawnError} */
  launch(): Promise<AgentRun>;
  /** Terminates what is left of an agent's process group, and any stray agent processes. */
  clear(run: AgentRun | null): Promise<Termination>;
  flushNotifications(): Promise<void>;
  outputTail(): Uint8Array;
  onReady(run: AgentRun): void;
  readonly clock: Clock;
  readonly log: Logger;
  readonly startTimeoutMs: number;
  readonly restartDelayMs: number;
  /** A ready agent that is silent for this long is restarted. Default: no watchdog. */
  readonly watchdogMs?: number | undefined;
}

type SupervisionPhase = "starting" | "running" | "ending" | "restarting";

type RunEvent =
  | { readonly kind: "ready" }
  | { readonly kind: "exited"; readonly exit: ProcessExit }
  | { readonly kind: "timeout" }
  | { readonly kind: "ended" };

export class Supervision {
  readonly #context: SupervisionContext;
  readonly #ending = new AbortController();
  readonly #waiting = new Set<(outcome: StartOutcome) => void>();
  #pause = new AbortController();
  #phase: SupervisionPhase = "starting";
  #run: AgentRun | null = null;
  #restarts = 0;
  /** Resolves when supervision has ended; the agent may still be running. */
  readonly done: Promise<void>;

  /**
   * Starts supervising the agent at once.
   *
   * @param adopted A ready agent that an earlier updater started
   */
  constructor(context: SupervisionContext, adopted: AgentRun | null) {
    this.#context = context;
    this.#run = adopted;
    if (adopted !== null) this.#phase = "running";
    this.done = this.#supervise();
  }

  get phase(): SupervisionPhase {
    return this.#phase;
  }

  /** The current or last agent process, with the state that it has reported. */
  get run(): AgentRun | null {
    return this.#run;
  }

  /** Automatic restarts so far. */
  get restarts(): number {
    return this.#restarts;
  }

  /** Aborts when supervision ends. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  /**
   * Waits for the outcome of the agent's current start. If none is in progress, waits for the next start, which then
   * skips the restart delay.
   */
  nextOutcome(): Promise<StartOutcome> {
    const { promise, resolve } = Promise.withResolvers<StartOutcome>();
    this.#waiting.add(resolve);
    this.#pause.abort();
    return promise;
  }

  /** Stops supervising and leaves the agent running. Callers that are waiting for a start get `outcome`. */
  end(outcome: StartOutcome): void {
    this.#ending.abort();
    this.#pause.abort();
    this.#answer(outcome);
  }

  #answer(outcome: StartOutcome): void {
    for (const resolve of this.#waiting) resolve(outcome);
    this.#waiting.clear();
  }

  async #supervise(): Promise<void> {
    const { clear, clock, log, restartDelayMs } = this.#context;
    while (!this.signal.aborted) {
      if (this.#phase === "running" || await this.#start()) await this.#untilEnd();
      if (this.signal.aborted) return;
      this.#phase = "ending";
      await clear(this.#run);
      if (this.signal.aborted) return;
      this.#phase = "restarting";
      this.#restarts++;
      this.#pause = new AbortController();
      // Skip the restart delay if a caller is waiting for the agent to start.
      if (this.#waiting.size === 0) await pause(clock, restartDelayMs, this.#pause.signal);
      log.debug("agent restarting", { restarts: this.#restarts });
    }
  }

  /**
   * Starts the agent, and gives the outcome to the callers that wait for it.
   *
   * @returns whether the agent became ready
   */
  async #start(): Promise<boolean> {
    this.#phase = "starting";
    const outcome = await this.#launchAndAwaitOutcome();
    if (outcome === null) return false;
    if (outcome.kind === "ready") this.#phase = "running";
    this.#answer(outcome);
    return outcome.kind === "ready";
  }

  /** Launches the agent, and waits until it is ready or has failed. Returns null if supervision ends first. */
  async #launchAndAwaitOutcome(): Promise<StartOutcome | null> {
    const { clear, launch, startTimeoutMs, clock, log, onReady, flushNotifications } = this.#context;
    if (await clear(null) === "left") {
      return { kind: "no-verdict", why: "refused", message: "an agent process is still running and cannot be killed" };
    }
    if (this.signal.aborted) return null;
    let run: AgentRun;
    try {
      run = await launch();
    } catch (error) {
      return spawnFailure(error);
    }
    this.#run = run;
    log.info("agent started", { pid: run.process.pid, invocationId: run.invocationId });
    const event = await this.#firstEvent(run, {
      timeout: (signal) => untilTimeout(clock, startTimeoutMs, signal),
      ready: run.ready,
    });
    if (event.kind === "ended") return null;
    // Notifications sent just before the exit still count.
    if (event.kind !== "ready") await flushNotifications();
    if (!run.isReady) return this.#failure(run, event);
    log.info("agent ready", { pid: run.process.pid, durationMs: this.#ageMs(run) });
    onReady(run);
    return { kind: "ready", invocationId: run.invocationId };
  }

  #ageMs(run: AgentRun): number {
    return Math.round(this.#context.clock.monotonicMs() - run.startedMs);
  }

  #failure(run: AgentRun, event: RunEvent): StartOutcome {
    const { outputTail, log } = this.#context;
    const end = event.kind === "exited" ? startResult(event.exit) : { result: "timeout" as const };
    const durationMs = this.#ageMs(run);
    log.warn("agent not ready", { pid: run.process.pid, ...end, statusText: run.statusText, durationMs });
    return {
      kind: "failed",
      ...end,
      lastLines: lastLines(outputTail()),
      durationMs,
      invocationId: run.invocationId,
      ...defined({ statusText: run.statusText }),
    };
  }

  /** Waits until the ready agent exits or its watchdog times out. */
  async #untilEnd(): Promise<void> {
    const { log, watchdogMs } = this.#context;
    const run = this.#run;
    if (run === null) return;
    const event = await this.#firstEvent(run, {
      timeout: (signal) => this.#untilSilent(run, signal),
      ready: new Promise(() => {}),
    });
    if (event.kind === "timeout") log.warn("agent watchdog timed out", { pid: run.process.pid, watchdogMs });
    if (event.kind === "exited") log.warn("agent exited", { pid: run.process.pid, ...event.exit });
  }

  async #untilSilent(run: AgentRun, signal: AbortSignal): Promise<void> {
    const { clock, flushNotifications, watchdogMs } = this.#context;
    if (watchdogMs === undefined) return await new Promise(() => {});
    const restMs = () => run.aliveMs + watchdogMs - clock.monotonicMs();
    while (restMs() > 0) {
      await clock.sleep(restMs(), signal);
      // If the updater was suspended, its timer fires before it has read what the agent sent meanwhile.
      if (restMs() <= 0) await flushNotifications();
    }
  }

  async #firstEvent(
    run: AgentRun,
    { timeout, ready }: { readonly timeout: (signal: AbortSignal) => Promise<void>; readonly ready: Promise<void> },
  ): Promise<RunEvent> {
    const { promise, resolve } = Promise.withResolvers<RunEvent>();
    using _ = onAbort(this.signal, () => resolve({ kind: "ended" }));
    const timing = new AbortController();
    timeout(timing.signal).then(() => resolve({ kind: "timeout" }), () => {});
    ready.then(() => resolve({ kind: "ready" }), () => {});
    run.process.exited.then((exit) => resolve({ kind: "exited", exit }), () => {});
    try {
      return await promise;
    } finally {
      timing.abort();
    }
  }
}

function spawnFailure(error: unknown): StartOutcome {
  const message = errorText(error);
  // A lack of resources is not the binary's fault.
  if (!(error instanceof SpawnError) || error.resources) return { kind: "no-verdict", why: "refused", message };
  return { kind: "failed", result: "exit-code", exitCode: EXIT_EXEC, lastLines: [message], durationMs: 0 };
}

type Failed = Extract<StartOutcome, { kind: "failed" }>;

/**
 * Signals that systemd treats as a clean exit. Before READY they are therefore a protocol failure, like exit code 0.
 */
const CLEAN_SIGNALS: ReadonlySet<string> = new Set(["SIGHUP", "SIGINT", "SIGTERM", "SIGPIPE"]);

/** systemd's `$SERVICE_RESULT` for a `Type=notify` service that exits before READY (systemd.exec(5)). */
export function startResult({ exitCode, signal }: ProcessExit): Pick<Failed, "result" | "exitCode" | "signal"> {
  if (signal !== undefined) return { result: CLEAN_SIGNALS.has(signal) ? "protocol" : "signal", signal };
  if (exitCode === undefined || exitCode === 0) return { result: "protocol", exitCode: 0 };
  return { result: "exit-code", exitCode };
}
