/**
 * Changes packages in a transient unit that outlives the updater. The change starts at most once per state file, and a
 * restarted updater finds it again.
 *
 * The unit's script keeps one small file: first `begun`, then the exit code. It overwrites the file in place, so that
 * the result can be written on a full disk.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import { outputLines } from "../../services/run_bounded.ts";
import { signalName } from "../../services/systemd/job_outcome.ts";
import { SYSTEM_TOOL_TIMEOUT_MS, systemctl, type SystemTool } from "../../services/systemd/system_tool.ts";
import { decodeUnitProperties, UNIT_PROPERTIES, type UnitProperties } from "../../services/systemd/unit_properties.ts";
import type { CommandEnd, CommandWords } from "../ports.ts";
import { commandName } from "./apt_commands.ts";
import { commonUnitArguments, UNIT_STARTS_MAX, UPGRADE_UNIT_POLL_MS } from "./unit_command.ts";

/** Time between TERM and KILL after a timeout, in ms, so that dpkg can finish the current package. */
export const APT_KILL_GRACE_MS = 30_000;
/** Maximum size of the file in which the transient unit records its result, in bytes. */
const UPGRADE_RESULT_MAX_BYTES = 64;

export interface UnitChange {
  /** The name of the transient systemd unit. It is unique to the upgrade attempt. */
  readonly unit: string;
  /** Where the unit leaves its result. It is unique to the change. */
  readonly statePath: string;
  readonly words: CommandWords;
  readonly timeoutMs: number;
}

interface ChangeContext {
  readonly fs: FileSystem;
  readonly clock: Clock;
  readonly tool: SystemTool;
}

/** How a command that changes packages ended. `lost` means that its unit ended without leaving a result. */
export type ChangeEnd = CommandEnd & { readonly succeeded: boolean; readonly lost?: boolean };

/** The line with which the script begins its output. A task uses one unit for its settings and then for its patches. */
const FIRST_LINE = "A change of packages begins";

/**
 * The script ignores TERM, so that during a shutdown dpkg can finish for as long as systemd allows. It enforces the
 * timeout itself, so that a timeout also leaves a result.
 *
 * timeout(1) exits with 137 whoever sent KILL, so the script works out the cause. If the deadline has passed, it blames
 * the timeout. If the kernel's `oom_kill` counter has risen, it blames the OOM killer, which may have hit only a child.
 * Without per-unit memory accounting, as on a Raspberry Pi, it reads the machine-wide counter.
 *
 * The script also syncs `/boot` and `/boot/firmware`, because kernel hooks leave GRUB's menu and a Raspberry Pi's
 * `config.txt` unsynced, even when a kernel is only removed.
 */
const SCRIPT = `
state=$1; limit=$2; grace=$3; shift 3
now() { cut -d. -f1 /proc/uptime; }
kills() {
  cat "/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/memory.events" /proc/vmstat 2>/dev/null |
    awk '$1 == "oom_kill" && !seen++ { print $2 }'
}
trap : TERM
printf '%-63s\\n' begun >"$state.tmp" && sync "$state.tmp" && mv -f "$state.tmp" "$state" && sync "$(dirname "$state")" || exit 1
echo '${FIRST_LINE}'
end=$(($(now) + limit)); before=$(kills)
timeout --kill-after="$grace" "$limit" "$@" </dev/null
code=$?; why=
if [ "$code" -eq 137 ] && [ "$(now)" -ge "$end" ]; then why=late
elif [ "$code" -ne 0 ] && [ "$(kills)" != "$before" ]; then why=memory; fi
sync -f /boot
if mountpoint -q /boot/firmware; then sync -f /boot/firmware; fi
printf '%-63s\\n' "$code $why" 1<>"$state"
sync "$state"`;

/** Exit code of timeout(1) if it ended the command with TERM. If KILL was needed, the unit's script reports `late`. */
const TIMEOUT_CODE = 124;
/** The shell reports a command that a signal killed with an exit code of 128 plus the signal number. */
const SIGNAL_CODES = 128;
/** How long after the script's own timeout systemd stops the unit, in ms. */
const MARGIN_MS = 5 * APT_KILL_GRACE_MS;
/** How many lines of the systemd journal to search for apt's errors, which are buried in dpkg's output. */
const JOURNAL_LINES = 200;

function seconds(ms: number): string {
  return `${Math.max(1, Math.ceil(ms / 1_000))}`;
}

function unitArguments({ unit, statePath, words, timeoutMs }: UnitChange): string[] {
  return [
    ...commonUnitArguments(unit, "A Harmony Fleet system upgrade changes packages"),
    "--property=StandardInput=null",
    "--property=StandardOutput=journal",
    "--property=StandardError=journal",
    "--property=KillMode=mixed",
    "--property=OOMPolicy=continue",
    "--property=TimeoutStopSec=10min",
    `--property=RuntimeMaxSec=${seconds(timeoutMs + MARGIN_MS)}`,
    "--",
    "/bin/sh",
    "-c",
    SCRIPT,
    "sh",
    statePath,
    seconds(timeoutMs),
    seconds(APT_KILL_GRACE_MS),
    ...words,
  ];
}

interface UnitResult {
  readonly code: number;
  readonly why?: string;
}

/** Reads the file in which the unit records its start and its result. Returns null if the unit has not started. */
async function readState(fs: FileSystem, path: string): Promise<"begun" | UnitResult | null> {
  const bytes = await fs.readFile(path, UPGRADE_RESULT_MAX_BYTES);
  if (bytes === null) return null;
  const [, code, why] = /^([0-9]{1,3})(?: ([a-z]+))?\s*$/.exec(new TextDecoder().decode(bytes)) ?? [];
  if (code === undefined) return "begun";
  return defined({ code: Number(code), why });
}

class Change {
  readonly #context: ChangeContext;
  readonly #change: UnitChange;

  constructor(context: ChangeContext, change: UnitChange) {
    this.#context = context;
    this.#change = change;
  }

  async run(signal: AbortSignal): Promise<ChangeEnd> {
    const { fs, clock } = this.#context;
    const { statePath } = this.#change;
    let problem = "";
    for (let starts = 0;;) {
      const running = await this.#isRunning(signal);
      // Read the state file after querying systemd. The unit writes its result before it exits, so this order cannot
      // miss the result of a unit that has just ended.
      const left = await readState(fs, statePath);
      if (left !== null && left !== "begun") return await this.#reportEnd(left, signal);
      if (!running) {
        if (left === "begun") {
          // The unit may have started after systemd was queried and before the state file was read, so query again.
          if (await this.#isRunning(signal)) continue;
          const result = await readState(fs, statePath);
          if (result !== null && result !== "begun") return await this.#reportEnd(result, signal);
          return await this.#reportLostUnit("its unit ended without a result", signal);
        }
        // The script writes `begun` to the state file before it runs the command. It has not done so, so starting the
        // unit cannot run the command twice.
        if (starts++ >= UNIT_STARTS_MAX) {
          return {
            ...this.#commonFields(),
            succeeded: false,
            begun: false,
            lines: [...await this.#readLines(signal), problem],
          };
        }
        problem = await this.#start(signal) ?? `${this.#change.unit} exited before running its command`;
      }
      await clock.sleep(UPGRADE_UNIT_POLL_MS, signal);
    }
  }

  #commonFields() {
    return { command: commandName(this.#change.words) };
  }

  async #reportEnd({ code, why }: UnitResult, signal: AbortSignal): Promise<ChangeEnd> {
    const base = this.#commonFields();
    if (code === 0) return { ...base, succeeded: true, exitCode: 0, lines: [] };
    const failed = { ...base, succeeded: false, lines: await this.#readLines(signal) };
    if (code === TIMEOUT_CODE || why === "late") return { ...failed, timedOut: true };
    const name = code > SIGNAL_CODES ? signalName(code - SIGNAL_CODES) : undefined;
    return {
      ...failed,
      ...(name === undefined ? { exitCode: code } : { signal: name }),
      ...(why === "memory" ? { outOfMemory: true } : {}),
    };
  }

  async #reportLostUnit(why: string, signal: AbortSignal): Promise<ChangeEnd> {
    const outOfMemory = (await this.#readProperties(signal))?.result === "oom-kill";
    // The ledger records the failure. A unit left in the failed state would mark the system as degraded.
    await this.#systemctl(["reset-failed", this.#change.unit], signal);
    return {
      ...this.#commonFields(),
      succeeded: false,
      lost: true,
      outOfMemory,
      lines: [...await this.#readLines(signal), why],
    };
  }

  #systemctl(args: readonly string[], signal: AbortSignal) {
    return systemctl(this.#context.tool, args, signal);
  }

  async #readProperties(signal: AbortSignal): Promise<UnitProperties | null> {
    const { unit } = this.#change;
    const run = await this.#systemctl(["show", unit, `--property=${UNIT_PROPERTIES.join(",")}`], signal);
    signal.throwIfAborted();
    return run.end === "exit" && run.exitCode === 0 ? decodeUnitProperties(new TextDecoder().decode(run.stdout)) : null;
  }

  async #isRunning(signal: AbortSignal): Promise<boolean> {
    const shown = await this.#readProperties(signal);
    // If systemd does not answer, assume that the unit is still running.
    return shown === null || shown.active !== "inactive" && shown.active !== "failed";
  }

  async #start(signal: AbortSignal): Promise<string | undefined> {
    const { unit } = this.#change;
    await this.#systemctl(["reset-failed", unit], signal);
    signal.throwIfAborted();
    const { tool } = this.#context;
    const run = await tool("systemd-run", unitArguments(this.#change), SYSTEM_TOOL_TIMEOUT_MS, signal);
    signal.throwIfAborted();
    // `systemd-run` can fail although the unit is running: the previous updater may have started it just before
    // exiting.
    const refused = run.end === "exit" && run.exitCode !== 0 && !await this.#isRunning(signal);
    return refused ? `systemd cannot start ${unit}: ${run.message}` : undefined;
  }

  async #readLines(signal: AbortSignal): Promise<string[]> {
    const { tool } = this.#context;
    await tool("journalctl", ["--sync"], SYSTEM_TOOL_TIMEOUT_MS, signal);
    const args = ["--quiet", "--no-pager", "--output=cat", `--lines=${JOURNAL_LINES}`, `--unit=${this.#change.unit}`];
    const run = await tool("journalctl", args, SYSTEM_TOOL_TIMEOUT_MS, signal);
    signal.throwIfAborted();
    const lines = outputLines(run.stdout, JOURNAL_LINES);
    return lines.slice(lines.lastIndexOf(FIRST_LINE) + 1);
  }
}

/**
 * Runs a command that changes packages, or waits for it if it has already started in this boot. The signal ends the
 * wait, never the command.
 */
export function runChange(context: ChangeContext, change: UnitChange, signal: AbortSignal): Promise<ChangeEnd> {
  return new Change(context, change).run(signal);
}
