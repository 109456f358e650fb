/**
 * The public library runs on Deno and on Node 22 or newer. Node 22 has no `using`, so nothing that `mod.ts` imports may
 * use it.
 *
 * @module
 */
import { FleetError } from "../contracts/errors.ts";

export const IS_DENO: boolean = "Deno" in globalThis;

/** Call it before any side effect. `feature` is what Node lacks. */
export function requireDeno(action: string, feature: string): void {
  if (IS_DENO) return;
  throw new FleetError(`Cannot ${action}: this needs Deno, because Node has no ${feature}`, {
    code: "E_NEEDS_DENO",
    failureClass: "environment",
  });
}
