/**
 * Works out whether the kernel caused a container's last failure by killing it for lack of memory. No single source
 * tells reliably.
 *
 * Podman 5 sets the container's `OOMKilled` flag but never clears it, and Podman 4 loses the flag. Every version resets
 * the exit code when the container restarts. Podman's events keep the exit code, but the agent cannot always read them.
 *
 * @module
 */
import { type EngineContainer, KILLED_EXIT_CODE } from "../port.ts";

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
