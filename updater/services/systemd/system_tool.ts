/**
 * Runs systemd's own programs, bounded in time and output, in a language and format that do not depend on the machine.
 *
 * @module
 */
import { SYSTEM_TOOL_OUTPUT_MAX_BYTES, SYSTEM_TOOL_TIMEOUT_MS } from "../../../contracts/limits.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { lastLines, runBounded } from "../run_bounded.ts";

/** How a program ended. */
export interface ToolRun {
  readonly end: "exit" | "late" | "abandoned" | "broken";
  /** Only of `exit`. */
  readonly exitCode: number;
  readonly stdout: Uint8Array;
  /** What it said on standard error, as one line; for people. */
  readonly message: string;
}

/** Runs a program with its arguments; never throws. */
export type SystemTool = (
  program: "systemctl" | "journalctl" | "systemd-run" | "busctl" | "/lib/systemd/systemd",
  args: readonly string[],
  timeoutMs: number,
  signal: AbortSignal,
) => Promise<ToolRun>;

/** Environment of systemd's programs. */
export const SYSTEM_TOOL_ENVIRONMENT: Readonly<Record<string, string>> = {
  PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
  LC_ALL: "C.UTF-8",
  SYSTEMD_COLORS: "0",
  SYSTEMD_PAGER: "",
  SYSTEMD_LOG_LEVEL: "notice",
};

/**
 * Runs systemd's programs as processes.
 *
 * @param clock For the time limits
 * @param run Default {@link runBounded}, on this machine
 */
export function systemTool(clock: Clock, run: typeof runBounded = runBounded): SystemTool {
  return async (program, args, timeoutMs, signal) => {
    const none = { exitCode: -1, stdout: new Uint8Array() };
    if (signal.aborted) return { ...none, end: "abandoned", message: "the updater is stopping" };
    try {
      const ended = await run({ program, args, environment: SYSTEM_TOOL_ENVIRONMENT }, {
        timeoutMs,
        maxOutputBytes: SYSTEM_TOOL_OUTPUT_MAX_BYTES,
        clock,
        signal,
      });
      const said = lastLines(ended.stderr).join("; ");
      const message = said === "" ? `${program} ended with ${ended.exitCode ?? ended.end}` : said;
      const { stdout } = ended;
      if (ended.end === "exit") return { end: "exit", exitCode: ended.exitCode ?? -1, stdout, message };
      if (ended.end === "timeout") return { ...none, end: "late", stdout, message: `not over within ${timeoutMs} ms` };
      if (ended.end === "canceled") return { ...none, end: "abandoned", stdout, message };
      return { ...none, end: "broken", stdout, message };
    } catch {
      return { ...none, end: "broken", message: `${program} cannot be started` };
    }
  };
}

/**
 * Runs `systemctl`, which never asks or pages.
 *
 * @param tool Runs systemd's programs
 * @param args Its arguments
 * @param signal Ends it
 * @param timeoutMs Default {@link SYSTEM_TOOL_TIMEOUT_MS}
 */
export function systemctl(
  tool: SystemTool,
  args: readonly string[],
  signal: AbortSignal,
  timeoutMs: number = SYSTEM_TOOL_TIMEOUT_MS,
): Promise<ToolRun> {
  return tool("systemctl", ["--no-ask-password", "--no-pager", ...args], timeoutMs, signal);
}

/**
 * Whether the whole system is stopping: whatever ends then was ended by it.
 *
 * @param tool Runs systemd's programs
 * @param signal Ends it; the answer is then false
 */
export async function isSystemStopping(tool: SystemTool, signal: AbortSignal): Promise<boolean> {
  const { stdout } = await systemctl(tool, ["is-system-running"], signal);
  return new TextDecoder().decode(stdout).trim() === "stopping";
}

/**
 * Ends a transient unit, also one that a killed updater left behind, and has systemd forget it, which it would show as
 * failed.
 *
 * @param tool Runs systemd's programs
 * @param unit Its name
 */
export async function endTransientUnit(tool: SystemTool, unit: string): Promise<void> {
  // It ends the unit also when the updater itself is ending.
  const { signal } = new AbortController();
  await systemctl(tool, ["kill", "--signal=SIGKILL", unit], signal);
  await systemctl(tool, ["stop", unit], signal);
  await systemctl(tool, ["reset-failed", unit], signal);
}
