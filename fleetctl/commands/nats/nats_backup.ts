/**
 * `fleetctl nats backup`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { BUCKET_SPECS } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { readActiveStore } from "../../../fleet/access/open_store.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { printable } from "../../../lib/printable.ts";
import { type ConnectionSettings, secretFileOf } from "../../connection/settings.ts";
import { backUp } from "../../nats/backup.ts";
import { type Keys, readKeys, saveKeys } from "../../nats/backup_keys.ts";
import { bytesReservedOn, requireRoom, rotateBackups } from "../../nats/backup_rotation.ts";
import { Folder } from "../../nats/folder.ts";
import { DEFAULT_FOLDER } from "../../nats/plan.ts";
import { note, type Terminal } from "../../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";

const HELP = `
Examples:
  fleetctl nats backup backups/$(date +%F)
  fleetctl nats backup backups --keep 7

Run it as root on the server, so that it can read the CA and the other keys. Without them, no device trusts a
new server. 'install.sh --control-plane --restore FOLDER' sets up a new server from the backup.`;

const KEYS_MISSING = "warning: the keys are missing from this backup, and without the CA no device trusts a new " +
  "server; run this as root on the server, or name the control plane's folder with --dir";

interface BackupOptions {
  readonly folder: Folder;
  readonly dir?: string;
  readonly keep?: number;
}

export function addBackup(nats: Command, runner: CommandRunner): void {
  nats.command("backup").description("save all buckets and the keys while the fleet keeps running")
    .argument("<folder>", "a new or empty folder, unless --keep is given")
    .option("--dir <folder>", `the folder with the keys (default: that of your login, then ${DEFAULT_FOLDER})`)
    .option("--keep <count>", "save to a dated subfolder, keep this many, and spare the space that NATS needs", count)
    .addHelpText("after", HELP)
    .action((path, options) =>
      runner.runOnServer((core, settings) =>
        backupCommand(core, settings, { ...options, folder: new Folder(path) }, runner.world)
      )
    );
}

function count(value: string): number {
  if (!/^[1-9]\d*$/.test(value)) throw new InvalidArgumentError("Expected a whole number of at least 1.");
  return Number(value);
}

export function bucketPrinter(terminal: Terminal) {
  const width = Math.max(...BUCKET_SPECS.map(({ name }) => name.length));
  return (bucket: string, outcome: string) => terminal.out(`${bucket.padEnd(width)}  ${printable(outcome)}\n`);
}

async function backupCommand(
  core: BusCore,
  settings: ConnectionSettings,
  { dir, folder, keep }: BackupOptions,
  { signal, terminal }: FleetctlWorld,
): Promise<void> {
  const keys = await readKeys(dir, { servers: settings.servers, secretFile: secretFileOf(settings.auth) }, signal);
  const takeBackup = async (target: Folder) => {
    // Only rotating backups (`--keep`) must leave disk space for NATS. A one-off backup is exempt, because the user may
    // be rescuing data from a disk that is filling up.
    const reservedBytes = keep === undefined ? 0 : await bytesReservedOn(folder, keys?.dataDir, core);
    await backUp(core, target, {
      onBucket: bucketPrinter(terminal),
      beforeWrite: (bytes) => requireRoom(folder, bytes, reservedBytes),
      saveKeys: async () => keys && await saveKeys(keys, target),
    });
    return target;
  };
  const saved = keep === undefined ? await takeBackup(folder) : await rotateBackups(folder, keep, takeBackup, signal);
  await sayWhatIsSaved(core, keys, terminal);
  await terminal.out(`Saved to ${saved.path}\n`);
}

async function sayWhatIsSaved(core: BusCore, keys: Keys | undefined, terminal: Terminal): Promise<void> {
  const store = await readActiveStore(new NatsBus(core)).catch((error) =>
    isFleetError(error) ? undefined : Promise.reject(error)
  );
  const hasResources = store?.namespace === undefined;
  if (!hasResources) await note(terminal, "the resources are in Kubernetes; save them with 'fleetctl export'");
  if (keys === undefined) return await note(terminal, KEYS_MISSING);
  const content = hasResources ? "everything that a new server needs, including the keys" : "the keys";
  await terminal.out(`The backup has ${content} of ${keys.path}. Keep it secret.\n`);
}
