/**
 * Adds a note to a failing container's report if the container ran out of memory. Its own log would not show that the
 * kernel killed it.
 *
 * @module
 */
import type { WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import type { EngineContainer } from "../podman/port.ts";

const NOTES = {
  likely: "it was killed, most likely for running out of memory",
  possible: "this Podman does not tell whether it was killed for running out of memory",
} as const;

export function withMemoryNote(
  failure: string,
  container: EngineContainer | undefined,
  wanted: WorkloadContainer | undefined,
): string {
  if (container?.outOfMemory === undefined) return failure;
  const limitMiB = wanted?.limits?.memoryMiB;
  const limit = limitMiB === undefined ? "" : ` (its limits.memoryMiB is ${limitMiB})`;
  return `${failure}; ${NOTES[container.outOfMemory]}${limit}`;
}
