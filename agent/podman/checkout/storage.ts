/**
 * The port through which a checkout reaches a volume's files. Podman and the fake for tests pass the same conformance
 * suite (`tests/conformance/checkouts.ts`).
 *
 * A volume has three areas on one file system, so that a file moves between them by an atomic rename:
 *
 * - `data` is what the containers mount.
 * - `saved` holds the displaced edits. It is a volume too, so that containers can read it.
 * - `state` holds the record, staged files, displaced originals, and the link to a file that is mounted by itself. No
 *   container sees this folder.
 *
 * @module
 */
import type { CheckoutRequest } from "../port.ts";

/** An area and a path in it, such as `data/conf/app.conf`. */
export type Location = `${"data" | "saved" | "state"}${string}`;

/** What is at a location. An owner is `UID:GID`, as containers see it. */
export type Found =
  /** A regular file that is small enough to be a shipped one. */
  | { readonly kind: "file"; readonly owner: string; readonly sha256: string }
  /** `files` counts everything below the folder except folders, up to {@link COUNTED_FILES_MAX}. */
  | { readonly kind: "folder"; readonly owner: string; readonly files: number }
  /** A link, a large file or a special file. `stamp` changes when it is written or replaced. */
  | { readonly kind: "other"; readonly owner: string; readonly stamp: string };

/** More than any release ships. */
export const COUNTED_FILES_MAX = 1_000;

export interface Survey {
  /** The locations that exist. Links are never followed, so nothing exists below a link. */
  readonly found: ReadonlyMap<Location, Found>;
  /** The surveyed locations in `data` that the script for moving from Docker has recorded as copied. */
  readonly copied: ReadonlySet<Location>;
  /** The highest number that names a folder in `saved`, or 0. */
  readonly lastNumber: number;
}

/** A change to a volume. A power cut can undo it until a later `sync` or `record` has ended. */
export type Operation =
  /** Replaces the record atomically and durably, after a `sync`. */
  | { readonly kind: "record"; readonly text: string }
  | { readonly kind: "sync" }
  /** Creates a file. This is the only operation that a power cut can leave half done, apart from `remove`. */
  | {
    readonly kind: "write";
    readonly at: Location;
    readonly bytes: Uint8Array;
    readonly mode: string;
    readonly owner: string;
  }
  /** Creates a folder in an existing one, unless something is there. */
  | { readonly kind: "make-folder"; readonly at: Location; readonly owner: string }
  /** Creates an empty file in an existing folder, unless something is there. */
  | { readonly kind: "make-file"; readonly at: Location }
  /** Renames a file or folder. Fails if something is at the destination. */
  | { readonly kind: "move"; readonly at: Location; readonly to: Location }
  /** Makes `to` a hard link to a file, whatever it was before. Fails unless the file is a regular one. */
  | { readonly kind: "link"; readonly at: Location; readonly to: Location }
  | { readonly kind: "chown"; readonly at: Location; readonly owner: string }
  /** Deletes whatever is there, if anything. */
  | { readonly kind: "remove"; readonly at: Location }
  | { readonly kind: "remove-if-empty"; readonly at: Location };

/** Failures are the errors of `../port.ts`. */
export interface CheckoutStorage {
  /**
   * The text of the last `record` operation. Undefined if there was none, or the volume is missing. No operation of an
   * earlier `execute` happens afterwards, even if another agent process began it.
   */
  readRecord(volume: string): Promise<string | undefined>;
  /** Whether a container of that deployment has the volume's checkout. */
  isHeldBy(volume: string, deploymentId: string): Promise<boolean>;
  /** Looks at some locations. Creates the volume and its areas first, if they are missing. */
  survey(volume: string, locations: readonly Location[]): Promise<Survey>;
  /** Whether two locations are hard links to one file. Cheap, and false if in doubt. */
  isSameFile(volume: string, one: Location, other: Location): Promise<boolean>;
  /** Whether a file is at a location, and has no other hard link. Cheap, and false if in doubt. */
  isOnlyLink(volume: string, at: Location): Promise<boolean>;
  /** The owner that an empty volume would get from the container's image and user. */
  imageOwner(request: CheckoutRequest): Promise<string>;
  /** Executes the operations in order, and stops at the first that fails. */
  execute(volume: string, operations: readonly Operation[]): Promise<void>;
  /**
   * Runs `work` with the engine's reserved space if the disk is full, and possibly more than once. A return to earlier
   * files gets more of it. A new release does not, because its files would use up what its rollback needs.
   */
  withRoom<T>(work: () => Promise<T>, terms?: { readonly isReturn: boolean }): Promise<T>;
}
