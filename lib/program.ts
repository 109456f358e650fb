/**
 * What every program needs around its main function: command-line handling, signals, exit codes, and a one-line report
 * of a fatal error.
 *
 * @module
 */
import { errorText, FleetError, isFleetError } from "../contracts/core/errors.ts";
import { bounded } from "../contracts/core/formats.ts";
import type { Logger } from "./log.ts";
import { LOG_FIELD_MAX_CHARS } from "./log_format.ts";
import { printable, withoutUrlSecrets } from "./printable.ts";

/** Exit codes of every program, following sysexits.h where it applies. */
export const EXIT_CODES = {
  /** Success, or a daemon that shut down gracefully after a signal. */
  ok: 0,
  failed: 1,
  usage: 64,
  /** A bug. */
  internal: 70,
  /** A network, disk or clock problem. The same command may succeed later. */
  environment: 75,
  configuration: 78,
} as const;

/** The signals that stop a program, with their numbers. An interrupted program exits with 128 plus the number. */
const STOP_SIGNALS = { SIGHUP: 1, SIGINT: 2, SIGTERM: 15 } as const;
type StopSignal = keyof typeof STOP_SIGNALS;

/** The abort reason of the signal that {@link runProgram} passes to `main`. */
export class StopRequest extends FleetError {
  readonly signal: StopSignal;

  constructor(signal: StopSignal) {
    super(`Stopped by ${signal}`, { code: "E_STOPPED", retry: "transient", failureClass: "environment" });
    this.signal = signal;
  }
}

export function exitCodeOf(error: unknown): number {
  if (error instanceof StopRequest) return 128 + STOP_SIGNALS[error.signal];
  if (!isFleetError(error)) return EXIT_CODES.internal;
  if (error.code === "E_USAGE") return EXIT_CODES.usage;
  if (error.code.startsWith("E_CONFIG")) return EXIT_CODES.configuration;
  return error.failureClass === "environment" ? EXIT_CODES.environment : EXIT_CODES.failed;
}

export interface Program {
  /** Prefix of the error line. */
  readonly name: string;
  /** Where a daemon logs a fatal error. Default a plain line on standard error. */
  readonly logger?: Logger | undefined;
  /**
   * Runs the program, and returns its exit code. The signal aborts with a {@link StopRequest} on SIGTERM, SIGINT and
   * SIGHUP.
   */
  main(signal: AbortSignal): Promise<number>;
  /** Whether to ignore an uncaught error. */
  isHarmless?(error: unknown): boolean;
}

function topStackFrame(error: unknown): string {
  const frame = error instanceof Error ? error.stack?.split("\n").find((line) => line.trim().startsWith("at ")) : "";
  return frame?.trim() ?? "";
}

function report({ name, logger }: Program, error: unknown): void {
  const defect = !isFleetError(error);
  if (logger !== undefined) {
    const stack = defect && error instanceof Error ? error.stack : undefined;
    logger.error(defect ? "exiting after an internal error" : "exiting after an error", { error, stack });
    return;
  }
  const text = defect ? `internal error: ${errorText(error)} ${topStackFrame(error)}`.trim() : errorText(error);
  const line = bounded(withoutUrlSecrets(text), LOG_FIELD_MAX_CHARS);
  try {
    Deno.stderr.writeSync(new TextEncoder().encode(`${name}: ${printable(line)}\n`));
  } catch {
    // Standard error is closed.
  }
}

function endWith(program: Program, error: unknown): never {
  // A reader such as `head` has closed the pipe: exit quietly, as if killed by SIGPIPE.
  if (error instanceof Deno.errors.BrokenPipe && program.logger === undefined) Deno.exit(128 + 13);
  if (!(error instanceof StopRequest)) report(program, error);
  Deno.exit(exitCodeOf(error));
}

function listenForStopSignals(): AbortSignal {
  const stopping = new AbortController();
  let interrupts = 0;
  for (const name of Object.keys(STOP_SIGNALS) as StopSignal[]) {
    Deno.addSignalListener(name, () => {
      // A second Ctrl-C exits at once, but a supervisor's second SIGTERM must not cut a graceful shutdown short.
      if (name === "SIGINT" && ++interrupts > 1) Deno.exit(128 + STOP_SIGNALS.SIGINT);
      stopping.abort(new StopRequest(name));
    });
  }
  return stopping.signal;
}

async function runMain(program: Program, signal: AbortSignal): Promise<void> {
  try {
    Deno.exit(await program.main(signal));
  } catch (error) {
    endWith(program, error);
  }
}

/**
 * Runs a program and exits with its code, abandoning any work still in progress. A {@link FleetError} is reported in
 * one line; so is an uncaught error, with exit code 70.
 *
 * It returns at once so that no program uses a top-level `await`: the runtime frees the memory used for compiling, 5 to
 * 10 MiB per daemon, only after the main module has finished.
 */
export function runProgram(program: Program): void {
  const onUncaught = (event: Event, error: unknown) => {
    // Another listener may have handled the error.
    if (event.defaultPrevented) return;
    event.preventDefault();
    if (program.isHarmless?.(error) !== true) endWith(program, error);
  };
  globalThis.addEventListener("error", (event) => onUncaught(event, event.error));
  globalThis.addEventListener("unhandledrejection", (event) => onUncaught(event, event.reason));
  // If the event loop runs empty before `main` returns, the program is deadlocked. Report that, instead of exiting with
  // success.
  globalThis.addEventListener(
    "beforeunload",
    () => endWith(program, new Error("deadlock: waiting with no pending work")),
  );
  void runMain(program, listenForStopSignals());
}

/** An error in what the user gave: an argument, or a file that it names. */
export function inputError(message: string, cause?: unknown): FleetError {
  return new FleetError(message, { code: "E_USAGE", cause });
}

/** A command-line error, from a message or from the first sentence of what `parseArgs` threw. */
export function usageError(program: string, problem: unknown): FleetError {
  const text = typeof problem === "string" ? problem : errorText(problem).replace(/\. .*$|\.$/, "");
  return new FleetError(`${text}; see ${program} --help`, { code: "E_USAGE", failureClass: "policy" });
}

interface CommandLineProgram<T> {
  readonly name: string;
  readonly args: readonly string[];
  readonly log: Logger;
  /**
   * Parses the arguments.
   *
   * @throws {FleetError} `E_USAGE`
   */
  readonly parse: (args: readonly string[]) => T;
  /** Whether the invocation runs a service. A service logs its fatal error; a command prints a plain line. */
  readonly isService: (invocation: T) => boolean;
  /** Returns the exit code. */
  readonly main: (invocation: T, signal: AbortSignal) => Promise<number>;
}

/** Parses a command line and runs it with {@link runProgram}. */
export function runCommandLine<T>(program: CommandLineProgram<T>): void {
  const { name, args, log, parse, isService, main } = program;
  let invocation: T;
  try {
    invocation = parse(args);
  } catch (error) {
    return runProgram({ name, main: () => Promise.reject(error) });
  }
  runProgram({ name, logger: isService(invocation) ? log : undefined, main: (signal) => main(invocation, signal) });
}
