/**
 * Asks Git which files of a project folder it tracks or ignores.
 *
 * @module
 */
import { basename, dirname } from "node:path";
import { decodeWrittenText } from "../../lib/config/written_text.ts";

/** What Git knows about a file. */
export type GitState =
  | { readonly kind: "tracked" | "untracked" }
  /** Git tracks the file, but has another `text`, for example because the file is edited, or is encrypted in Git. */
  | { readonly kind: "changed"; readonly text: string }
  | { readonly kind: "unknown"; readonly reason: string };

/**
 * Compares a file with its copy in Git's index. For a link, the file that it leads to counts. Git runs in that file's
 * own folder, so it finds the right repository also for a file in a submodule.
 */
export async function gitStateOf(path: string): Promise<GitState> {
  const real = await Deno.realPath(path).catch(() => undefined);
  if (real === undefined || !(await Deno.stat(real)).isFile) {
    return { kind: "unknown", reason: "it is no regular file" };
  }
  const [folder, name] = [dirname(real), basename(real)];
  const listed = await runGit(folder, ["ls-files", "--", name]);
  if ("reason" in listed) return { kind: "unknown", ...listed };
  if (listed.output.length === 0) return { kind: "untracked" };
  const copy = await runGit(folder, ["cat-file", "blob", `:./${name}`]);
  if ("reason" in copy) return { kind: "unknown", ...copy };
  const text = decodeWrittenText(copy.output);
  // On Windows, Git changes the line endings when it checks a file out.
  const isSame = text.replaceAll("\r", "") === decodeWrittenText(await Deno.readFile(real)).replaceAll("\r", "");
  return isSame ? { kind: "tracked" } : { kind: "changed", text };
}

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
  const result = await runGit(folder, ["ls-files", "-z", ...flags, "--", ...paths]);
  return "output" in result ? new TextDecoder().decode(result.output).split("\0").filter(Boolean) : undefined;
}

/** Runs Git, and returns its output, or the reason why it failed. */
async function runGit(cwd: string, command: string[]): Promise<{ output: Uint8Array } | { reason: string }> {
  // A repository's configuration can name any program as its file monitor, and a conversion must not run that.
  const args = ["-c", "core.fsmonitor=", "--literal-pathspecs", ...command];
  try {
    const { stderr, stdout, success } = await new Deno.Command("git", { args, cwd }).output();
    if (success) return { output: stdout };
    const [line = ""] = new TextDecoder().decode(stderr).split("\n");
    return { reason: line.replace(/^fatal: | \(or any .*/g, "") };
  } catch {
    return { reason: "git is not installed, or cannot be started" };
  }
}
