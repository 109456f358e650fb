/**
 * `fleetctl nats init`
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { join, resolve } from "node:path";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { toKebabCase } from "../../../fleet/display/format.ts";
import { readServedSettings, type ServedSettings } from "../../nats/folder/served.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import { decodeWrittenText } from "../../../lib/config/written_text.ts";
import { certificatesIn } from "../../../lib/http/trusted_authorities.ts";
import { inputError } from "../../../lib/program.ts";
import { collect } from "../../arguments.ts";
import { addYesOption, type ChangeOptions, reviewConsequence, willAsk } from "../../changes/question.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { USERS } from "../../nats/accounts.ts";
import {
  certificateProblem,
  type CertifiedKey,
  coveredHosts,
  expiryWarnings,
  otherNames,
  validity,
} from "../../nats/folder/certificates.ts";
import {
  CA_FILE,
  passwordDevices,
  PLAN_FILE,
  RECEIPT_KEY,
  SITE_TLS,
  writeControlFiles,
} from "../../nats/folder/control_files.ts";
import { type FleetTrust, NO_MOVES, readFleetTrust } from "../../nats/devices/device_trust.ts";
import { Folder } from "../../nats/folder/folder.ts";
import { backupDueText, commitChange, previewChange } from "../../nats/folder/folder_change.ts";
import { findLockouts } from "../../nats/devices/lockouts.ts";
import { address, DEFAULT_FOLDER, type Plan, plan as planDecoder, PLAN_DEFAULTS, serverName } from "../../nats/plan.ts";
import { note } from "../../render/terminal.ts";
import { type CommandRunner, type FleetctlWorld, requireActiveStore } from "../../runner.ts";

export const INIT_HELP = `
Examples:
  fleetctl nats init --dir fleet --host nats.example.com --data-dir data
  fleetctl nats init --dir fleet --zitadel-url https://id.example.com --zitadel-project 2718
  nats-server --config fleet/nats-1/nats.conf

'fleetctl nats init' remembers its options and keeps existing secrets, so it is safe to run again. It refuses
a change that would lock out enrolled devices. Before it switches to another CA, it asks the running server
which CAs the devices trust.`;

interface InitOptions extends ChangeOptions, Partial<Omit<Plan, "websocketPort" | "websocketUrl">> {
  readonly websocketPort?: number | false;
  readonly websocketUrl?: string | false;
  readonly dir: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsCa?: string;
  readonly allowLockout?: boolean;
}

export function folderOption(): Option {
  return new Option("--dir <folder>", "the folder with the control plane's files").default(DEFAULT_FOLDER);
}

function wholeNumber(value: string): number {
  if (!/^\d+$/.test(value)) throw new InvalidArgumentError("Expected a whole number.");
  return Number(value);
}

/** Extends an option's parser to return false for `none`, which clears the value saved by an earlier run. */
function orNone<T>(parse: (value: string) => T): (value: string) => T | false {
  return (value) => value !== "none" && parse(value);
}

export function addInit(nats: Command, runner: CommandRunner): void {
  addYesOption(nats.command("init")).description(
    "write the configuration and keys of the NATS servers, the operator and the auth callout",
  )
    .addOption(folderOption())
    .option(
      "--host <name>",
      "the name or address at which devices reach the server; give it three times for a cluster",
      collect,
    )
    .option(
      "--join-tokens",
      "let devices join with a token; needs the auth callout, and is always on if you set an issuer",
    )
    .option("--zitadel-url <url>", "let devices log in with access tokens from this Zitadel instance")
    .option("--zitadel-project <id>", "the Zitadel project in which devices must have the device role")
    .option("--oidc-issuer <url>", "use this OpenID issuer instead of Zitadel, such as a Keycloak realm")
    .option("--oidc-audience <name>", "the audience that a device's access token must have")
    .option(
      "--oidc-claim <name=value>",
      "the claim that a device's access token must have, such as /realm_access/roles=device",
    )
    .option("--oidc-device-claim <name>", "the claim with the device's id (default: azp)")
    .option(
      "--oidc-scope <scope>",
      "a scope that devices ask for; repeat it for every scope (default: openid)",
      collect,
    )
    .option(
      "--fleet-size <devices>",
      `size the servers' limits for this many devices (default: ${PLAN_DEFAULTS.fleetSize})`,
      wholeNumber,
    )
    .option(
      "--admin <name>",
      `an administrator's name; repeat it for each, including existing ones (default: ${PLAN_DEFAULTS.admin})`,
      collect,
    )
    .option(
      "--viewer <name>",
      "the name of a read-only user; repeat it for each, including existing ones",
      collect,
    )
    .addOption(new Option("--no-viewers", "remove all viewers").implies({ viewer: [] }))
    .option("--help-desk", "let the team's dashboard show logs and restart containers")
    .option("--no-help-desk", "make the team's dashboard read-only again")
    .option("--tls-cert <file>", "your own certificate chain (default: from a generated CA)")
    .option("--tls-key <file>", "the private key of --tls-cert")
    .option("--tls-ca <file>", "the CA of --tls-cert, unless clients already trust it")
    .option(
      "--listen <address>",
      `the address that the servers listen on; give it once, or once per --host (default: ${PLAN_DEFAULTS.listen})`,
      collect,
    )
    .option("--port <port>", `the port for clients (default: ${PLAN_DEFAULTS.port})`, wholeNumber)
    .option(
      "--websocket-port <port>",
      "also accept wss:// on this port, such as 443; none turns it off",
      orNone(wholeNumber),
    )
    .option(
      "--websocket-url <url>",
      "the wss:// address of a reverse proxy in front of --websocket-port, or none",
      orNone(String),
    )
    .option(
      "--route-port <port>",
      `the port on which a cluster's servers reach each other (default: ${PLAN_DEFAULTS.routePort})`,
      wholeNumber,
    )
    .option("--data-dir <folder>", `where servers store data (default: ${PLAN_DEFAULTS.dataDir})`)
    .option("--target-dir <folder>", "where the files will be installed (default: --dir)")
    .option("--allow-lockout", "make a change even if it cuts off enrolled devices or their data")
    .option("--dry-run", "list the changes without making them")
    .addHelpText("after", INIT_HELP)
    .action((options) => runner.runStandalone(() => initCommand(options, runner), options));
}

async function initCommand(options: InitOptions, runner: CommandRunner): Promise<ExitCode> {
  const { world } = runner;
  const site = await readTlsFiles(options, world);
  const change = (folder: Folder) => initialize(folder, options, site, runner);
  // If the folder is new, validate the input with a dry run first. The real run would create the folder even for bad
  // input.
  if (!options.dryRun && new Folder(options.dir).list("").length === 0) await previewChange(options.dir, change, world);
  if (willAsk(options, world.terminal)) {
    const { result: { lockedOut: details } } = await previewChange(options.dir, change, world);
    const consequence = { action: `Change ${options.dir}`, effect: "lock out devices or people", details };
    if (details.length > 0) await reviewConsequence(consequence, options, world.terminal);
  }
  const { folder, result: { lockedOut, notes } } = await (options.dryRun ? previewChange : commitChange)(
    options.dir,
    change,
    world,
  );
  for (const [name, text] of folder.changes) {
    const line = `${text === null ? "remove" : "write"} ${join(folder.path, name)}`;
    await world.terminal.out(`${options.dryRun ? "would" : "+"} ${line}\n`);
  }
  for (const text of [...lockedOut, ...notes]) await note(world.terminal, text);
  if (folder.changes.size === 0) await note(world.terminal, `${folder.path} is up to date`);
  return EXIT.ok;
}

/**
 * Prepares the control plane's files without saving them. Refuses to lock out devices without `--allow-lockout`.
 *
 * @returns who would lose access, and what else the person should know
 */
async function initialize(folder: Folder, options: InitOptions, site: TlsFiles, runner: CommandRunner) {
  const nowMs = Date.now();
  const isNew = folder.read(PLAN_FILE) === null;
  const before = readServedSettings(folder);
  const plan = await planOf(folder, options, before);
  if (site.pair !== undefined) {
    const problem = await certificateProblem(site.pair, plan.host, nowMs);
    if (problem !== null) throw inputError(`--tls-cert: ${problem}`);
    folder.write(SITE_TLS.key, site.pair.key);
    folder.write(SITE_TLS.cert, site.pair.cert);
  }
  if (site.ca !== undefined) folder.write(SITE_TLS.ca, site.ca);
  await writeControlFiles(folder, plan, nowMs);
  const after = readServedSettings(folder);
  let isOtherAuthority = false;
  const problems = await findLockouts(before, after, () => {
    isOtherAuthority = true;
    return askServers(folder, before, runner);
  });
  // Stop here after Ctrl-C. An aborted check looks like an unreachable server, and with --allow-lockout the change
  // would then go ahead.
  runner.world.signal.throwIfAborted();
  if (problems.length > 0 && !options.allowLockout) {
    throw inputError(`Cannot change ${folder.path} without --allow-lockout: ${problems.join("; ")}`);
  }
  const kept = await coveredHosts(after.chain, before.hosts.filter((host) => plan.earlierHosts?.includes(host)));
  if (before.hasDevices && before.websocketUrl !== undefined && before.websocketUrl !== plan.websocketUrl) {
    kept.push(before.websocketUrl);
  }
  const removed = before.admins.filter((name) => !plan.admin.includes(name));
  const isRestartDue = !options.dryRun && !isNew && [...folder.changes.keys()].some((name) => name !== PLAN_FILE);
  const lockedOut = [
    ...problems.map((problem) => `warning: ${problem}`),
    ...removed.map((name) => `${name} is no longer an administrator; --admin must list all who stay`),
    ...before.viewers.filter((name) => !plan.viewer?.includes(name))
      .map((name) => `${name} is no longer a viewer; --viewer must list all who stay`),
  ];
  const notes = [
    ...kept.map((host) => `enrolled devices still connect to ${host}, so it must keep leading to this control plane`),
    ...isOtherAuthority && !after.isChainGenerated
      ? ["unused join files and images that lack the new CA can no longer connect; make new ones"]
      : [],
    ...expiryWarnings((await validity(after.chain))?.endMs, nowMs),
    ...isRestartDue ? ["restart the services that use these files, nats-server first"] : [],
    ...!options.dryRun && isBackupDue(folder, before, after) ? [backupDueText(folder)] : [],
  ];
  return { lockedOut, notes };
}

/**
 * Asks the running servers which CAs the devices trust. Logs in as the operator, with the files that the folder has
 * saved so far.
 */
async function askServers(folder: Folder, { hosts, port }: ServedSettings, runner: CommandRunner): Promise<FleetTrust> {
  const urls = hosts.map((host) => `tls://${address(host, Number(port))}`);
  const login = {
    user: USERS.operator,
    passwordFile: join(folder.path, "operator/password"),
    caFile: join(folder.path, CA_FILE),
  };
  // Connect with the operator's credentials. The user's other flags, such as the Kubernetes namespace, still apply.
  const asOperator = runner.with({
    resolveConnection: (flags) =>
      runner.world.resolveConnection({ ...flags, ...login, servers: flags.servers.length > 0 ? flags.servers : urls }),
  });
  let trust = NO_MOVES;
  await asOperator.runOnServer(async (core) => {
    using fleet = await asOperator.fleetOn(core);
    requireActiveStore(fleet, "list the devices");
    trust = await readFleetTrust(new NatsBus(core), fleet, passwordDevices(folder));
  }).catch((error) => {
    if (!isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
  });
  return trust;
}

/**
 * Whether a change calls for a new backup of the folder. Files that `init` can generate again need no backup. For
 * example, none is due if a newer fleetctl only updates the NATS permissions.
 */
function isBackupDue(folder: Folder, before: ServedSettings, after: ServedSettings): boolean {
  const isSource = (name: string) => [PLAN_FILE, RECEIPT_KEY].includes(name) || /^(?:ca|tls)\/|\.seed$/.test(name);
  return before.logins !== after.logins || [...folder.changes.keys()].some(isSource);
}

/** Builds the settings for `plan.json`. Command-line options override saved settings, which override defaults. */
async function planOf(folder: Folder, options: InitOptions, served: ServedSettings): Promise<Plan> {
  const before = folder.readJson(PLAN_FILE, planDecoder);
  if (before === null && options.host === undefined) {
    throw inputError("--host is required the first time: the name or address at which devices reach the server");
  }
  const merged = { ...PLAN_DEFAULTS, targetDir: folder.path, ...withoutOtherIssuer(before, options), ...options };
  if (merged.websocketPort === false) delete merged.websocketPort;
  if (options.websocketPort === false || merged.websocketUrl === false) delete merged.websocketUrl;
  const generated = folder.read(`${serverName(0)}/node-cert.pem`) ?? "";
  // `earlierHosts` is lost if `plan.json` was deleted, or rewritten by an older fleetctl. The servers' former host
  // names are then recovered from the generated certificate.
  const kept = before?.earlierHosts ?? await otherNames(generated, served.hosts);
  const earlierHosts = [...new Set([...kept, ...served.hasDevices ? served.hosts : []])]
    .filter((name) => !merged.host?.some((host) => host.toLowerCase() === name));
  try {
    const paths = { dataDir: resolve(merged.dataDir), targetDir: resolve(merged.targetDir) };
    return planDecoder({ ...merged, ...paths, earlierHosts: earlierHosts.length > 0 ? earlierHosts : undefined }, "");
  } catch (error) {
    if (!isFleetError(error)) throw error;
    const [path, field] = /^(\w+)(?:\[\d+\])?/.exec(error.field ?? "") ?? [];
    throw inputError(path && field ? error.message.replace(path, `--${toKebabCase(field)}`) : error.message);
  }
}

/** Drops the saved Zitadel settings if `--oidc-issuer` is given, and the saved OpenID settings for `--zitadel-url`. */
function withoutOtherIssuer(saved: Plan | null, { oidcIssuer, zitadelUrl }: InitOptions): Partial<Plan> {
  const isReplaced = (field: string) =>
    field.startsWith("zitadel") ? oidcIssuer !== undefined : field.startsWith("oidc") && zitadelUrl !== undefined;
  return Object.fromEntries(Object.entries(saved ?? {}).filter(([field]) => !isReplaced(field)));
}

interface TlsFiles {
  readonly ca?: string;
  readonly pair?: CertifiedKey;
}

/** Reads the files of the `--tls-*` options. Each is read only once, because it may be a pipe. */
async function readTlsFiles({ tlsCert, tlsKey, tlsCa }: InitOptions, world: FleetctlWorld): Promise<TlsFiles> {
  const read = async (file: string) => decodeWrittenText(await world.readInput(file));
  // Only the certificates are copied from `--tls-ca`. The copy goes to every device, and the original may also contain
  // a private key.
  const ca = tlsCa === undefined ? undefined : certificatesIn(await read(tlsCa)).join("");
  if (ca === "") throw inputError(`--tls-ca: ${tlsCa} contains no PEM certificate`);
  const authority = ca === undefined ? {} : { ca };
  if (tlsCert === undefined && tlsKey === undefined) return authority;
  if (tlsCert === undefined || tlsKey === undefined) throw inputError("--tls-cert and --tls-key must be used together");
  return { ...authority, pair: { cert: await read(tlsCert), key: await read(tlsKey) } };
}
