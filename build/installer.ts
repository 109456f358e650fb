/**
 * Assembles the `install.sh` of a release. In a checkout, the script sources its parts from `deploy/installer/`. A
 * release needs one file, because people download the script alone and may pipe it into a shell.
 *
 * @module
 */

import { join } from "node:path";
import { REPOSITORY_ROOT } from "./bundle.ts";

/** The lines of the top-level script that find the parts and source them. */
const LOADER_REGEXP = /^# BEGIN PARTS\b.*?^# END PARTS\n/ms;
const SOURCE_LINE_REGEXP = /^\. "\$checkout\/(.+)"$/gm;

/** The text of `install.sh`, with its parts in place of the lines that load them. */
export async function assembleInstaller(): Promise<string> {
  const script = await read("install.sh");
  const [loader = ""] = LOADER_REGEXP.exec(script) ?? [];
  const paths = Array.from(loader.matchAll(SOURCE_LINE_REGEXP), ([, path = ""]) => path);
  const parts = await Promise.all(paths.map(async (path) => `# ---- ${path} ----\n\n${await read(path)}`));
  // Given as a string, the replacement would have its `$$` and `$&` expanded.
  return script.replace(LOADER_REGEXP, () => parts.join("\n"));
}

/** Writes the assembled `install.sh` into a release folder. */
export async function writeInstaller(folder: string): Promise<void> {
  const path = join(folder, "install.sh");
  await Deno.writeTextFile(path, await assembleInstaller());
  await Deno.chmod(path, 0o755);
}

function read(path: string): Promise<string> {
  return Deno.readTextFile(join(REPOSITORY_ROOT, path));
}
