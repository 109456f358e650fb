/**
 * `fleetctl nats check`
 *
 * @module
 */
import type { Command } from "commander";
import { join } from "node:path";
import { errorText, isFleetError } from "../../contracts/errors.ts";
import { NATS_CONNECT_TIMEOUT_MS } from "../../contracts/limits.ts";
import { EncryptionKey } from "../../lib/bus/callout_keys.ts";
import { connectBus } from "../../lib/bus/connect.ts";
import { certificateExpiryMs } from "../../lib/bus/server_certificate.ts";
import { withDeadline } from "../../lib/deadline.ts";
import { printable } from "../../lib/printable.ts";
import { parseServers } from "../connection/settings.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { expiryWarnings } from "../nats/certificates.ts";
import { checkServer, type Login } from "../nats/check_server.ts";
import { CA_FILE, readPlan, savedSecrets, seedFile } from "../nats/control_files.ts";
import { Folder } from "../nats/folder.ts";
import { serverUrls } from "../nats/plan.ts";
import { serverConfig } from "../nats/server_config.ts";
import { note, withProgress } from "../render/terminal.ts";
import { folderOption } from "./nats_init.ts";
import type { CommandRunner, FleetctlWorld } from "../runner.ts";

const CHECK_HELP = `
Examples:
  fleetctl nats check --dir fleet

Exits with 1 if a server differs, or 5 if one is unreachable.`;

export function addCheck(nats: Command, runner: CommandRunner): void {
  nats.command("check").description("show where the running servers differ from that configuration")
    .addOption(folderOption()).addHelpText("after", CHECK_HELP)
    .action((_options, command) => runner.standalone(checkCommand, command.optsWithGlobals()));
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
  const timeoutMs = bounds.connectTimeoutMs ?? NATS_CONNECT_TIMEOUT_MS;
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
    // Also after a failed login, which an expired certificate explains.
    const endMs = await withDeadline(timeoutMs, "read the certificate", (signal) => certificateExpiryMs(url, signal))
      .catch(() => undefined);
    for (const warning of expiryWarnings(endMs, Date.now())) await note(terminal, `${url}: ${warning}`);
  }
  return exitCode;
}
