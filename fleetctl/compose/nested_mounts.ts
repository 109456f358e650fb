/**
 * Reports overlapping mounts of paths in the project's folder. Under Docker they show the same files, but on a device
 * each has a volume or a copy of its own.
 *
 * @module
 */
import { posix } from "node:path";
import type { Field } from "./field.ts";

export interface LocalMount {
  readonly field: Field;
  readonly source: string;
  readonly target: string;
  readonly readOnly: boolean;
}

export function isBelow(path: string, folder: string): boolean {
  return path.startsWith(`${folder}/`);
}

/** Whether `path` is `outer` itself, or lies below it. */
export function isWithin(path: string, outer: string): boolean {
  return path === outer || isBelow(path, outer);
}

/**
 * Reports writable mounts that overlap `mount`. Under Docker, their writes are visible through `mount`. On a device
 * they are not, because each of the mounts gets its own volume or copy.
 *
 * @param all The local mounts of all services
 * @param carried What was copied from the source of `mount` into the manifest
 */
export function reportOverlap(
  mount: LocalMount,
  all: readonly LocalMount[],
  carried: "files" | "nothing",
): void {
  // Comparing every pair of mounts takes quadratic time. To limit that time, each comparison counts as one byte toward
  // the project's size limit.
  mount.field.file.budget.spend({ sizeBytes: all.length });
  for (const writer of all.filter(({ field, readOnly }) => !readOnly && field !== mount.field)) {
    const isInside = isBelow(writer.source, mount.source) && !isMountedWithin(writer.source, mount, all);
    const isAround = isBelow(mount.source, writer.source) && !isMountedWithin(mount.source, writer, all);
    if (!isInside && !isAround) continue;
    const problem = `would not show what ${serviceOf(writer)} writes to ${writer.target}`;
    const message = mount.field.file.budget.spendOnText(`${problem}; mount the same folder in both, or add :ro there`);
    // Guess whether the service that reads `mount` needs the files written through `writer`. It probably does if they
    // are written inside its mounted folder. It also does if that folder is empty, since nothing else would fill it.
    const isNeeded = isInside || carried === "nothing";
    if (isNeeded && serviceOf(writer) !== serviceOf(mount)) mount.field.loss(message);
    else mount.field.note("unseenWrites", `${mount.target} ${message}`);
  }
}

/**
 * Whether a service mounts both a folder (`outer`) and a path inside it (`source`) in matching places, such as `./app`
 * at `/app` and `./app/data` at `/app/data`.
 */
function isMountedWithin(source: string, outer: LocalMount, all: readonly LocalMount[]): boolean {
  outer.field.file.budget.spend({ sizeBytes: all.length });
  const target = posix.join(outer.target, source.slice(outer.source.length));
  return all.some((other) =>
    other.source === source && other.target === target && serviceOf(other) === serviceOf(outer)
  );
}

function serviceOf({ field }: LocalMount): string {
  return String(field.path[1]);
}
