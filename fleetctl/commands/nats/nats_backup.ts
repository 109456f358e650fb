/**
 * `fleetctl nats backup`, and the hidden commands that the installer and its backup timer call.
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { BUCKET_SPECS } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { readBackupStamp, writeBackupRecord } from "../../../fleet/access/backup_record.ts";
import { readActiveStore } from "../../../fleet/access/open_store.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { printable } from "../../../lib/printable.ts";
import { type ConnectionSettings, secretFileOf } from "../../connection/settings.ts";
import { backUp, verifiedManifest, whyServerIsTooOld } from "../../nats/backup/backup.ts";
import { requireNoBrokenLink } from "../../nats/backup/backup_folder.ts";
import { type Keys, overheadBytes, readKeys, saveKeys } from "../../nats/backup/backup_keys.ts";
import { bytesReservedOn, rotateBackups } from "../../nats/backup/backup_rotation.ts";
import { Folder } from "../../nats/folder/folder.ts";
import { DEFAULT_FOLDER } from "../../nats/plan.ts";
import { note, type Terminal } from "../../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";

const HELP = `
Examples:
  fleetctl nats backup backups/$(date +%F)
  fleetctl nats backup backups --keep 7

--keep N also keeps the newest backup of each of the last N days, up to a week, as far as space allows.

Run it as root on the server, so that it can read the CA and the other keys. Without them, no device trusts a
new server. 'install.sh --control-plane --restore FOLDER' sets up a new server from the backup.`;

const KEYS_MISSING = "warning: the keys are missing from this backup, and without the CA no device trusts a new " +
  "server; run this as root on the server, or name the control plane's folder with --dir";

/** Names what a server may also have, and a backup never does. */
export const LEFT_OUT =
  `Not in the backup: the agent releases and the apt repository that you host (/srv/harmony-fleet), their
nginx site, and the repository's signing key (~/.gnupg).`;

interface BackupOptions {
  readonly folder: Folder;
  readonly dir?: string;
  readonly keep?: number;
}

export function addBackup(nats: Command, runner: CommandRunner): void {
  nats.command("backup").description("save all buckets and the keys while the fleet keeps running")
    .argument("<folder>", "a new or empty folder, unless --keep is given")
    .option("--dir <folder>", `the folder with the keys (default: that of your login, then ${DEFAULT_FOLDER})`)
    .option(
      "--keep <count>",
      "save to a dated subfolder, keep this many and recent daily ones, and spare the space that NATS needs",
      count,
    )
    .addHelpText("after", HELP)
    .action((path, options) =>
      runner.runOnServer((core, settings) =>
        backupCommand(core, settings, { ...options, folder: new Folder(path) }, runner.world)
      )
    );
  nats.command("__verify-archives", { hidden: true }).argument("<folder>").argument("[version]")
    .action((path, version) => runner.runInterruptibly(() => verifyArchives(new Folder(path), version)));
  nats.command("__record-backup", { hidden: true }).argument("<stamp>").action((path) =>
    runner.runOnServer(async (core) => writeBackupRecord(new NatsBus(core), await readBackupStamp(path)))
  );
}

/** Checks for the installer that a backup is intact, and that the nats-server of this version can restore it. */
async function verifyArchives(folder: Folder, version: string | undefined): Promise<void> {
  await verifiedManifest(folder);
  const tooOld = await whyServerIsTooOld(version, folder);
  if (tooOld === undefined) return;
  throw folder.unusableError("", `${tooOld}; name the release folder's runtime/ARCH/nats-server with --nats-binary`);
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
  requireNoBrokenLink(folder);
  const keys = await readKeys(dir, { servers: settings.servers, secretFile: secretFileOf(settings.auth) }, signal);
  const takeBackup = async (target: Folder, beforeWrite = (_bytes: number) => Promise.resolve()) => {
    await backUp(core, target, {
      onBucket: bucketPrinter(terminal),
      beforeWrite,
      saveKeys: async () => keys && await saveKeys(keys, target),
    });
    return target;
  };
  const rotation = {
    authorityKey: keys?.authorityKey ?? null,
    overheadBytes: overheadBytes(keys),
    // Only rotating backups (`--keep`) must leave disk space for NATS. A one-off backup is exempt, because the user may
    // be rescuing data from a disk that is filling up.
    readReservedBytes: () => bytesReservedOn(folder, keys?.dataDir, core),
    takeBackup,
  };
  const saved = keep === undefined
    ? await takeBackup(folder)
    : await rotateBackups(folder, { ...rotation, keep }, signal);
  await sayWhatIsSaved(core, keys, terminal);
  await terminal.out(`${LEFT_OUT} Save those separately.\n`);
  await terminal.out(`Saved to ${saved.path}\n`);
}

async function sayWhatIsSaved(core: BusCore, keys: Keys | undefined, terminal: Terminal): Promise<void> {
  const store = await readActiveStore(new NatsBus(core)).catch((error) =>
    isFleetError(error) ? undefined : Promise.reject(error)
  );
  const hasResources = store?.kind !== "kubernetes";
  if (!hasResources) await note(terminal, "the resources are in Kubernetes; save them with 'fleetctl export'");
  if (keys === undefined) return await note(terminal, KEYS_MISSING);
  const content = hasResources ? "the fleet's data, including the keys" : "the keys";
  await terminal.out(`The backup has ${content} of ${keys.path}. Keep it secret.\n`);
}
