/**
 * Reads the images of a whole fleet from the statuses of its deployments.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { list, object, optional } from "../../contracts/core/codec.ts";
import { reportedImage } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceName, shortText } from "../../contracts/core/formats.ts";
import { DEPLOYMENT_CONTAINERS_MAX, DEPLOYMENT_STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { Buckets } from "../../lib/bus/port.ts";
import { decodeEntry, type ImageGroup, type Listing, reportedValue } from "../ports/fleet_access.ts";

/** Decodes only what a status says about images. Decoding a fleet's statuses in full would take longer. */
const statusImages = object({
  name: optional(resourceName),
  limitedBy: optional(reportedImage),
  containers: list(
    object({ image: optional(reportedImage), digest: optional(shortText), imageId: optional(shortText) }),
    DEPLOYMENT_CONTAINERS_MAX,
  ),
});

/**
 * Groups the devices by the images that they report for each deployment. A large fleet has hundreds of thousands of
 * statuses but few different images, so each set of images is kept in memory once. The statuses themselves are
 * discarded, except for their NATS keys, which name the devices.
 */
export async function readImageGroups(bus: Buckets): Promise<Listing<ImageGroup[]>> {
  const groups = new Map<string, ImageGroup & { readonly deviceIds: string[] }>();
  const membersByKey = new Map<string, string[]>();
  await (await bus.bucket(BUCKETS.deploymentStatus)).snapshot("*.*", (entry) => {
    const images = reportedValue(decodeEntry(entry.deleted ? null : entry, statusImages, DEPLOYMENT_STATUS_MAX_BYTES));
    if (images === undefined) return void membersByKey.delete(entry.key);
    const content = JSON.stringify(images);
    const { containers, limitedBy, name } = images;
    const group = groups.get(content) ?? { deployment: name, containers, limitedBy, deviceIds: [] };
    groups.set(content, group);
    membersByKey.set(entry.key, group.deviceIds);
  });
  // Add the devices to their groups only after all statuses have been read. A status that changes during the read is
  // delivered twice, and its device would otherwise be added twice.
  for (const [key, members] of membersByKey) members.push(key.slice(0, key.indexOf(".")));
  return { found: [...groups.values()].filter(({ deviceIds }) => deviceIds.length > 0) };
}
