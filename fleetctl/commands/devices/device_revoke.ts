/**
 * `fleetctl device revoke` and `unrevoke`
 *
 * @module
 */
import type { Command } from "commander";
import { defined } from "../../../contracts/core/defined.ts";
import { reasonText } from "../../../contracts/devices/device.ts";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { storeName } from "../../../fleet/access/open_store.ts";
import { hostNameHint } from "../../../fleet/devices/listing/search.ts";
import type { Column } from "../../../fleet/display/blocks.ts";
import { ageOf, counted, someNames } from "../../../fleet/display/format.ts";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { type KeyRecord, KEYS, REVOCATIONS, type Stored, tokenRefusal, TOKENS } from "../../../fleet/logins/records.ts";
import { awaitEviction, liftRevocation, revokeDevice } from "../../../fleet/logins/revocations.ts";
import type { ChangeAuthor } from "../../../contracts/history/history_records.ts";
import { revokeToken } from "../../../fleet/logins/tokens.ts";
import { EMBEDDED_STORE } from "../../../fleet/ports/resource_store.ts";
import { sameJson } from "../../../fleet/resources/same_json.ts";
import type { BusCore } from "../../../lib/bus/messaging/bus_core.ts";
import type { KvBucket } from "../../../lib/bus/port.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { printableJson } from "../../../lib/printable.ts";
import { shell } from "../../../lib/shell_command.ts";
import { decodeArgument, outputOption, type OutputOptions, parseResourceName } from "../../arguments.ts";
import { removalText } from "../../changes/preview.ts";
import { addChangeOptions, askYesOrNo, type ChangeOptions, reviewConsequence } from "../../changes/question.ts";
import { predictLosses } from "../../changes/removals.ts";
import { changeFields } from "../../changes/write.ts";
import type { ConnectionSettings } from "../../connection/settings.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { ownFolder, passwordDevices } from "../../nats/folder/control_files.ts";
import { deletePassword } from "../../nats/devices/device_passwords.ts";
import type { Folder } from "../../nats/folder/folder.ts";
import { renderTable } from "../../render/table.ts";
import { note, type Terminal, withProgress } from "../../render/terminal.ts";
import { recordAction } from "../../record_action.ts";
import type { CommandRunner } from "../../runner.ts";
import { rotationAdvice } from "../../secrets/on_device.ts";
import { folderOption } from "../nats/nats_init.ts";
import { type PasswordState, revocationVerdict } from "./revocation_verdict.ts";
import { openLoginsBucket } from "./token.ts";
import { recordVersions } from "./record_versions.ts";

const HELP = `
Examples:
  fleetctl device revoke edge-7k2m9x4qa1bc --reason stolen
  fleetctl device revoke                     list the revoked devices
  fleetctl device unrevoke edge-7k2m9x4qa1bc

Revoking a device disconnects it, refuses its key and its access tokens, and retires it. If the device has a password,
run the command on the machine that has the control plane's folder (--dir), so that it can delete the password.
Exit code 10 means that the device may still have access; the output says what is left to do.`;

interface RevokeOptions extends ChangeOptions, OutputOptions {
  readonly reason?: string;
  readonly force?: boolean;
  readonly dir: string;
  readonly isDirGiven: boolean;
}

interface Context {
  readonly author: ChangeAuthor;
  readonly fleet: FleetAccess;
  /**
   * The NATS bucket that stores device keys and revocations. Null if the server is not set up to enforce revocations.
   */
  readonly logins: KvBucket | null;
  readonly keysOf: (deviceId: string) => readonly Stored<KeyRecord>[];
  readonly settings: ConnectionSettings;
  readonly terminal: Terminal;
  readonly signal: AbortSignal;
}

export function addRevoke(device: Command, runner: CommandRunner): void {
  const deviceNames = (names: string[]) => [
    ...new Set(names.map((name) => parseResourceName(device, "Device", name))),
  ];
  const revoke = device.command("revoke");
  addChangeOptions(revoke).description("disconnect devices and refuse their logins, or list the revoked devices")
    .argument("[names...]", "device names")
    .option(
      "--reason <text>",
      "why the devices are revoked",
      (text) => decodeArgument(revoke, () => reasonText(text.trim(), "--reason")),
    )
    .option("--force", "revoke an id even if the fleet does not know it")
    .addOption(folderOption()).addOption(outputOption(["table", "json"])).addHelpText("after", HELP)
    .action((given: string[], options: Omit<RevokeOptions, "isDirGiven">) => {
      const names = deviceNames(given);
      if (names.length > 0) {
        const isDirGiven = revoke.getOptionValueSource("dir") === "cli";
        return inContext(runner, (context) => revokeCommand(names, { ...options, isDirGiven }, context));
      }
      if (options.reason !== undefined || options.force || options.yes) revoke.error("give the devices to revoke");
      return runner.runOnServer((core) => listCommand(core, options, runner.world.terminal));
    });
  device.command("unrevoke").description("undo a mistaken revocation").argument("<names...>", "device names")
    .addHelpText("after", HELP)
    .action((given: string[]) => {
      const names = deviceNames(given);
      return inContext(runner, (context) => unrevokeCommand(names, context));
    });
}

function inContext(runner: CommandRunner, command: (context: Context) => Promise<ExitCode>): Promise<void> {
  const { signal, terminal } = runner.world;
  return runner.runOnServer(async (core, settings) => {
    // Store revocations only if the auth callout, which checks device logins, will enforce them. To find out, look for
    // a nonce (a random challenge) in the NATS server's greeting. Only versions of Harmony Fleet that support
    // revocations configure the server to send one.
    const logins = core.gotNonce ? await openLoginsBucket(core) : null;
    const keys = Map.groupBy(logins === null ? [] : await KEYS.list(logins), ({ record }) => record.deviceId);
    const keysOf = (deviceId: string) => keys.get(deviceId) ?? [];
    using fleet = await runner.fleetOn(core);
    if (fleet.isStoreUnused) {
      const store = storeName(fleet.activeStore ?? EMBEDDED_STORE);
      const problem = `the fleet is in ${store}, whose Devices stay as they are`;
      await note(terminal, `warning: ${problem}; --namespace selects the store`);
    }
    runner.exitCode = await command({
      author: runner.author(settings),
      fleet,
      keysOf,
      logins,
      settings,
      signal,
      terminal,
    });
  });
}

async function revokeCommand(given: readonly string[], options: RevokeOptions, context: Context): Promise<ExitCode> {
  const { fleet, keysOf, logins, terminal } = context;
  const { dryRun, reason } = options;
  const folder = ownFolder(options, context.settings);
  const withPassword = new Set(folder && passwordDevices(folder));
  const names: string[] = [];
  for (const name of given) {
    const isKnown = options.force || keysOf(name).length > 0 || withPassword.has(name) ||
      await fleet.store.get("Device", name) || (logins && await REVOCATIONS.get(logins, name));
    if (isKnown) names.push(name);
    else await note(terminal, `device "${name}" not found${hostNameHint(name)}; --force revokes that id anyway`);
  }
  let exitCode: ExitCode = names.length < given.length ? EXIT.notFound : EXIT.ok;
  if (names.length === 0) return exitCode;
  const action = `Revoke ${someNames(names.map((name) => qualifiedName("Device", name)))}`;
  const clearGroups = (device: Device) => ({ ...device, spec: { groups: [] } });
  // Ignore a failed prediction, because a stolen device must be locked out even if the resource store is down.
  const losses = await predictLosses({ kind: "Device", names }, clearGroups, context).catch(() => undefined);
  const removals = losses?.removals ?? 0;
  const details = removals === 0 ? [] : [`it would ${removalText(removals)}, but only if they connect again`];
  await reviewConsequence(
    { action, effect: `lock out ${counted(names.length, "device")}`, details },
    options,
    terminal,
  );
  if (dryRun) {
    for (const name of names) await printRotationAdvice(name, context);
    return exitCode;
  }

  // Save all revocations first, so that the devices are locked out even if a later step fails.
  const revocation = defined({ reason, revokedAt: new Date(fleet.nowMs()).toISOString() });
  if (logins !== null) { for (const name of names) await revokeDevice(logins, name, keysOf(name), revocation); }
  // Print which secrets to rotate before retiring any device. Retiring a device deletes its desired state, which names
  // its secrets. Print them for all devices at once, because a failure to retire one device ends the command.
  for (const name of names) await printRotationAdvice(name, context);
  const endMs = systemClock.monotonicMs() + context.settings.timeoutMs;
  for (const name of names) {
    const eviction = logins === null ? "unsupported" : await withProgress(
      terminal,
      `waiting for ${name} to be disconnected`,
      () => awaitEviction(logins, name, endMs, context.signal),
    );
    const password = folder && withPassword.has(name)
      ? await revokePassword(folder, name, context)
      : { state: folder ? "none" : "unknown" } as const;
    const { isOut, steps } = revocationVerdict({ name, eviction, password, hasKey: keysOf(name).length > 0 });
    await terminal.out(
      `${qualifiedName("Device", name)} ${isOut ? "revoked and disconnected" : "may STILL have access"}\n`,
    );
    for (const step of steps) await note(terminal, `${name}: ${step}`);
    if (!isOut) exitCode = EXIT.unfinished;
    // Try to lock the device out before retiring it. A device that is still connected would learn that it is retired,
    // and remove its containers. That does harm if the user has revoked the wrong device.
    const isRecorded = logins !== null || password.state === "deleted";
    await retire(name, isRecorded ? revocation : { ...revocation, revokedAt: undefined }, fleet);
  }
  const tokenIds = new Set(names.flatMap(keysOf).map(({ record }) => record.tokenId));
  if (logins !== null) { for (const id of tokenIds) await offerTokenRevocation(logins, id, options, context); }
  return exitCode;
}

async function revokePassword(folder: Folder, name: string, context: Context): Promise<PasswordState> {
  try {
    return { state: "deleted", activation: await deletePassword(folder.path, name, context) };
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(context.terminal, errorText(error));
    return { state: "kept", folder: folder.path };
  }
}

async function printRotationAdvice(name: string, { fleet, terminal }: Context): Promise<void> {
  for (const line of await rotationAdvice(fleet, name)) await note(terminal, `${name}: ${line}`);
}

async function retire(
  name: string,
  { reason, revokedAt }: { readonly reason?: string; readonly revokedAt: string | undefined },
  fleet: FleetAccess,
): Promise<void> {
  await recordVersions(name, fleet);
  await changeFields("retire", fleet.store, "Device", name, ({ spec }) => {
    const at = revokedAt ?? new Date(fleet.nowMs()).toISOString();
    const retired = { at, ...defined({ revokedAt }), ...spec.retired, ...defined({ reason }) };
    return sameJson(retired, spec.retired) ? null : { retired };
  });
}

async function offerTokenRevocation(
  logins: KvBucket,
  id: string,
  { yes }: ChangeOptions,
  context: Context,
): Promise<void> {
  const { terminal } = context;
  const token = (await TOKENS.get(logins, id))?.record;
  if (token === undefined || tokenRefusal(token, Date.now()) !== null) return;
  const risk = `token/${id} let it join, and may still be on its disk or image`;
  if (!yes && await askYesOrNo(`${risk}. Revoke that too? Devices that have joined are not affected.`, terminal)) {
    await revokeToken(logins, id, new Date().toISOString());
    await recordAction(context, { kind: "token", name: id, action: "Revoked" });
    await terminal.out(`token/${id} revoked\n`);
  } else await note(terminal, `${risk}; to stop further joins: ${shell`fleetctl token revoke ${id}`}`);
}

/**
 * Returns the spec fields that undo a revocation, or null if the device is not revoked. A device that was retired
 * before it was revoked stays retired.
 */
function unrevokeFields({ spec: { retired } }: Device) {
  if (retired?.revokedAt === undefined) return null;
  const { revokedAt, ...rest } = retired;
  return { retired: rest.at === revokedAt ? undefined : rest };
}

async function unrevokeCommand(
  names: readonly string[],
  { fleet, keysOf, logins, terminal }: Context,
): Promise<ExitCode> {
  let exitCode: ExitCode = EXIT.ok;
  for (const name of names) {
    // Restore the Device's spec before allowing it to log in again, so that it finds its deployments when it connects.
    const device = await changeFields("reinstate", fleet.store, "Device", name, unrevokeFields);
    const isListed = logins !== null && await REVOCATIONS.get(logins, name) !== null;
    if (isListed) await liftRevocation(logins, name, keysOf(name));
    if (!isListed && !device?.changed) {
      await note(terminal, `device "${name}" is not revoked${device === null ? hostNameHint(name) : ""}`);
      exitCode = EXIT.notFound;
      continue;
    }
    await terminal.out(`${qualifiedName("Device", name)} unrevoked\n`);
    if (device?.resource.spec.retired) {
      await note(terminal, `${name}: it was retired before it was revoked, and stays retired`);
    }
    if (keysOf(name).length === 0) {
      const readmit = shell`fleetctl device enroll ${name} --readmit FILE`;
      await note(terminal, `${name}: a deleted password comes back only with '${readmit}'`);
    }
  }
  return exitCode;
}

const STATES = { done: "Disconnected", partial: "ServerSilent", password: "HasPassword" };

async function listCommand(core: BusCore, { output }: OutputOptions, terminal: Terminal): Promise<void> {
  const items = (await REVOCATIONS.list(await openLoginsBucket(core)))
    .map(({ name, record: { eviction, reason, revokedAt } }) => (
      { name, state: eviction === undefined ? "Unconfirmed" : STATES[eviction], reason, revokedAt }
    )).sort((a, b) => a.revokedAt.localeCompare(b.revokedAt));
  if (output === "json") return await terminal.out(printableJson({ items }));
  if (items.length === 0) return await note(terminal, "no device is revoked");
  const nowMs = Date.now();
  const columns: Column<(typeof items)[number]>[] = [
    { title: "NAME", cell: ({ name }) => name },
    { title: "STATE", cell: ({ state }) => state },
    { title: "REASON", cell: ({ reason }) => reason, cuttable: true },
    { title: "AGE", cell: ({ revokedAt }) => ageOf(revokedAt, nowMs) },
  ];
  await terminal.out(renderTable(columns, items, terminal));
}
