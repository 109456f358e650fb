/**
 * Decides what a container needs from the checkouts of its volumes, before it is created or started.
 *
 * @module
 */
import { posix } from "node:path";
import { defaultSecretTarget } from "../../../contracts/containers/container_conflicts.ts";
import { type ContainerContent, containerContent } from "../../../contracts/containers/container_content.ts";
import { parentsOf } from "../../../contracts/containers/container_formats.ts";
import { filesOf } from "../../../lib/packed_files.ts";
import type { CheckoutRequest } from "../../podman/port.ts";
import { isRerun, matchesSpec, specDigests } from "../container_labels.ts";
import type { SlotPlan } from "../plan/plan_slots.ts";

/**
 * Returns a request for each named volume of a container. A volume without `checkout` gets one too, because a rollback
 * may have to take the files of a failed release out of it.
 */
export function checkoutRequests(slot: SlotPlan): CheckoutRequest[] {
  const { imageId, owner, undoneFailure, wanted, writableCheckouts = [] } = slot;
  if (wanted === undefined) return [];
  // For a container of which the agent has no record, `wanted` is only a guess from the next workload.
  if (!isRerun(owner) && !matchesSpec(owner, specDigests(wanted), owner.generation)) return [];
  const content = containerContent(wanted);
  return content.volumes.filter(({ type }) => type === "named").map((volume) => ({
    volume,
    deploymentId: owner.deploymentId,
    image: imageId ?? wanted.image,
    user: wanted.user,
    isWritable: writableCheckouts.includes(volume.source),
    failure: undoneFailure,
    // The runtime creates mount points by itself, except in a read-only volume.
    mountPoints: volume.checkout && volume.readOnly ? mountsInside(posix.resolve(volume.target), content) : [],
  }));
}

/** The container's mounts that lie directly in a folder's mount, with their paths from that folder. */
function mountsInside(folder: string, content: ContainerContent): CheckoutRequest["mountPoints"] {
  const { secrets = [], tmpfs = [], volumes } = content;
  const folders = [...volumes.filter(({ file }) => !file), ...tmpfs].map(({ target }) => posix.resolve(target));
  const secretFiles = secrets.filter(({ env }) => env === "").map((one) => one.target ?? defaultSecretTarget(one.name));
  const singleFiles = [...filesOf(content), ...volumes.filter(({ file }) => file)];
  const files = [...singleFiles.map(({ target }) => posix.resolve(target)), ...secretFiles];
  return [...folders, ...files]
    .filter((target) => parentsOf(target).find((parent) => folders.includes(parent)) === folder)
    .map((target) => ({ path: target.slice(folder.length), isFolder: folders.includes(target) }));
}
