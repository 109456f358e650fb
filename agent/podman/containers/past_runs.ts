/**
 * Finds out how often a container was restarted, how it last exited, and whether it ran out of memory. Podman's
 * container list omits these facts, at least in some Podman versions. So the agent inspects the container, and caches
 * the result until the container starts or exits again.
 *
 * @module
 */
import type { Decoded } from "../../../contracts/core/codec.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { type MemoryFacts, memoryVerdict } from "./memory_kills.ts";
import { inspectedRuns, type listed } from "../api/podman_answers.ts";
import { inspectContainer, type PodmanApi } from "../api/podman_api.ts";
import type { EngineContainer } from "../port.ts";

/** How far before a restart Podman's events are searched for the previous run's exit, in s. */
const EVENTS_BEFORE_S = 60;
const EVENTS_TIMEOUT_MS = 5_000;
/** How often one listing may ask for a container's events. The next listing is too late: an unknown code is a crash. */
const EVENTS_ATTEMPTS = 2;

type Listed = Decoded<typeof listed>;

interface Runs {
  readonly restarts: number;
  readonly previousExitCode?: number | undefined;
  readonly outOfMemory: EngineContainer["outOfMemory"];
  /** Set if the container was listed as down, but runs by now. */
  readonly hasStartedSince?: true;
}

/** Facts about how a container exited that Podman's current exit code does not reveal. */
export interface Ending {
  /** The exit code of the last failed run that the agent saw. Podman itself resets the code at each restart. */
  readonly failedWith?: number | undefined;
  /** Whether the agent has stopped the container, and not started it since. */
  readonly wasStopped?: boolean;
}

export class PastRuns {
  readonly #api: Pick<PodmanApi, "ask">;
  /**
   * Cached results, keyed by container ID, with the container's state when they were read. A null state marks a result
   * as outdated.
   */
  readonly #known = new Map<string, { readonly state: string | null; readonly runs: Runs }>();
  /** Containers that the agent has stopped, and not started since. */
  readonly #stopped = new Set<string>();
  readonly #failedWith = new Map<string, number>();

  constructor(api: Pick<PodmanApi, "ask">) {
    this.#api = api;
  }

  /**
   * Returns a container's restart count and previous exit code, and whether the container ran out of memory.
   *
   * @param found The container as Podman has listed it
   */
  async readRuns(container: EngineContainer, found: Listed, signal?: AbortSignal): Promise<Runs> {
    const { exitedAtS, id, phase, startedAtS } = container;
    // Read the exit code from `found`, because `container.exitCode` is not always Podman's. The agent substitutes a
    // code of its own if the container was stopped between an exit and its automatic restart.
    if (found.ExitCode > 0 && !this.#stopped.has(id)) this.#failedWith.set(id, found.ExitCode);
    const hasExited = exitedAtS !== 0;
    if (!hasExited) return { restarts: found.Restarts ?? 0, outOfMemory: undefined };
    const state = `${phase} ${startedAtS} ${exitedAtS} ${found.Restarts}`;
    const known = this.#known.get(id);
    if (known?.state === state) return known.runs;

    const inspected = await inspectContainer(this.#api, id, inspectedRuns, signal);
    const restarts = found.Restarts ?? inspected?.RestartCount ?? 0;
    const needsEvents = restarts > 0 && found.ExitCode <= 0;
    const exitCode = needsEvents ? await exitCodeBeforeRestart(this.#api, container, signal) : found.ExitCode;
    // Check for an out-of-memory (OOM) kill only if the container has exited with an error or was restarted. Skip the
    // check if the agent stopped it, because the exit code then comes from that stop. Without a check, keep the cached
    // result.
    const hasFailed = !this.#stopped.has(id) && (found.ExitCode > 0 || restarts > 0);
    const outOfMemory = hasFailed ? memoryVerdict(memoryFactsOf(found, inspected), exitCode) : known?.runs.outOfMemory;
    const previousExitCode = restarts > 0 && phase === "running" ? exitCode : undefined;
    const runs = { restarts, previousExitCode, outOfMemory };
    if (found.State !== "running" && inspected?.State.Status === "running") return { ...runs, hasStartedSince: true };
    this.#known.set(id, { state, runs });
    return runs;
  }

  endingOf(id: string): Ending {
    return { failedWith: this.#failedWith.get(id), wasStopped: this.#stopped.has(id) };
  }

  /**
   * Starts a container by calling `start`. Marks its cached restart count as outdated, and forgets that the agent had
   * stopped it.
   */
  async duringStart(id: string, start: () => Promise<void>): Promise<void> {
    const wasStopped = this.#stopped.delete(id);
    // Starting a container resets Podman's restart count, so mark the cached count as outdated.
    const known = this.#known.get(id);
    if (known !== undefined) this.#known.set(id, { ...known, state: null });
    try {
      await start();
    } catch (error) {
      // If Podman refused the start, the container's exit code is still the one caused by the agent's stop, so mark it
      // as stopped again. If Podman did not answer, the container may have started after all.
      const mayHaveStarted = isFleetError(error, "E_ENGINE_TIMEOUT") || isFleetError(error, "E_ENGINE_UNREACHABLE");
      if (wasStopped && !mayHaveStarted) this.#stopped.add(id);
      throw error;
    }
  }

  beforeStop(id: string): void {
    this.#stopped.add(id);
  }

  forget(id: string): void {
    this.#known.delete(id);
    this.#failedWith.delete(id);
    this.#stopped.delete(id);
  }
}

function memoryFactsOf(found: Listed, inspected: Decoded<typeof inspectedRuns> | null): MemoryFacts {
  return {
    isMarked: inspected?.State.OOMKilled ?? false,
    hasLimit: Boolean(inspected?.HostConfig.Memory),
    // Some Podman versions lose the `OOMKilled` flag. The same versions omit `Restarts`, so that field tells whether
    // the flag is reliable.
    canMark: found.Restarts !== undefined,
  };
}

/**
 * The code with which a container exited before its last restart. A restart resets the code, so only Podman's events
 * keep it. Undefined if they do not tell: by default they go to the journal, which a system user cannot read.
 */
async function exitCodeBeforeRestart(
  api: Pick<PodmanApi, "ask">,
  { id, startedAtS }: EngineContainer,
  signal?: AbortSignal,
): Promise<number | undefined> {
  const filters = JSON.stringify({ container: [id], event: ["died"] });
  const query = { stream: "false", since: String(startedAtS - EVENTS_BEFORE_S), filters };
  const request = { what: `read the events of ${id.slice(0, 12)}`, path: "/libpod/events", query };
  for (let attempt = 0; attempt < EVENTS_ATTEMPTS; attempt++) {
    try {
      const { body, status } = await api.ask({ ...request, method: "GET", timeoutMs: EVENTS_TIMEOUT_MS, signal });
      if (status !== 200) continue;
      const code = [...body.matchAll(/"containerExitCode":"(\d+)"/g)].at(-1)?.[1];
      return code === undefined ? undefined : Number(code);
    } catch (error) {
      if (!isFleetError(error)) throw error;
    }
  }
  return undefined;
}
