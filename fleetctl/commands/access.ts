/**
 * `fleetctl access`
 *
 * @module
 */
import type { Command } from "commander";
import type { CommandRunner } from "../runner.ts";

export function addAccess(root: Command, _runner: CommandRunner): void {
  root.command("access").description("let people and programs use a team's dashboard and its API");
}
