/**
 * `fleetctl top`
 *
 * @module
 */
import type { Command } from "commander";
import type { CommandRunner } from "../../runner.ts";

export function addTop(root: Command, _runner: CommandRunner): void {
  root.command("top").description("show a device's CPU and memory, by container");
}
