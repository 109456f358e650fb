/**
 * Reads the kernel's counters of running containers through Podman.
 *
 * @module
 */
import { type Decoded, type Decoder, list, nullable, object, optional } from "../../../contracts/core/codec.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { anyString } from "../api/podman_answers.ts";
import { decodeAnswer, type PodmanApi } from "../api/podman_api.ts";
import type { ContainerCounters, EngineContainer } from "../port.ts";

/** Podman reports 0 for whatever the kernel does not count. Its nanoseconds exceed the safe integers. */
const counter: Decoder<number | undefined> = (value) => typeof value === "number" && value > 0 ? value : undefined;

const containerStats = object({
  ContainerID: anyString,
  /** The CPU time since the container's start. Podman's own `CPU` is only the average over that whole time. */
  CPUNano: optional(counter),
  /** When Podman read the counters. */
  SystemNano: optional(counter),
  MemUsage: optional(counter),
  MemLimit: optional(counter),
});
type ContainerStats = Decoded<typeof containerStats>;

const statsReport = object({ Stats: optional(nullable(list(containerStats, Number.MAX_SAFE_INTEGER))) });

/** Adds their counters to containers. A container whose counters Podman cannot read gets none. */
export async function withCounters(
  api: Pick<PodmanApi, "ask">,
  containers: readonly EngineContainer[],
  signal?: AbortSignal,
): Promise<ContainerCounters[]> {
  if (containers.length === 0) return [];
  const stats = await readStats(api, undefined, signal);
  // One container that is just exiting, or has no cgroup, fails the request for all.
  const oneByOne = stats.length === 0 ? containers : [];
  for (const { id } of oneByOne) stats.push(...await readStats(api, id, signal));
  return containers.map(({ id, labels, name, startedAtS }) => {
    const { CPUNano, MemLimit, MemUsage, SystemNano } = stats.find(({ ContainerID }) => ContainerID === id) ?? {};
    const cpu = CPUNano && SystemNano ? { usedMs: CPUNano / 1e6, atMs: SystemNano / 1e6 } : undefined;
    return defined({ id, name, labels, startedAtS, cpu, memoryBytes: MemUsage, memoryMaxBytes: MemLimit });
  });
}

/** Reads the counters of one container, or of all. Returns none if Podman refuses. */
async function readStats(api: Pick<PodmanApi, "ask">, id?: string, signal?: AbortSignal): Promise<ContainerStats[]> {
  const what = "measure containers";
  const query = defined({ stream: "false", containers: id });
  const answer = await api.ask({ what, method: "GET", path: "/libpod/containers/stats", query, signal });
  // Podman 4.3 refuses with the status 200 and no `Stats`, and Podman 5.4 with 404.
  return answer.status === 200 ? [...decodeAnswer(what, statsReport, answer).Stats ?? []] : [];
}
