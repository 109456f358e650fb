/**
 * The pairs of compiled agents between which `./dev bench delta` upgrades a device.
 *
 * @module
 */
import { buildRelease, missingHistory, nameOf } from "../../../testing/builds/earlier_release.ts";
import { buildLabProgram } from "../../../testing/builds/lab_program.ts";
import { buildEnvironment, labToolchain } from "../../../testing/builds/lab_toolchain.ts";
import { runProgram } from "../../../testing/run_program.ts";

const LAST_RELEASE = "e81a09f43153b90888276cc91ed54d6284258a8f";
/** Added in front of the minified program, it moves all the code and changes none: the best case for a rolling checksum. */
const NEW_CODE = `globalThis.newCode = [${[...Array(2_000).keys()]}];`;

export interface Upgrade {
  readonly name: string;
  readonly installedPath: string;
  readonly nextPath: string;
}

async function compileToday(folder: string, version: string, prelude = ""): Promise<string> {
  await Deno.mkdir(folder);
  // The output's name is compiled in, so each is built under the name that a release has.
  const outPath = `${folder}/fleet-agent`;
  await buildLabProgram({ program: "fleet-agent", form: "compiled", version, prelude, outPath, denoPath: "" });
  return outPath;
}

/** Runs the release's own build, on the same base runtime as today's. */
async function compileLastRelease(folder: string): Promise<string> {
  const { source } = await buildRelease(LAST_RELEASE);
  const build = ["run", "--quiet", "--allow-all", "build/main.ts", "fleet-agent"];
  const options = ["--format=compiled", `--arch=${Deno.build.arch}`, "--out", folder];
  const env = buildEnvironment(await labToolchain(() => {}));
  await runProgram(Deno.execPath(), [...build, ...options], { cwd: source, env });
  return `${folder}/bin/${Deno.build.arch}/fleet-agent`;
}

/** Without the Git history, it leaves out the upgrade from the last release, and says so. */
export async function compileUpgrades(directory: string, write: (text: string) => void): Promise<Upgrade[]> {
  const today = await compileToday(`${directory}/today`, "1.0.0");
  const moved = await compileToday(`${directory}/moved`, "2.0.0", NEW_CODE);
  const move = { name: "moved-code", installedPath: today, nextPath: moved };
  const missing = await missingHistory(LAST_RELEASE);
  if (missing !== null) return write(`left out: ${missing}\n`), [move];
  const last = await compileLastRelease(`${directory}/last`);
  return [{ name: `from-${nameOf(LAST_RELEASE)}`, installedPath: last, nextPath: today }, move];
}
