/**
 * `fleetctl device replace --keep-name`, which gives a replacement device the name of the old device.
 *
 * The command first blocks the old device's login keys, and waits until that device is disconnected. Only then does it
 * transfer the name. An interrupted command can be run again to finish.
 *
 * @module
 */
import { BUCKETS, deviceKey } from "../../../contracts/buckets.ts";
import { type Device, DEVICE_ID_LABEL } from "../../../contracts/membership/device_resource.ts";
import { hostNameHint } from "../../../fleet/devices/listing/search.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { overdueLiveness, staleAtMs } from "../../../fleet/liveness/liveness.ts";
import {
  type DeviceRecords,
  giveName,
  type Handover,
  invalidateKeys,
  planHandover,
  successorKeys,
} from "../../../fleet/logins/handover.ts";
import {
  CALLOUT_HEARTBEAT_KEY,
  type Eviction,
  KEYS,
  needsApproval,
  REVOCATIONS,
  TOKENS,
} from "../../../fleet/logins/records.ts";
import { awaitEviction, HANDOVER_REASON, revokeDevice, revokedSince } from "../../../fleet/logins/revocations.ts";
import { NatsBus } from "../../../lib/bus/client/nats_bus.ts";
import type { Bus, KvBucket } from "../../../lib/bus/port.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { conflictError } from "../../changes/plan.ts";
import { removalText } from "../../changes/preview.ts";
import { type ChangeOptions, requireConfirmation, reviewConsequence, willAsk } from "../../changes/question.ts";
import { noteRemovals, predictLosses } from "../../changes/removals.ts";
import { changeFields } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { ownFolder, passwordDevices } from "../../nats/folder/control_files.ts";
import { deletePassword } from "../../nats/devices/device_passwords.ts";
import type { Folder } from "../../nats/folder/folder.ts";
import { note, withProgress } from "../../render/terminal.ts";
import { type CommandContext, type CommandRunner, requireActiveStore } from "../../runner.ts";
import { dropExposed, isExposed, ownSecrets, setAgainText } from "../../secrets/own_secrets.ts";
import { deleteResource } from "../resources/delete.ts";
import { reportNotFound } from "../listing.ts";
import { openLoginsBucket } from "./token.ts";

interface Options extends ChangeOptions {
  readonly from: string;
  readonly to: string;
  readonly dir: string;
  readonly isDirGiven: boolean;
}

interface Context extends CommandContext {
  readonly bus: Bus;
  readonly logins: KvBucket;
  /**
   * The control plane's configuration folder. Set only if it is on this machine and holds the old device's NATS
   * password.
   */
  readonly passwordFolder: Folder | undefined;
  /** How long to wait for the auth callout to disconnect a device. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

const NO_CALLOUT = "no callout has closed its connections; start or upgrade fleet-callout, and repeat this command";
const WITH_FOLDER = "run this command where the control plane's folder is";
const HAS_PASSWORD = `it is connected with a password; ${WITH_FOLDER}, and restart the servers as it tells you`;

export function keepNameCommand(options: Options, runner: CommandRunner): Promise<void> {
  return runner.runOnServer(async (core, settings) => {
    const { signal, terminal } = runner.world;
    const logins = await openLoginsBucket(core);
    using fleet = await runner.fleetOn(core);
    requireActiveStore(fleet, "replace");
    const folder = ownFolder(options, settings);
    const passwordFolder = folder && passwordDevices(folder).includes(options.from) ? folder : undefined;
    const { timeoutMs } = settings;
    const bus = new NatsBus(core);
    runner.exitCode = await handOver(options, { bus, fleet, logins, passwordFolder, signal, terminal, timeoutMs });
  });
}

async function handOver(options: Options, context: Context): Promise<ExitCode> {
  const { fleet, logins, passwordFolder, terminal } = context;
  const keys = await KEYS.list(logins);
  const read = async (id: string): Promise<DeviceRecords> => ({
    id,
    device: await fleet.store.get("Device", id),
    keys: keys.filter(({ record }) => record.deviceId === id),
    revocation: (await REVOCATIONS.get(logins, id))?.record,
  });
  const [old, fresh] = [await read(options.from), await read(options.to)];
  if (old.device === null) return await reportNotFound("Device", old.id, context);
  const [successor] = successorKeys(old, fresh);
  if (successor === undefined) {
    await note(
      terminal,
      `no device "${fresh.id}" has joined with a token, or waits for approval${hostNameHint(fresh.id)}`,
    );
    return EXIT.notFound;
  }
  const token = (await TOKENS.get(logins, successor.record.tokenId))?.record;
  const plan = planHandover(old, fresh, successor, token?.groups ?? []);
  const mayBeConnected = !needsApproval(successor.record);
  // Renaming a device needs a current auth callout (the service that checks logins). Only current ones write a
  // heartbeat, so check for it. The renamed device can reconnect with a proof of admission that still names its former
  // id. An older callout would then wrongly conclude that the device's record was lost.
  if (mayBeConnected && await logins.get(CALLOUT_HEARTBEAT_KEY) === null) {
    throw conflictError("replace", "Device", old.id, "no callout of this version runs; start or upgrade fleet-callout");
  }
  if (!plan.isDone || passwordFolder !== undefined) await review(old.device, fresh, plan, options, context);
  if (options.dryRun) return EXIT.ok;
  if (passwordFolder !== undefined) {
    // Delete the old device's password and stop here. The NATS servers accept that password until they are restarted,
    // so the user must restart them and then repeat the command.
    const activation = await deletePassword(passwordFolder.path, old.id, context);
    await note(terminal, `${old.id}: its password is deleted, but still works. ${activation}`);
    await note(terminal, "repeat this command afterwards");
    return EXIT.unfinished;
  }

  const evictions = plan.isDone ? [] : [await takeName(old.id, plan, context)];
  if (evictions.some(isStuck)) return EXIT.unfinished;
  await terminal.out(`${qualifiedName("Device", old.id)} now logs in with the key of ${fresh.id}\n`);
  if (mayBeConnected && (!plan.isDone || fresh.device !== null || fresh.revocation !== undefined)) {
    evictions.push(await removeFormerId(fresh.id, context));
  }
  return evictions.every((eviction) => eviction === "done") ? EXIT.ok : EXIT.unfinished;
}

async function review(
  old: Device,
  fresh: DeviceRecords,
  plan: Handover,
  options: Options,
  context: Context,
): Promise<void> {
  const { passwordFolder, terminal } = context;
  const { metadata: { labels, name }, spec } = old;
  const { replaced, revokedAt } = plan;
  const warn = (text: string) => note(terminal, `warning: ${text}`);
  const login = passwordFolder === undefined ? "key" : "password";
  const isOnline = !plan.isDone && revokedAt === undefined && await isHeard(old, context);
  const endsLogin = passwordFolder !== undefined || replaced.some(({ record }) => record.state === "admitted");
  if (isOnline && endsLogin) {
    const why = `it is online, and this would lock out its ${login} for good`;
    requireConfirmation(`replace ${qualifiedName("Device", name)}`, why, options, terminal);
  }
  if (isOnline) await warn(`${name} is still listed as online; check its name`);
  const canLockOut = replaced.length > 0 || passwordFolder !== undefined;
  if (!canLockOut) {
    await warn(`${name} has no key; if it has a user at an issuer, deactivate that; if a password, ${WITH_FOLDER}`);
  }
  if (revokedAt !== undefined) {
    for (const { versions: [latest], ...secret } of await ownSecrets(name, context)) {
      if (latest !== undefined && isExposed(latest, revokedAt)) await warn(setAgainText(secret, name));
    }
  }
  const asOld = (device: Device) => ({
    ...device,
    metadata: { ...device.metadata, labels: { ...labels, [DEVICE_ID_LABEL]: name } },
    spec: { groups: spec.groups },
  });
  const { removals = 0 } = await predictLosses({ kind: "Device", names: [fresh.id] }, asOld, context);
  const effects = [
    canLockOut
      ? `lock out the old ${login} of ${name} for good`
      : "let two machines use that name while the old login works",
    ...isOnline && canLockOut ? ["disconnect the machine that is online under that name"] : [],
    ...spec.retired === undefined ? [] : ["reinstate the name"],
    ...removals === 0 ? [] : [removalText(removals)],
  ];
  const action = `Give the name ${name} to ${qualifiedName("Device", fresh.id)}`;
  await reviewConsequence({ action, effect: effects.join(", and ") }, options, terminal);
  if (!options.dryRun && !willAsk(options, terminal)) await noteRemovals(removals, terminal);
}

/**
 * Whether a device is online. Its heartbeats are checked too, because its status goes out of date while the operator is
 * down.
 */
async function isHeard({ metadata: { name }, status }: Device, { fleet }: Context): Promise<boolean> {
  const heard = (await fleet.heartbeatTimes([name])).found.get(name);
  if (heard === undefined) return status?.liveness === "Online";
  if (status === undefined || status.liveness === "Unknown") return fleet.nowMs() <= staleAtMs(heard);
  return (overdueLiveness(status, heard, fleet.nowMs()) ?? status.liveness) === "Online";
}

/**
 * Whether the command must stop because the device could not be disconnected. Either the auth callout reported no
 * result in time (undefined), or the device logs in with a password, which a revocation does not block.
 *
 * `partial` means that a NATS server did not answer. The command then continues, so that devices can be replaced while
 * part of a cluster is down.
 */
function isStuck(eviction: Eviction | undefined): boolean {
  return eviction === undefined || eviction === "password";
}

async function takeName(name: string, plan: Handover, context: Context): Promise<Eviction | undefined> {
  const { fleet, logins } = context;
  const { revokedAt } = plan;
  await invalidateKeys(logins, plan, new Date(fleet.nowMs()).toISOString());
  const eviction = await disconnect(name, context);
  if (eviction === "password" && revokedAt === undefined) await logins.delete(REVOCATIONS.key(name));
  if (isStuck(eviction)) return eviction;
  if (revokedAt !== undefined) {
    for (const secret of await ownSecrets(name, context)) await dropExposed(secret, revokedAt, context);
  }
  await changeFields(
    "reinstate",
    fleet.store,
    "Device",
    name,
    ({ spec }) => spec.retired ? { retired: undefined } : null,
  );
  await logins.delete(REVOCATIONS.key(name));
  await giveName(logins, plan, name);
  return eviction;
}

/**
 * Disconnects the replacement device and deletes the id under which it joined. When the replacement next logs in, it
 * learns that it now has the old device's name.
 */
async function removeFormerId(id: string, context: Context): Promise<Eviction | undefined> {
  const { bus, fleet, logins, terminal } = context;
  const eviction = await disconnect(id, context);
  if (isStuck(eviction)) return eviction;
  // Delete the device's info and heartbeat before its Device resource. If they outlived the resource, the operator
  // would recreate it from them.
  for (const bucket of [BUCKETS.deviceInfo, BUCKETS.deviceHeartbeat]) {
    await (await bus.bucket(bucket)).delete(deviceKey(id));
  }
  await logins.delete(REVOCATIONS.key(id));
  if (await deleteResource(fleet.store, "Device", id)) await terminal.out(`${qualifiedName("Device", id)} deleted\n`);
  return eviction;
}

/**
 * Disconnects a device by revoking its id. Only the auth callout is allowed to close connections, and it closes those
 * of revoked ids. The caller must undo the revocation.
 */
async function disconnect(id: string, context: Context): Promise<Eviction | undefined> {
  const { fleet, logins, signal, terminal, timeoutMs } = context;
  const revokedAt = new Date(fleet.nowMs()).toISOString();
  const isRevoked = revokedSince((await REVOCATIONS.get(logins, id))?.record) !== undefined;
  await revokeDevice(logins, id, [], isRevoked ? { revokedAt } : { revokedAt, reason: HANDOVER_REASON });
  const endMs = systemClock.monotonicMs() + timeoutMs;
  const waitForEviction = () => awaitEviction(logins, id, endMs, signal);
  const eviction = await withProgress(terminal, `waiting for ${id} to be disconnected`, waitForEviction);
  if (eviction === undefined) await note(terminal, `${id}: ${NO_CALLOUT}`);
  if (eviction === "password") await note(terminal, `${id}: ${HAS_PASSWORD}`);
  if (eviction === "partial") {
    await note(
      terminal,
      `${id}: a NATS server does not answer; unless it is down, restart it to close the old connection`,
    );
  }
  return eviction;
}
