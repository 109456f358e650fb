/**
 * `fleetctl nats init|check|backup|restore|resume`
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { join } from "node:path";
import { BUCKET_SPECS } from "../../contracts/buckets.ts";
import { errorText, isFleetError } from "../../contracts/errors.ts";
import type { BusCore } from "../../lib/bus/bus_core.ts";
import { EncryptionKey } from "../../lib/bus/callout_keys.ts";
import { connectBus } from "../../lib/bus/connect.ts";
import { endRestoreHold, readRestoreHold } from "../../lib/bus/restore_hold.ts";
import { printable } from "../../lib/printable.ts";
import { parseServers } from "../connection/settings.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { backUp, requireWholeData, restore, type RestoreOptions } from "../nats/backup.ts";
import { checkServer, type Login } from "../nats/check_server.ts";
import { CA_FILE, readPlan, savedSecrets, seedFile } from "../nats/control_files.ts";
import { Folder } from "../nats/folder.ts";
import { DEFAULT_FOLDER, PLAN_DEFAULTS, serverUrls } from "../nats/plan.ts";
import { serverConfig } from "../nats/server_config.ts";
import { type Terminal, withProgress } from "../render/terminal.ts";
import { collect } from "./arguments.ts";
import { initCommand } from "./nats_init.ts";
import type { CommandRunner, FleetctlWorld } from "./runner.ts";

const INIT_HELP = `
Examples:
  fleetctl nats init --dir fleet --host nats.example.com --data-dir data
  fleetctl nats init --dir fleet --zitadel-url https://id.example.com --zitadel-project 2718
  nats-server --config fleet/nats-1/nats.conf

Options are remembered and existing secrets are kept, so it is safe to run again.`;

const CHECK_HELP = `
Examples:
  fleetctl nats check --dir fleet

Exits with 1 if a server differs, or 5 if one is unreachable.`;

const BACKUP_HELP = `
Examples:
  fleetctl nats backup backups/monday
  fleetctl nats restore backups/monday --replace
  fleetctl nats resume

Stop the operators before a restore. Afterwards they only print what they would write, until you resume.`;

export function folderOption(): Option {
  return new Option("--dir <folder>", "the control plane's files").default(DEFAULT_FOLDER);
}

function wholeNumber(value: string): number {
  if (!/^\d+$/.test(value)) throw new InvalidArgumentError("Expected a whole number.");
  return Number(value);
}

export function addNats(root: Command, runner: CommandRunner): void {
  const { terminal } = runner.world;
  const nats = root.command("nats").description("configure, check, back up and restore the NATS servers")
    .addHelpText("after", INIT_HELP);
  nats.command("init").description("write the configuration and keys of servers, operator and callout")
    .addOption(folderOption())
    .option("--host <name>", "where devices reach the server; three times for a cluster", collect)
    .option("--zitadel-url <url>", "let devices log in with tokens from this issuer")
    .option("--zitadel-project <id>", "the project whose device role they need")
    .option(
      "--fleet-size <devices>",
      `size the limits for this many (default: ${PLAN_DEFAULTS.fleetSize})`,
      wholeNumber,
    )
    .option("--admin <name>", `an administrator; repeat to list all (default: ${PLAN_DEFAULTS.admin})`, collect)
    .option("--tls-cert <file>", "your own certificate chain (default: from a generated CA)")
    .option("--tls-key <file>", "its key")
    .option("--tls-ca <file>", "its CA, unless clients already trust it")
    .option("--listen <address>", `once, or once per host (default: ${PLAN_DEFAULTS.listen})`, collect)
    .option("--port <port>", `for clients (default: ${PLAN_DEFAULTS.port})`, wholeNumber)
    .option("--route-port <port>", `between a cluster's servers (default: ${PLAN_DEFAULTS.routePort})`, wholeNumber)
    .option("--data-dir <folder>", `where servers store data (default: ${PLAN_DEFAULTS.dataDir})`)
    .option("--target-dir <folder>", "where the files will be installed (default: --dir)")
    .option("--dry-run", "list the changes without making them")
    .addHelpText("after", INIT_HELP)
    .action((options) => runner.standalone(initCommand, options));
  nats.command("check").description("show where the running servers differ from that configuration")
    .addOption(folderOption()).addHelpText("after", CHECK_HELP)
    .action((_options, command) => runner.standalone(checkCommand, command.optsWithGlobals()));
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
  nats.command("resume").description("let the operators write again after a restore").addHelpText("after", BACKUP_HELP)
    .action(() => runner.onServer((core) => resumeCommand(core, terminal)));
}

interface CheckOptions {
  readonly dir: string;
  readonly server?: readonly string[];
  readonly caFile?: string;
  readonly timeout?: number;
}

async function checkCommand(options: CheckOptions, { terminal }: FleetctlWorld): Promise<ExitCode> {
  const folder = new Folder(options.dir);
  const plan = readPlan(folder);
  // The servers of a cluster differ only in settings that are not compared.
  const want = serverConfig(plan, savedSecrets(folder, plan), 0);
  const encryptionKey = new EncryptionKey(folder.read(seedFile("encryption")) ?? "");
  const tls = { caFile: options.caFile ?? join(folder.path, CA_FILE) };
  const bounds = options.timeout === undefined ? {} : { connectTimeoutMs: options.timeout * 1_000 };
  let exitCode: ExitCode = EXIT.ok;
  for (const url of options.server ? parseServers(options.server, "--server").servers : serverUrls(plan)) {
    const connect = (login: Login) =>
      connectBus({ servers: [url], name: "fleetctl nats check", ...login, tls, bounds });
    let lines: string[];
    try {
      lines = await withProgress(terminal, `checking ${url}`, () => checkServer({ want, encryptionKey, connect }));
      if (lines.length > 0 && exitCode === EXIT.ok) exitCode = EXIT.error;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      lines = [errorText(error)];
      exitCode = EXIT.unreachable;
    }
    for (const line of lines.length === 0 ? ["no differences"] : lines) {
      await terminal.out(`${url}: ${printable(line)}\n`);
    }
  }
  return exitCode;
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
  const createdAt = await restore(core, folder, options, bucketPrinter(terminal));
  await terminal.out(`Restored the backup of ${createdAt}. Next:
  1. Restart NATS, so that devices report their current state, and start the operator.
  2. Read what it would write, and correct the resources that have changed since the backup.
  3. Run 'fleetctl nats resume'.
`);
}

async function resumeCommand(core: BusCore, terminal: Terminal): Promise<void> {
  await requireWholeData(core, "resume");
  if (await readRestoreHold(core) === "none") return await terminal.out("The operators are not on hold\n");
  await endRestoreHold(core);
  await terminal.out("The operators resume within seconds\n");
}
