/**
 * Helpers for the agent's startup steps. They report progress (to systemd, the log and the device info), limit the
 * total time for retries, and name the failed step in errors.
 *
 * @module
 */
import { errorText, type FailureClass, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { formatReadinessStatus, type ReadinessStep } from "../../contracts/devices/readiness.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { Notifier } from "../../lib/systemd/notify.ts";

interface ReadinessState {
  readonly step: ReadinessStep;
  /** Why this startup step cannot finish, if it is blocked. */
  readonly blocked?: string;
}

export class ReadinessReporter {
  readonly #notifier: Pick<Notifier, "notify">;
  readonly #log: Logger;
  #state: ReadinessState = { step: "config" };
  /** Called whenever a step has failed and will be tried again. */
  onWait: (step: ReadinessStep) => void = () => {};

  constructor(notifier: Pick<Notifier, "notify">, log: Logger) {
    this.#notifier = notifier;
    this.#log = log;
  }

  get state(): ReadinessState {
    return this.#state;
  }

  async enter(step: ReadinessStep, message: string): Promise<void> {
    this.#state = { step };
    this.#log.debug("startup step", { step });
    await this.#notifier.notify({ status: formatReadinessStatus(step, message) });
  }

  /**
   * Reports that a step has failed and will be retried.
   *
   * @param leftMs How much longer the step will retry; null for indefinitely
   */
  async wait(step: ReadinessStep, error: unknown, leftMs: number | null): Promise<void> {
    const why = bounded(errorText(error));
    this.#state = { step, blocked: why };
    this.onWait(step);
    this.#log.state("startup", "startup is waiting", { step, why }, "warn");
    const rest = leftMs === null ? "waiting" : `trying for ${Math.ceil(leftMs / 1_000)} s more`;
    await this.#notifier.notify({ status: formatReadinessStatus(step, `${why}, ${rest}`) });
  }

  ready(): void {
    this.#state = { step: "ready" };
  }

  /** Tells the service manager which startup step failed and why. The status stays visible after the agent exits. */
  async fail(step: ReadinessStep, error: unknown): Promise<void> {
    const why = bounded(errorText(error));
    this.#state = { step, blocked: why };
    await this.#notifier.notify({ status: formatReadinessStatus(step, why) });
  }
}

interface RetryWindowOptions {
  readonly windowMs: number;
  /** Average pause between attempts. It is jittered, so that devices that failed together do not retry together. */
  readonly pauseMs: number;
  readonly clock: Clock;
  readonly reporter: ReadinessReporter;
}

/**
 * Limits the total time that the agent's startup steps can spend waiting for NATS and Podman. Other waits do not count.
 */
export class RetryWindow {
  readonly #options: RetryWindowOptions;
  #leftMs: number;

  constructor(options: RetryWindowOptions) {
    this.#options = options;
    this.#leftMs = options.windowMs;
  }

  get leftMs(): number {
    return Math.max(0, this.#leftMs);
  }

  /** Runs `work`, and subtracts its duration from the time that startup has left for retries. */
  async spend<T>(work: () => Promise<T>): Promise<T> {
    const { clock } = this.#options;
    const startedMs = clock.monotonicMs();
    try {
      return await work();
    } finally {
      this.#leftMs -= clock.monotonicMs() - startedMs;
    }
  }

  /**
   * Retries a step until it succeeds or startup's time for retries runs out, with a last attempt at the very end.
   *
   * @param codes Retries only errors with these codes, and throws others as they are
   * @throws {StartupError} if time runs out. Its class is `environment`, so that an outage is not blamed on the agent
   */
  async retry<T>(
    step: ReadinessStep,
    work: () => Promise<T>,
    signal: AbortSignal,
    codes?: readonly string[],
  ): Promise<T> {
    const { clock, pauseMs, reporter } = this.#options;
    while (true) {
      signal.throwIfAborted();
      try {
        return await this.spend(work);
      } catch (error) {
        signal.throwIfAborted();
        if (!isFleetError(error) || codes?.includes(error.code) === false) throw error;
        if (this.#leftMs <= 0) throw new StartupError(step, error.message, "environment", error);
        await reporter.wait(step, error, this.#leftMs);
        await this.spend(() => clock.sleep(Math.min(Math.ceil(pauseMs * (0.5 + Math.random())), this.leftMs), signal));
      }
    }
  }
}

/** The agent failed to start. The exit code is 75 if `failureClass` is `environment`, and 1 otherwise. */
export class StartupError extends FleetError {
  readonly step: ReadinessStep;

  constructor(step: ReadinessStep, message: string, failureClass: FailureClass, cause?: unknown) {
    super(message, {
      code: "E_NOT_READY",
      retry: failureClass === "environment" ? "transient" : "permanent",
      failureClass,
      cause,
    });
    this.step = step;
  }
}

/**
 * Wraps a `FleetError` in a `StartupError` that names the failed step. Returns any other error unchanged, including one
 * that is already wrapped.
 */
export function startupErrorOf(step: ReadinessStep, error: unknown): unknown {
  if (error instanceof StartupError || !isFleetError(error)) return error;
  return new StartupError(step, errorText(error), error.failureClass, error);
}
