/**
 * `fleetctl nats init|check|backup|restore|resume`
 *
 * @module
 */
import type { Command } from "commander";
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import type { BusCore } from "../../lib/bus/bus_core.ts";
import { printable } from "../../lib/printable.ts";
import { backUp, restore, type RestoreOptions } from "../nats/backup.ts";
import { Folder } from "../nats/folder.ts";
import { note, type Terminal } from "../render/terminal.ts";
import { addChangeOptions } from "../changes/confirm.ts";
import { addCheck } from "./nats_check.ts";
import { addInit, INIT_HELP } from "./nats_init.ts";
import { resumeCommand } from "./nats_resume.ts";
import type { CommandRunner } from "../runner.ts";

const BACKUP_HELP = `
Examples:
  fleetctl nats backup backups/monday
  fleetctl nats restore backups/monday --replace
  fleetctl nats resume

Stop the operators before a restore. Afterwards they only print what they would write, until you resume.
Resume shows its effect on devices first, and asks on a terminal.`;

export function addNats(root: Command, runner: CommandRunner): void {
  const { terminal } = runner.world;
  const nats = root.command("nats").description("configure, check, back up and restore the NATS servers")
    .addHelpText("after", INIT_HELP);
  addInit(nats, runner);
  addCheck(nats, runner);
  nats.command("backup").description("save all buckets while the fleet keeps running")
    .argument("<folder>", "a new or empty folder").addHelpText("after", BACKUP_HELP)
    .action((folder) => runner.onServer((core) => backupCommand(core, new Folder(folder), terminal)));
  nats.command("restore").description("restore a backup, and put the operators in observe mode")
    .argument("<folder>", "a backup")
    .option("--replace", "delete the server's current data")
    .option("--with-intents", "also restore intents and desired state, which devices act on at once")
    .addHelpText("after", BACKUP_HELP)
    .action((folder, options) =>
      runner.onServer((core) => restoreCommand(core, new Folder(folder), options, terminal))
    );
  addChangeOptions(nats.command("resume").description("let the operators write again after a restore"))
    .addHelpText("after", BACKUP_HELP)
    .action((options) => runner.onServer((core) => resumeCommand(core, options, runner)));
}

function bucketPrinter(terminal: Terminal) {
  const width = Math.max(...BUCKET_SPECS.map(({ name }) => name.length));
  return (bucket: string, outcome: string) => terminal.out(`${bucket.padEnd(width)}  ${printable(outcome)}\n`);
}

async function backupCommand(core: BusCore, folder: Folder, terminal: Terminal): Promise<void> {
  await backUp(core, folder, bucketPrinter(terminal));
  await terminal.out(`Saved to ${folder.path}\n`);
}

async function restoreCommand(
  core: BusCore,
  folder: Folder,
  options: RestoreOptions,
  terminal: Terminal,
): Promise<void> {
  const warn = (text: string) => note(terminal, `warning: ${text}`);
  const createdAt = await restore(core, folder, options, bucketPrinter(terminal), warn);
  await terminal.out(`Restored the backup of ${createdAt}. Next:
  1. Restart NATS, so that devices report their current state, and start the operator.
  2. Read what it would write, and correct the resources that have changed since the backup.
  3. Run 'fleetctl nats resume', which shows its effect on devices first.
Everything since ${createdAt} is forgotten. Before you resume, repeat:
  - Devices enrolled since: give them their groups and labels, or they lose their containers.
  - Changes since: apply your current manifests, and repeat deletions, pauses, holds and retirements.
If you have restored the control plane's folder too, also repeat:
  - Enrollments: those devices are locked out until 'fleetctl device enroll ID --readmit FILE'.
  - Revocations and removals: revoked devices and removed administrators can log in again.
`);
}
