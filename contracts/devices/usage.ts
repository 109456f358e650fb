/**
 * A request for what a device and its containers use right now, and its answer. A figure that the kernel does not count
 * is absent.
 *
 * @module
 */
import { type Decoded, integer, list, object, optional } from "../core/codec.ts";
import { detail, instant, resourceName } from "../core/formats.ts";
import { described } from "../core/schema.ts";
import { containerName } from "../containers/podman_workload.ts";

export const USAGE_SCHEMA = 1;
/** Maximum number of containers in an answer. */
export const USAGE_CONTAINERS_MAX = 1_024;
/** Maximum size of an answer, in bytes. */
export const USAGE_ANSWER_MAX_BYTES = 512 * 1_024;
/** Maximum time that a device takes to answer, in ms, even if Podman is frozen. */
export const USAGE_ANSWERS_WITHIN_MS = 8_000;

const amount = (meaning: string) => described(meaning, optional(integer(0)));

const containerUsage = object({
  deployment: described("The deployment that it belongs to.", resourceName),
  name: described("Its name in the deployment.", containerName),
  cpuMillicores: amount("The CPU time that it used while the device measured. 1000 is one whole core."),
  memoryBytes: amount("The memory that it uses, without cached files."),
  memoryLimitBytes: amount("Its memory limit, if it has one."),
});
/** What one container uses right now. */
export type ContainerUsage = Decoded<typeof containerUsage>;

export const usageAnswer = object({
  schema: described("The version of this document.", integer(1, USAGE_SCHEMA)),
  at: described("When the device measured, by its own clock.", instant),
  cores: amount("The number of the device's processor cores."),
  loadHundredths: amount("The load average of the last minute, times 100."),
  memoryTotalBytes: amount("The device's memory."),
  memoryAvailableBytes: amount("The part of it that programs can still get."),
  diskTotalBytes: amount("The size of the file system that holds the containers."),
  diskFreeBytes: amount("Its free space."),
  containers: described("The running containers, busiest first.", list(containerUsage, USAGE_CONTAINERS_MAX)),
  problem: described("Why the containers could not be measured.", optional(detail)),
});
/** What a device and its containers use right now. */
export type UsageAnswer = Decoded<typeof usageAnswer>;
