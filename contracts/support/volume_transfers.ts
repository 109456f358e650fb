/**
 * The documents of `fleetctl volume` in a support stream. The client opens the stream with a {@link VolumeRequest}, and
 * the device answers with `report` messages, each a {@link VolumeReport}. Its last message is `end`.
 *
 * | Request | Reports and data |
 * |---|---|
 * | any dry run | `planned` |
 * | `export` | `planned`, `copying`, `sending`, the archive as `data`, and from 0.6.0 on `ended` |
 * | `import` | `planned`; the client sends the archive as `data` and `end`; `unpacking`, `swapping`, `starting`, `ended` |
 * | `undo` | `planned`, `swapping`, `starting`, `ended` |
 *
 * A device that refuses or fails closes the stream. If it does so before `swapping`, it has changed no volume. It
 * abandons the work if the stream ends, unless the swap has begun.
 *
 * @module
 */
import { containerName } from "../containers/podman_workload.ts";
import { type Decoded, flag, integer, list, object, oneOfOr, optional } from "../core/codec.ts";
import { detail, instant, resourceName, sha256Hex } from "../core/formats.ts";
import { DEPLOYMENT_CONTAINERS_MAX } from "../core/limits.ts";
import { described } from "../core/schema.ts";
import { volumeNames } from "./volume_archive.ts";

/** How long a device keeps the content that an import or its undo has displaced, in days. */
export const PREVIOUS_CONTENT_DAYS = 7;
/** Maximum number of lines in a plan's `leftOut`. */
export const LEFT_OUT_MAX = 16;

const exportRequest = object({
  deployment: described("The name of the deployment.", resourceName),
  only: described("The volumes to export. Absent for all named volumes of the deployment.", optional(volumeNames)),
  declared: described(
    "The named volumes in the deployment's manifest. They count only if the device has no workload of it.",
    volumeNames,
  ),
});
export type ExportRequest = Decoded<typeof exportRequest>;

const importRequest = object({
  deployment: described("The deployment in the archive's index.", resourceName),
  volumes: described("The volumes in that index.", volumeNames),
  dataBytes: described("The space that the archive takes once it is unpacked.", integer(0)),
  files: described("The number of its files and folders.", integer(0)),
  sizeBytes: described("The size of the archive.", integer(0)),
  sha256: described("The archive's SHA-256.", sha256Hex),
});
export type ImportRequest = Decoded<typeof importRequest>;

export const volumeRequest = object({
  export: described("Set for an export.", optional(exportRequest)),
  import: described("Set for an import.", optional(importRequest)),
  undo: described("Set to bring back the previous content.", optional(flag)),
  previousAt: described(
    "The 'displacedAt' of the previous content that the user was told of. An import or undo is refused if the " +
      "device has other previous content by now.",
    optional(instant),
  ),
});
export type VolumeRequest = Decoded<typeof volumeRequest>;

export const previousContent = object({
  deployment: described("The deployment that the import was for.", resourceName),
  volumes: described("The volumes whose content is kept.", volumeNames),
  displacedAt: described("When an import or an undo displaced it, by the broker's clock.", instant),
  sha256: described("The archive that displaced it. Absent if an undo did.", optional(sha256Hex)),
});
/** What `--undo` brings back. A device keeps one such set of volumes. */
export type PreviousContent = Decoded<typeof previousContent>;

const volumePlan = object({
  volumes: described("The volumes to copy or replace.", volumeNames),
  deployment: described("The deployment that stops meanwhile. Absent if none runs with them.", optional(resourceName)),
  leftOut: described("For an export: a phrase for each thing that it does not hold.", list(detail, LEFT_OUT_MAX)),
  unused: described("The volumes to replace that the stopped deployment does not mount.", volumeNames),
  jobs: described("The jobs that run again after a swap.", list(containerName, DEPLOYMENT_CONTAINERS_MAX)),
  previous: described(
    "For an import or undo: the previous content that the device has now.",
    optional(previousContent),
  ),
});
export type VolumePlan = Decoded<typeof volumePlan>;

const STEPS = ["planned", "copying", "sending", "unpacking", "swapping", "starting", "ended"] as const;

/** The body of a `report` message. */
export const volumeReport = object({
  step: described(
    "The step that begins. A client ignores one that it does not know.",
    oneOfOr([...STEPS, "other"], "other"),
  ),
  plan: described("With 'planned': what the device does.", optional(volumePlan)),
  tarBytes: described("With 'sending': the size of the archive before its compression.", optional(integer(0))),
  stoppedMs: described(
    "With 'sending' and 'starting', if containers were stopped: the time from their stop until the first could start.",
    optional(integer(0)),
  ),
  killed: described(
    "With 'sending': the containers that write to the volumes, and were killed at their stop timeout. " +
      "If the deployment has left the device: all that were killed then.",
    optional(list(containerName, DEPLOYMENT_CONTAINERS_MAX)),
  ),
  downMs: described(
    "With 'ended', if containers were stopped: the time from their stop until the deployment was ready again.",
    optional(integer(0)),
  ),
  problem: described("With 'ended': why the deployment has not become ready again.", optional(detail)),
});
export type VolumeReport = Decoded<typeof volumeReport>;
