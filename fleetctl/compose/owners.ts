/**
 * Chooses owners for mounted files and volumes, so that a non-root Compose service can write to them. Where that is not
 * possible, it tells the user why.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { shell } from "../../lib/shell_command.ts";
import type { Field } from "./field.ts";

/** One item of a Compose service's `volumes`, with the service's settings that affect who can write to it. */
interface Mount {
  readonly field: Field;
  readonly source: string;
  readonly readOnly: boolean;
  /** The service's `user`. Undefined if the service sets none, so that the image's default applies. */
  readonly user: string | undefined;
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

/** Reports a user who may be unable to write to the volume that replaces a local folder or file. */
export function reportLockedOutUser(
  { field, readOnly, source, user }: Mount,
  mounts: readonly Mount[],
  shown: string,
): void {
  if (readOnly || user === undefined || isRoot(user)) return;
  const own = ownerOf(user)?.uid;
  if (own === undefined) return field.note("namedUser", `${user} in ${shown}`);
  const first = sharedOwner(source, mounts)?.uid;
  if (first === own) return;
  field.loss(
    `user ${own} cannot write to ${shown}, which belongs to user ${first}; give both services one user`,
  );
}

/** The owner that suits all mounts of a local path: the first user, other than root, who writes to it. */
export function sharedOwner(path: string, mounts: readonly Mount[]): Owner | undefined {
  const writers = mounts.filter(({ readOnly, source }) => source === path && !readOnly);
  return writers.map(({ user }) => ownerOf(user)).find((owner) => owner !== undefined);
}

/** Tells the user how to prepare a bind-mounted host path on each device, so that the service can use it. */
export function noteDevicePath({ field, readOnly, source, user }: Mount): void {
  if (user === undefined || isRoot(user)) return field.note("devicePath", source);
  if (readOnly) return field.note("readableDevicePath", source);
  field.note("ownedDevicePath", shell`podman unshare chown -R ${/^[\d:]+$/.test(user) ? user : "UID:GID"} ${source}`);
}
