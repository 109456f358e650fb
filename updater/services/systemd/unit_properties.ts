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
  /** How the last run ended: `success`, `exit-code`, `timeout` and so on. */
  readonly result: string;
  /** The pid of the unit's main process, or 0 if there is none. */
  readonly mainPid: number;
  /** The main process of the last start, even if it has exited; 0 if there was none. */
  readonly execPid: number;
  readonly execCode: ExecCode;
  /** Exit code, or number of the signal. */
  readonly execStatus: number;
  /** The last `STATUS=`; empty when there is none. */
  readonly statusText: string;
  /** systemd's id for the unit's latest run. Empty if the unit has never started. */
  readonly invocationId: string;
  /** Automatic restarts since the last start by a job. */
  readonly restarts: number;
  /** Path below the root of the control groups; empty when there is none. */
  readonly controlGroup: string;
  /** Whether the conditions of the last start were met, or none was checked. */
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
