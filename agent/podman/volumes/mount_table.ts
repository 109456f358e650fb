/**
 * Compares a container's mounts with the device's, to tell whether the container has missed a disk or share.
 *
 * @module
 */
import { join, relative } from "node:path";

/** One line of a mount table, with the column names of `findmnt`. A mount is listed after those that it hides. */
export interface Mount {
  readonly target: string;
  /** The device number, which identifies the file system. */
  readonly "maj:min": string;
  /** The folder of the file system that is mounted. */
  readonly fsroot: string;
  readonly fstype: string;
}

export interface MountTables {
  readonly device: readonly Mount[];
  readonly container: readonly Mount[];
}

/** The device's mounts at or above a path, except the root. The last one is visible, and hides the others. */
function mountsAbove(path: string, device: readonly Mount[]): Mount[] {
  return device.filter(({ target }) => `${path}/`.startsWith(`${target}/`));
}

/** The `fsroot` that a bind of `source` has if it is made from `mount`. */
function bindRootOf(source: string, { fsroot, fstype, target }: Mount): string {
  // The kernel reports the root for every folder of an NFS share.
  return fstype.startsWith("nfs") ? "/" : join(fsroot, relative(target, source));
}

/** Whether a container's mount has the path that `source` has within the file system of `mount`. */
function hasSamePath(seen: Mount, source: string, mount: Mount): boolean {
  return seen.fsroot.replace(/\/\/deleted$/, "") === bindRootOf(source, mount);
}

function isBindOf(seen: Mount, source: string, mount: Mount): boolean {
  return seen["maj:min"] === mount["maj:min"] && hasSamePath(seen, source, mount);
}

/** The device's mounts that hold a path, from the root to the visible one. */
function layersOf(path: string, device: readonly Mount[]): Mount[] {
  return [...device.filter(({ target }) => target === "/"), ...mountsAbove(path, device)];
}

/** Whether the container has what the device has at `source`. False if a symlink leads there. */
export function seesSource(source: string, { container, device }: MountTables): boolean {
  const visible = layersOf(source, device).at(-1);
  return visible !== undefined && container.some((seen) => isBindOf(seen, source, visible));
}

/**
 * Whether a bind's source is on a mounted disk or share, while the container has the bare folder beneath that mount or
 * a dead predecessor of it.
 *
 * @param source The path on the device, without symlinks
 * @param target The path in the container
 */
export function missesMount(source: string, target: string, tables: MountTables): boolean {
  const { container, device } = tables;
  const visible = mountsAbove(source, device).at(-1);
  // An `autofs` mount only holds the place of a share that is not mounted.
  if (visible === undefined || visible.fstype === "autofs" || seesSource(source, tables)) return false;
  const isBare = (seen: Mount) => layersOf(source, device).some((hidden) => isBindOf(seen, source, hidden));
  const isGone = (seen: Mount) => device.every((mount) => mount["maj:min"] !== seen["maj:min"]);
  // A lost disk can linger in a second mount. If the source is itself a mount point, its new disk counts all the same.
  const isReplaced = (seen: Mount) => isGone(seen) || visible.target === source;
  // The path tells a disk that is back from a mere unmount, after which `visible` is the partition beneath the disk.
  const isDead = (seen: Mount) => isReplaced(seen) && hasSamePath(seen, source, visible);
  // If the target is behind a symlink of the image, such as `/var/run`, the table lists it under another path.
  const atTarget = container.filter((seen) => seen.target === join(target, "."));
  const candidates = atTarget.length > 0 ? atTarget : container;
  return candidates.some((seen) => isBare(seen) || isDead(seen));
}
