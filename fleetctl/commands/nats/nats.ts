/**
 * `fleetctl nats init|check|move|heartbeats|backup|restore|resume`
 *
 * @module
 */
import { Argument, type Command } from "commander";
import { join } from "node:path";
import { errorText, FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { NATS_CONNECT_TIMEOUT_MS } from "../../../contracts/core/limits.ts";
import { isWebSocketUrl } from "../../../contracts/devices/server_url.ts";
import { FORGOTTEN_DATA, FORGOTTEN_FILES } from "../../../fleet/display/restore_checklist.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { EncryptionKey } from "../../../lib/bus/admin/callout_keys.ts";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import { moveHeartbeats } from "../../../lib/bus/admin/heartbeat_storage.ts";
import { certificateExpiryMs } from "../../../lib/bus/admin/server_certificate.ts";
import { withDeadline } from "../../../lib/deadline.ts";
import { printable } from "../../../lib/printable.ts";
import { inputError } from "../../../lib/program.ts";
import { addChangeOptions, type ChangeOptions, reviewConsequence, willAsk } from "../../changes/question.ts";
import { parseServers } from "../../connection/settings.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import {
  isAnybodyWatching,
  requireNobodyWatching,
  restore,
  restoreEffect,
  type RestoreOptions,
  STILL_CONNECTED,
  whyServerIsTooOld,
} from "../../nats/backup/backup.ts";
import { findKeysProblem } from "../../nats/backup/backup_keys.ts";
import { findTrustProblem } from "../../nats/backup/server_trust.ts";
import { expiryWarnings } from "../../nats/folder/certificates.ts";
import { type CheckedLogin, checkLogin, checkServer } from "../../nats/check/check_server.ts";
import { CA_FILE, readPlan, savedSecrets, seedFile } from "../../nats/folder/control_files.ts";
import { Folder } from "../../nats/folder/folder.ts";
import { deviceUrls } from "../../nats/plan.ts";
import { serverConfig } from "../../nats/server_config.ts";
import { unpatchedWarning } from "../../nats/server_versions.ts";
import { note, type Terminal, withProgress } from "../../render/terminal.ts";
import type { CommandRunner, FleetctlWorld } from "../../runner.ts";
import { addBackup, bucketPrinter, LEFT_OUT } from "./nats_backup.ts";
import { addInit, folderOption, INIT_HELP } from "./nats_init.ts";
import { addMove } from "./nats_move.ts";
import { resumeCommand } from "./nats_resume.ts";
import { reportSuspension } from "./suspension.ts";

const BACKUP_HELP = `
Examples:
  fleetctl nats backup backups/$(date +%F)
  fleetctl nats restore backups/2027-01-31 --replace
  fleetctl nats resume

Stop the operators before a restore, and start them again afterwards. They are then in observe mode: they only
print what they would write, until you run 'fleetctl nats resume'. That command first shows its effect on devices,
and asks for confirmation on a terminal.

After the server has gone back to a snapshot of its disk, apply your current manifests and run 'fleetctl nats resume'.
The operators may keep running.`;

export function addNats(root: Command, runner: CommandRunner): void {
  const nats = root.command("nats").description("configure, check, back up and restore the NATS servers")
    .addHelpText("after", INIT_HELP);
  addInit(nats, runner);
  addCheck(nats, runner);
  addMove(nats, runner);
  addHeartbeats(nats, runner);
  addBackup(nats, runner);
  addChangeOptions(nats.command("restore")).description("restore a backup, and put the operators in observe mode")
    .argument("<folder>", "a folder that 'fleetctl nats backup' wrote")
    .option("--replace", "delete the server's current data before restoring")
    .option("--force", "restore although the backup's devices do not trust this server's CA")
    .option("--with-intents", "also restore upgrade orders (intents) and desired state; devices act on them at once")
    .addHelpText("after", BACKUP_HELP)
    .action((folder, options) =>
      runner.runOnServer((core) => restoreCommand(core, new Folder(folder), options, runner))
    );
  addChangeOptions(
    nats.command("resume").description("take up work again after a restore, or after going back to a snapshot"),
  )
    .addHelpText("after", BACKUP_HELP)
    .action((options) => runner.runOnServer((core) => resumeCommand(core, options, runner)));
}

const HEARTBEATS_HELP = `
Examples:
  fleetctl nats heartbeats disk

A cluster needs its heartbeats on disk to work with two of its three servers after a restart. An operator that
is older than this command accepts them only in memory. All servers must be running. The bucket starts empty,
and devices fill it with their next heartbeats.`;

function addHeartbeats(nats: Command, runner: CommandRunner): void {
  nats.command("heartbeats").description("move a cluster's heartbeat bucket to disk, or back to memory")
    .addArgument(new Argument("<storage>", "where the servers keep the bucket").choices(["disk", "memory"]))
    .addHelpText("after", HEARTBEATS_HELP)
    .action((storage) =>
      runner.runOnServer((core) => heartbeatsCommand(core, storage === "disk", runner.world.terminal))
    );
}

async function heartbeatsCommand(core: BusCore, toDisk: boolean, terminal: Terminal): Promise<void> {
  if (toDisk && !core.clustered) {
    throw inputError("Cannot move the heartbeats to disk: only a cluster keeps them there");
  }
  const isMoved = await moveHeartbeats(core, toDisk ? "file" : "memory");
  await terminal.out(`The heartbeats are ${isMoved ? "now" : "already"} ${toDisk ? "on disk" : "in memory"}\n`);
}

async function restoreCommand(
  core: BusCore,
  folder: Folder,
  options: RestoreOptions & ChangeOptions & { readonly force?: boolean },
  runner: CommandRunner,
): Promise<void> {
  const { terminal } = runner.world;
  const warn = (text: string) => note(terminal, `warning: ${text}`);
  // This server has its own keys, so damaged keys must not keep it from getting its data back.
  const keysProblem = await findKeysProblem(folder);
  if (keysProblem !== undefined) await warn(printable(keysProblem));
  // Damaged keys cannot tell whom the devices trust.
  const distrust = keysProblem === undefined ? await findTrustProblem(core, folder) : undefined;
  if (distrust?.isCertain && !options.force) {
    if (!options.dryRun) throw new FleetError(`Cannot restore: ${distrust.text}`, { code: "E_STATE" });
    await warn(`the restore would fail: ${distrust.text}`);
  } else if (distrust !== undefined) await warn(distrust.text);
  if (options.dryRun || willAsk(options, terminal)) {
    const effect = await restoreEffect(core, folder, options);
    // A connected operator or other watcher blocks a restore. Check first, so that the user does not confirm in vain.
    if (options.dryRun) await warnOfObstacles(core, folder, warn);
    else await requireNobodyWatching(core);
    const consequence = { action: `Restore ${folder.path}`, effect: effect ?? "delete nothing" };
    if (options.dryRun || effect !== undefined) await reviewConsequence(consequence, options, terminal);
    if (options.dryRun) return;
  }
  const createdAt = await withProgress(terminal, "restoring", (onProgress, aside) =>
    restore(core, folder, options, {
      onBucket: (bucket, outcome) => aside(() => bucketPrinter(terminal)(bucket, outcome)),
      onProgress,
      warn: (text) => aside(() => warn(text)),
    }));
  await reportSuspension(core, runner);
  await terminal.out(`Restored the backup of ${createdAt}. Next:
  1. Restart NATS, so that devices report their current state, and start the operator.
  2. Read what it would write, and correct the resources that have changed since the backup.
  3. Run 'fleetctl nats resume', which shows its effect on devices first.
Everything since ${createdAt} is forgotten. Before you resume, repeat:
${asList(FORGOTTEN_DATA)}
If you have restored the control plane's folder too, also repeat:
${asList(FORGOTTEN_FILES)}
${LEFT_OUT} On a new server, put those back too.
`);
}

function asList(items: readonly string[]): string {
  return items.map((item) => `  - ${item}`).join("\n");
}

/** Warns of what would make this server refuse an intact backup. */
async function warnOfObstacles(core: BusCore, folder: Folder, warn: (text: string) => Promise<void>): Promise<void> {
  if (await isAnybodyWatching(core)) await warn(`${STILL_CONNECTED}; stop them before you restore`);
  const tooOld = await whyServerIsTooOld(core.serverInfo?.version, folder);
  if (tooOld !== undefined) await warn(`the restore would fail: ${printable(tooOld)}`);
}

const UPGRADE_GUIDE = "see docs/guides/upgrading.md#upgrade-nats-server";

const CHECK_HELP = `
Examples:
  fleetctl nats check --dir fleet

Exits with 1 if a server differs, or 5 if one is unreachable. An unpatched nats-server is only a warning.`;

function addCheck(nats: Command, runner: CommandRunner): void {
  nats.command("check").description("compare the running servers with the configuration that 'nats init' wrote")
    .addOption(folderOption()).addHelpText("after", CHECK_HELP)
    .action((_options, command) => runner.runStandalone(checkCommand, command.optsWithGlobals()));
  // The installer asks this about a server that may not be running.
  nats.command("__warn-unpatched", { hidden: true }).argument("<version>").option("--websocket")
    .action(async (version, { websocket = false }) => {
      const warning = unpatchedWarning(version, websocket);
      if (warning !== undefined) await runner.world.terminal.out(`${warning}\n`);
    });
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
  // Use the configuration of server 0 for all servers. A cluster's servers differ only in settings that are not
  // checked.
  const want = serverConfig(plan, savedSecrets(folder, plan), 0);
  const encryptionKey = new EncryptionKey(folder.read(seedFile("encryption")) ?? "");
  const tls = { caFile: options.caFile ?? join(folder.path, CA_FILE) };
  const bounds = options.timeout === undefined ? {} : { connectTimeoutMs: options.timeout * 1_000 };
  const timeoutMs = bounds.connectTimeoutMs ?? NATS_CONNECT_TIMEOUT_MS;
  let exitCode: ExitCode = EXIT.ok;
  const urls = options.server ? parseServers(options.server, "--server").servers : deviceUrls(plan);
  const hasWebSocket = plan.websocketPort !== undefined || urls.some(isWebSocketUrl);
  // Several addresses may lead to one server.
  const seenServerIds = new Set<string>();
  for (const url of urls) {
    let server: { readonly server_id: string; readonly version: string } | undefined;
    const connect = async (login: CheckedLogin) => {
      const bus = await connectBus({ servers: [url], name: "fleetctl nats check", ...login, tls, bounds });
      server = bus.core.connection.info;
      return bus;
    };
    const check = isWebSocketUrl(url) ? checkLogin : checkServer;
    let lines: string[];
    try {
      lines = await withProgress(terminal, `checking ${url}`, () => check({ want, encryptionKey, connect }));
      if (lines.length > 0 && exitCode === EXIT.ok) exitCode = EXIT.error;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      lines = [errorText(error)];
      exitCode = EXIT.unreachable;
    }
    for (const line of lines.length === 0 ? ["no differences"] : lines) {
      await terminal.out(`${url}: ${printable(line)}\n`);
    }
    if (server !== undefined && !seenServerIds.has(server.server_id)) {
      seenServerIds.add(server.server_id);
      const unpatched = unpatchedWarning(server.version, hasWebSocket);
      if (unpatched !== undefined) await note(terminal, `${url}: warning: ${printable(unpatched)}; ${UPGRADE_GUIDE}`);
    }
    // The certificate is checked even after a failed login, because its expiry may be the cause.
    const endMs = await withDeadline(timeoutMs, "read the certificate", (signal) => certificateExpiryMs(url, signal))
      .catch(() => undefined);
    for (const warning of expiryWarnings(endMs, Date.now())) await note(terminal, `${url}: ${warning}`);
  }
  return exitCode;
}
