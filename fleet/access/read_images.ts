/**
 * Finds the devices that have an image, in the statuses of their deployments.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { deploymentStatus } from "../../contracts/fleet_deployment.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { hasImage } from "../devices/search.ts";
import { decodeEntry, type ImageUsers, reportedValue } from "../fleet_access.ts";

/** Keeps only keys, since a large fleet has hundreds of thousands of statuses. */
export async function readImageUsers(bus: Bus, image: string): Promise<ImageUsers> {
  const [matching, unknown] = [new Set<string>(), new Set<string>()];
  await (await bus.bucket(BUCKETS.deploymentStatus)).snapshot("*.*", (entry) => {
    const status = decodeEntry(entry, deploymentStatus, documentMaxBytes(BUCKETS.deploymentStatus));
    const containers = reportedValue(status)?.containers ?? [];
    matching.delete(entry.key);
    unknown.delete(entry.key);
    if (containers.some((container) => hasImage(container, image))) matching.add(entry.key);
    else if (containers.some((container) => container.image === undefined)) unknown.add(entry.key);
  });
  const devicesOf = (keys: Set<string>) => new Set(keys.values().map((key) => key.slice(0, key.indexOf("."))));
  return { found: devicesOf(matching), unknown: devicesOf(unknown) };
}
