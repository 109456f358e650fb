/**
 * Runs a candidate's self-test in a transient unit with the agent unit's user, sandbox and environment. The unit has a
 * fixed name, so the next updater can kill a run that was left behind.
 *
 * @module
 */
import { FleetError } from "../../../contracts/errors.ts";
import { PROBE_OUTPUT_MAX_BYTES } from "../../../contracts/limits.ts";
import { type Clock, systemClock } from "../../../lib/deadline.ts";
import type { CandidateRunner } from "../../agent_upgrade/ports.ts";
import { currentBootId } from "../processes.ts";
import { runBounded, type RunOutcome } from "../run_bounded.ts";
import { signalName } from "./job_outcome.ts";
import { sandboxSettings, type Setting, withKnownSettings } from "./sandbox_settings.ts";
import {
  endTransientUnit,
  isSystemStopping,
  showUnit,
  successfulOutput,
  SYSTEM_TOOL_ENVIRONMENT,
  systemctl,
  type SystemTool,
  systemTool,
} from "./system_tool.ts";
import { AGENT_UNIT } from "./systemd_service.ts";
import { EXIT_EXEC, isSetupExit, type UnitProperties } from "./unit_properties.ts";

export const PROBE_UNIT = "fleet-agent-probe.service";

interface TransientRunnerOptions {
  /** The unit whose sandbox is copied. */
  readonly unit?: string;
  readonly clock?: Clock;
  readonly tool?: SystemTool;
  /** Runs `systemd-run`. */
  readonly run?: typeof runBounded;
}

export function transientRunner(options: TransientRunnerOptions = {}): CandidateRunner {
  const { unit = AGENT_UNIT, clock = systemClock, run: runCommand = runBounded } = options;
  const tool = options.tool ?? systemTool(clock);
  return async (path, args, { timeoutMs, signal }) => {
    const files = await systemctl(tool, ["cat", unit], signal);
    const unitText = successfulOutput(files);
    if (unitText === null) throw unavailable(`cannot read ${unit}: ${files.message}`);
    const specifiers = { b: (currentBootId() ?? "").replaceAll("-", ""), n: PROBE_UNIT };
    const sandbox = sandboxSettings(unitText, specifiers);
    const settings = await withKnownSettings(tool, sandbox, signal);
    await endTransientUnit(tool, PROBE_UNIT);
    const run = await runCommand({
      program: "systemd-run",
      args: [...unitArguments(settings, timeoutMs), "--", path, ...args],
      environment: SYSTEM_TOOL_ENVIRONMENT,
    }, { timeoutMs, maxOutputBytes: PROBE_OUTPUT_MAX_BYTES, clock, signal });
    try {
      // A shutdown stops this unit before the updater, and its SIGTERM looks like exit code 0.
      if (await isSystemStopping(tool, signal)) throw unavailable("the system is stopping");
      if (run.end !== "exit" || run.exitCode === 0) return run;
      return ended(run, await showUnit(tool, PROBE_UNIT, signal));
    } finally {
      await endTransientUnit(tool, PROBE_UNIT);
    }
  };
}

function unitArguments(settings: readonly Setting[], timeoutMs: number): string[] {
  // The unit times out by itself if the updater is killed.
  const lifecycle = ["Type=exec", "KillMode=control-group", `RuntimeMaxSec=${timeoutMs}ms`, "TimeoutStopSec=5s"];
  return [
    "--quiet",
    "--no-ask-password",
    "--pipe",
    "--wait",
    `--unit=${PROBE_UNIT}`,
    "--description=Self-test of a Harmony Fleet agent",
    ...[...settings, ...lifecycle].map((setting) => `--property=${setting}`),
  ];
}

/** Takes the candidate's exit status from the unit: a failure of `systemd-run` may be its own. */
function ended(run: RunOutcome, unit: UnitProperties | null): RunOutcome {
  if (unit === null || unit.execCode === "none") {
    const lastLine = new TextDecoder().decode(run.stderr).trim().split("\n").at(-1) ?? "";
    throw unavailable(lastLine);
  }
  const { exitCode: _, ...rest } = run;
  if (unit.execCode !== "exited") return { ...rest, end: "signal", signal: signalName(unit.execStatus) ?? "unknown" };
  const { execStatus } = unit;
  if (execStatus === EXIT_EXEC) throw new FleetError("the candidate cannot be executed", { code: "E_NOT_EXECUTABLE" });
  if (unit.result !== "success" && isSetupExit(execStatus)) {
    throw unavailable(`cannot set up the sandbox (status ${execStatus})`);
  }
  return { ...rest, end: "exit", exitCode: execStatus };
}

function unavailable(why: string): FleetError {
  return new FleetError(`Cannot run the self-test under systemd: ${why}`, {
    code: "E_PROBE_UNAVAILABLE",
    retry: "transient",
    failureClass: "environment",
  });
}
