/**
 * Puts a command's action into the fleet's history.
 *
 * @module
 */
import { isFleetError } from "../contracts/core/errors.ts";
import type { ChangeAuthor } from "../contracts/history/history_records.ts";
import type { Action, FleetAccess } from "../fleet/ports/fleet_access.ts";
import { note, type Terminal } from "./render/terminal.ts";

/** The parts of a command's context that record an action. */
interface Recorder {
  readonly author?: ChangeAuthor | undefined;
  readonly fleet: Pick<FleetAccess, "recordAction">;
  readonly terminal: Terminal;
}

/** Records what the command has done. It only warns if that fails, because the change itself has been made. */
export async function recordAction(
  { author, fleet, terminal }: Recorder,
  action: Action,
): Promise<void> {
  try {
    if (author !== undefined) await fleet.recordAction(author, action);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(terminal, `warning: the history will not show this change: ${error.message}`);
  }
}
