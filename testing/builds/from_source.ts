/**
 * The product's programs without a build.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { PROGRAMS } from "../../build/programs.ts";

/**
 * The command line that runs a program from its sources.
 *
 * @param permissions Permission flags. Default those that it is shipped with
 */
export function fromSource(
  program: keyof typeof PROGRAMS,
  args: readonly string[] = [],
  permissions: readonly string[] = PROGRAMS[program].permissions,
): [string, ...string[]] {
  const main = fileURLToPath(new URL(`../../${PROGRAMS[program].entryPoint}`, import.meta.url));
  return [Deno.execPath(), "run", "--quiet", "--no-prompt", "--cached-only", ...permissions, main, ...args];
}
