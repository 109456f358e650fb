/**
 * A volume's `checkout`: the files that a release writes into the volume.
 *
 * @module
 */
import { canonicalJson } from "../core/canonical_json.ts";
import { type Decoded, decodeError, list, object, optional, refined } from "../core/codec.ts";
import { defined } from "../core/defined.ts";
import { described, keyedBy } from "../core/schema.ts";
import { firstRepeated, mountTarget, parentsOf } from "./container_formats.ts";
import {
  FILE_CONTENT,
  FILE_MODE_DEFAULT,
  fileAccess,
  FILES_MAX,
  paddedBase64,
  withOneContent,
} from "./container_settings.ts";

const file = withOneContent(
  object({
    target: described("The file's path in the volume, whose root is /.", mountTarget),
    ...FILE_CONTENT,
    content: described("The content, as text.", FILE_CONTENT.content),
    mode: fileAccess(FILE_MODE_DEFAULT).mode,
  }),
);

const files = refined(list(file, FILES_MAX), (value, path) => {
  checkTargets(value, path);
  return value;
});

export const checkout = object({
  files: described("The files. They belong to the volume's owner.", optional(files), keyedBy("target")),
  packedFiles: described(
    "More files, packed like a container's 'packedFiles'.",
    optional(paddedBase64),
  ),
});
export type Checkout = Decoded<typeof checkout>;

/**
 * Checks that all files can exist in one volume.
 *
 * @throws {FleetError} `E_DECODE`
 */
export function checkTargets(files: readonly { readonly target: string }[], path: string): void {
  const targets = files.map(({ target }) => target);
  const twice = targets[firstRepeated(targets) ?? -1];
  if (twice !== undefined) throw decodeError(path, `has ${twice}, which is the target of another file too`);
  const folders = new Set(targets.flatMap(parentsOf));
  const both = targets.find((target) => folders.has(target));
  if (both !== undefined) throw decodeError(path, `has ${both}, which is the folder of another file too`);
}

interface Mount {
  readonly source: string;
  readonly checkout?: Checkout;
  readonly file?: string;
  readonly uid?: number;
  readonly gid?: number;
}

/**
 * Checks that all mounts of a checked-out volume agree. Any change of its files thus replaces every container that
 * mounts it, and none of them runs while the files change.
 *
 * @throws {FleetError} `E_DECODE`
 */
export function checkSharedCheckouts(containers: readonly { readonly volumes?: Mount[] }[], path: string): void {
  const mounts = containers.flatMap(({ volumes = [] }, container) =>
    volumes.map((volume, index) => ({ volume, at: `${path}[${container}].volumes[${index}]` }))
  );
  const textOf = ({ checkout, file, gid, uid }: Mount) => canonicalJson(defined({ checkout, file, uid, gid }));
  for (const [source, sharers] of Map.groupBy(mounts, ({ volume }) => volume.source)) {
    const first = sharers.find(({ volume }) => volume.checkout !== undefined);
    if (first === undefined || sharers.length === 1) continue;
    const expected = textOf(first.volume);
    const other = sharers.find(({ volume }) => textOf(volume) !== expected);
    if (other === undefined) continue;
    throw decodeError(other.at, `must have the same checkout, file, uid and gid as the other mounts of ${source}`);
  }
}

/** The volume to which a device moves the local edits that a release displaces from `volume`. */
export function savedEditsVolume(volume: string): string {
  return `${volume}.saved-edits`;
}

/** Where a container with the checkout of `volume` finds {@link savedEditsVolume}. */
export function savedEditsFolder(volume: string): string {
  return `/.saved-edits/${volume}`;
}
