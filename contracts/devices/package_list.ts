/**
 * The source packages that a device has installed, as its agent publishes them in `device-packages`.
 *
 * Each list has a small digest beside it. The digest lets the agent check its list without downloading it, and lets a
 * reader download one list for all devices that have the same packages.
 *
 * @module
 */
import { type Decoder, integer, object, text } from "../core/codec.ts";
import { sha256Hex } from "../core/formats.ts";

export const PACKAGE_LIST_SCHEMA = 1;
/** Maximum size of a list, in bytes: about 10,000 source packages, where a desktop has 1,200. */
export const PACKAGE_LIST_MAX_BYTES = 256 * 1_024;
/** The name of a source package. */
export const SOURCE_NAME_REGEXP = /^[a-z0-9][a-z0-9+._-]*$/;
/** The characters that dpkg allows in a version. */
export const PACKAGE_VERSION_REGEXP = /^[A-Za-z0-9.+~:-]+$/;

export const packageList: Decoder<PackageList> = object({
  schema: integer(1),
  sources: text({ what: "text", maxChars: PACKAGE_LIST_MAX_BYTES, minChars: 0 }),
});
/**
 * A device's source packages. They are kept in a single string, because a reader searches thousands of lists for one
 * name.
 */
export type PackageList = {
  readonly schema: number;
  /** Sorted `NAME=VERSION` pairs, separated by spaces. A name repeats for each of its versions. An unknown version is empty. */
  readonly sources: string;
};

export const packageListDigest: Decoder<PackageListDigest> = object({ schema: integer(1), sha256: sha256Hex });
/** Identifies the list that a device has published. */
export type PackageListDigest = {
  readonly schema: number;
  /** The SHA-256 of the list's document, as stored. */
  readonly sha256: string;
};

/** The versions that a list has of a source package: none if it is not installed, and undefined if one is unknown. */
export function versionsIn({ sources }: PackageList, name: string): string[] | undefined {
  const versions: string[] = [];
  // Search for the name without the space before it. A text that starts with a frequent character is slower to find.
  const prefix = `${name}=`;
  for (let at = sources.indexOf(prefix); at >= 0; at = sources.indexOf(prefix, at + 1)) {
    if (at === 0 || sources[at - 1] === " ") versions.push(sources.slice(at + prefix.length).split(" ", 1)[0] ?? "");
  }
  return versions.every((version) => PACKAGE_VERSION_REGEXP.test(version)) ? versions : undefined;
}
