/**
 * Inspects the installed agent binaries and the symlink that selects one of them.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { ARTIFACT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { type ManagedPaths, versionOfBinary } from "../../contracts/core/managed_paths.ts";
import type { FileSystem, LinkedFileSystem } from "../../lib/durable/file_system.ts";
import { joinPath, splitPath } from "../../lib/durable/path.ts";
import { digestFile } from "../../lib/durable/sha256_stream.ts";

/**
 * Maximum number of agent binaries that a repair report lists. That is more than a person would read, and still fits in
 * a socket message.
 */
export const BINARIES_SHOWN_MAX = 200;

export type SelectedBinary =
  | { readonly path: string; readonly problem?: undefined }
  | { readonly path?: undefined; readonly problem: string; readonly isMissing?: true };

/**
 * Resolves the agent symlink to the path of an installed agent binary, or says what root must fix. The updater writes
 * an absolute link, but packages, images and people also create relative and chained ones.
 */
export async function selectedBinary(fs: LinkedFileSystem, paths: ManagedPaths): Promise<SelectedBinary> {
  const { agentLink, binariesDirectory } = paths;
  const linkProblem = (what: string) => ({
    problem: bounded(
      `${agentLink} ${what}: point it at an installed ${binariesDirectory}/fleet-agent-v<version>, or run install.sh again`,
    ),
  });
  try {
    const target = await fs.readLink(agentLink);
    if (target === null) return { ...linkProblem("does not exist"), isMissing: true };
    const file = await fs.realPath(agentLink);
    if (file === null) return linkProblem(`selects ${target}, which does not exist`);
    // Compare canonical paths, because the binaries directory can itself be behind a symlink, such as /lib to /usr/lib.
    const { directory, name } = splitPath(file);
    const path = joinPath(binariesDirectory, name);
    if (directory !== await fs.realPath(binariesDirectory) || managedVersion(paths, path) === undefined) {
      return linkProblem(`selects ${file}, which is not a managed binary`);
    }
    return { path };
  } catch (error) {
    if (!isFleetError(error)) throw error;
    if (error.code === "E_FS_EINVAL") return linkProblem("is not a symbolic link");
    return linkProblem(`cannot be followed (${errorText(error)})`);
  }
}

export interface InstalledBinary {
  readonly version: string;
  readonly path: string;
  readonly sizeBytes: number;
}

/** Orders the names of binaries, lowest version first. */
export function byVersion(a: string, b: string): number {
  // Zero-pad the numbers, because a numeric collator would load ICU's tables into the updater. The appended `~` sorts
  // after `-`, which puts 1.0.0 after 1.0.0-rc.1.
  const key = (name: string) => `${name.replace(/\d+/g, (digits) => digits.padStart(10, "0"))}~`;
  return key(a) < key(b) ? -1 : 1;
}

/**
 * All managed binaries, lowest version first. They are not sorted by mtime, which is meaningless on a device without a
 * real-time clock.
 */
export async function installedAgents(fs: FileSystem, paths: ManagedPaths): Promise<InstalledBinary[]> {
  const found: InstalledBinary[] = [];
  for (const name of (await fs.list(paths.binariesDirectory)).sort(byVersion)) {
    const path = `${paths.binariesDirectory}/${name}`;
    const version = managedVersion(paths, path);
    const info = version === undefined ? null : await fs.stat(path);
    if (version !== undefined && info?.kind === "file") found.push({ version, path, sizeBytes: info.sizeBytes });
  }
  return found;
}

/** Lists the first {@link BINARIES_SHOWN_MAX} installed agent binaries, and counts the rest. */
export async function installedBinaries(
  fs: FileSystem,
  paths: ManagedPaths,
): Promise<{ readonly binaries: InstalledBinary[]; readonly moreBinaries: number }> {
  const found = await installedAgents(fs, paths);
  const binaries = found.slice(0, BINARIES_SHOWN_MAX);
  return { binaries, moreBinaries: found.length - binaries.length };
}

/**
 * The SHA-256 and size of an installed binary, or null if the file is missing. A file too large to be an artifact is
 * not hashed, and its `sha256` is the empty string.
 */
export async function installedDigest(
  fs: FileSystem,
  path: string,
  signal: AbortSignal,
): Promise<{ readonly sha256: string; readonly sizeBytes: number } | null> {
  const info = await fs.stat(path);
  if (info?.kind !== "file") return null;
  if (info.sizeBytes > ARTIFACT_MAX_BYTES) return { sha256: "", sizeBytes: info.sizeBytes };
  return await digestFile(fs, path, { maxBytes: ARTIFACT_MAX_BYTES, signal });
}

/**
 * Returns an installed binary's SHA-256 and size, like {@link installedDigest}. A file that the disk cannot read (EIO)
 * counts as missing, so the result is null.
 */
export async function readableDigest(
  fs: FileSystem,
  path: string,
  signal: AbortSignal,
): ReturnType<typeof installedDigest> {
  try {
    return await installedDigest(fs, path, signal);
  } catch (error) {
    if (isFleetError(error, "E_FS_EIO")) return null;
    throw error;
  }
}

/** The version in a managed binary's path. Undefined for any other path, such as a temporary file. */
function managedVersion(paths: ManagedPaths, path: string): string | undefined {
  try {
    return versionOfBinary(paths, path);
  } catch {
    return undefined;
  }
}
