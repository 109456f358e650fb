/**
 * What every command works with.
 *
 * @module
 */
import { printable } from "../../lib/printable.ts";
import type { FleetAccess } from "../../fleet/fleet_access.ts";
import type { Terminal } from "../render/terminal.ts";

/** A fleet and a terminal. */
export interface CommandContext {
  readonly fleet: FleetAccess;
  readonly terminal: Terminal;
}

/**
 * Says something that is neither a result nor an error.
 *
 * @param terminal The terminal
 * @param text One line; what it quotes is escaped here
 */
export async function note(terminal: Terminal, text: string): Promise<void> {
  await terminal.err(`fleetctl: ${printable(text)}\n`);
}
