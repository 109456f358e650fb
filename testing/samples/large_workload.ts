/**
 * Workloads of a given size.
 *
 * @module
 */
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";

/** Enough for the largest workload, because an argument may have 4,096 characters. */
const ARGUMENTS = 32;

/** A valid workload that has exactly this many bytes as JSON. */
export function largeWorkload(tag: string, sizeBytes: number): PodmanV0 {
  const of = (command: string[]) => ({ containers: [{ name: "app", image: `localhost/app:${tag}`, command }] });
  const missing = sizeBytes - JSON.stringify(of(Array(ARGUMENTS).fill(""))).length;
  return of(Array.from({ length: ARGUMENTS }, (_, index) => "x".repeat(Math.floor((missing + index) / ARGUMENTS))));
}
