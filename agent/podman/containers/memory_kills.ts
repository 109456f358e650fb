/**
 * Works out whether the kernel caused a container's last failure by killing it for lack of memory. No single source
 * tells reliably.
 *
 * Podman 5 sets the container's `OOMKilled` flag but never clears it, and Podman 4 loses the flag. Every version resets
 * the exit code when the container restarts. Podman's events keep the exit code, but a system user cannot read events
 * that go to the journal.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { PodmanApi } from "../api/podman_api.ts";
import { type EngineContainer, KILLED_EXIT_CODE } from "../port.ts";

/** How far before a restart Podman's events are searched for the previous run's exit, in s. */
const EVENTS_BEFORE_S = 60;
const EVENTS_TIMEOUT_MS = 5_000;

/** The evidence for an out-of-memory kill: the container's `OOMKilled` flag, and whether it has a memory limit. */
export interface MemoryFacts {
  readonly isMarked: boolean;
  readonly hasLimit: boolean;
  /** Whether this version of Podman reliably sets `OOMKilled`. */
  readonly canMark: boolean;
}

/**
 * Judges how likely it is that a container ran out of memory. Returns undefined if nothing suggests so.
 *
 * @param exitCode The exit code of the last failed run; undefined if unknown
 */
export function memoryVerdict(facts: MemoryFacts, exitCode: number | undefined): EngineContainer["outOfMemory"] {
  if (exitCode !== undefined && exitCode !== KILLED_EXIT_CODE) return undefined;
  if (facts.isMarked) return "likely";
  if (!facts.hasLimit) return undefined;
  if (exitCode === KILLED_EXIT_CODE) return "likely";
  return facts.canMark ? undefined : "possible";
}

/** The code with which a container exited before its last restart. Undefined if Podman's events do not tell. */
export async function exitCodeBeforeRestart(
  api: Pick<PodmanApi, "ask">,
  { id, startedAtS }: EngineContainer,
  signal?: AbortSignal,
): Promise<number | undefined> {
  const filters = JSON.stringify({ container: [id], event: ["died"] });
  const query = { stream: "false", since: String(startedAtS - EVENTS_BEFORE_S), filters };
  const request = { what: `read the events of ${id.slice(0, 12)}`, path: "/libpod/events", query };
  try {
    const { body } = await api.ask({ ...request, method: "GET", timeoutMs: EVENTS_TIMEOUT_MS, signal });
    const code = [...body.matchAll(/"containerExitCode":"(\d+)"/g)].at(-1)?.[1];
    return code === undefined ? undefined : Number(code);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return undefined;
  }
}
