/**
 * Chooses owners for mounted files and volumes, so that a non-root Compose service can write to them. Where that is not
 * possible, it tells the user why.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { ContainerFile } from "../../lib/packed_files.ts";
import { shell } from "../../lib/shell_command.ts";
import type { Field } from "./field.ts";

/** One item of a Compose service's `volumes`, with the service's settings that affect who can write to it. */
interface Mount {
  readonly field: Field;
  readonly source: string;
  readonly readOnly: boolean;
  /** The service's `user`. Undefined if the service sets none, so that the image's default applies. */
  readonly user: string | undefined;
  readonly hasReadOnlyRoot: boolean;
}

export interface Owner {
  readonly uid?: number;
  readonly gid?: number;
}

function isRoot(user: string): boolean {
  return /^(?:root|0+)(?::|$)/.test(user);
}

/** Parses a service's `user` into numeric ids. Undefined for root, and for a name, whose id only the image knows. */
function ownerOf(user = "root"): Owner | undefined {
  const [, uid, gid] = /^(\d+)(?::(\d+)$|:|$)/.exec(user) ?? [];
  if (uid === undefined || isRoot(user)) return undefined;
  return defined({ uid: Number(uid), gid: Number(gid) || undefined });
}

/**
 * Makes the service's user, if possible, the owner of the local files that are copied into a writable mount. Other
 * services are unaffected, because each container has its own copies.
 */
export function assignFileOwners(files: ContainerFile[], mount: Mount, shown: string): ContainerFile[] {
  if (files.length === 0 || mount.readOnly) return files;
  const owner = fileOwner(mount, shown);
  return files.map(({ target, ...file }) => ({ target, ...owner, ...file }));
}

function fileOwner({ field, hasReadOnlyRoot, user }: Mount, shown: string): Owner {
  if (hasReadOnlyRoot) return field.note("readOnlyFiles", shown) ?? {};
  if (user !== undefined && isRoot(user)) return {};
  const owner = ownerOf(user);
  if (owner !== undefined) return owner;
  if (user === undefined) field.note("rootsFiles", shown);
  else field.note("namedUser", `${user} in ${shown}`);
  return {};
}

/**
 * Chooses the user and group that own a volume. The volume replaces a mount of a local folder, such as `./data`.
 *
 * @param mounts The mounts of all services
 */
export function folderOwner(mount: Mount, mounts: readonly Mount[], shown: string): Owner {
  const own = ownerOf(mount.user);
  if (mount.readOnly || mount.user === undefined || isRoot(mount.user)) return {};
  if (own === undefined) return mount.field.note("namedUser", `${mount.user} in ${shown}`) ?? {};
  const writers = mounts.filter(({ readOnly, source }) => source === mount.source && !readOnly);
  const first = writers.map(({ user }) => ownerOf(user)).find((owner) => owner !== undefined) ?? own;
  if (first.uid === own.uid) return first;
  mount.field.loss(
    `user ${own.uid} cannot create files in ${shown}, which belongs to user ${first.uid}; give both services one user`,
  );
  return {};
}

/** Tells the user how to prepare a bind-mounted host path on each device, so that the service can use it. */
export function noteDevicePath({ field, readOnly, source, user }: Mount): void {
  if (user === undefined || isRoot(user)) return field.note("devicePath", source);
  if (readOnly) return field.note("readableDevicePath", source);
  field.note("ownedDevicePath", shell`podman unshare chown -R ${/^[\d:]+$/.test(user) ? user : "UID:GID"} ${source}`);
}
