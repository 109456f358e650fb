/**
 * Runs a command to its end in a transient unit, outside of the updater's own sandbox, which is too narrow for apt. The
 * unit has one fixed name: what an updater that was killed has left behind is ended by the next call.
 *
 * @module
 */
import { errorText } from "../../../contracts/errors.ts";
import {
  APT_OUTPUT_MAX_BYTES,
  SYSTEM_TOOL_TIMEOUT_MS,
  UNIT_STARTS_MAX,
  UPGRADE_UNIT_POLL_MS,
} from "../../../contracts/limits.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { outputLines, runBounded } from "../../services/run_bounded.ts";
import { signalName } from "../../services/systemd/job_outcome.ts";
import {
  endTransientUnit,
  SYSTEM_TOOL_ENVIRONMENT,
  systemctl,
  type SystemTool,
} from "../../services/systemd/system_tool.ts";
import { decodeUnitProperties, UNIT_PROPERTIES, type UnitProperties } from "../../services/systemd/unit_properties.ts";
import { APT_ENVIRONMENT, commandName, type CommandWords } from "./apt_commands.ts";
import type { CommandEnd } from "./command_report.ts";

/** The transient unit. */
export const STEP_UNIT = "fleet-system-upgrade-step.service";

/** How a command ended, with its standard output. */
export interface UnitCommandRun extends CommandEnd {
  readonly stdout: string;
  /** Whether it ran and ended with 0. */
  readonly succeeded: boolean;
}

/** Runs a command in a unit of its own; rejects only when the signal aborts. */
export type UnitCommand = (words: CommandWords, timeoutMs: number, signal: AbortSignal) => Promise<UnitCommandRun>;

/** What {@link unitCommand} works with. */
export interface UnitCommandOptions {
  readonly clock: Clock;
  readonly tool: SystemTool;
  /** Default {@link runBounded}, on this machine */
  readonly run?: typeof runBounded;
}

/** Time that systemd itself needs around the command, in ms. */
const MARGIN_MS = 2 * SYSTEM_TOOL_TIMEOUT_MS;

/**
 * Settings of every unit in which apt or dpkg runs.
 *
 * @param description What a person reads in `systemctl status`
 */
export function commonUnitArguments(unit: string, description: string): string[] {
  return [
    "--quiet",
    "--no-ask-password",
    `--unit=${unit}`,
    `--description=${description}`,
    "--property=Type=exec",
    // A device that runs out of memory must not lose dpkg first.
    "--property=OOMScoreAdjust=-500",
    ...Object.entries(APT_ENVIRONMENT).map(([name, value]) => `--setenv=${name}=${value}`),
  ];
}

function unitArguments(words: CommandWords, timeoutMs: number): string[] {
  return [
    "--pipe",
    "--wait",
    ...commonUnitArguments(STEP_UNIT, "A step of a Harmony Fleet system upgrade"),
    "--property=KillMode=control-group",
    // A step that has lost a part of itself for want of memory fails: so it is told why.
    "--property=OOMPolicy=stop",
    `--property=RuntimeMaxSec=${timeoutMs}ms`,
    "--property=TimeoutStopSec=10s",
    "--",
    ...words,
  ];
}

/**
 * A way to run commands in a transient unit.
 *
 * @param options Clock, systemd's programs
 */
export function unitCommand({ clock, tool, run = runBounded }: UnitCommandOptions): UnitCommand {
  const once = async (words: CommandWords, timeoutMs: number, signal: AbortSignal): Promise<UnitCommandRun> => {
    const command = commandName(words);
    await endTransientUnit(tool, STEP_UNIT);
    try {
      const ended = await run({
        program: "systemd-run",
        args: unitArguments(words, timeoutMs),
        environment: SYSTEM_TOOL_ENVIRONMENT,
      }, { timeoutMs: timeoutMs + MARGIN_MS, maxOutputBytes: APT_OUTPUT_MAX_BYTES, clock, signal });
      signal.throwIfAborted();
      const stdout = new TextDecoder().decode(ended.stdout);
      const lines = [...outputLines(ended.stdout), ...outputLines(ended.stderr)];
      const { durationMs } = ended;
      const base = { command, stdout, lines, durationMs, succeeded: false };
      if (ended.end === "exit" && ended.exitCode === 0) return { ...base, succeeded: true, exitCode: 0 };
      if (ended.end === "timeout") return { ...base, timedOut: true };
      if (ended.end !== "exit") return { ...base, lines: [...lines, `${command} ended by ${ended.end}`] };
      // The exit code of systemd-run may be its own, also where the unit's process was killed at its bound.
      const shown = await systemctl(tool, ["show", STEP_UNIT, `--property=${UNIT_PROPERTIES.join(",")}`], signal);
      const unit = decodeUnitProperties(new TextDecoder().decode(shown.stdout));
      return { ...base, ...endOf(unit, ended.exitCode) };
    } catch (error) {
      signal.throwIfAborted();
      const said = errorText(error);
      return { command, stdout: "", lines: [`systemd-run cannot be started: ${said}`], succeeded: false, begun: false };
    } finally {
      await endTransientUnit(tool, STEP_UNIT);
    }
  };
  return async (words, timeoutMs, signal) => {
    for (let starts = 1;; starts++) {
      const ended = await once(words, timeoutMs, signal);
      if (ended.begun !== false || starts >= UNIT_STARTS_MAX) return ended;
      await clock.sleep(UPGRADE_UNIT_POLL_MS, signal);
    }
  };
}

/** How the process of a failed step ended, as its unit has it. */
function endOf(unit: UnitProperties | null, exitCode: number | undefined): Partial<CommandEnd> {
  if (unit?.result === "timeout") return { timedOut: true };
  if (unit?.execCode === "none") return { begun: false };
  const killed = unit?.execCode === "killed" || unit?.execCode === "dumped";
  const signal = killed ? signalName(unit.execStatus) ?? "unknown" : undefined;
  return {
    ...(signal !== undefined ? { signal } : exitCode !== undefined ? { exitCode } : {}),
    // Nobody else sends KILL, and not every kernel counts memory by unit.
    ...(unit?.result === "oom-kill" || signal === "SIGKILL" ? { outOfMemory: true } : {}),
  };
}
