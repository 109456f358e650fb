/**
 * The temporary folder in which `fleetctl` unpacks and compares layers.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import { errnoOf } from "../../lib/runtime.ts";
import { tempFolderError } from "../../lib/temp_folder_error.ts";

/**
 * Runs `work` with a new folder in `parent`, or else in the system's temporary folder, and then removes the new folder.
 *
 * @throws {FleetError} `E_USAGE` if a file operation fails, and whatever else `work` throws
 */
export async function inScratchFolder<T>(parent: string | undefined, work: (folder: string) => Promise<T>): Promise<T> {
  try {
    const folder = await Deno.makeTempDir({ prefix: "fleetctl-deltas-", ...parent && { dir: parent } });
    try {
      return await work(folder);
    } finally {
      await Deno.remove(folder, { recursive: true });
    }
  } catch (error) {
    if (isFleetError(error) || errnoOf(error) === undefined) throw error;
    throw tempFolderError(parent || "/tmp", error);
  }
}
