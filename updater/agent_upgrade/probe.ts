/**
 * Runs the self-test of a new agent binary (the candidate) as the agent's user. It decides whether a failure is the
 * binary's fault (`version`) or the device's (`environment`).
 *
 * @module
 */
import { type SelfTestCheck, type SelfTestReport, selfTestReport } from "../../contracts/releases/agent_upgrade.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, type FailureClass, isFleetError } from "../../contracts/core/errors.ts";
import { type Architecture, bounded } from "../../contracts/core/formats.ts";
import type { Failure } from "../../contracts/updater/journal.ts";
import { PROBE_OUTPUT_MAX_BYTES, PROBE_TIMEOUT_MS, SELF_TEST_REPORT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { ENVIRONMENT_STEPS, EXIT_ENVIRONMENT, READINESS_STEPS } from "../../contracts/devices/readiness.ts";
import type { UpgradeReason } from "../../contracts/releases/upgrade_reasons.ts";
import { loweredBound } from "../../lib/config/bounds.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { agentCommand, type AgentSurroundings, executableProblem, newInvocationId } from "../services/agent_command.ts";
import { type CandidateRunner, lastLines, runBounded, type RunOutcome } from "../services/run_bounded.ts";
import { boundedPostMortem } from "./verdict.ts";

export type ProbeOutcome =
  | { readonly kind: "passed" }
  | { readonly kind: "failed" } & Required<Failure>;

export interface Prober {
  /**
   * Runs `<path> --self-test` with limits on time and output. The version compiled into the binary must equal
   * `targetVersion`. Never throws.
   */
  probe(path: string, targetVersion: string, signal: AbortSignal): Promise<ProbeOutcome>;
}

/**
 * How long to retry executing a new agent binary after ETXTBSY (text file busy), in ms. A child that the updater has
 * forked can briefly hold the file open for writing.
 */
export const EXEC_BUSY_RETRY_MS = 1_000;
/** Interval between tries to execute a new agent binary that fails with ETXTBSY (text file busy), in ms. */
export const EXEC_BUSY_PAUSE_MS = 25;

export interface SelfTestProberOptions extends AgentSurroundings {
  /** The path of the agent's real configuration file, which the self-test parses. */
  readonly configPath: string;
  /** The self-test's timeout, in ms. It can only be lower than the default, {@link PROBE_TIMEOUT_MS}. */
  readonly timeoutMs?: number | undefined;
  /** Defaults to this machine's architecture. */
  readonly arch?: Architecture;
  readonly clock?: Clock;
  /** Runs the self-test. By default, the self-test runs as a child process. */
  readonly runner?: CandidateRunner | undefined;
}

/** These match ETXTBSY (text file busy) in the error messages of Deno and of setpriv. */
const SPAWN_BUSY_REGEXP = /os error 26\b/;
const EXEC_BUSY_REGEXP = /^setpriv: .*: Text file busy\s*$/;
const SETPRIV_CANNOT_EXECUTE = 126;
/** Matches the errors for a lack of processes, memory or file descriptors: EAGAIN, ENOMEM, ENFILE and EMFILE. */
const SPAWN_EXHAUSTED_REGEXP = /os error (?:11|12|23|24)\b/;

/** A prober that runs `<candidate> --self-test --config <path>`. */
export function selfTestProber(options: SelfTestProberOptions): Prober {
  const { arch = Deno.build.arch, clock = systemClock, runner = childRunner(options, clock) } = options;
  const args = ["--self-test", "--config", options.configPath];
  const timeoutMs = loweredBound(PROBE_TIMEOUT_MS, options.timeoutMs);
  return {
    async probe(path, version, signal) {
      const problem = await executableProblem(path, arch);
      if (problem !== undefined) return notStarted("version", "NotExecutable", `${path} ${problem}`);
      try {
        const run = await retryWhileBusy(clock, () => runner(path, args, { timeoutMs, signal }));
        return judgeProbe(run, { version, arch });
      } catch (error) {
        return judgeSpawnError(path, error);
      }
    },
  };
}

function childRunner(surroundings: AgentSurroundings, clock: Clock): CandidateRunner {
  return (path, args, { timeoutMs, signal }) => {
    const mark = { name: "INVOCATION_ID", value: newInvocationId() };
    return runBounded(agentCommand(path, args, surroundings, { [mark.name]: mark.value }), {
      timeoutMs,
      maxOutputBytes: PROBE_OUTPUT_MAX_BYTES,
      clock,
      signal,
      mark,
    });
  };
}

/**
 * Retries `start` while it fails with ETXTBSY. If the updater forks while it writes the binary, the child inherits the
 * writable descriptor. Linux refuses to execute the binary until that child calls exec.
 */
async function retryWhileBusy(clock: Clock, start: () => Promise<RunOutcome>): Promise<RunOutcome> {
  const endMs = clock.monotonicMs() + EXEC_BUSY_RETRY_MS;
  for (;;) {
    const isLastTry = clock.monotonicMs() >= endMs;
    try {
      const run = await start();
      if (isLastTry || !isBusy(run)) return run;
    } catch (error) {
      if (isLastTry || !SPAWN_BUSY_REGEXP.test(errorText(error))) throw error;
    }
    await clock.sleep(EXEC_BUSY_PAUSE_MS);
  }
}

function isBusy(run: RunOutcome): boolean {
  return run.end === "exit" && run.exitCode === SETPRIV_CANNOT_EXECUTE &&
    EXEC_BUSY_REGEXP.test(new TextDecoder().decode(run.stderr));
}

function judgeSpawnError(path: string, error: unknown): ProbeOutcome {
  if (isFleetError(error) && error.failureClass === "environment") {
    return notStarted("environment", "ProbeUnavailable", errorText(error));
  }
  if (SPAWN_EXHAUSTED_REGEXP.test(errorText(error))) {
    return notStarted("environment", "ResourcesExhausted", "the self-test cannot start: out of system resources");
  }
  return notStarted("version", "NotExecutable", `${path} cannot be started`);
}

function notStarted(failureClass: "version" | "environment", reason: UpgradeReason, error: string): ProbeOutcome {
  return {
    kind: "failed",
    reason,
    error: bounded(error),
    failureClass,
    postMortem: { stage: "probe", result: "exec" },
  };
}

interface ProbeTarget {
  readonly version: string;
  readonly arch: Architecture;
}

/** Decides whether a self-test passed and, if not, what is at fault. Pure. */
export function judgeProbe(run: RunOutcome, target: ProbeTarget): ProbeOutcome {
  switch (run.end) {
    case "canceled":
      return failedProbe(run, "internal", "ProbeCanceled", "the updater is stopping");
    case "timeout":
      return failedProbe(run, "version", "ProbeTimeout", `the self-test timed out after ${run.durationMs} ms`);
    case "output":
      return failedProbe(
        run,
        "version",
        "ProbeOutputTooLarge",
        `the self-test printed more than ${PROBE_OUTPUT_MAX_BYTES} bytes`,
      );
    case "signal":
      // SIGKILL almost always comes from the OOM killer, because the self-test needs memory on top of the running
      // agent's.
      if (run.signal === "SIGKILL") {
        return failedProbe(
          run,
          "environment",
          "EnvironmentUnavailable",
          "the self-test was killed, probably out of memory",
        );
      }
      return failedProbe(run, "version", "ProbeKilled", `the self-test was killed by ${run.signal ?? "a signal"}`);
    case "exit":
      return judgeExit(run, target);
  }
}

function judgeExit(run: RunOutcome, target: ProbeTarget): ProbeOutcome {
  let report: SelfTestReport;
  try {
    report = decodeBytes(selfTestReport, run.stdout, SELF_TEST_REPORT_MAX_BYTES);
  } catch (error) {
    if (run.exitCode === EXIT_ENVIRONMENT) {
      const message = `the self-test exited with ${EXIT_ENVIRONMENT}: its environment is unavailable`;
      return failedProbe(run, "environment", "EnvironmentUnavailable", message);
    }
    const problem = run.stdout.byteLength === 0 ? "no output" : errorText(error);
    return failedProbe(
      run,
      "version",
      "ReportInvalid",
      `the self-test exited with ${run.exitCode} and its report cannot be read: ${problem}`,
    );
  }
  return judgeReport(run, report, target);
}

function judgeReport(run: RunOutcome, report: SelfTestReport, target: ProbeTarget): ProbeOutcome {
  if (report.version !== target.version) {
    const error = `the candidate is version ${report.version}, expected ${target.version}`;
    return failedProbe(run, "version", "VersionMismatch", error);
  }
  if (report.arch !== target.arch) {
    const error = `the candidate is built for ${report.arch}, but this device is ${target.arch}`;
    return failedProbe(run, "version", "ArchMismatch", error);
  }
  const bad = report.checks.filter(({ result }) => result === "failed");
  // Report a failed check that is the binary's fault in preference to one that is the environment's fault.
  const worst = bad.find((check) => !isEnvironment(check)) ?? bad[0];
  if (worst !== undefined) {
    const error = `self-test check ${worst.name} failed: ${worst.reason ?? "no reason given"}`;
    return isEnvironment(worst)
      ? failedProbe(run, "environment", "EnvironmentUnavailable", error, worst)
      : failedProbe(run, "version", "SelfTestFailed", error, worst);
  }
  if (!report.passed) {
    return failedProbe(run, "version", "SelfTestFailed", "the self-test did not pass and names no failed check");
  }
  if (run.exitCode !== 0) {
    return failedProbe(run, "version", "SelfTestFailed", `the self-test passed and then exited with ${run.exitCode}`);
  }
  return { kind: "passed" };
}

function isEnvironment({ name, failureClass }: SelfTestCheck): boolean {
  if (failureClass !== undefined) return failureClass === "environment";
  const step = READINESS_STEPS.find((known) => known === name);
  return step !== undefined && ENVIRONMENT_STEPS.has(step);
}

function failedProbe(
  run: RunOutcome,
  failureClass: FailureClass,
  reason: UpgradeReason,
  error: string,
  check?: SelfTestCheck,
): ProbeOutcome {
  const postMortem = boundedPostMortem(defined({
    stage: "probe",
    result: resultWord(run),
    durationMs: run.durationMs,
    lastLines: lastLines(run.stderr.byteLength > 0 ? run.stderr : run.stdout),
    exitCode: run.exitCode,
    signal: run.signal,
    failedCheck: check && { name: check.name, reason: check.reason ?? "no reason given" },
  }));
  return { kind: "failed", reason, error: bounded(error.toWellFormed()), failureClass, postMortem };
}

/** Names the outcome like systemd's `Result` property, where systemd has an equivalent value. */
function resultWord({ end, exitCode }: RunOutcome): string {
  if (end !== "exit") return end;
  return exitCode === 0 ? "success" : "exit-code";
}
