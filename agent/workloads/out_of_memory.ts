/**
 * Names a lack of memory in the report of a container that fails. The kernel's kill leaves nothing in its log.
 *
 * @module
 */
import type { WorkloadContainer } from "../../contracts/podman_workload.ts";
import type { EngineContainer } from "../podman/port.ts";

export function withMemoryNote(
  failure: string,
  container: EngineContainer | undefined,
  wanted: WorkloadContainer | undefined,
): string {
  if (!container?.ranOutOfMemory) return failure;
  const limitMiB = wanted?.limits?.memoryMiB;
  const limit = limitMiB === undefined ? "" : ` (its limits.memoryMiB is ${limitMiB})`;
  return `${failure}; it has been killed for running out of memory${limit}`;
}
