/**
 * Reports mounts of the project's folder that overlap. Under Docker they show the same files, but on a device each has a
 * volume or a copy of its own.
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

/**
 * Reports the writes through other mounts that `mount` would show under Docker, but not on a device.
 *
 * @param all The local mounts of all services
 * @param carried What the manifest contains for `mount`
 */
export function reportOverlap(
  mount: LocalMount,
  all: readonly LocalMount[],
  carried: "file" | "files" | "nothing",
): void {
  // Comparing every pair of mounts takes quadratic time, so each comparison counts towards the project's size limit.
  mount.field.file.budget.spend({ sizeBytes: all.length });
  for (const writer of all.filter(({ field, readOnly }) => !readOnly && field !== mount.field)) {
    const isInside = isBelow(writer.source, mount.source) && !isMountedWithin(writer.source, mount, all);
    const isAround = isBelow(mount.source, writer.source) && !isMountedWithin(mount.source, writer, all);
    // Two mounts of one folder share a volume, but those of one file are two copies.
    const isCopy = writer.source === mount.source && carried === "file";
    if (!isInside && !isAround && !isCopy) continue;
    const problem = `would not show what ${serviceOf(writer)} writes to ${writer.target}`;
    const message = mount.field.file.budget.spendOnText(`${problem}; mount the same folder in both, or add :ro there`);
    // The service is assumed to need the other mount's files if they lie inside its folder, or if that folder is empty
    // and so can have no other purpose.
    const isNeeded = isInside || carried === "nothing";
    if (isNeeded && serviceOf(writer) !== serviceOf(mount)) mount.field.loss(message);
    else mount.field.note(message);
  }
}

/** Whether the service of `outer` also mounts `source` by itself, at the place where `outer` would show it. */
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
