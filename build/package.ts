/**
 * `./dev package`: builds the content of the npm package in `dist/package/`. npm runs it before it packs the tree, and
 * when it installs from Git.
 *
 * The demo ships as separate bundles, which `fleetctl demo` starts. That keeps its test servers out of `fleetctl`.
 *
 * `deno pack` makes the library, but it cannot stamp a version into a command or limit a command's permissions. So the
 * commands are script builds, whose header needs `/bin/sh` and looks for the Deno that npm has installed. No Node
 * process then stands between a supervisor and the operator.
 *
 * @module
 */
import { execFileSync } from "node:child_process";
import { dirname, join } from "node:path";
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
  // JSR's checks fail on an export without an explicit type, where `deno pack` would just leave the types out.
  await runDeno(Deno.execPath(), ["publish", "--dry-run", "--allow-dirty", "--no-check"]);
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

/** Writes the library as JavaScript with type declarations into an existing folder. */
export async function addLibrary(folder: string): Promise<void> {
  const tarball = join(folder, "library.tgz");
  await runDeno(Deno.execPath(), ["pack", "--allow-dirty", "--no-source-maps", "--output", tarball]);
  execFileSync("tar", ["-xzf", tarball, "-C", folder, "--strip-components=1", "--wildcards", "*.js", "*.d.ts"]);
  await Deno.remove(tarball);
  // Without this line a declaration file exports its private names too, and tsc reports those that collide.
  for (const path of await sourcePaths(folder)) {
    if (path.endsWith(".d.ts")) await Deno.writeTextFile(join(folder, path), "\nexport {};\n", { append: true });
  }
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
