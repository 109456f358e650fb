/**
 * Decodes the state of a unit from `systemctl show`, and the exit codes that systemd reserves.
 *
 * @module
 */

/** The properties that {@link decodeUnitProperties} reads, for `--property=`. */
export const UNIT_PROPERTIES = [
  "ActiveState",
  "SubState",
  "Result",
  "MainPID",
  "ExecMainPID",
  "ExecMainCode",
  "ExecMainStatus",
  "StatusText",
  "InvocationID",
  "NRestarts",
  "ControlGroup",
  "ConditionResult",
] as const;

type ActiveState = "active" | "activating" | "deactivating" | "inactive" | "failed";

/** How a process ended, according to waitid(2). */
type ExecCode = "none" | "exited" | "killed" | "dumped";

export interface UnitProperties {
  readonly active: ActiveState;
  readonly sub: string;
  /** systemd's `Result`, which says how the unit last ended: `success`, `exit-code`, `timeout` and so on. */
  readonly result: string;
  /** The pid of the unit's main process, or 0 if there is none. */
  readonly mainPid: number;
  /** The pid of the main process from the unit's last start, even if it has exited. 0 if there was none. */
  readonly execPid: number;
  readonly execCode: ExecCode;
  /** The main process's exit code, or the number of the signal that killed it. */
  readonly execStatus: number;
  /** The service's last `STATUS=` notification, or empty if there is none. */
  readonly statusText: string;
  /** systemd's id for the unit's latest run. Empty if the unit has never started. */
  readonly invocationId: string;
  /** The number of automatic restarts since the unit was last started explicitly, by a systemd job. */
  readonly restarts: number;
  /** The path of the unit's control group, below the cgroup root. Empty if the unit has none. */
  readonly controlGroup: string;
  /** Whether the unit's `Condition…=` settings were met at its last start. Also true if none was checked. */
  readonly conditionMet: boolean;
}

const ACTIVE_STATES: Readonly<Record<string, ActiveState>> = {
  active: "active",
  reloading: "active",
  refreshing: "active",
  activating: "activating",
  deactivating: "deactivating",
  inactive: "inactive",
  // In this state, systemd is cleaning the unit's directories, so the unit is not running.
  maintenance: "inactive",
  failed: "failed",
};
/** CLD_EXITED, CLD_KILLED and CLD_DUMPED of waitid(2). */
const EXEC_CODES: Readonly<Record<string, ExecCode>> = { "1": "exited", "2": "killed", "3": "dumped" };

function natural(text: string | undefined): number {
  return text !== undefined && /^[0-9]{1,10}$/.test(text) ? Number(text) : 0;
}

/** Decodes `NAME=value` lines in any order; null if they do not describe a unit. */
export function decodeUnitProperties(output: string): UnitProperties | null {
  const values = new Map(
    output.split("\n").map((line) => {
      const equals = line.indexOf("=");
      return [line.slice(0, equals), line.slice(equals + 1)] as const;
    }),
  );
  const active = ACTIVE_STATES[values.get("ActiveState") ?? ""];
  if (active === undefined) return null;
  return {
    active,
    sub: values.get("SubState") ?? "",
    result: values.get("Result") ?? "",
    mainPid: natural(values.get("MainPID")),
    execPid: natural(values.get("ExecMainPID")),
    execCode: EXEC_CODES[values.get("ExecMainCode") ?? ""] ?? "none",
    execStatus: natural(values.get("ExecMainStatus")),
    statusText: values.get("StatusText") ?? "",
    invocationId: values.get("InvocationID") ?? "",
    restarts: natural(values.get("NRestarts")),
    controlGroup: values.get("ControlGroup") ?? "",
    conditionMet: values.get("ConditionResult") !== "no",
  };
}

/** The binary could not be executed, which is the binary's fault (systemd.exec(5), Process Exit Codes). */
export const EXIT_EXEC = 203;

const EXIT_SETUP_MIN = 200;
const EXIT_SETUP_MAX = 245;

/** Whether systemd failed to set up the execution environment. No binary could have started in that case. */
export function isSetupExit(exitCode: number): boolean {
  return exitCode >= EXIT_SETUP_MIN && exitCode <= EXIT_SETUP_MAX && exitCode !== EXIT_EXEC;
}
