/**
 * The public library runs on Deno and on Node 22 or newer. Node 22 has no `using`, so nothing that `mod.ts` imports may
 * use it.
 *
 * @module
 */
import { FleetError } from "../contracts/core/errors.ts";

export const IS_DENO: boolean = "Deno" in globalThis;

/**
 * Throws `E_NEEDS_DENO` unless the runtime is Deno. Call it before any side effect. `feature` names what Node lacks.
 */
export function requireDeno(action: string, feature: string): void {
  if (IS_DENO) return;
  throw new FleetError(`Cannot ${action}: this needs Deno, because Node has no ${feature}`, {
    code: "E_NEEDS_DENO",
    failureClass: "environment",
  });
}

/**
 * The errno name of a runtime error, if it has one.
 *
 * @param error What was caught
 */
export function errnoOf(error: unknown): string | undefined {
  if (!(error instanceof Error)) return undefined;
  // Deno reports EDQUOT only by its number on Linux.
  if (("errno" in error && error.errno === -122) || /^[\w ]+\(os error 122\)/.test(error.message)) return "EDQUOT";
  const code = "code" in error ? error.code : undefined;
  if (code === "ERR_INVALID_ARG_VALUE") return "EINVAL";
  return typeof code === "string" && /^E[A-Z0-9]+$/.test(code) ? code : undefined;
}
