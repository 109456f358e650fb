/**
 * Turns the result of a systemd job into a verdict on the agent. Pure: the caller queries systemd.
 *
 * @module
 */
import { constants } from "node:os";
import { defined } from "../../../contracts/core/defined.ts";
import type { StartOutcome, StopOutcome } from "../service_manager.ts";
import { isSetupExit, type UnitProperties } from "./unit_properties.ts";

type Failed = Extract<StartOutcome, { kind: "failed" }>;
type StartResult = Failed["result"];

/** How `systemctl start` or `stop` ended. */
export type JobEnd =
  | { readonly kind: "done" }
  /** The job failed or was canceled, or the service manager did not answer. */
  | { readonly kind: "failed"; readonly message: string }
  /** The job never started: the system is shutting down, or the unit is missing or masked. */
  | { readonly kind: "refused"; readonly message: string }
  /** The job did not finish within the updater's timeout. */
  | { readonly kind: "late"; readonly message: string }
  /** The updater itself is stopping. */
  | { readonly kind: "abandoned" };

/**
 * From this exit code up, `systemctl` did not start the job (LSB: 2 usage, 3 not implemented, 4 refused, and so on).
 */
const EXIT_REFUSED_MIN = 2;

/** Classifies the exit code of `systemctl`. */
export function jobEndOf(exitCode: number, message: string): JobEnd {
  if (exitCode === 0) return { kind: "done" };
  return { kind: exitCode >= EXIT_REFUSED_MIN ? "refused" : "failed", message };
}

/**
 * The values of a unit's `Result` that the process or its environment causes. Any other value says nothing about the
 * binary.
 */
const VERDICTS: readonly StartResult[] = [
  "protocol",
  "exit-code",
  "signal",
  "core-dump",
  "timeout",
  "watchdog",
  "oom-kill",
  "resources",
];

export function signalName(number: number): string | undefined {
  return Object.entries(constants.signals).find(([, value]) => value === number)?.[0];
}

/**
 * Why the start failed. Undefined if the unit's `Result` implicates neither the agent's process nor its environment.
 */
function startResultOf({ result, execCode, execStatus }: UnitProperties): StartResult | undefined {
  // The agent never ran: systemd could not set up its execution environment.
  if (result === "exit-code" && execCode === "exited" && isSetupExit(execStatus)) return "resources";
  return VERDICTS.find((verdict) => verdict === result);
}

function processEnd(result: StartResult, unit: UnitProperties): Pick<Failed, "exitCode" | "signal"> {
  // With these three results, systemd killed the agent or never ran it, so the exit status is not the agent's own.
  if (result === "timeout" || result === "watchdog" || result === "resources") return {};
  if (unit.execCode === "exited") return { exitCode: unit.execStatus };
  if (unit.execCode === "none") return {};
  return defined({ signal: signalName(unit.execStatus) });
}

interface StartFacts {
  readonly job: JobEnd;
  /** The unit's state right after the job, before anything stops the unit. Null if systemd did not answer. */
  readonly unit: UnitProperties | null;
  /** Whether the whole system is stopping. */
  readonly systemStopping: boolean;
  readonly durationMs: number;
}

/**
 * Works out how a start of the agent ended, from the systemd job and the unit's state. If the start failed, the caller
 * must fill in `lastLines`.
 */
export function startOutcomeOf({ job, unit, systemStopping, durationMs }: StartFacts): StartOutcome {
  const noVerdict = (why: "canceled" | "refused" | "bus-error" | "stopping", message: string): StartOutcome => ({
    kind: "no-verdict",
    why,
    message,
  });
  if (job.kind === "abandoned") return noVerdict("stopping", "the updater is stopping");
  if (job.kind === "done") return readyOf(unit);
  if (systemStopping) return noVerdict("stopping", "the system is stopping");
  if (job.kind === "refused") return noVerdict("refused", job.message);
  if (unit === null) return noVerdict("bus-error", job.message);
  const result = startResultOf(unit);
  if (result !== undefined) {
    return {
      kind: "failed",
      result,
      ...processEnd(result, unit),
      ...defined({ statusText: unit.statusText || undefined, invocationId: unit.invocationId || undefined }),
      lastLines: [],
      durationMs,
    };
  }
  // A canceled job leaves no result, and neither does a unit that restarted before we read it. The unit's `RestartSec=`
  // makes the second case rare.
  return noVerdict(job.kind === "late" ? "bus-error" : "canceled", `${job.message} (${unit.active}, ${unit.result})`);
}

function readyOf(unit: UnitProperties | null): StartOutcome {
  // systemd reports a start job as done even if it skipped the start because of an unmet condition.
  if (unit !== null && unit.active === "inactive" && !unit.conditionMet) {
    return { kind: "no-verdict", why: "refused", message: "a condition of the unit is not met" };
  }
  return defined({ kind: "ready", invocationId: unit?.invocationId || undefined });
}

interface StopFacts {
  readonly job: JobEnd;
  readonly unit: UnitProperties | null;
  /** Whether a process is left in the unit's control group. */
  readonly populated: boolean;
}

/** The agent is stopped when its unit is inactive or failed and no process is left, whatever the job reported. */
export function stopOutcomeOf({ job, unit, populated }: StopFacts): StopOutcome {
  if (job.kind === "abandoned") return { kind: "no-verdict", message: "the updater is stopping" };
  const jobText = job.kind === "done" ? "the stop job is done" : job.message;
  if (unit === null) return { kind: "no-verdict", message: jobText };
  const atRest = unit.active === "inactive" || unit.active === "failed";
  if (atRest && !populated) return { kind: "stopped" };
  if (atRest) return { kind: "not-stopped", message: "an agent process is still running and cannot be killed" };
  const message = `${jobText}, and the agent is ${unit.active} (${unit.sub})`;
  return job.kind === "late" ? { kind: "not-stopped", message } : { kind: "no-verdict", message };
}
