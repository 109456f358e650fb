/**
 * The record of a checked-out volume, which lies beside the volume's data. It says which files were shipped, and what
 * each of the last checkouts has displaced. `history.ts` defines the terms. This module does no I/O.
 *
 * @module
 */
import { FILE_MODE_DEFAULT } from "../../../contracts/containers/container_settings.ts";
import {
  type Decoded,
  flag,
  integer,
  list,
  map,
  object,
  oneOf,
  optional,
  text,
} from "../../../contracts/core/codec.ts";
import { canonicalDigest, sha256Hex } from "../../../contracts/core/digest.ts";
import { instant } from "../../../contracts/core/formats.ts";
import type { ShippedFiles } from "../../../contracts/support/volume_archive.ts";
import { bytesOf, type ContainerFile } from "../../../lib/packed_files.ts";
import { decodeStoredRecord } from "../stored_record.ts";
import type { Found, Location } from "./storage.ts";

/** How many digits of a SHA-256 the record keeps. */
const DIGEST_CHARS = 24;
const ANY_NUMBER = Number.MAX_SAFE_INTEGER;
const word = text({ what: "text", maxChars: 4_096 });
const numbers = list(integer(1), ANY_NUMBER);
const location = (value: unknown, path: string) => word(value, path) as Location;

/** The version of each shipped file, by its path in the volume, such as `/conf/app.conf`. */
export type Tree = Readonly<Record<string, string>>;
/** The version of a path that an interrupted checkout has cleared, and not yet filled. It equals no other version. */
export const CLEARED = "cleared";
/** In place of a tree's ID: the volume has no checkout. An empty tree is a checkout, and has another ID. */
export const NO_CHECKOUT = "none";
/** In place of a tree's ID: a checkout was interrupted, so the volume is between two trees. */
export const MIXED = "mixed";

/** What a volume has, or is to have. */
export interface Release {
  readonly tree: Tree;
  /** The result of {@link idOf}, {@link NO_CHECKOUT} or {@link MIXED}. */
  readonly treeId: string;
}

/** What a checkout has found at a path that it changed. */
const entry = object({
  path: word,
  /** The version that was shipped at the path until then, if any. */
  version: optional(word),
  /**
   * - `edit`: Something that no release has shipped. It was moved to `saved`.
   * - `original`: Nothing worth saving. It was moved to `state`, so that a rollback needs no space.
   * - `absent`: Nothing. If the path had a version, someone had deleted the file.
   * - `covered`: Whatever was there went along with a parent folder, which has an entry of its own.
   * - `left`: A file that was copied from Docker. It stayed in place.
   */
  kind: oneOf(["edit", "original", "absent", "covered", "left"]),
  /** For `left`: the version that was shipped at the path afterwards, if any. */
  leftAs: optional(word),
  /** Set for an `edit` that is a folder. */
  isFolder: optional(flag),
  /**
   * Set if a rollback found the content, which is then never restored. `trial` means a failed startup check. A single
   * file that was replaced in its volume gets `crashes` too, because earlier agents must be able to read the record.
   */
  failure: optional(oneOf(["trial", "crashes"])),
  /**
   * Set if a return had restored the path before this checkout: the numbers of the generations that had displaced the
   * restored content, oldest first. `firstDisplacement()` in `returns.ts` shows what they are for.
   */
  earlier: optional(numbers),
});
export type Entry = Decoded<typeof entry>;

/** What one checkout has displaced. */
const generation = object({
  number: integer(1),
  /** The IDs of the trees before and after. */
  from: word,
  to: word,
  at: instant,
  /** Whether the checkout was a rollback, because the release with the tree `from` had failed. */
  isRejected: flag,
  entries: list(entry, ANY_NUMBER),
});
export type Generation = Decoded<typeof generation>;

/** What a return has restored: its {@link stampOf}, and the `earlier` of the entry that will displace it again. */
const restoredContent = object({ stamp: word, earlier: numbers });

/** How a checkout changes one path: it clears the path, and later fills it. */
const step = object({
  entry,
  /** The version that is shipped at the path afterwards, if any. */
  version: optional(word),
  /** Where the path's content is moved, alone or with a parent. The path has been cleared once that exists. */
  clearsTo: optional(location),
  /** From where the path is filled, alone or with a parent. The path has been filled once that is gone. */
  fillsFrom: optional(location),
  /** The number of the generation whose entry for the path the step restores. That entry then leaves the history. */
  undoes: optional(integer(1)),
  /** What the record's `restored` says of the path afterwards. */
  restores: optional(restoredContent),
});
export type Step = Decoded<typeof step>;

const checkoutRecord = object({
  schema: integer(1, 1),
  deploymentId: word,
  tree: map(word, word, ANY_NUMBER),
  treeId: word,
  /** The paths whose last change was a return. */
  restored: map(word, restoredContent, ANY_NUMBER),
  /** The owner that the volume's `uid` and `gid` asked for. */
  declaredOwner: optional(word),
  /** The owner of the shipped files. There are several while it changes. */
  owners: list(word, ANY_NUMBER),
  /** Whether the volume was new, and has not got its owner yet. Containers that only read it do not decide that. */
  lacksOwner: flag,
  /** The number of the last generation that had a step. */
  lastNumber: integer(0),
  /** Oldest first. */
  history: list(generation, ANY_NUMBER),
  /** The copies that the last checkout dropped from the history. A power cut may have kept it from deleting them. */
  expired: list(location, ANY_NUMBER),
  /** The checkout that is under way. The rest of the record describes the volume before it. */
  pending: optional(object({ generation, steps: list(step, ANY_NUMBER) })),
});
export type CheckoutRecord = Decoded<typeof checkoutRecord>;

export const ROOT_OWNER = "0:0";

/** The record of a volume before its first checkout. */
export function firstRecord(deploymentId: string, root: Found | undefined): CheckoutRecord {
  const lacksOwner = root?.kind === "folder" && root.files === 0 && root.owner === ROOT_OWNER;
  const empty = { tree: {}, treeId: NO_CHECKOUT, restored: {}, lastNumber: 0, history: [], expired: [] };
  return { schema: 1, deploymentId, owners: [ROOT_OWNER], lacksOwner, ...empty };
}

/**
 * The record of an imported volume. It has no history, whose paths an archive could otherwise get deleted. It belongs to
 * no deployment, so whichever checks the volume out next updates the archive's files to its own.
 */
export function importedRecord({ owners, tree }: ShippedFiles): CheckoutRecord {
  return { ...firstRecord("imported", undefined), tree, treeId: idOf(tree), owners };
}

/**
 * Decodes a record. An unreadable one counts as none: the next checkout then saves every file that differs from the
 * release, and deletes no earlier copy.
 */
export function parseRecord(text: string | undefined): CheckoutRecord | undefined {
  return decodeStoredRecord(checkoutRecord, text);
}

export function treeOf(files: readonly ContainerFile[]): Tree {
  return Object.fromEntries(files.map((file) => {
    const mode = (file.mode ?? FILE_MODE_DEFAULT).padStart(4, "0");
    return [file.target, `${sha256Hex(bytesOf(file)).slice(0, DIGEST_CHARS)}:${mode}`];
  }));
}

export function idOf(tree: Tree): string {
  return canonicalDigest(tree).slice(-DIGEST_CHARS);
}

/** Whether `found` is a file with the content of a shipped version. */
export function hasContentOf(found: Found | undefined, version: string | undefined): boolean {
  return found?.kind === "file" && version?.startsWith(`${found.sha256.slice(0, DIGEST_CHARS)}:`) === true;
}

/** Changes when a program changes a file. A folder's never does, because it may hold data of any age. */
export function stampOf(found: Found | undefined): string {
  if (found?.kind === "file") return found.sha256.slice(0, DIGEST_CHARS);
  return found?.kind === "other" ? found.stamp : found?.kind ?? "absent";
}

export const STAGING: Location = "state/staged";
export const ORIGINALS: Location = "state/originals";
/** The hard link through which containers mount a volume's `file`. `file_mounts.ts` says why. */
export const MOUNTED_FILE: Location = "state/mounted";

export function inData(path: string): Location {
  return `data${path}`;
}

export function inSaved(number: number, path: string): Location {
  return `saved/${number}${path}`;
}

/** Where a shipped file waits for its rename. */
export function inStaging(path: string): Location {
  return `${STAGING}/${flatName(path)}`;
}

/** Where the content of an entry is kept. Undefined if the entry has none. */
export function copyOf(number: number, { kind, path }: Entry): Location | undefined {
  if (kind === "edit") return inSaved(number, path);
  return kind === "original" ? `${ORIGINALS}/${number}-${flatName(path)}` : undefined;
}

/** Names a file without its folders, for which a full disk might have no room. */
function flatName(path: string): string {
  return sha256Hex(path).slice(0, DIGEST_CHARS);
}

export function isBelow(path: string, folder: string): boolean {
  return path.startsWith(`${folder}/`);
}
