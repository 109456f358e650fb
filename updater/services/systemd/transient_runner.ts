/**
 * Runs a candidate's self-test in a transient unit with the agent unit's user, sandbox and environment (DESIGN 5,
 * Probe). The unit has one fixed name: a run that an updater has left behind is ended by the next one.
 *
 * @module
 */
import { FleetError } from "../../../contracts/errors.ts";
import { PROBE_OUTPUT_MAX_BYTES } from "../../../contracts/limits.ts";
import { type Clock, systemClock } from "../../../lib/deadline.ts";
import type { CandidateRunner } from "../../agent_upgrade/candidate_runner.ts";
import { currentBootId } from "../processes.ts";
import { runBounded, type RunOutcome } from "../run_bounded.ts";
import { signalName } from "./job_outcome.ts";
import { sandboxSettings, type Setting, withKnownSettings } from "./sandbox_settings.ts";
import {
  endTransientUnit,
  isSystemStopping,
  SYSTEM_TOOL_ENVIRONMENT,
  systemctl,
  type SystemTool,
  systemTool,
} from "./system_tool.ts";
import { AGENT_UNIT } from "./systemd_service.ts";
import {
  decodeUnitProperties,
  EXIT_EXEC,
  isSetupExit,
  UNIT_PROPERTIES,
  type UnitProperties,
} from "./unit_properties.ts";

/** The transient unit. */
export const PROBE_UNIT = "fleet-agent-probe.service";

/** What the runner works with. */
export interface TransientRunnerOptions {
  /** Whose sandbox it is. Default {@link AGENT_UNIT} */
  readonly unit?: string;
  /** Default {@link systemClock} */
  readonly clock?: Clock;
  /** Default systemd's own programs */
  readonly tool?: SystemTool;
  /** Runs `systemd-run`. Default {@link runBounded}, on this machine */
  readonly run?: typeof runBounded;
}

/**
 * A runner of candidates in a transient unit.
 *
 * @param options Unit, clock, systemd's programs
 */
export function transientRunner(options: TransientRunnerOptions = {}): CandidateRunner {
  const { unit = AGENT_UNIT, clock = systemClock, run: runCommand = runBounded } = options;
  const tool = options.tool ?? systemTool(clock);
  return async (path, args, { timeoutMs, signal }) => {
    const files = await systemctl(tool, ["cat", unit], signal);
    if (files.end !== "exit" || files.exitCode !== 0) throw unavailable(`it does not show ${unit}: ${files.message}`);
    const specifiers = { b: (currentBootId() ?? "").replaceAll("-", ""), n: PROBE_UNIT };
    const sandbox = sandboxSettings(new TextDecoder().decode(files.stdout), specifiers);
    const settings = await withKnownSettings(tool, sandbox, signal);
    await endTransientUnit(tool, PROBE_UNIT);
    const run = await runCommand({
      program: "systemd-run",
      args: [...unitArguments(settings, timeoutMs), "--", path, ...args],
      environment: SYSTEM_TOOL_ENVIRONMENT,
    }, { timeoutMs, maxOutputBytes: PROBE_OUTPUT_MAX_BYTES, clock, signal });
    try {
      // It ends what runs in units before it ends the updater, and an end by its signal looks like an exit with 0.
      if (await isSystemStopping(tool, signal)) throw unavailable("the system is stopping");
      if (run.end !== "exit" || run.exitCode === 0) return run;
      const shown = await systemctl(tool, ["show", PROBE_UNIT, `--property=${UNIT_PROPERTIES.join(",")}`], signal);
      return ended(run, decodeUnitProperties(new TextDecoder().decode(shown.stdout)));
    } finally {
      await endTransientUnit(tool, PROBE_UNIT);
    }
  };
}

function unitArguments(settings: readonly Setting[], timeoutMs: number): string[] {
  // What an updater that was killed leaves behind ends by itself.
  const life = ["Type=exec", "KillMode=control-group", `RuntimeMaxSec=${timeoutMs}ms`, "TimeoutStopSec=5s"];
  return [
    "--quiet",
    "--no-ask-password",
    "--pipe",
    "--wait",
    `--unit=${PROBE_UNIT}`,
    "--description=Self-test of a Harmony Fleet agent",
    ...[...settings, ...life].map((setting) => `--property=${setting}`),
  ];
}

/** How the candidate's own process ended: the exit code of `systemd-run` may be its own. */
function ended(run: RunOutcome, unit: UnitProperties | null): RunOutcome {
  if (unit === null || unit.execCode === "none") {
    const said = new TextDecoder().decode(run.stderr).trim().split("\n").at(-1) ?? "";
    throw unavailable(said);
  }
  const { exitCode: _, ...rest } = run;
  if (unit.execCode !== "exited") return { ...rest, end: "signal", signal: signalName(unit.execStatus) ?? "unknown" };
  const { execStatus } = unit;
  if (execStatus === EXIT_EXEC) throw new FleetError("the candidate cannot be executed", { code: "E_NOT_EXECUTABLE" });
  if (unit.result !== "success" && isSetupExit(execStatus)) {
    throw unavailable(`it cannot make the sandbox of the self-test (status ${execStatus})`);
  }
  return { ...rest, end: "exit", exitCode: execStatus };
}

function unavailable(why: string): FleetError {
  return new FleetError(`Cannot run the self-test: systemd refuses it: ${why}`, {
    code: "E_PROBE_UNAVAILABLE",
    retry: "transient",
    failureClass: "environment",
  });
}
