/**
 * Decides what to change in a volume because of the mounts inside it. This module does no I/O.
 *
 * To mount a file inside a volume, the runtime creates an empty file there, and the folders that lead to it. That file
 * and those folders belong to root, and outlive the container. Podman does not tell where it has mounted a secret, so
 * each container carries a record of its mounts.
 *
 * @module
 */
import { posix } from "node:path";
import { parentsOf } from "../../../contracts/containers/container_formats.ts";
import { type Decoded, list, map, object, text } from "../../../contracts/core/codec.ts";
import { VOLUME_PATH_MAX_CHARS, VOLUMES_MAX } from "../../../contracts/core/limits.ts";
import { OWN_LABEL_PREFIX } from "../../../contracts/containers/podman_workload.ts";
import type { ContainerSpec } from "../port.ts";
import { decodeStoredRecord } from "../stored_record.ts";

/**
 * The annotation that records a container's mounts. A label would bloat Podman's responses, because Podman repeats
 * labels in every container list and every event.
 */
export const MOUNTS_ANNOTATION = `${OWN_LABEL_PREFIX}mounts`;

const path = text({ what: "a path", maxChars: VOLUME_PATH_MAX_CHARS });
const mountRecord = object({
  targets: list(path, Number.MAX_SAFE_INTEGER),
  /** Maps a volume's path in the container to its configured owner, as `UID:GID`. */
  owners: map(path, text({ what: "an owner", maxChars: 16, pattern: /^\d+:\d+$/ }), VOLUMES_MAX),
});
type MountRecord = Decoded<typeof mountRecord>;

export interface MountingContainer {
  /** Whether the container is neither running nor about to run, so that none of its mounts are active. */
  readonly isIdle: boolean;
  readonly hasRun: boolean;
  /** The names of the container's volumes, keyed by mount target. */
  readonly volumes: ReadonlyMap<string, string>;
  /** The record of the container's mounts. Undefined if an older agent or a person created the container. */
  readonly record: MountRecord | undefined;
}

export interface VolumeEdit {
  /**
   * What to do with the path. `remove-file` removes a file only if it is empty. `remove-folder` removes a folder only
   * if it is empty and belongs to `owner`.
   */
  readonly action: "remove-file" | "remove-folder" | "chown";
  readonly volume: string;
  /** The path inside the volume, where `/` is the volume's root. */
  readonly path: string;
  /** The owner, as `UID:GID`. */
  readonly owner: string;
}

const ROOT = "0:0";

/**
 * Builds the value of {@link MOUNTS_ANNOTATION} for a new container.
 *
 * @param mounted The mount targets of the container's files and secrets
 */
export function mountRecordText(spec: ContainerSpec, mounted: readonly string[]): string {
  const { devices = [], tmpfs = [], volumes } = spec;
  const others = [...volumes, ...tmpfs, ...devices].flatMap(({ target }) => target ?? []);
  const owned = volumes.filter(({ gid, uid }) => (uid ?? gid) !== undefined);
  const record: MountRecord = {
    targets: [...mounted, ...others].map((target) => posix.resolve("/run/secrets", target)),
    owners: Object.fromEntries(owned.map(({ gid = 0, target, uid = 0 }) => [posix.resolve(target), `${uid}:${gid}`])),
  };
  return JSON.stringify(record);
}

export function readMountRecord(annotation: string | undefined): MountRecord | undefined {
  return decodeStoredRecord(mountRecord, annotation);
}

/**
 * Returns the edits that clean the volumes of the `leaving` container before it is removed. They delete the empty files
 * and folders that the runtime created there as mount points, except those that another container still needs.
 */
export function editsBeforeRemoval(leaving: MountingContainer, others: readonly MountingContainer[]): VolumeEdit[] {
  if (!leaving.hasRun || !leaving.isIdle) return [];
  const keepers = others.filter(({ hasRun, isIdle }) => hasRun || !isIdle);
  return planRemovals(without(mountPointsOf(leaving), keepers.flatMap(mountPointsOf)), others);
}

/**
 * Returns the edits that clean a new container's volumes before it first starts.
 *
 * An update keeps some old containers, stopped, until the new ones pass their startup check. The old containers have
 * left mount points (empty files and folders) in the volumes. The edits remove those, so that the new container does
 * not see them. If an old container starts again, the runtime recreates its mount points.
 */
export function editsBeforeFirstStart(starting: MountingContainer, others: readonly MountingContainer[]): VolumeEdit[] {
  const names = new Set(starting.volumes.values());
  const left = others.filter(({ hasRun, isIdle }) => hasRun && isIdle).flatMap(mountPointsOf);
  const visible = left.filter(({ volume }) => names.has(volume));
  return planRemovals(without(visible, mountPointsOf(starting)), others);
}

/**
 * Returns the `chown` edits for each volume with a configured owner. They cover the volume's root, and the parent
 * folders of any mounts inside the volume.
 */
export function ownerEdits(container: MountingContainer): VolumeEdit[] {
  const roots = Object.entries(container.record?.owners ?? {}).flatMap(([target, owner]) => {
    const volume = container.volumes.get(target);
    return volume === undefined ? [] : [{ volume, path: "/", owner }];
  });
  const folders = mountPointsOf(container).filter(({ owner }) => owner !== ROOT).flatMap(foldersOf);
  return distinct([...roots, ...folders]).map((place) => ({ action: "chown", ...place }));
}

/** Lists the `chown` edits made for the `leaving` container that no `staying` container still needs. */
export function ownerEditsToUndo(leaving: MountingContainer, staying: readonly MountingContainer[]): VolumeEdit[] {
  const identify = (edit: VolumeEdit) => `${edit.owner} ${keyOf(edit)}`;
  const needed = new Set(staying.flatMap(ownerEdits).map(identify));
  return ownerEdits(leaving).filter((edit) => !needed.has(identify(edit)));
}

/** A path in a volume, with the volume's owner. */
type Place = Omit<VolumeEdit, "action">;

/**
 * Returns the edits that remove the mount points in `points`, and their parent folders. Skips a mount point that a
 * running container uses, because that container would lose its mount.
 */
function planRemovals(points: readonly Place[], others: readonly MountingContainer[]): VolumeEdit[] {
  const active = others.filter(({ isIdle }) => !isIdle);
  const unknown = new Set(active.filter(({ record }) => !record).flatMap(({ volumes }) => [...volumes.values()]));
  const inUse = active.flatMap(mountPointsOf);
  const files = without(distinct(points), inUse).filter(({ volume }) => !unknown.has(volume));
  const folders = without(distinct(files.flatMap(foldersOf)), inUse);
  folders.sort((one, other) => other.path.length - one.path.length);
  return [
    ...files.map((place) => ({ action: "remove-file" as const, ...place })),
    ...folders.map((place) => ({ action: "remove-folder" as const, ...place })),
  ];
}

/**
 * Lists a container's mounts that lie inside one of its volumes, such as a file at `/data/app.conf` in a volume at
 * `/data`. Only the nearest enclosing mount counts, so a file in a tmpfs at `/data/tmp` is not listed.
 */
function mountPointsOf({ record, volumes }: MountingContainer): Place[] {
  const targets = new Set([...record?.targets ?? [], ...volumes.keys()]);
  return [...targets].flatMap((target) => {
    const enclosing = parentsOf(target).find((parent) => targets.has(parent)) ?? "";
    const volume = volumes.get(enclosing);
    if (volume === undefined) return [];
    return [{ volume, path: target.slice(enclosing.length), owner: record?.owners[enclosing] ?? ROOT }];
  });
}

function foldersOf(place: Place): Place[] {
  return parentsOf(place.path).map((path) => ({ ...place, path }));
}

function without(places: readonly Place[], excluded: readonly Place[]): Place[] {
  const keys = new Set(excluded.map(keyOf));
  return places.filter((place) => !keys.has(keyOf(place)));
}

function distinct(places: readonly Place[]): Place[] {
  return [...new Map(places.map((place) => [keyOf(place), place])).values()];
}

function keyOf({ path, volume }: Place): string {
  return volume + path;
}
