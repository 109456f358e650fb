/**
 * Corrects the health status that Podman reports for a container, so that it matches what Docker would report.
 *
 * Before 5.6, Podman never ends a check that hangs, and starts no other check meanwhile, so a frozen program stays
 * healthy. The agent then runs the check itself. If the agent's check hangs too, the container counts as unhealthy once
 * its retries would have been used up. If the agent's check answers, only Podman's check was stuck, and the agent
 * continues checking instead of Podman.
 *
 * @module
 */
import { type Decoded, integer, list, nullable, object, optional } from "../../../contracts/core/codec.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { anyString } from "../api/podman_answers.ts";
import { containerPath, inspectContainer, type PodmanApi } from "../api/podman_api.ts";
import type { ContainerHealth, EngineContainer } from "../port.ts";

const NS_PER_MS = 1_000_000;
/** How much later than its interval a check may begin on a busy device, in ms. */
const START_DELAY_MS = 2_000;
/**
 * The minimum wait before the agent retries a health check of its own that has hung, in ms. Later waits double, because
 * each hung check leaves a process behind in the container.
 */
const RECHECK_MIN_MS = 5 * 60_000;

const inspectedChecks = object({
  /** The IDs of the container's exec sessions. A running health check is one such session. */
  ExecIDs: optional(nullable(list(anyString, Number.MAX_SAFE_INTEGER))),
  State: object({
    StartedAt: anyString,
    Health: optional(nullable(object({
      FailingStreak: integer(0),
      /** The results of recent checks, newest last. They survive a restart of the container. */
      Log: optional(nullable(list(object({ Start: anyString, End: anyString }), Number.MAX_SAFE_INTEGER))),
    }))),
  }),
  Config: object({
    /** The settings of the health check, with times in ns. */
    Healthcheck: optional(nullable(object({
      Interval: optional(integer(0)),
      Timeout: optional(integer(0)),
      StartPeriod: optional(integer(0)),
      Retries: optional(integer(0)),
    }))),
  }),
});

/** The settings and last result of a container's health check. Timestamps use the wall clock. */
interface Checks {
  readonly intervalMs: number;
  readonly timeoutMs: number;
  /** How many more failures would make the container unhealthy. */
  readonly retriesLeft: number;
  readonly startedMs: number;
  /** The period after the container's start in which failures do not count, in ms. */
  readonly graceMs: number;
  /** When the last completed health check began; NaN if none has completed. */
  readonly checkedMs: number;
  /** When the last health check ended or the container started, whichever is later. */
  readonly silentSinceMs: number;
  readonly mayBeChecking: boolean;
}

function checksOf({ Config, ExecIDs, State }: Decoded<typeof inspectedChecks>): Checks {
  const { Interval = 0, Retries = 0, StartPeriod = 0, Timeout = 0 } = Config.Healthcheck ?? {};
  const last = State.Health?.Log?.at(-1);
  const startedMs = Date.parse(State.StartedAt);
  return {
    intervalMs: Interval / NS_PER_MS,
    timeoutMs: Timeout / NS_PER_MS,
    retriesLeft: Retries - (State.Health?.FailingStreak ?? 0),
    startedMs,
    graceMs: Math.max(Interval, StartPeriod) / NS_PER_MS,
    checkedMs: Date.parse(last?.Start ?? ""),
    silentSinceMs: Math.max(startedMs, Date.parse(last?.End ?? State.StartedAt)),
    mayBeChecking: Interval > 0 && Timeout > 0 && Boolean(ExecIDs?.length),
  };
}

function isInGrace({ graceMs, startedMs }: Checks, atMs: number): boolean {
  return atMs >= startedMs && atMs < startedMs + graceMs;
}

/**
 * Tracks the health checks that the agent runs itself while Podman's check of a container is overdue. Times are
 * monotonic, so that a jump of the wall clock cannot make a responsive container look unhealthy.
 */
interface Probe {
  /**
   * Identifies the overdue check by two start times: the container's, and that of its last completed check. If either
   * changes, the agent discards this `Probe`.
   */
  readonly silence: string;
  readonly firstMs: number;
  nextMs: number;
}

export class HealthChecks {
  readonly #api: Pick<PodmanApi, "ask">;
  readonly #clock: Pick<Clock, "monotonicMs" | "nowMs">;
  /** The agent's own checks, keyed by container ID. */
  readonly #probes = new Map<string, Probe>();

  constructor(api: Pick<PodmanApi, "ask">, clock: Pick<Clock, "monotonicMs" | "nowMs">) {
    this.#api = api;
    this.#clock = clock;
  }

  /** The health of a listed container. @throws `E_ENGINE_*` */
  async readHealth({ health, id, phase }: EngineContainer, signal?: AbortSignal): Promise<ContainerHealth | null> {
    if (health === null || phase !== "running") return health;
    const found = await inspectContainer(this.#api, id, inspectedChecks, signal);
    if (found === null) return health;
    const checks = checksOf(found);
    if (this.#hangs(id, checks)) return "unhealthy";
    // Report `starting` if the check failed during the container's first check interval. Podman ignores such a failure
    // only within a start period, and older agents created containers without a minimum start period.
    return health === "unhealthy" && isInGrace(checks, checks.checkedMs) ? "starting" : health;
  }

  /**
   * Begins an extra check during the container's start period, and returns whether that period lasts. Podman's first
   * check comes before most programs are ready, and its second a whole interval later.
   */
  async checkEarly(id: string): Promise<boolean> {
    const found = await inspectContainer(this.#api, id, inspectedChecks);
    if (found === null) return false;
    const { mayBeChecking, startedMs, timeoutMs } = checksOf(found);
    // `graceMs` would be too long for a container of an older agent, whose failures Podman counts from the start.
    const startPeriodMs = (found.Config.Healthcheck?.StartPeriod ?? 0) / NS_PER_MS;
    if (this.#clock.nowMs() + START_DELAY_MS >= startedMs + startPeriodMs) return false;
    if (!mayBeChecking) this.#check(id, timeoutMs);
    return true;
  }

  forget(id: string): void {
    this.#probes.delete(id);
  }

  #hangs(id: string, checks: Checks): boolean {
    const { checkedMs, intervalMs, mayBeChecking, retriesLeft, silentSinceMs, startedMs, timeoutMs } = checks;
    const nowMs = this.#clock.monotonicMs();
    const silence = `${startedMs} ${checkedMs}`;
    let probe = this.#probes.get(id);
    if (probe?.silence !== silence || !mayBeChecking) {
      this.#probes.delete(id);
      // `Math.abs` lets a hung check become overdue even if the clock was set back since the last result.
      const isOverdue = Math.abs(this.#clock.nowMs() - silentSinceMs) > intervalMs + timeoutMs + START_DELAY_MS;
      if (!mayBeChecking || !isOverdue || isInGrace(checks, this.#clock.nowMs())) return false;
      probe = { silence, firstMs: nowMs, nextMs: nowMs };
      this.#probes.set(id, probe);
    }
    const waitedMs = nowMs - probe.firstMs;
    if (nowMs >= probe.nextMs) {
      probe.nextMs = nowMs + Math.max(RECHECK_MIN_MS, waitedMs);
      this.#check(id, timeoutMs);
    }
    // Count hung checks as failures, and report a hang once they would have used up the container's retries. Podman's
    // hung check is the first failure, and the agent's check is the second. Each further failure would take one
    // interval plus one timeout.
    const secondFailureMs = START_DELAY_MS + timeoutMs;
    if (waitedMs <= secondFailureMs) return false;
    // Also count how long the check hung before this agent process started. An agent that cannot reach NATS restarts
    // every three minutes, and might otherwise never wait long enough to report the container as unhealthy.
    const overdueMs = this.#clock.nowMs() - silentSinceMs - (intervalMs + timeoutMs + START_DELAY_MS);
    const hungMs = Math.max(waitedMs, overdueMs);
    return hungMs > secondFailureMs + Math.max(0, retriesLeft - 2) * (intervalMs + timeoutMs);
  }

  /** Starts a health check and ignores the answer. Podman stores the result, so a later `readHealth` sees it. */
  #check(id: string, timeoutMs: number): void {
    const what = `check ${id.slice(0, 12)}`;
    this.#api.ask({ what, method: "GET", path: `${containerPath(id)}/healthcheck`, timeoutMs }).catch(() => {});
  }
}
