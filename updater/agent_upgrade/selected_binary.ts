/**
 * Which managed binary the agent's link selects. The updater writes the link as an absolute path; packages, images and
 * people make relative ones, or several in a row, which select as well.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import type { ManagedPaths } from "../../contracts/managed_paths.ts";
import type { LinkedFileSystem } from "../../lib/durable/file_system.ts";
import { joinPath, splitPath } from "../../lib/durable/replace_file.ts";
import { managedVersion } from "../repair/installed_binaries.ts";

/** The managed path of the binary that is selected, or what is wrong with the link until root corrects it. */
export type Selection = { readonly path: string } | { readonly problem: string };

/**
 * Follows the agent's link.
 *
 * @param fs The file system
 * @param paths The managed paths
 */
export async function selectedBinary(fs: LinkedFileSystem, paths: ManagedPaths): Promise<Selection> {
  const { agentLink, binariesDirectory } = paths;
  const wrong = (what: string): Selection => ({
    problem: bounded(
      `${agentLink} ${what}: point it at an installed ${binariesDirectory}/fleet-agent-v<version>, or run install.sh again`,
    ),
  });
  try {
    const target = await fs.readLink(agentLink);
    if (target === null) return wrong("is not there");
    const file = await fs.realPath(agentLink);
    if (file === null) return wrong(`selects ${target}, which is not there`);
    // The directory may be reached by a link itself, as where /lib is one to /usr/lib.
    const { directory, name } = splitPath(file);
    const path = joinPath(binariesDirectory, name);
    if (directory !== await fs.realPath(binariesDirectory) || managedVersion(paths, path) === undefined) {
      return wrong(`selects ${file}, which is no binary that releases replace`);
    }
    return { path };
  } catch (error) {
    if (!isFleetError(error)) throw error;
    if (error.code === "E_FS_EINVAL") return wrong("is no link");
    return wrong(`cannot be followed (${errorText(error)})`);
  }
}
