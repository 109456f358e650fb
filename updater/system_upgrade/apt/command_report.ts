/**
 * What is kept of a command that failed, within its bound.
 *
 * @module
 */
import { COMMAND_NAME_MAX_CHARS, COMMAND_REPORT_MAX_BYTES } from "../../../contracts/limits.ts";
import { bounded } from "../../../contracts/formats.ts";
import type { CommandReport } from "../../../contracts/system_upgrade.ts";
import type { UpdaterFailure } from "../failure_class.ts";
import { type UpgradeFinding, upgradeFinding } from "../ledger.ts";
import { type AptStep, judgeFailure } from "./judge_failure.ts";

/** How a command ended. */
export interface CommandEnd {
  readonly command: string;
  readonly exitCode?: number;
  readonly signal?: string;
  readonly timedOut?: boolean;
  /** Whether the kernel killed it, or a part of it, for want of memory. */
  readonly outOfMemory?: boolean;
  /** Whether it was begun at all; systemd may not have started its unit. Default true */
  readonly begun?: boolean;
  readonly durationMs?: number;
  /** Its output, as lines that are bounded each, oldest first. */
  readonly lines: readonly string[];
}

function sizeOf(report: CommandReport): number {
  return new TextEncoder().encode(JSON.stringify(report)).byteLength;
}

/**
 * The report of a command that failed; the oldest lines go first when it would be too large.
 *
 * @param end How it ended
 * @param linesMax Most lines
 */
export function commandReportOf(end: CommandEnd, linesMax: number): CommandReport {
  const { command, exitCode, signal, timedOut, durationMs, lines } = end;
  const base: CommandReport = {
    command: bounded(command, COMMAND_NAME_MAX_CHARS),
    ...(exitCode === undefined ? {} : { exitCode }),
    ...(signal === undefined ? {} : { signal }),
    ...(timedOut === undefined ? {} : { timedOut }),
    ...(durationMs === undefined ? {} : { durationMs }),
  };
  for (let kept = lines.slice(-linesMax);; kept = kept.slice(1)) {
    const report = kept.length === 0 ? base : { ...base, lastLines: [...kept] };
    if (kept.length === 0 || sizeOf(report) <= COMMAND_REPORT_MAX_BYTES) return report;
  }
}

/** How a command failed, and what is known of its surroundings. */
export interface CommandFailure extends CommandEnd {
  /** Whether its unit ended without leaving a result. */
  readonly lost?: boolean;
  /** Whether the whole system is stopping: whatever fails then was ended by it. */
  readonly systemStopping?: boolean;
}

/** Signals by which somebody ends a program; the others are its own fault. */
const ENDING: ReadonlySet<string> = new Set(["SIGHUP", "SIGINT", "SIGKILL", "SIGTERM"]);

/**
 * The finding of a command that failed.
 *
 * @param step What it was to do
 * @param end How it failed
 * @param linesMax Most lines that are kept
 */
export function findingOf(step: AptStep, end: CommandFailure, linesMax: number): UpgradeFinding {
  const { command, lines, signal } = end;
  const finding = (reason: UpdaterFailure, error: string) =>
    upgradeFinding(reason, error, commandReportOf(end, linesMax));
  const changes = step === "upgrade" || step === "configure";
  if (end.systemStopping === true) return finding("Interrupted", `${command} was ended by the stop of the system`);
  if (end.timedOut === true && changes) {
    return finding("UpgradeTimedOut", `${command} was not over in time, and was ended`);
  }
  if (end.outOfMemory === true) return finding("OutOfMemory", `${command} was killed for want of memory`);
  if (end.lost === true) return finding("Interrupted", lines.at(-1) ?? "its unit ended");
  if (signal !== undefined && ENDING.has(signal) && changes) {
    return finding(
      "Interrupted",
      `${command} was ended by ${signal}, which neither its time limit nor the kernel sent`,
    );
  }
  const { reason, error } = judgeFailure(end.begun === false ? "begin" : step, lines);
  if (end.timedOut === true) return finding(reason, `${command} was not over in time`);
  return finding(reason, signal === undefined ? error : `${command} was ended by ${signal}`);
}
