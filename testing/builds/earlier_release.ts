/**
 * An earlier release, built from the history by its own build, for tests and benchmarks that run its programs beside today's.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { errorText } from "../../contracts/core/errors.ts";
import type { ProgramName } from "../../build/programs.ts";
import type { BuiltScript } from "../../build/script_form.ts";
import { runProgram } from "../run_program.ts";
import { agentDeno } from "./own_cache.ts";

/** A built release. */
export interface EarlierRelease {
  /** Also that of its folder of fixtures. */
  readonly name: string;
  /** Its source tree. */
  readonly source: string;
  /** The version that its programs say they are. */
  readonly version: string;
  /** Its programs in the script form, by name. */
  readonly programs: Readonly<Record<ProgramName, BuiltScript>>;
}

/**
 * The name of a release.
 *
 * @param commit Its commit
 */
export function nameOf(commit: string): string {
  return commit.slice(0, 7);
}

/** What `release.json` says of it. */
interface Manifest {
  readonly version: string;
  readonly artifacts: readonly (BuiltScript & { readonly program: ProgramName })[];
}

/** Why the release cannot be built here; null where it can, or has been. */
export async function missingHistory(commit: string): Promise<string | null> {
  if (await isFolder(folderOf(commit))) return null;
  try {
    await runProgram("git", ["cat-file", "-e", `${commit}^{commit}`], { cwd: REPOSITORY_ROOT });
    return null;
  } catch (error) {
    return `no history with release ${nameOf(commit)} here, as a full clone has it: ${errorText(error)}`;
  }
}

async function isFolder(path: string): Promise<boolean> {
  return await Deno.stat(path).then(({ isDirectory }) => isDirectory, () => false);
}

/** The deno that makes the programs is the one that runs them, by its path. */
function folderOf(commit: string): string {
  const deno = sha256Hex(`${Deno.version.deno} ${agentDeno()}`).slice(0, 8);
  return join(REPOSITORY_ROOT, ".tools", "earlier-releases", `${nameOf(commit)}-${deno}`);
}

/**
 * Builds a release, or takes the one that an earlier run has left: a folder with its final name is whole.
 *
 * @param commit Its commit, in full
 */
export async function buildRelease(commit: string): Promise<EarlierRelease> {
  const folder = folderOf(commit);
  // Of the processes that want a release at the same time, one builds it and the others wait.
  await Deno.mkdir(dirname(folder), { recursive: true });
  using lock = await Deno.open(`${folder}.lock`, { create: true, write: true });
  await lock.lock(true);
  if (!await isFolder(folder)) {
    const temp = await Deno.makeTempDir({ dir: dirname(folder), prefix: `${basename(folder)}-` });
    try {
      const source = join(temp, "source");
      await Deno.mkdir(source);
      await runProgram("git", ["archive", "--output", join(temp, "source.tar"), commit], { cwd: REPOSITORY_ROOT });
      await runProgram("tar", ["-xf", join(temp, "source.tar"), "-C", source], { cwd: temp });
      const main = join(source, "build", "main.ts");
      const options = ["--format", "script", "--deno", agentDeno(), "--out", join(temp, "release")];
      await runProgram(Deno.execPath(), ["run", "--quiet", "--allow-all", main, ...options], { cwd: source });
      await Deno.rename(temp, folder);
    } finally {
      await Deno.remove(temp, { recursive: true }).catch(() => {});
    }
  }
  const release = join(folder, "release");
  const { artifacts, version }: Manifest = JSON.parse(await Deno.readTextFile(join(release, "release.json")));
  const programs = artifacts.map((artifact) => [artifact.program, { ...artifact, path: join(release, artifact.path) }]);
  return { name: nameOf(commit), source: join(folder, "source"), version, programs: Object.fromEntries(programs) };
}

/** Imports one of the release's own modules. For a module that has moved between releases, pass each of its paths. */
export function importFrom({ source }: EarlierRelease, path: string, ...otherPaths: string[]) {
  const found = otherPaths.find((other) => existsSync(join(source, other))) ?? path;
  return import(pathToFileURL(join(source, found)).href);
}
