/**
 * Runs the system's command-line tools with limits on time and output, and with a fixed locale and format.
 *
 * The updater calls systemd's tools, and not D-Bus. The tools are on every device, reach pid 1 while the bus is down,
 * and need no marshaling code. A call costs 10 to 20 ms, so the updater makes few calls while the agent is down.
 *
 * @module
 */
import type { Clock } from "../../../lib/deadline.ts";
import { lastLines, runBounded } from "../run_bounded.ts";
import { decodeUnitProperties, UNIT_PROPERTIES, type UnitProperties } from "./unit_properties.ts";

/**
 * Timeout for a query to the service manager or system log, in ms: both answer within a second unless the machine
 * hangs.
 */
export const SYSTEM_TOOL_TIMEOUT_MS = 10_000;
/** Maximum output of a system tool, in bytes. It fits an agent's last log lines, even at the maximum line length. */
export const SYSTEM_TOOL_OUTPUT_MAX_BYTES = 1_024 * 1_024;

export interface ToolRun {
  readonly end: "exit" | "late" | "abandoned" | "broken";
  /** The tool's exit code, or -1 if `end` is not `exit`. */
  readonly exitCode: number;
  readonly stdout: Uint8Array;
  /** One line for use in messages. It is usually the end of the tool's stderr, and otherwise says how the run ended. */
  readonly message: string;
}

/** Runs one of the system's command-line tools with a timeout. Never throws. */
export type SystemTool = (
  program: "systemctl" | "journalctl" | "systemd-run" | "busctl" | "/lib/systemd/systemd" | "perl",
  args: readonly string[],
  timeoutMs: number,
  signal: AbortSignal,
) => Promise<ToolRun>;

export const SYSTEM_TOOL_ENVIRONMENT: Readonly<Record<string, string>> = {
  PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
  LC_ALL: "C.UTF-8",
  SYSTEMD_COLORS: "0",
  SYSTEMD_PAGER: "",
  SYSTEMD_LOG_LEVEL: "notice",
};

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
      const stderr = lastLines(ended.stderr).join("; ");
      const message = stderr === "" ? `${program} ended with ${ended.exitCode ?? ended.end}` : stderr;
      const { stdout } = ended;
      if (ended.end === "exit") return { end: "exit", exitCode: ended.exitCode ?? -1, stdout, message };
      if (ended.end === "timeout") return { ...none, end: "late", stdout, message: `not done within ${timeoutMs} ms` };
      if (ended.end === "canceled") return { ...none, end: "abandoned", stdout, message };
      return { ...none, end: "broken", stdout, message };
    } catch {
      return { ...none, end: "broken", message: `${program} cannot be started` };
    }
  };
}

/** Runs `systemctl` without prompts or a pager. */
export function systemctl(
  tool: SystemTool,
  args: readonly string[],
  signal: AbortSignal,
  timeoutMs: number = SYSTEM_TOOL_TIMEOUT_MS,
): Promise<ToolRun> {
  return tool("systemctl", ["--no-ask-password", "--no-pager", ...args], timeoutMs, signal);
}

/** Returns a tool's stdout if the tool succeeded. Otherwise returns null, because the output may be incomplete. */
export function successfulOutput(run: ToolRun): string | null {
  return run.end === "exit" && run.exitCode === 0 ? new TextDecoder().decode(run.stdout) : null;
}

/** The state of a unit, or null if systemd does not answer. */
export async function showUnit(tool: SystemTool, unit: string, signal: AbortSignal): Promise<UnitProperties | null> {
  const run = await systemctl(tool, ["show", unit, `--property=${UNIT_PROPERTIES.join(",")}`], signal);
  return decodeUnitProperties(successfulOutput(run) ?? "");
}

/**
 * Whether the system is shutting down. If so, callers attribute a process's exit to the shutdown. False if the signal
 * aborts.
 */
export async function isSystemStopping(tool: SystemTool, signal: AbortSignal): Promise<boolean> {
  const { stdout } = await systemctl(tool, ["is-system-running"], signal);
  return new TextDecoder().decode(stdout).trim() === "stopping";
}

/** Kills a transient unit, even one that a crashed updater left behind, and clears its failed state. */
export async function endTransientUnit(tool: SystemTool, unit: string): Promise<void> {
  // Not abortable: the unit must go even when the updater is stopping.
  const { signal } = new AbortController();
  await systemctl(tool, ["kill", "--signal=SIGKILL", unit], signal);
  await systemctl(tool, ["stop", unit], signal);
  await systemctl(tool, ["reset-failed", unit], signal);
}
