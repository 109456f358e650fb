/**
 * Assembles the `install.sh` and `control-plane.sh` of a release. In a clone, these scripts source their parts from
 * `deploy/installer/` and `deploy/control_plane/`. A release has one file for each: people download `install.sh` alone and
 * may pipe it into a shell, and `install.sh` verifies `control-plane.sh` before it sources that file.
 *
 * @module
 */

import { join } from "node:path";
import { REPOSITORY_ROOT } from "./bundle.ts";

/** The lines of a top-level script that find the parts and source them. */
const LOADER_REGEXP = /^# BEGIN PARTS\b.*?^# END PARTS\n/ms;
const SOURCE_LINE_REGEXP = /^\. "\$checkout\/(.+)"$/gm;

/** The text of `install.sh`, with its parts in place of the lines that load them. */
export function assembleInstaller(): Promise<string> {
  return assemble("install.sh");
}

/** The text of `control-plane.sh`, with its parts in place of the lines that load them. */
export function assembleControlPlane(): Promise<string> {
  return assemble("deploy/control-plane.sh");
}

async function assemble(scriptPath: string): Promise<string> {
  const script = await read(scriptPath);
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

/** Writes the assembled `control-plane.sh` into a release folder. */
export async function writeControlPlane(folder: string): Promise<void> {
  const path = join(folder, "control-plane.sh");
  await Deno.writeTextFile(path, await assembleControlPlane());
  await Deno.chmod(path, 0o644);
}

function read(path: string): Promise<string> {
  return Deno.readTextFile(join(REPOSITORY_ROOT, path));
}
