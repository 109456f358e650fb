/**
 * The product's programs for tests that start them often: a bundle starts in about half the time of its sources.
 *
 * @module
 */
import { join } from "node:path";
import { bundleProgram, DEFAULT_CACHE_DIR } from "../../build/bundle.ts";
import { type ProgramName, PROGRAMS } from "../../build/programs.ts";

/** Gives a program's command line. The default permissions are those that it is shipped with. */
export type CommandLine = (args: readonly string[], permissions?: readonly string[]) => [string, ...string[]];

const FLAGS = ["--quiet", "--no-prompt", "--cached-only", "--no-config", "--no-lock", "--no-npm", "--unstable-net"];

const written = new Map<ProgramName, string>();

/** Bundles a program without a version compiled in, so that it behaves as it does from its sources. */
export async function fromBundle(program: ProgramName): Promise<CommandLine> {
  const path = written.get(program) ?? await writeBundle(program);
  written.set(program, path);
  return (args, permissions = PROGRAMS[program].permissions) => {
    return [Deno.execPath(), "run", ...FLAGS, ...permissions, path, ...args];
  };
}

/** Always to the same path, under which deno keeps the compiled code. Other test processes may be running that file. */
async function writeBundle(program: ProgramName): Promise<string> {
  const { entryPoint, name } = PROGRAMS[program];
  const bundle = await bundleProgram({ name, entryPoint });
  const path = join(DEFAULT_CACHE_DIR, `${name}.js`);
  const temp = `${path}.${crypto.randomUUID()}`;
  await Deno.writeTextFile(temp, bundle);
  await Deno.rename(temp, path);
  return path;
}
