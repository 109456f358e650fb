/**
 * `fleetctl history`
 *
 * @module
 */
import type { Command } from "commander";
import type { CommandRunner } from "../runner.ts";

export function addHistory(root: Command, _runner: CommandRunner): void {
  root.command("history").description("list who did what across the fleet");
}
