/**
 * Names the saved edits of a deployment's checkouts in its status.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { savedEditsFolder, savedEditsVolume } from "../../../contracts/containers/checkout.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { type DeploymentStatus, SAVED_EDITS_NAMED_MAX } from "../../../contracts/deployments/fleet_deployment.ts";
import type { SavedEdit } from "../../podman/port.ts";

/** How much of a status the saved edits may take, in bytes. The rest must hold 64 containers. */
const SAVED_EDITS_MAX_BYTES = 6 * 1_024;

/** Names a copy by its place in the volume of saved edits, if none of these containers mounts that volume. */
export function locatedFor(containers: readonly WorkloadContainer[], edit: SavedEdit): SavedEdit {
  const { copy, volume } = edit;
  const mounts = containers.flatMap(({ volumes = [] }) => volumes);
  if (mounts.some(({ checkout, source }) => checkout !== undefined && source === volume)) return edit;
  return { ...edit, copy: copy.slice(savedEditsFolder(volume).length), copyVolume: savedEditsVolume(volume) };
}

/** Names the newest edits that fit, and counts the others. */
export function savedEditFields(edits: readonly SavedEdit[]): Pick<DeploymentStatus, "moreSavedEdits" | "savedEdits"> {
  const newestFirst = edits.toSorted((one, other) => Date.parse(other.savedAt) - Date.parse(one.savedAt));
  const savedEdits = newestFirst.slice(0, SAVED_EDITS_NAMED_MAX);
  while (Buffer.byteLength(JSON.stringify(savedEdits)) > SAVED_EDITS_MAX_BYTES) savedEdits.pop();
  const moreSavedEdits = edits.length - savedEdits.length;
  return { ...savedEdits.length > 0 && { savedEdits }, ...moreSavedEdits > 0 && { moreSavedEdits } };
}
