/**
 * The one directory in which a demo keeps everything that it makes.
 *
 * @module
 */
import { tmpdir } from "node:os";
import { FleetError } from "../../contracts/core/errors.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { tempFolderError } from "../../lib/temp_folder_error.ts";
import { numberedTempDir } from "../../testing/temp_files.ts";
import { UNIX_SOCKET_PATH_MAX_BYTES } from "../../updater/socket/request_server.ts";

/**
 * Makes a fresh directory in the temporary folder. Under an earlier run's name, the programs are already in Deno's cache.
 *
 * @throws {FleetError} `E_USAGE` when it cannot be made, or its path is too long for the sockets in it
 */
export async function makeDemoDirectory(): Promise<string> {
  const directory = await numberedTempDir("fleet-demo").catch((error) => {
    throw tempFolderError(tmpdir(), error);
  });
  const { updaterSocket, repairSocket, notifySocket } = managedPaths(`${directory}/d9`);
  const encoder = new TextEncoder();
  const longest = Math.max(...[updaterSocket, repairSocket, notifySocket].map((path) => encoder.encode(path).length));
  if (longest <= UNIX_SOCKET_PATH_MAX_BYTES) return directory;
  await Deno.remove(directory);
  throw new FleetError(
    `Cannot use ${directory}: a socket path would be ${longest} bytes, but the limit is ` +
      `${UNIX_SOCKET_PATH_MAX_BYTES}; set TMPDIR to a shorter path`,
    { code: "E_USAGE" },
  );
}
