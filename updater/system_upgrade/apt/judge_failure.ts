/**
 * Turns a failed apt or dpkg command into a reason and a report. Only this file and `unusable_sources.ts` read their
 * error messages.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { type FailureReason, type UpgradeFailure, upgradeFailure } from "../../../contracts/updater/ledger.ts";
import { COMMAND_NAME_MAX_CHARS, COMMAND_REPORT_MAX_BYTES } from "../../../contracts/core/limits.ts";
import type { CommandReport } from "../../../contracts/updater/system_upgrade.ts";
import { withLastLines } from "../../machine/record_store.ts";
import type { CommandEnd } from "../ports.ts";

/**
 * The step in which a command failed. It determines the failure's reason if the output matches no pattern in `RULES`.
 * `begin` means that the command never started.
 */
export type AptStep = "begin" | "inspect" | "refresh" | "simulate" | "download" | "configure" | "upgrade";

interface Judgement {
  readonly reason: FailureReason;
  /** The output line that matched a rule or, if none did, the most relevant error line. */
  readonly error: string;
}

interface Rule {
  readonly pattern: RegExp;
  readonly reason: FailureReason;
  /** Steps to which the rule applies. Defaults to all. */
  readonly steps?: readonly AptStep[];
}

/** Rules that map apt's and dpkg's output to failure reasons. The first rule that matches any line wins. */
const RULES: readonly Rule[] = [
  { pattern: /^refused: the upgrade would remove /, reason: "ProtectedRemoval", steps: ["upgrade"] },
  // The two disk rules come before the lock rule, because a full or read-only disk also causes lock errors.
  { pattern: /No space left on device|don't have enough free space/, reason: "DiskFull" },
  { pattern: /Read-only file system/, reason: "ReadOnlyFileSystem" },
  {
    pattern:
      /Could not get lock|Unable to acquire the dpkg frontend lock|Unable to lock (?:directory|the)|locked by another process|status database area is locked/,
    reason: "LockTimeout",
  },
  {
    pattern: /is not valid yet|Not live until|created in the future|will be valid in/i,
    reason: "ReleaseNotYetValid",
    steps: ["refresh"],
  },
  {
    pattern: /Release file for .* is expired|is expired \(invalid since/,
    reason: "ReleaseExpired",
    steps: ["refresh"],
  },
  {
    pattern: /changed its '(?:Origin|Label|Suite|Codename|Version)' value/,
    reason: "ReleaseInfoChanged",
    steps: ["refresh"],
  },
  {
    pattern: /Hash Sum mismatch|File has unexpected size|Hashes of expected file/,
    reason: "HashMismatch",
  },
  {
    pattern:
      /NO_PUBKEY|Missing key|signatures? (?:couldn't|were|was|is) (?:be verified|invalid|not)|is not signed|BADSIG|EXPKEYSIG|REVKEYSIG|OpenPGP signature verification failed|At least one invalid signature|signatures? could(?:n't| not) be verified|cannot be authenticated/i,
    reason: "SignatureInvalid",
  },
  { pattern: /dpkg was interrupted, you must manually run/, reason: "DpkgBroken" },
  {
    pattern:
      /parsing file '\/var\/lib\/dpkg|info database format|Sub-process .*dpkg.*received|unable to open|Unmet dependencies/i,
    reason: "DpkgBroken",
    steps: ["inspect", "simulate", "download", "configure"],
  },
];

const BY_STEP: Readonly<Record<AptStep, FailureReason>> = {
  begin: "Internal",
  inspect: "DpkgBroken",
  refresh: "IndexRefreshFailed",
  simulate: "SimulationFailed",
  download: "DownloadFailed",
  configure: "DpkgBroken",
  upgrade: "UpgradeFailed",
};

/** The lines marked as errors or warnings, or all lines if none is. */
function errorLines(lines: readonly string[]): string[] {
  const marked = lines.filter((line) => /^(?:E:|Err:|W:|dpkg: error|dpkg: )/.test(line));
  return marked.length > 0 ? marked : [...lines];
}

/** Classifies a failure by the command's output. */
export function judgeFailure(step: AptStep, lines: readonly string[]): Judgement {
  for (const { pattern, reason, steps } of RULES) {
    if (steps !== undefined && !steps.includes(step)) continue;
    const line = lines.find((one) => pattern.test(one));
    if (line !== undefined) return { reason, error: bounded(line) };
  }
  const errors = errorLines(lines);
  const error = errors.find((line) => line.startsWith("E:")) ?? errors.at(-1) ?? "no output";
  return { reason: BY_STEP[step], error: bounded(error) };
}

const HOOK = /^E: Problem executing scripts \S+::Post-Invoke/;

/** Whether apt did its work and only a site's Post-Invoke hook failed, such as one that commits `/etc`. */
export function onlyHooksFailed(lines: readonly string[]): boolean {
  const errors = lines.filter((line) => line.startsWith("E:") && line !== "E: Sub-process returned an error code");
  return errors.length > 0 && errors.every((line) => HOOK.test(line));
}

/** Whether dpkg or our hook has refused the packages of a run, as opposed to a fault of the device such as a lock. */
export function isRefusal(reason: string): boolean {
  return ["UpgradeFailed", "ProtectedRemoval"].includes(reason);
}

/** Whether a failed fetch may succeed if retried. */
export function isWorthRepeating(reason: string): boolean {
  return ["IndexRefreshFailed", "DownloadFailed", "HashMismatch", "OutOfMemory"].includes(reason);
}

/** Whether a refresh may have failed only because of sources that an upgrade can go on without. */
export function mayBeUnusableSource(reason: string): boolean {
  return ["IndexRefreshFailed", "SignatureInvalid", "ReleaseExpired", "ReleaseInfoChanged"].includes(reason);
}

/** Matches apt's output for a source that has answered, either that its index is unchanged or with an error status. */
const ANSWER = /^Hit:|^E: Failed to fetch \S+ +[45]\d\d\b|(?:does not have|no longer has) a Release file/;

/** Whether a fetch may have failed only because the link is down. */
export function mayBeOutage(reason: string, lines: readonly string[]): boolean {
  return ["IndexRefreshFailed", "DownloadFailed"].includes(reason) && !lines.some((line) => ANSWER.test(line));
}

/** Reports a failed command with as many of its last lines as fit. */
export function commandReportOf(end: CommandEnd, linesMax: number): CommandReport {
  const { command, exitCode, signal, timedOut, durationMs, lines } = end;
  const name = bounded(command, COMMAND_NAME_MAX_CHARS);
  const report: CommandReport = defined({ command: name, exitCode, signal, timedOut, durationMs });
  return withLastLines(report, lines.slice(-linesMax), COMMAND_REPORT_MAX_BYTES);
}

export interface CommandFailure extends CommandEnd {
  /** Whether the command's systemd unit ended without leaving a result. */
  readonly lost?: boolean;
  /** Whether the system is shutting down. If so, the failure is blamed on the shutdown. */
  readonly systemStopping?: boolean;
}

/** Signals which mean that the command was killed from outside, and did not crash. */
const ENDING: ReadonlySet<string> = new Set(["SIGHUP", "SIGINT", "SIGKILL", "SIGTERM"]);

/** Classifies a failure by how the command ended and, failing that, by its output. */
export function failureOf(step: AptStep, end: CommandFailure, linesMax: number): UpgradeFailure {
  const { command, lines, signal } = end;
  const failure = (reason: FailureReason, error: string) =>
    upgradeFailure(reason, error, commandReportOf(end, linesMax));
  const changes = step === "upgrade" || step === "configure";
  if (end.systemStopping === true) return failure("Interrupted", `${command} was interrupted by a system shutdown`);
  if (end.timedOut === true && changes) {
    return failure("UpgradeTimedOut", `${command} timed out and was killed`);
  }
  if (end.outOfMemory === true) return failure("OutOfMemory", `${command} ran out of memory`);
  if (end.lost === true) return failure("Interrupted", lines.at(-1) ?? "its unit ended");
  if (signal !== undefined && ENDING.has(signal) && changes) {
    return failure(
      "Interrupted",
      `${command} was killed by ${signal} from another process`,
    );
  }
  const { reason, error } = judgeFailure(end.begun === false ? "begin" : step, lines);
  if (end.timedOut === true) return failure(reason, `${command} timed out`);
  return failure(reason, signal === undefined ? error : `${command} was killed by ${signal}`);
}
