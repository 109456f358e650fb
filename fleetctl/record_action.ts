/**
 * Puts a command's action into the fleet's history.
 *
 * @module
 */
import { isFleetError } from "../contracts/core/errors.ts";
import type { Action } from "../fleet/ports/fleet_access.ts";
import { note } from "./render/terminal.ts";
import type { CommandContext } from "./runner.ts";

/** Records what the command has done. It only warns if that fails, because the change itself has been made. */
export async function recordAction(
  { author, fleet, terminal }: Pick<CommandContext, "author" | "fleet" | "terminal">,
  action: Action,
): Promise<void> {
  try {
    if (author !== undefined) await fleet.recordAction(author, action);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(terminal, `warning: the history will not show this change: ${error.message}`);
  }
}
