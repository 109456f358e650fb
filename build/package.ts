/**
 * `./dev package`: builds the content of the npm package in `dist/package/`. npm runs it before it packs the tree, and
 * when it installs from Git.
 *
 * The demo ships as separate bundles, which `fleetctl demo` starts. That keeps its test servers out of `fleetctl`.
 *
 * The commands are script builds, so that each has its version and only its own permissions. Their header needs
 * `/bin/sh` and looks for the Deno that npm has installed. No Node process then stands between a supervisor and the
 * operator.
 *
 * @module
 */
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import config from "../deno.json" with { type: "json" };
import { EXIT_CODES, runProgram } from "../lib/program.ts";
import { errorText, FleetError } from "../contracts/core/errors.ts";
import { bundleProgram, REPOSITORY_ROOT, runDeno } from "./bundle.ts";
import { NOTICES_FILE, thirdPartyNotices } from "./notices.ts";
import { PROGRAMS } from "./programs.ts";
import { replaceFolder } from "./replace_folder.ts";
import { packageHeader } from "./script_header.ts";
import { sourcePaths } from "./source_tree.ts";
import { stampBundle } from "./stamp_bundle.ts";

const COMMANDS = [PROGRAMS.fleetctl, PROGRAMS["fleet-operator"]];
const BUNDLED = [
  ...Object.values(PROGRAMS),
  { name: "demo", entryPoint: "demo/main.ts" },
  { name: "simulated-updater", entryPoint: "demo/simulation/updater_main.ts" },
];
/** Builds the library, the commands and the demo into `outDir`, which is replaced only on success. */
export async function buildPackage(outDir: string): Promise<void> {
  await replaceFolder(outDir, { mark: "mod.js" }, async (folder) => {
    await addLibrary(folder);
    await write(join(folder, NOTICES_FILE), await thirdPartyNotices(BUNDLED), 0o644);
    for (const program of COMMANDS) {
      const body = stampBundle(await bundleProgram(program), config.version, "script");
      await write(join(folder, "bin", `${program.name}.js`), packageHeader(program) + body, 0o755);
    }
    // Without a version: the demo stamps several into each.
    for (const program of BUNDLED) {
      await write(join(folder, "demo", `${program.name}.js`), await bundleProgram(program), 0o644);
    }
  });
}

/**
 * Writes the library as JavaScript with type declarations into an existing folder. `deno pack` would do that too, but it
 * downloads an unpinned program from GitHub, and we must build behind a mirror of npm.
 */
export async function addLibrary(folder: string): Promise<void> {
  await runDeno(Deno.execPath(), ["transpile", "--declaration", "--outdir", folder, ...await libraryModules()]);
  for (const path of await sourcePaths(folder)) {
    const emitted = await Deno.readTextFile(join(folder, path));
    await Deno.writeTextFile(join(folder, path), withPackagedPaths(emitted, path));
  }
}

/**
 * Makes an emitted file refer to its neighbours in the package. `deno transpile` leaves imports at `.ts`, and its
 * declarations name sources by their URL on the building machine.
 */
function withPackagedPaths(emitted: string, path: string): string {
  const here = dirname(join(REPOSITORY_ROOT, path));
  return emitted
    .replace(/^\/\/\/ <amd-module .*\n/m, "")
    .replace(/(?<=import\(")file:[^"]+/g, (url) => `./${relative(here, fileURLToPath(url))}`)
    .replace(/(?<=(?:from |import[ (])"\.[^"]*)\.ts"/g, '.js"');
}

/** The library's source files, relative to the repository. `mod.ts` reaches every other entry point. */
export async function libraryModules(): Promise<string[]> {
  const graph: { modules: { local?: string }[] } = JSON.parse(
    await runDeno(Deno.execPath(), ["info", "--json", "mod.ts"]),
  );
  return graph.modules.flatMap(({ local }) => local === undefined ? [] : [relative(REPOSITORY_ROOT, local)]);
}

async function write(path: string, text: string, mode: number): Promise<void> {
  await Deno.mkdir(dirname(path), { recursive: true });
  await Deno.writeTextFile(path, text, { mode });
}

async function main(): Promise<number> {
  if (Deno.args.length > 0) {
    throw new FleetError("takes no arguments; see docs/reference/library.md", { code: "E_USAGE" });
  }
  await buildPackage(join(REPOSITORY_ROOT, "dist", "package")).catch((cause) => {
    throw new FleetError(errorText(cause), { code: "E_BUILD" });
  });
  return EXIT_CODES.ok;
}

if (import.meta.main) runProgram({ name: "package", main });
