/**
 * Measures what the device and its containers use right now. It changes nothing and writes nothing, so it also works
 * on a held device and a full disk.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import {
  type ContainerUsage,
  USAGE_ANSWERS_WITHIN_MS,
  USAGE_CONTAINERS_MAX,
  USAGE_SCHEMA,
  type UsageAnswer,
} from "../../contracts/devices/usage.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import { readDiskSpace } from "../podman/disk/disk_space.ts";
import type { ContainerCounters, ContainerEngine } from "../podman/port.ts";
import { separateStorage } from "../reporting/disk_use.ts";
import { freeBytes } from "../reporting/vitals.ts";
import type { UpdaterClient } from "../upgrade/updater_client.ts";
import { LABELS, ownershipOf } from "../workloads/container_labels.ts";
import type { FormerIds } from "../workloads/former_ids.ts";

const MIB = 1_024 * 1_024;
/** The pause between the two readings of the containers' CPU time, in ms. */
const SAMPLE_MS = 1_000;
/** How long to wait for Podman and the updater, in ms. It leaves a second to send the answer. */
const MEASURE_TIMEOUT_MS = USAGE_ANSWERS_WITHIN_MS - 1_000;

export interface UsageSources {
  readonly deviceId: string;
  /** The folder that stands for `/`. Empty on a real device. */
  readonly root: string;
  /** Null when the agent manages no workloads. */
  readonly engine: Pick<ContainerEngine, "readCounters" | "storageFolder"> | null;
  readonly formerIds?: Pick<FormerIds, "relabel"> | undefined;
  /** The updater reads the memory, because the agent's sandbox hides `/proc/meminfo`. */
  readonly client: Pick<UpdaterClient, "readMachine">;
  readonly memoryTotalBytes: number | undefined;
  readonly clock: Clock;
}

/** Measures for about a second. Whatever cannot be read is left out. Throws only if the signal aborts. */
export async function measureUsage(sources: UsageSources, signal: AbortSignal): Promise<UsageAnswer> {
  const { client, clock, engine, memoryTotalBytes, root } = sources;
  const [machine, containers] = await Promise.all([
    client.readMachine?.(MEASURE_TIMEOUT_MS, signal).catch(() => undefined),
    measureContainers(sources, signal),
  ]);
  const availableMiB = machine?.memMiB ?? machine?.lowMiB;
  const disk = separateStorage(root, engine?.storageFolder) ?? `${root}/var`;
  return defined({
    schema: USAGE_SCHEMA,
    at: new Date(clock.nowMs()).toISOString(),
    cores: navigator.hardwareConcurrency,
    loadHundredths: Math.round(100 * (Deno.loadavg()[0] ?? 0)),
    memoryTotalBytes,
    memoryAvailableBytes: availableMiB === undefined ? undefined : availableMiB * MIB,
    diskTotalBytes: readDiskSpace(disk)?.totalBytes,
    diskFreeBytes: freeBytes(disk) ?? undefined,
    ...containers,
  });
}

async function measureContainers(
  sources: UsageSources,
  signal: AbortSignal,
): Promise<Pick<UsageAnswer, "containers" | "problem">> {
  const { clock, engine } = sources;
  if (engine === null) return { containers: [] };
  const sampleTwice = async (limit: AbortSignal) => {
    const read = () => engine.readCounters(LABELS.deploymentId, limit);
    const before = await read();
    await clock.sleep(SAMPLE_MS, limit);
    return containerUsages(before, await read(), sources);
  };
  try {
    const what = "get the containers' figures from Podman";
    return { containers: await withDeadline(MEASURE_TIMEOUT_MS, what, sampleTwice, { clock, signal }) };
  } catch (error) {
    if (signal.aborted || !isFleetError(error)) throw error;
    return { containers: [], problem: bounded(errorText(error)) };
  }
}

/** What this device's containers have used between two readings, busiest first. */
function containerUsages(
  before: readonly ContainerCounters[],
  after: readonly ContainerCounters[],
  { deviceId, formerIds, memoryTotalBytes = 0 }: UsageSources,
): ContainerUsage[] {
  return after.flatMap((now): ContainerUsage[] => {
    const owner = ownershipOf(deviceId, formerIds?.relabel(now) ?? now);
    if (owner === null) return [];
    const { memoryBytes, memoryMaxBytes = Infinity } = now;
    return [defined({
      deployment: owner.deployment,
      name: owner.container,
      cpuMillicores: millicores(
        before.find(({ id, startedAtS }) => id === now.id && startedAtS === now.startedAtS),
        now,
      ),
      memoryBytes,
      memoryLimitBytes: memoryMaxBytes < memoryTotalBytes ? memoryMaxBytes : undefined,
    })];
  }).sort(busiestFirst).slice(0, USAGE_CONTAINERS_MAX);
}

function millicores(before: ContainerCounters | undefined, after: ContainerCounters): number | undefined {
  if (before?.cpu === undefined || after.cpu === undefined) return undefined;
  const usedMs = after.cpu.usedMs - before.cpu.usedMs;
  const spanMs = after.cpu.atMs - before.cpu.atMs;
  // A restart resets the counter, and the device's clock can be set back.
  return usedMs < 0 || spanMs <= 0 ? undefined : Math.round(1_000 * usedMs / spanMs);
}

function busiestFirst(one: ContainerUsage, other: ContainerUsage): number {
  return (other.cpuMillicores ?? -1) - (one.cpuMillicores ?? -1) || (other.memoryBytes ?? 0) - (one.memoryBytes ?? 0) ||
    (`${one.deployment}/${one.name}` < `${other.deployment}/${other.name}` ? -1 : 1);
}
