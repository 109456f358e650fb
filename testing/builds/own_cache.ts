/**
 * A cache of compiled code for each built program.
 *
 * @module
 */
import { accessSync, constants, existsSync } from "node:fs";
import type { ProgramName } from "../../build/programs.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { shellQuote } from "../run_program.ts";

/**
 * The variables that give a program a cache of its own below `DENO_DIR`, if that is set. A cache holds Deno's own modules
 * for one set of V8 flags. Programs with different flags that share it compile and store them all again at each start.
 */
export function ownCache(program: ProgramName): Record<string, string> {
  const shared = Deno.env.get("DENO_DIR");
  return shared ? { DENO_DIR: `${shared}/${program}` } : {};
}

/**
 * The path of a deno for agents in script form, which keeps their cache below `DENO_DIR`, if that is set. An updater
 * starts its agent with an empty environment, so the plain deno would write to `~/.cache/deno`.
 */
export function agentDeno(): string {
  const { DENO_DIR: cache } = ownCache("fleet-agent");
  if (cache === undefined) return Deno.execPath();
  try {
    return denoWithCache(cache);
  } catch {
    // The demo must also run for a user whose DENO_DIR is read-only, or allows no programs.
    return Deno.execPath();
  }
}

/** Writes a script that starts this deno with `cache` as its default `DENO_DIR`, and returns the script's path. */
function denoWithCache(cache: string): string {
  Deno.mkdirSync(cache, { recursive: true });
  const folder = Deno.realPathSync(cache);
  const script = [
    "#!/bin/sh",
    `[ -n "$DENO_DIR" ] || export DENO_DIR=${shellQuote(folder)}`,
    `exec ${shellQuote(Deno.execPath())} "$@"\n`,
  ].join("\n");
  const path = `${folder}/deno-${sha256Hex(script).slice(0, 8)}`;
  if (!existsSync(path)) {
    // Another test process may run the file at any moment, so it must appear whole.
    const unfinished = `${path}.${Deno.pid}`;
    Deno.writeTextFileSync(unfinished, script, { mode: 0o755 });
    Deno.renameSync(unfinished, path);
  }
  accessSync(path, constants.X_OK);
  return path;
}
