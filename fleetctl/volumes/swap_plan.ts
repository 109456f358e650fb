/**
 * Words what an import or its undo does on a device. Both swap the content of volumes.
 *
 * @module
 */
import type { ArchiveIndex } from "../../contracts/support/volume_archive.ts";
import {
  type ImportRequest,
  PREVIOUS_CONTENT_DAYS,
  type PreviousContent,
  type VolumePlan,
} from "../../contracts/support/volume_transfers.ts";
import type { Consequence } from "../changes/question.ts";
import type { InspectedArchive } from "./inspect_archive.ts";

export interface SwapReview extends Consequence {
  /** What is lost for good, or looks like a mistake. It is printed even with `--yes`. */
  readonly warnings: readonly string[];
}

export function importRequest({ index, sha256, sizeBytes, unpacked }: InspectedArchive): ImportRequest {
  const { files, sizeBytes: dataBytes } = unpacked;
  const volumes = index.volumes.map(({ name }) => name);
  return { deployment: index.deployment, volumes, dataBytes, files, sizeBytes, sha256 };
}

/** Says where an archive is from: `shop on till-7 at 2027-01-31T03:00:00.000Z`. */
export function archiveOrigin({ deployment, device, exportedAt }: ArchiveIndex): string {
  return `${deployment} on ${device} at ${exportedAt}`;
}

export function reviewImport(deviceId: string, { index, sha256 }: InspectedArchive, plan: VolumePlan): SwapReview {
  const { previous } = plan;
  const isRepeated = previous?.sha256 === sha256;
  const kept = isRepeated ? [] : [`the present content is kept for ${PREVIOUS_CONTENT_DAYS} days, for --undo`];
  const losses = previous === undefined ? [] : [lossText(previous, isRepeated)];
  return {
    action: `Import into ${deviceId}`,
    effect: `replace the content of ${plan.volumes.join(", ")} with the export of ${archiveOrigin(index)}`,
    details: [...restartDetails(plan), ...kept],
    warnings: [...losses, ...unusedWarnings(deviceId, plan)],
  };
}

export function reviewUndo(deviceId: string, previous: PreviousContent, plan: VolumePlan): SwapReview {
  return {
    action: `Undo on ${deviceId}`,
    effect: `bring back ${previousText(previous)}`,
    details: [
      ...restartDetails(plan),
      `the present content is kept for ${PREVIOUS_CONTENT_DAYS} days, and another --undo brings it back`,
    ],
    warnings: unusedWarnings(deviceId, plan),
  };
}

function previousText({ displacedAt, sha256, volumes }: PreviousContent): string {
  const cause = sha256 === undefined ? "undo" : "import";
  return `the content of ${volumes.join(", ")} from before the ${cause} at ${displacedAt}`;
}

function lossText(previous: PreviousContent, isRepeated: boolean): string {
  if (!isRepeated) return `this discards ${previousText(previous)}, which the device has kept for --undo`;
  return "the last import was of this archive too, and what the application has written since then will be lost; " +
    `--undo still brings back ${previousText(previous)}`;
}

function restartDetails({ deployment, jobs }: VolumePlan): string[] {
  if (deployment === undefined) return ["nothing stops, because the device runs no deployment with these volumes"];
  const stop = `${deployment} stops for the swap, and starts again`;
  return jobs.length === 0 ? [stop] : [stop, `these jobs run again: ${jobs.join(", ")}`];
}

function unusedWarnings(deviceId: string, { deployment, unused }: VolumePlan): string[] {
  if (deployment === undefined || unused.length === 0) return [];
  return [`${deployment} on ${deviceId} does not mount ${unused.join(", ")}, so it will not see that data`];
}
