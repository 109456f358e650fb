/**
 * A cache of compiled code for each built program.
 *
 * @module
 */
import type { ProgramName } from "../../build/programs.ts";

/**
 * The variables that give a program a cache of its own below `DENO_DIR`, if that is set. A cache holds Deno's own modules
 * for one set of V8 flags. Programs with different flags that share it compile and store them all again at each start.
 */
export function ownCache(program: ProgramName): Record<string, string> {
  const shared = Deno.env.get("DENO_DIR");
  return shared ? { DENO_DIR: `${shared}/${program}` } : {};
}
