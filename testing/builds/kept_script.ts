/**
 * Today's programs for tests that need no copy of their own.
 *
 * @module
 */
import { join } from "node:path";
import { DEFAULT_CACHE_DIR } from "../../build/bundle.ts";
import type { ProgramName } from "../../build/programs.ts";
import { buildScript } from "../../build/script_form.ts";

/**
 * Builds a program as version 1.0.0 at a path that all tests share, and returns that path. Deno keeps compiled code by
 * path and content, so it starts in half the time that a copy at a new path takes.
 */
export async function keptScript(program: ProgramName): Promise<string> {
  return (await buildScript({ program, version: "1.0.0", outPath: join(DEFAULT_CACHE_DIR, program) })).path;
}
