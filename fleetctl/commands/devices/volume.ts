/**
 * `fleetctl volume`
 *
 * @module
 */
import type { Command } from "commander";
import type { CommandRunner } from "../../runner.ts";
import { addVolumeExport } from "./volume_export.ts";
import { addVolumeImport } from "./volume_import.ts";

export function addVolume(root: Command, runner: CommandRunner): void {
  const volume = root.command("volume").description("back up, restore or move an application's data");
  addVolumeExport(volume, runner);
  addVolumeImport(volume, runner);
}
