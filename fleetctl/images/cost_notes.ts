/**
 * Words the reasons why deltas are large or left out, and their cures.
 *
 * @module
 */
import { byteSize } from "../../fleet/display/format.ts";
import type { FileCost, Obstacle } from "./delta_costs.ts";
import type { PrivatePath } from "./layer_archive.ts";
import { type CostlyLayer, DELTA_MAX_BYTES, type LeftOutReason, type UpdateCost } from "./publish_deltas.ts";
import { shortLayerName } from "./remote_image.ts";

const LEFT_OUT: Readonly<Record<LeftOutReason, string>> = {
  "small-layer": "it is too small to gain from one",
  "no-old-files": "the older image has no similar files that devices can read",
  "saves-little": "a delta would save little",
  "too-large": `a delta would have more than ${byteSize(DELTA_MAX_BYTES)}`,
};

const CAUSES: Readonly<Record<FileCost["cause"], string>> = {
  "new": "no similar file in the closest older layer",
  "changed": "changed",
  "unreadable": "devices cannot read the older file",
  "compressed-archive": "compressed",
  "go-debug-data": "has Go's compressed debug data",
};

/** Shortens an older image's name to the last part of its repository, and its tag or the start of its digest. */
export function shortSource(image: string): string {
  return image.slice(image.lastIndexOf("/") + 1).replace(/(@sha256:.{12}).*/, "$1");
}

/** Returns the lines that explain each costly layer, and then each cure once. */
export function costNotes(updates: readonly UpdateCost[]): string[] {
  const explanations = updates.flatMap((update) => update.costlyLayers.flatMap((layer) => layerNotes(update, layer)));
  const obstacles = updates.flatMap(({ costlyLayers }) => costlyLayers.flatMap(({ obstacles }) => obstacles));
  return [...explanations, ...new Set(obstacles.map(cureFor))];
}

function layerNotes({ architecture, from }: UpdateCost, layer: CostlyLayer): string[] {
  const { digest, downloadBytes, files, headerBytes, leftOut, plainBytes } = layer;
  const name = `the layer ${shortLayerName(digest)} of ${byteSize(plainBytes)}`;
  const subject = `From ${shortSource(from)} on ${architecture}, ${name}`;
  const verdict = leftOut === undefined
    ? `${subject} has a large delta of ${byteSize(downloadBytes)}.`
    : `${subject} has no delta, because ${LEFT_OUT[leftOut]}.`;
  if (headerBytes > downloadBytes / 2) return [`${verdict} The names and times of its many files cost the most.`];
  if (files.length === 0) return [verdict];
  return [
    `${verdict} These files cost the most:`,
    ...files.map(({ cause, costBytes, name }) => `  about ${byteSize(costBytes)}: /${name} (${CAUSES[cause]})`),
  ];
}

function cureFor(obstacle: Obstacle): string {
  switch (obstacle.cause) {
    case "go-debug-data":
      return "Build Go programs with -ldflags=-compressdwarf=false, or leave their debug data out with -ldflags=-w.";
    case "compressed-archive":
      return "A small change alters most of a compressed file. Unpack archives in the image, including those inside " +
        "other archives, or create them without compression.";
    case "unreadable":
      return cureForPrivate(obstacle.privatePaths);
  }
}

function cureForPrivate(paths: readonly PrivatePath[]): string {
  const folderCount = paths.filter(({ isFolder }) => isFolder).length;
  const cures: string[] = [];
  if (folderCount > 0) cures.push(`'chmod 711' on ${folderCount === 1 ? "that folder" : "those folders"}`);
  if (folderCount < paths.length) cures.push("'chmod a+r' on those files");
  return `Devices cannot read ${paths.map(describePrivate).join(" and ")} in the older image. ` +
    `Run ${cures.join(" and ")} before or in the build step that writes the files. ` +
    "Updates from such an image will then be small.";
}

/** Only the outermost folder is the same for all files. The other paths are examples. */
function describePrivate({ isFolder, mode, name }: PrivatePath, index: number): string {
  const path = `/${name} (mode ${mode.toString(8).padStart(3, "0")})`;
  if (!isFolder) return `private files such as ${path}`;
  return index === 0 ? `the folder ${path}` : `private folders such as ${path}`;
}
