/**
 * Runs a command in a transient unit, because the updater's own sandbox is too strict for apt. The unit has a fixed
 * name, so each call stops whatever a killed updater left running.
 *
 * @module
 */
import { errorText } from "../../../contracts/core/errors.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { outputLines, runBounded } from "../../services/run_bounded.ts";
import { signalName } from "../../services/systemd/job_outcome.ts";
import {
  endTransientUnit,
  SYSTEM_TOOL_ENVIRONMENT,
  SYSTEM_TOOL_TIMEOUT_MS,
  systemctl,
  type SystemTool,
} from "../../services/systemd/system_tool.ts";
import { decodeUnitProperties, UNIT_PROPERTIES, type UnitProperties } from "../../services/systemd/unit_properties.ts";
import type { CommandEnd, CommandWords, UnitCommand, UnitCommandRun } from "../ports.ts";
import { APT_ENVIRONMENT, commandName } from "./apt_commands.ts";

/** Maximum size of one command's output, in bytes: a simulation of every package of a full desktop has 1 MiB. */
const APT_OUTPUT_MAX_BYTES = 4 * 1_024 * 1_024;
/** Interval between checks of the unit in which packages are changed, in ms. */
export const UPGRADE_UNIT_POLL_MS = 1_000;
/** Maximum number of requests to start the upgrade unit: one can get lost when the service manager is slow. */
export const UNIT_STARTS_MAX = 5;

export const STEP_UNIT = "fleet-system-upgrade-step.service";

interface UnitCommandOptions {
  readonly clock: Clock;
  readonly tool: SystemTool;
  readonly run?: typeof runBounded;
}

/** Time allowed for systemd to start and stop the unit. */
const MARGIN_MS = 2 * SYSTEM_TOOL_TIMEOUT_MS;

/** Arguments for every unit that runs apt or dpkg. `description` appears in `systemctl status`. */
export function commonUnitArguments(unit: string, description: string): string[] {
  return [
    "--quiet",
    "--no-ask-password",
    `--unit=${unit}`,
    `--description=${description}`,
    "--property=Type=exec",
    // If memory runs out, the OOM killer must not pick dpkg first.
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
    // Fail the whole unit if the OOM killer hits any of its processes, so that the cause is reported.
    "--property=OOMPolicy=stop",
    `--property=RuntimeMaxSec=${timeoutMs}ms`,
    "--property=TimeoutStopSec=10s",
    "--",
    ...words,
  ];
}

export function unitCommand({ clock, tool, run = runBounded }: UnitCommandOptions): UnitCommand {
  const runOnce = async (words: CommandWords, timeoutMs: number, signal: AbortSignal): Promise<UnitCommandRun> => {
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
      const stderr = new TextDecoder().decode(ended.stderr);
      const lines = [...outputLines(ended.stdout), ...outputLines(ended.stderr)];
      const { durationMs } = ended;
      const base = { command, stdout, stderr, lines, durationMs, succeeded: false };
      if (ended.end === "exit" && ended.exitCode === 0) return { ...base, succeeded: true, exitCode: 0 };
      if (ended.end === "timeout") return { ...base, timedOut: true };
      if (ended.end !== "exit") return { ...base, lines: [...lines, `${command} ended by ${ended.end}`] };
      // systemd-run's exit code does not distinguish its own failures from the command's, so ask the unit.
      const shown = await systemctl(tool, ["show", STEP_UNIT, `--property=${UNIT_PROPERTIES.join(",")}`], signal);
      const unit = decodeUnitProperties(new TextDecoder().decode(shown.stdout));
      return { ...base, ...endOf(unit, ended.exitCode) };
    } catch (error) {
      signal.throwIfAborted();
      const why = errorText(error);
      return { command, stdout: "", lines: [`systemd-run cannot be started: ${why}`], succeeded: false, begun: false };
    } finally {
      await endTransientUnit(tool, STEP_UNIT);
    }
  };
  return async (words, timeoutMs, signal) => {
    for (let starts = 1;; starts++) {
      const ended = await runOnce(words, timeoutMs, signal);
      if (ended.begun !== false || starts >= UNIT_STARTS_MAX) return ended;
      await clock.sleep(UPGRADE_UNIT_POLL_MS, signal);
    }
  };
}

function endOf(unit: UnitProperties | null, exitCode: number | undefined): Partial<CommandEnd> {
  if (unit?.result === "timeout") return { timedOut: true };
  if (unit?.execCode === "none") return { begun: false };
  const killed = unit?.execCode === "killed" || unit?.execCode === "dumped";
  const signal = killed ? signalName(unit.execStatus) ?? "unknown" : undefined;
  return {
    ...(signal !== undefined ? { signal } : exitCode !== undefined ? { exitCode } : {}),
    // Without cgroup memory accounting, systemd cannot report `oom-kill`. So SIGKILL also counts as out of memory: only
    // the OOM killer sends it here.
    ...(unit?.result === "oom-kill" || signal === "SIGKILL" ? { outOfMemory: true } : {}),
  };
}
