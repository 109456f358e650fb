/**
 * Runs a candidate's self-test in a transient unit with the agent unit's user, sandbox and environment. The unit has a
 * fixed name, so the next updater can kill a run that was left behind.
 *
 * The self-test has no unit file of its own, because that would drift from the agent's and miss a site's drop-ins.
 *
 * @module
 */
import { FleetError } from "../../../contracts/core/errors.ts";
import { PROBE_OUTPUT_MAX_BYTES } from "../../../contracts/core/limits.ts";
import { type Clock, systemClock } from "../../../lib/deadline.ts";
import { currentBootId } from "../processes.ts";
import { type CandidateRunner, runBounded, type RunOutcome } from "../run_bounded.ts";
import { signalName } from "./job_outcome.ts";
import {
  endTransientUnit,
  isSystemStopping,
  showUnit,
  successfulOutput,
  SYSTEM_TOOL_ENVIRONMENT,
  SYSTEM_TOOL_TIMEOUT_MS,
  systemctl,
  type SystemTool,
  systemTool,
} from "./system_tool.ts";
import { AGENT_UNIT } from "./systemd_service.ts";
import { EXIT_EXEC, isSetupExit, type UnitProperties } from "./unit_properties.ts";

export const PROBE_UNIT = "fleet-agent-probe.service";

interface TransientRunnerOptions {
  /** The systemd unit whose sandbox the self-test copies. Defaults to the agent's unit. */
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
      // During a shutdown, systemd stops the self-test's unit before it stops the updater. The self-test dies of
      // SIGTERM, but `systemd-run` exits with 0, so the result cannot be trusted.
      if (await isSystemStopping(tool, signal)) throw unavailable("the system is stopping");
      if (run.end !== "exit" || run.exitCode === 0) return run;
      return withUnitExitStatus(run, await showUnit(tool, PROBE_UNIT, signal));
    } finally {
      await endTransientUnit(tool, PROBE_UNIT);
    }
  };
}

function unitArguments(settings: readonly Setting[], timeoutMs: number): string[] {
  // `RuntimeMaxSec` makes systemd end the self-test even if the updater has been killed.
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

/**
 * Takes the candidate's exit status from the unit. A nonzero exit code of `systemd-run` is ambiguous: either the
 * candidate or `systemd-run` itself may have failed.
 */
function withUnitExitStatus(run: RunOutcome, unit: UnitProperties | null): RunOutcome {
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

// Reads a unit's sandbox, user and environment from its files, to give a transient unit the same. That includes local
// drop-ins, where a site sets its proxy.

/** `[Service]` settings that control the lifecycle, rather than what the processes can see and do. */
const LIFECYCLE =
  /^(?:Type|ExitType|Exec[A-Z]\w*|Restart\w*|StartLimit\w*|Timeout\w*|RuntimeMax\w*|RuntimeRandomized\w*|Watchdog\w*|Notify\w*|FileDescriptor\w*|PIDFile|BusName|RemainAfterExit|GuessMainPID|SuccessExitStatus|KillMode|KillSignal|RestartKillSignal|SendSIG\w*|FinalKillSignal|OOMPolicy|USBFunction\w*|Sockets|OpenFile|Standard\w*|Slice|RuntimeDirectory\w*|NonBlocking|RootDirectoryStartOnly|TTY\w*)$/;

/** The values of `%` specifiers, by letter. */
type Specifiers = Readonly<Record<string, string>>;

/** One setting, as `Name=value`. */
type Setting = string;

/**
 * Splits a unit file into lines, joining any line that ends in a backslash with the next. Comments are skipped, even
 * between joined lines (systemd.syntax(7)).
 */
function logicalLines(text: string): string[] {
  const lines: string[] = [];
  let open = "";
  for (const raw of text.split("\n")) {
    const line = raw.trim();
    if (/^[#;]/.test(line)) continue;
    if (line.endsWith("\\")) {
      open += `${line.slice(0, -1)} `;
      continue;
    }
    lines.push(`${open}${line}`.trim());
    open = "";
  }
  return open === "" ? lines : [...lines, open.trim()];
}

/**
 * Expands the `%` specifiers in a setting, or returns null if one is unknown. systemd does this for unit files, but not
 * for the properties of a transient unit.
 */
function expand(value: string, specifiers: Specifiers): string | null {
  let known = true;
  const expanded = value.replaceAll(/%(.)/g, (_, letter: string) => {
    if (letter === "%") return "%";
    const text = specifiers[letter];
    if (text === undefined) known = false;
    return text ?? "";
  });
  return known ? expanded : null;
}

/**
 * The `[Service]` settings that make up the sandbox. Order matters: later ones add to earlier ones or, if empty, reset
 * them. A setting that uses an unknown specifier is dropped.
 *
 * @param text The output of `systemctl cat`
 */
export function sandboxSettings(text: string, specifiers: Specifiers): Setting[] {
  let section = "";
  const settings: Setting[] = [];
  for (const line of logicalLines(text)) {
    const header = /^\[(.+)\]$/.exec(line)?.[1];
    if (header !== undefined) section = header;
    const [, name, value] = /^([A-Za-z0-9]+)\s*=\s*(.*)$/.exec(line) ?? [];
    if (section !== "Service" || name === undefined || value === undefined || LIFECYCLE.test(name)) continue;
    const expanded = expand(value, specifiers);
    if (expanded !== null) settings.push(`${name}=${expanded}`);
  }
  return settings;
}

/** The `[Service]` setting names in `systemd --dump-configuration-items`; null for any other text. */
function decodeKnownSettings(items: string): ReadonlySet<string> | null {
  const [, service] = /^\[Service\]\n((?:\w+=.*\n)+)/m.exec(items) ?? [];
  return service === undefined ? null : new Set(service.match(/^\w+/gm));
}

/**
 * Drops the settings that the running systemd does not know, such as `ProtectProc=` before version 247. It ignores them
 * in a unit file, but refuses a transient unit that has one. Drops nothing if systemd cannot be asked.
 */
async function withKnownSettings(
  tool: SystemTool,
  settings: readonly Setting[],
  signal: AbortSignal,
): Promise<readonly Setting[]> {
  const args = ["--dump-configuration-items"];
  const run = await tool("/lib/systemd/systemd", args, SYSTEM_TOOL_TIMEOUT_MS, signal);
  // Use the list of known settings only if the command succeeded. A truncated list might lack `User=`, and the filter
  // would then drop that setting.
  const known = decodeKnownSettings(successfulOutput(run) ?? "");
  return known === null ? settings : settings.filter((setting) => known.has(setting.slice(0, setting.indexOf("="))));
}
