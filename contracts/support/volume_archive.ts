/**
 * The archive of `fleetctl volume export`. It is a gzipped tar with these members, in this order:
 *
 * 1. {@link ARCHIVE_INDEX_NAME}, which describes the rest.
 * 2. `VOLUME/_data/` with everything in it, for each volume.
 * 3. {@link ARCHIVE_END_NAME}. Without it, nobody would notice that a tar was cut between two members.
 *
 * @module
 */
import { mountTarget } from "../containers/container_formats.ts";
import { volumeName } from "../containers/podman_workload.ts";
import { type Decoded, type Decoder, integer, list, map, object, optional, text } from "../core/codec.ts";
import { deviceId, instant, resourceName } from "../core/formats.ts";
import { described } from "../core/schema.ts";

export const ARCHIVE_SCHEMA = 1;
export const ARCHIVE_INDEX_NAME = "harmony-fleet.json";
export const ARCHIVE_END_NAME = "harmony-fleet.end";
/** Maximum size of an archive's index, in bytes. */
export const ARCHIVE_INDEX_MAX_BYTES = 2 * 1_024 * 1_024;
/** Maximum number of volumes in an archive. Their names must fit into one frame of a stream. */
export const ARCHIVE_VOLUMES_MAX = 64;

export const volumeNames: Decoder<string[]> = list(volumeName, ARCHIVE_VOLUMES_MAX);

const fileVersion = text({ what: "the version of a file", maxChars: 64 });
const owner = text({ what: "an owner, as UID:GID", maxChars: 21, pattern: /^\d+:\d+$/ });

const shippedFiles = object({
  tree: described("The version of each shipped file, by its path.", map(mountTarget, fileVersion, 65_536)),
  owners: described("The owners of those files.", list(owner, 64)),
});
/** What a checkout had written into a volume. It tells the shipped files from the device's edits. */
export type ShippedFiles = Decoded<typeof shippedFiles>;

const archivedVolume = object({
  name: described("The volume's name.", volumeName),
  sizeBytes: described("The space that it took on the disk, shortly before the copy.", integer(0)),
  files: described("The number of its files and folders at that time.", integer(0)),
  checkout: described("Present if the volume had a checkout.", optional(shippedFiles)),
});
export type ArchivedVolume = Decoded<typeof archivedVolume>;

export const archiveIndex = object({
  schema: integer(1, ARCHIVE_SCHEMA),
  device: described("The device that has made the archive.", deviceId),
  deployment: described("The name of the deployment.", resourceName),
  exportedAt: described("When the copy began, by the broker's clock.", instant),
  volumes: described("The volumes in the archive.", list(archivedVolume, ARCHIVE_VOLUMES_MAX, 1)),
});
export type ArchiveIndex = Decoded<typeof archiveIndex>;
