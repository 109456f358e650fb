/**
 * `fleetctl nats move`
 *
 * @module
 */
import { X509Certificate } from "node:crypto";
import { type Command, Option } from "commander";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { defined } from "../../../contracts/core/defined.ts";
import type { DeviceInfo } from "../../../contracts/devices/device.ts";
import { blockedMessage } from "../../../contracts/devices/device_blockers.ts";
import { errorText, FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { MOVE_AUTHORITIES_MAX, type ServerMove, serverMove } from "../../../contracts/devices/server_move.ts";
import { readServerSettings, writeServerSettings } from "../../../fleet/access/server_settings.ts";
import { counted, joined, someNames } from "../../../fleet/display/format.ts";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import { connectBus } from "../../../lib/bus/client/connect.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { Bus, KvBucket } from "../../../lib/bus/port.ts";
import { decodeWrittenText } from "../../../lib/config/written_text.ts";
import { CA_BUNDLE_MAX_BYTES, certificatesIn } from "../../../lib/http/trusted_authorities.ts";
import { printable } from "../../../lib/printable.ts";
import { inputError } from "../../../lib/program.ts";
import { collect, decodeArgument } from "../../arguments.ts";
import { addChangeOptions, type ChangeOptions, reviewConsequence } from "../../changes/question.ts";
import { parseServers } from "../../connection/settings.ts";
import { EXIT } from "../../errors.ts";
import { readMovingDevices } from "../../nats/devices/moving_devices.ts";
import { note, type Terminal } from "../../render/terminal.ts";
import { type CommandRunner, requireActiveStore } from "../../runner.ts";

const HELP = `
Examples:
  fleetctl nats move --to tls://fleet.example.org:4222
  fleetctl nats move --trust new-ca.pem
  fleetctl nats move                count the devices that have moved; exits with 10 until all have
  fleetctl nats move --withdraw     then let them forget the old addresses and CAs

Within 30 minutes (6 hours on a metered link), each device tries the new settings on a second connection.
The device adopts the new settings only if they work, and keeps the old settings as a fallback.`;

/**
 * Maximum number of reasons shown for devices that have not moved. A reason can include an address and an errno, so a
 * fleet can report many different ones.
 */
const REASONS_SHOWN_MAX = 10;

interface MoveOptions extends ChangeOptions {
  readonly to?: readonly string[];
  readonly trust?: string;
  readonly withdraw?: true;
  readonly force?: true;
  readonly cancel?: true;
}

type Change = Pick<ServerMove, "servers" | "authorities" | "withdraw">;

export function addMove(nats: Command, runner: CommandRunner): void {
  const move = addChangeOptions(nats.command("move")).description(
    "migrate the devices to new server addresses, or make them trust an additional CA",
  )
    .option("--to <url>", "a new server address, tls:// or wss://; repeatable", collect)
    .option("--trust <file>", "an additional CA certificate (PEM); not the server's own certificate")
    .addOption(new Option("--withdraw", "make devices forget the old addresses and CAs").conflicts(["to", "trust"]))
    .option("--force", "with --withdraw: continue although some devices have not moved")
    .addOption(
      new Option("--cancel", "cancel the move; devices that have moved keep the new settings").conflicts([
        "to",
        "trust",
        "withdraw",
      ]),
    )
    .addHelpText("after", HELP)
    .action(async (options: MoveOptions) => {
      if (options.force && !options.withdraw) move.error("--force needs --withdraw");
      const servers = options.to && parseServers(options.to, "--to").servers;
      const authorities = options.trust === undefined ? undefined : await readAuthorities(options.trust, runner);
      const change = defined({ servers, authorities });
      decodeArgument(
        move,
        () => documentOf(change, undefined, 1),
        (message, field) => field.startsWith("servers") ? message.replace(field, "--to") : message,
      );
      await runner.runOnServer((core) => moveCommand(core, change, options, runner));
    });
}

async function readAuthorities(file: string, { world }: CommandRunner): Promise<string[]> {
  const pem = decodeWrittenText(await world.readInput(file, CA_BUNDLE_MAX_BYTES));
  const refusal = (problem: string) => inputError(`Cannot use --trust ${file}: ${problem}`);
  const found = certificatesIn(pem);
  if (found.length === 0 || found.length > MOVE_AUTHORITIES_MAX) {
    throw refusal(`it has ${counted(found.length, "PEM certificate")}, and needs 1 to ${MOVE_AUTHORITIES_MAX}`);
  }
  let certificates: X509Certificate[];
  try {
    certificates = found.map((one) => new X509Certificate(one));
  } catch (error) {
    throw refusal(`it has a damaged certificate (${errorText(error)})`);
  }
  // Reject any certificate that is not a CA, because devices would not notice the mistake. A device tests the new
  // settings by connecting to the server. But the server still presents its old certificate, which the device already
  // trusts, so the test would pass.
  const other = certificates.find(({ ca }) => !ca);
  if (other !== undefined) {
    const [subject, issuer] = [nameText(other.subject), nameText(other.issuer)];
    throw refusal(
      `the certificate ${subject} is not a CA; pass only the CA that signed the server's certificate (${issuer})`,
    );
  }
  return certificates.flatMap((certificate) => certificatesIn(certificate.toString()));
}

/** Formats a certificate's subject or issuer on one line. A server's certificate may have no subject. */
function nameText(name: string | undefined): string {
  return name ? printable(name.replaceAll("\n", ", ")) : "without a name";
}

function documentOf(change: Change, before: ServerMove | undefined, nowMs: number): ServerMove {
  const generation = Math.max((before?.generation ?? 0) + 1, Math.round(nowMs));
  return serverMove({ schema: 1, generation, ...change, updatedAt: new Date(nowMs).toISOString() }, "");
}

async function moveCommand(core: BusCore, change: Change, options: MoveOptions, runner: CommandRunner): Promise<void> {
  const { terminal } = runner.world;
  const bus = new NatsBus(core);
  using fleet = await runner.fleetOn(core);
  const bucket = await openSettingsBucket(bus);
  const stored = await readServerSettings(bucket);
  const before = stored.move;
  // The addresses and CAs from the previous `nats move` are kept unless this command replaces them, because some
  // devices may not have received them yet.
  const carried = defined({ servers: before?.servers, authorities: before?.authorities });
  const store = async (next: Change | undefined) => {
    if (await writeServerSettings(bucket, { ...stored, move: next && documentOf(next, before, fleet.nowMs()) })) return;
    throw new FleetError("Cannot move: someone else has just changed the move", { code: "E_CONFLICT" });
  };
  if (Object.keys(change).length > 0) {
    await warnOfUnreachable({ ...carried, ...change }, core, terminal);
    if (options.dryRun) return await terminal.out("Devices would try it, and keep the old settings too (dry run)\n");
    await store({ ...carried, ...change });
    return await terminal.out(
      "Devices try it within 30 minutes, metered ones within 6 hours. 'fleetctl nats move' counts them\n",
    );
  }
  if (options.cancel && before !== undefined) {
    if (options.dryRun) return await terminal.out("The move would be canceled (dry run)\n");
    await store(undefined);
    return await terminal.out("The move is canceled. Devices that have moved keep what they have adopted\n");
  }
  if (before === undefined) {
    if (options.withdraw) throw stateError("Cannot withdraw: there is no move; start one with --to or --trust");
    return await terminal.out("There is no move\n");
  }
  const progress = await readProgress(bus, fleet, before);
  await terminal.out(progressText(before, progress));
  if (!options.withdraw || before.withdraw) {
    if (progress.behind.size > 0) runner.exitCode = EXIT.unfinished;
    return;
  }
  if (progress.behind.size > 0 && !options.force) {
    throw stateError("Cannot withdraw: some devices have not moved; wait for them, retire them, or add --force");
  }
  await reviewConsequence({ action: "Withdraw", effect: withdrawalEffect(progress) }, options, terminal);
  if (options.dryRun) return;
  await store({ ...carried, withdraw: true });
  await terminal.out(
    "Devices drop the old settings within 30 minutes (metered: 6 hours), if the new ones work alone\n",
  );
}

function withdrawalEffect({ behind }: Progress): string {
  const effect = "let devices drop the old addresses and CAs for good";
  const left = [...behind.values()].flat().length;
  if (left === 0) return effect;
  return `${effect}, and lock out ${counted(left, "device")} that did not move, once the old ones stop working`;
}

function stateError(message: string): FleetError {
  return new FleetError(message, { code: "E_STATE" });
}

function openSettingsBucket(bus: Bus): Promise<KvBucket> {
  return bus.bucket(BUCKETS.settings).catch((error) => {
    if (!isFleetError(error, "E_BUS_NO_BUCKET")) throw error;
    throw stateError(
      `Cannot move: there is no bucket ${BUCKETS.settings}; run this version's 'install.sh --control-plane'`,
    );
  });
}

/**
 * Warns of new servers that do not work from this machine. That is not an error, because devices may be on another
 * network, and each device tests the servers itself.
 */
async function warnOfUnreachable({ authorities = [], servers = [] }: Change, core: BusCore, terminal: Terminal) {
  const { auth, bounds, caFile, name } = core.options;
  await Promise.all(servers.map(async (server) => {
    try {
      await (await connectBus({ servers: [server], name, auth, bounds, tls: defined({ caFile, authorities }) }))
        .close();
    } catch (error) {
      if (!isFleetError(error)) throw error;
      await note(terminal, `warning: ${server} does not work from here: ${errorText(error)}`);
    }
  }));
}

interface Progress {
  readonly total: number;
  /** The IDs of the devices that have not adopted the new NATS addresses or CAs, grouped by the reason. */
  readonly behind: ReadonlyMap<string, readonly string[]>;
}

async function readProgress(bus: Bus, fleet: FleetAccess, move: ServerMove): Promise<Progress> {
  requireActiveStore(fleet, "count");
  const devices = await readMovingDevices(bus, fleet);
  const reasonOf = (id: string) => {
    const device = devices.get(id) ?? "never reported";
    return typeof device === "string" ? device : whyBehind(device, move.generation) ?? "";
  };
  return { total: devices.size, behind: Map.groupBy([...devices.keys()].filter(reasonOf).sort(), reasonOf) };
}

/**
 * Says why a device has not adopted a server move, or returns null if it has. An agent that predates moves reports no
 * `serverMove`. So a device that is rolled back to such an agent counts as not moved.
 */
export function whyBehind(
  { blocked = "", serverMove: adopted }: Pick<DeviceInfo, "blocked" | "serverMove">,
  generation: number,
): string | null {
  if (adopted === undefined) return "the agent is too old to move; release a newer one";
  if (adopted === generation) return null;
  if (adopted > generation) return "it has a later move, which a restore has undone here; repeat --to or --trust";
  return blockedMessage(blocked, "move") ?? "not tried yet, or offline";
}

function progressText({ authorities, servers, updatedAt, withdraw }: ServerMove, { behind, total }: Progress): string {
  const names = authorities?.map((pem) => nameText(new X509Certificate(pem).subject));
  const target = joined([servers && `to ${servers.join(", ")}`, names && `trusting ${names.join("; ")}`]);
  const groups = [...behind].sort(([, a], [, b]) => b.length - a.length);
  const done = total - groups.reduce((sum, [, ids]) => sum + ids.length, 0);
  const lines = [
    `Move ${target}, ${withdraw ? "withdrawing the old settings " : ""}since ${updatedAt}`,
    `${withdraw ? "Have dropped the old settings" : "Moved"}: ${done} of ${counted(total, "device")}`,
    ...groups.slice(0, REASONS_SHOWN_MAX).map(([reason, ids]) => `  ${ids.length} (${someNames(ids)}): ${reason}`),
    ...groups.length > REASONS_SHOWN_MAX ? [`  and ${counted(groups.length - REASONS_SHOWN_MAX, "other reason")}`] : [],
  ];
  return lines.map((line) => `${printable(line)}\n`).join("");
}
