/**
 * The service manager that drives systemd through `systemctl`; `job_outcome.ts` judges the results. The agent is
 * systemd's child, so it outlives the updater and starts at boot without it.
 *
 * - A start ends with its job. The result and the last `STATUS=` are read before anything can stop the unit.
 * - Stopped means that the kernel reports no process in the unit's control group.
 * - No call outlasts the updater's bound. One that the updater's shutdown interrupts has no verdict.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { POST_MORTEM_LINES_MAX } from "../../../contracts/core/limits.ts";
import { pause } from "../../../lib/async.ts";
import { type Clock, systemClock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { PROCESS_POLL_MS } from "../processes.ts";
import { lastLines } from "../run_bounded.ts";
import {
  type ManagedService,
  type ServiceBounds,
  type ServiceState,
  type ServiceTimes,
  serviceTimes,
  type StartOutcome,
  type StopOutcome,
} from "../service_manager.ts";
import { type JobEnd, jobEndOf, startOutcomeOf, stopOutcomeOf } from "./job_outcome.ts";
import {
  isSystemStopping,
  showUnit,
  SYSTEM_TOOL_TIMEOUT_MS,
  systemctl,
  type SystemTool,
  systemTool,
} from "./system_tool.ts";
import type { UnitProperties } from "./unit_properties.ts";

export const AGENT_UNIT = "fleet-agent.service";

interface SystemdServiceOptions {
  readonly log: Logger;
  readonly bounds?: ServiceBounds;
  readonly unit?: string;
  readonly clock?: Clock;
  readonly tool?: SystemTool;
  /** Whether a process is left in a control group. Default {@link hasProcesses} */
  readonly isPopulated?: (controlGroup: string) => Promise<boolean>;
}

class SystemdService implements ManagedService {
  readonly unit: string;
  readonly journalUnit: string;
  readonly #log: Logger;
  readonly #clock: Clock;
  readonly #tool: SystemTool;
  readonly #isPopulated: (controlGroup: string) => Promise<boolean>;
  readonly #times: ServiceTimes;
  readonly #closing = new AbortController();
  readonly #running = new Set<Promise<unknown>>();
  /** The `systemctl reset-failed` that the last `stop()` launched in the background. The next start awaits it. */
  #resetting: Promise<void> | null = null;

  constructor(options: SystemdServiceOptions) {
    const { log, bounds, unit = AGENT_UNIT, clock = systemClock } = options;
    this.unit = unit;
    this.journalUnit = unit;
    this.#log = log;
    this.#clock = clock;
    this.#tool = options.tool ?? systemTool(clock);
    this.#isPopulated = options.isPopulated ?? hasProcesses;
    this.#times = serviceTimes(bounds);
  }

  start(): Promise<StartOutcome> {
    return this.#track(this.#start());
  }

  async stop(): Promise<StopOutcome> {
    const outcome = await this.#track(this.#stop());
    // Run `reset-failed` in the background while the caller prepares the next start. No agent runs until that start, so
    // every millisecond is downtime.
    if (outcome.kind === "stopped") this.#resetting = this.#track(this.#resetFailed());
    return outcome;
  }

  async leaveRunning(): Promise<void> {
    await this.#track(this.#forgetFailures());
    const run = await this.#track(this.#systemctl(["start", "--no-block", this.unit]));
    // Only log a failure. The start is not retried until the updater or the device restarts.
    if (run.exitCode !== 0) this.#log.warn("cannot queue a start of the agent", { problem: run.message });
  }

  async show(): Promise<ServiceState> {
    const unit = await this.#track(this.#readProperties());
    if (unit === null) {
      throw new FleetError(`Cannot read the state of ${this.unit}: systemd does not answer`, {
        code: "E_SERVICE_MANAGER",
        retry: "transient",
        failureClass: "environment",
      });
    }
    const { active, restarts, mainPid, invocationId, statusText } = unit;
    return defined({
      active,
      restarts,
      mainPid: mainPid || undefined,
      invocationId: invocationId || undefined,
      statusText: statusText || undefined,
    });
  }

  /**
   * Does nothing, because systemd starts the agent at boot. If the agent is stopped, whoever stopped it had a reason.
   */
  ensureRunning(): void {}

  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.allSettled([...this.#running]);
  }

  #track<T>(work: Promise<T>): Promise<T> {
    this.#running.add(work);
    const untrack = () => void this.#running.delete(work);
    work.then(untrack, untrack);
    return work;
  }

  async #start(): Promise<StartOutcome> {
    await this.#forgetFailures();
    const startMs = this.#clock.monotonicMs();
    const sinceMs = this.#clock.nowMs();
    const job = await this.#runJob("start", this.#times.startBoundMs);
    const durationMs = Math.round(this.#clock.monotonicMs() - startMs);
    const unit = job.kind === "abandoned" ? null : await this.#readProperties();
    const systemStopping = job.kind !== "done" && job.kind !== "abandoned" &&
      await isSystemStopping(this.#tool, this.#closing.signal);
    if (this.#closing.signal.aborted && job.kind !== "done") {
      return startOutcomeOf({ job: { kind: "abandoned" }, unit, systemStopping, durationMs });
    }
    const outcome = startOutcomeOf({ job, unit, systemStopping, durationMs });
    if (outcome.kind !== "failed" || unit === null) return outcome;
    const { result, exitCode, signal, statusText } = outcome;
    this.#log.warn("agent not ready", { result, exitCode, signal, statusText, durationMs });
    return { ...outcome, lastLines: await this.#readLastLines(unit, sinceMs) };
  }

  /**
   * Resets the unit's failed state before every start. Otherwise earlier failures could trip systemd's start limit, or
   * be mistaken for the result of the new start.
   */
  async #forgetFailures(): Promise<void> {
    await (this.#resetting ?? this.#resetFailed());
    this.#resetting = null;
  }

  async #resetFailed(): Promise<void> {
    // This fails for a unit that is not loaded, which has nothing to reset.
    await this.#systemctl(["reset-failed", this.unit]);
  }

  async #stop(): Promise<StopOutcome> {
    const endMs = this.#clock.monotonicMs() + this.#times.stopBoundMs;
    const before = await this.#readProperties();
    const job = await this.#runJob("stop", this.#times.stopBoundMs);
    const known = before?.controlGroup ?? "";
    // Fast path: if the cgroup is empty, do not query systemd again. Each query spawns a process, which would lengthen
    // the agent's downtime.
    if (job.kind === "done" && known !== "" && !await this.#isPopulated(known)) return { kind: "stopped" };
    for (;;) {
      const unit = await this.#readProperties();
      // systemd stops reporting the cgroup once it tracks no process in it, so fall back to the path read before the
      // stop.
      const group = unit?.controlGroup || known;
      const populated = group !== "" && await this.#isPopulated(group);
      const outcome = stopOutcomeOf({ job, unit, populated });
      const over = this.#clock.monotonicMs() >= endMs || this.#closing.signal.aborted;
      // If the stop job is done but a process is still exiting, keep polling until the deadline.
      if (outcome.kind !== "not-stopped" || job.kind !== "done" || over) return outcome;
      await pause(this.#clock, PROCESS_POLL_MS, this.#closing.signal);
    }
  }

  async #runJob(verb: "start" | "stop", boundMs: number): Promise<JobEnd> {
    const run = await this.#systemctl([verb, this.unit], boundMs);
    switch (run.end) {
      case "exit":
        return jobEndOf(run.exitCode, run.message);
      case "late":
        return { kind: "late", message: `the ${verb} job was ${run.message}` };
      case "abandoned":
        return { kind: "abandoned" };
      case "broken":
        return { kind: "failed", message: run.message };
    }
  }

  #readProperties(): Promise<UnitProperties | null> {
    return showUnit(this.#tool, this.unit, this.#closing.signal);
  }

  #systemctl(args: readonly string[], timeoutMs?: number) {
    return systemctl(this.#tool, args, this.#closing.signal, timeoutMs);
  }

  /** The agent's last lines in the system journal; none if there is no journal. */
  async #readLastLines({ invocationId, execPid }: UnitProperties, sinceMs: number): Promise<readonly string[]> {
    const { signal } = this.#closing;
    // Output written just before the exit may not have been stored yet.
    await this.#tool("journalctl", ["--sync"], SYSTEM_TOOL_TIMEOUT_MS, signal);
    // Filter by time, not by boot: a sandbox inside a container may see the host's boot id.
    const since = `--since=@${Math.floor(sinceMs / 1_000)}`;
    const args = ["--quiet", "--no-pager", since, "--output=cat", `--lines=${POST_MORTEM_LINES_MAX}`];
    // journald can read the invocation id only from a live process; otherwise it records just the unit and pid.
    const matches = [`_SYSTEMD_INVOCATION_ID=${invocationId}`, "+", `_SYSTEMD_UNIT=${this.unit}`, `_PID=${execPid}`];
    return lastLines((await this.#tool("journalctl", [...args, ...matches], SYSTEM_TOOL_TIMEOUT_MS, signal)).stdout);
  }
}

export function systemdService(options: SystemdServiceOptions): ManagedService {
  return new SystemdService(options);
}

/** Mount points of the unified cgroup hierarchy, and of systemd's legacy one. */
const UNIFIED = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"];
const LEGACY = "/sys/fs/cgroup/systemd";

/** Whether a control group has processes, given the text of its `cgroup.events` file (unified hierarchy). */
export function isPopulated(text: string): boolean {
  return /^populated 1$/m.test(text);
}

function read(path: string): Promise<string | null> {
  return Deno.readTextFile(path).catch(() => null);
}

/** Asks the kernel whether a control group has processes left: systemd forgets those that survive its SIGKILL. */
export async function hasProcesses(controlGroup: string): Promise<boolean> {
  for (const root of UNIFIED) {
    const events = await read(`${root}${controlGroup}/cgroup.events`);
    if (events !== null) return isPopulated(events);
  }
  return (await read(`${LEGACY}${controlGroup}/cgroup.procs`) ?? "").trim() !== "";
}
