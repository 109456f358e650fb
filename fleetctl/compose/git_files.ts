/**
 * Asks Git which files of a project folder it tracks or ignores.
 *
 * @module
 */

/** Returns those of a folder's `paths` that Git tracks. Undefined if Git cannot tell, as outside a repository. */
export function trackedByGit(folder: string, paths: readonly string[]): Promise<string[] | undefined> {
  return listFiles(folder, ["--cached", "--recurse-submodules"], paths);
}

/** Returns those of a folder's `paths` that Git ignores. Empty if Git cannot tell. */
export async function ignoredByGit(folder: string, paths: readonly string[]): Promise<string[]> {
  return await listFiles(folder, ["--others", "--ignored", "--exclude-standard"], paths) ?? [];
}

async function listFiles(folder: string, flags: string[], paths: readonly string[]): Promise<string[] | undefined> {
  if (paths.length === 0) return [];
  // A repository's configuration can name any program as its file monitor, and a conversion must not run that.
  const args = ["-c", "core.fsmonitor=", "--literal-pathspecs", "ls-files", "-z", ...flags, "--", ...paths];
  try {
    const { stdout, success } = await new Deno.Command("git", { args, cwd: folder, stderr: "null" }).output();
    return success ? new TextDecoder().decode(stdout).split("\0").filter(Boolean) : undefined;
  } catch {
    // Git is not installed, or this process may not start it.
    return undefined;
  }
}
