/**
 * Finds the changes to the control plane's configuration that would lock out devices that are already in the fleet.
 * Nobody can repair a locked-out device remotely.
 *
 * @module
 */
import { existsSync, statSync } from "node:fs";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { authorityDigest, type ServerTrust } from "../../../contracts/devices/server_move.ts";
import { counted, someNames } from "../../../fleet/display/format.ts";
import type { ServedSettings } from "../folder/served.ts";
import { certificatesIn, readTrustedAuthorities } from "../../../lib/http/trusted_authorities.ts";
import { shell } from "../../../lib/shell_command.ts";
import { anchorsOf, coveredHosts, findRejectionReason, lastIssuer } from "../folder/certificates.ts";
import { AUTHORITY } from "../folder/control_files.ts";
import { type FleetTrust, INSTALLED_TRUST, NO_MOVES } from "./device_trust.ts";

const EVERY_ADDRESS = ["0.0.0.0", "::"];

/**
 * Reads which CAs the devices trust. Called only if the server's certificate changes to another private CA.
 *
 * @throws {FleetError} if that cannot be determined
 */
type ReadTrust = () => Promise<FleetTrust>;

const NOBODY_HAS_MOVED: ReadTrust = () => Promise.resolve(NO_MOVES);

/** Returns one line for each way in which a change would lock out devices or lose the fleet's data. */
export async function findLockouts(
  before: ServedSettings,
  after: ServedSettings,
  readTrust = NOBODY_HAS_MOVED,
): Promise<string[]> {
  if (before.authority !== "" && !before.hasAuthorityKey && after.hasAuthorityKey) {
    const others = await findLockouts({ ...before, authority: "", chain: "" }, after);
    return [`${AUTHORITY.key} is missing, and a new CA would lock out every device (restore it)`, ...others];
  }
  if (before.store === undefined) {
    const isLost = before.authority === "" && hasData(after.store);
    return isLost ? [`${after.store} holds a fleet whose devices would not trust new keys (restore the folder)`] : [];
  }
  return [
    ...dataLoss(before, after),
    ...before.hasDevices ? [...addressLoss(before, after), ...await trustLoss(before, after, readTrust)] : [],
    ...tokenLoss(before, after),
    ...before.admitsKeys && !after.admitsKeys
      ? ["devices that have joined could no longer log in (add --join-tokens)"]
      : [],
  ];
}

function tokenLoss(before: ServedSettings, after: ServedSettings): string[] {
  if (before.issuer === undefined) return [];
  if (before.issuer !== after.issuer) return [`devices with tokens from ${before.issuer} could no longer log in`];
  return before.claims === after.claims ? [] : [`the tokens of enrolled devices have ${before.claims}`];
}

function hasData(store: string | undefined): boolean {
  return store !== undefined && existsSync(`${store}/jetstream`);
}

function dataLoss(before: ServedSettings, after: ServedSettings): string[] {
  if (!hasData(before.store) && !(before.isRemote && before.hasDevices)) return [];
  const wayOut = "(back up first, and restore afterwards)";
  if (before.hosts.length !== after.hosts.length) {
    return [`the fleet's data does not move between a single server and a cluster ${wayOut}`];
  }
  if (before.hosts.some((host, index) => ![-1, index].includes(after.hosts.indexOf(host)))) {
    return [`servers in another order would not find their data (keep the order ${before.hosts.join(", ")})`];
  }
  return before.store === after.store || hasData(after.store)
    ? []
    : [`the server would start without the fleet's data (first move ${before.store} to ${after.store})`];
}

function addressLoss(before: ServedSettings, after: ServedSettings): string[] {
  const listenOf = ({ listen }: ServedSettings, index: number) => listen[index] ?? listen[0] ?? "";
  const closed = before.hosts.map((_host, index) => [listenOf(before, index), listenOf(after, index)] as const)
    .find(([from, to]) => from !== to && !EVERY_ADDRESS.includes(to));
  return [
    ...before.port === after.port ? [] : [`enrolled devices connect to port ${before.port}, not ${after.port}`],
    ...[undefined, after.websocketPort].includes(before.websocketPort)
      ? []
      : [`enrolled devices may depend on the WebSocket port ${before.websocketPort}`],
    ...closed === undefined ? [] : [`enrolled devices that reach ${closed[0]} may not reach ${closed[1]}`],
  ];
}

async function trustLoss(before: ServedSettings, after: ServedSettings, readTrust: ReadTrust): Promise<string[]> {
  if (before.authority !== "" && (await anchorsOf(after.authority, before.authority)).length === 0) {
    return [`enrolled devices trust another CA than ${AUTHORITY.cert} (restore the folder ca)`];
  }
  if (before.chain === "") return [];
  // Find the host names that the old certificate covers and the new one does not. In a cluster, each server has a
  // generated certificate for its own host. So count all configured hosts as covered, even those that `after.chain`
  // lacks.
  const names = await coveredHosts(before.chain, [...before.hosts, ...before.earlierHosts]);
  const covered = [...after.hosts, ...await coveredHosts(after.chain, names)];
  const lost = names.filter((name) => !covered.includes(name));
  return [
    ...lost.length === 0 ? [] : [`the certificate is not valid for ${lost.join(", ")}, which enrolled devices use`],
    ...await authorityLoss(before, after, readTrust),
  ];
}

/**
 * Reports a new certificate that devices or fleet-operator would not trust. Every device trusts the public CAs and the
 * CA of the current certificate. So the devices' own CA lists are read only if the new certificate comes from some
 * other CA.
 */
async function authorityLoss(before: ServedSettings, after: ServedSettings, readTrust: ReadTrust): Promise<string[]> {
  if (before.chain === after.chain && before.trusted === after.trusted) return [];
  const system = readTrustedAuthorities(undefined).join("");
  const anchors = await anchorsOf(before.chain, before.trusted + system);
  if (anchors.length === 0 && await lastIssuer(before.chain) === await lastIssuer(after.chain)) return [];
  if (await rejectionOf(after, anchors.join("\n")) !== null) {
    const problem = await findDistrustReason(before, after, mayHaveRun(before) ? readTrust : NOBODY_HAS_MOVED);
    if (problem !== null) return [problem];
  }
  return await rejectionOf(after, after.trusted + system) === null
    ? []
    : ["the operator and new devices would not trust the certificate (keep its CA in --tls-ca)"];
}

function rejectionOf({ chain, hosts, key }: ServedSettings, authorities: string): Promise<string | null> {
  return findRejectionReason({ cert: chain, key }, hosts[0] ?? "", authorities);
}

/** Whether the server might have run before. True if it has data, or if its data folder is remote or unreadable. */
function mayHaveRun({ isRemote, store }: ServedSettings): boolean {
  try {
    return isRemote || statSync(`${store}/jetstream`, { throwIfNoEntry: false }) !== undefined;
  } catch {
    return true;
  }
}

/** Explains why some devices would reject a server certificate from a new CA. Returns null if all would accept it. */
async function findDistrustReason(
  before: ServedSettings,
  after: ServedSettings,
  readTrust: ReadTrust,
): Promise<string | null> {
  let fleet: FleetTrust;
  try {
    fleet = await readTrust();
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return `the certificate is from another CA, and only the running server knows whether devices trust that (${
      errorText(error)
    })`;
  }
  const known = [...fleet.offered, ...certificatesIn(before.trusted + after.trusted)];
  const rejectionWith = ({ authorities, caFile }: ServerTrust) => {
    const adopted = known.filter((pem) => authorities.includes(authorityDigest(pem)));
    // Assume that a device's CA file contains only the CA that `fleetctl nats init` generated. The file can date from
    // the fleet's first day, and then lacks any CA that was added later.
    return rejectionOf(after, [...adopted, caFile ? before.authority : ""].join("\n"));
  };
  const refusal = (who: string, problem: string) => {
    const command = shell`fleetctl nats move --trust ${after.isChainGenerated ? AUTHORITY.cert : "FILE"}`;
    return `enrolled devices would not accept the certificate (${who}${problem}; ` +
      `'${command}' gives them its CA, and 'fleetctl nats move' counts those that have it)`;
  };
  if (fleet.devices.size === 0) {
    const problem = await rejectionWith({ ...INSTALLED_TRUST, authorities: fleet.offered.map(authorityDigest) });
    return problem === null ? null : refusal("", problem);
  }
  // Devices are grouped by the CAs that they trust, so that the certificate is tested only once for each group.
  const alike = Map.groupBy(fleet.devices, ([, trust]) => JSON.stringify(trust));
  const rejecting: string[][] = [];
  let firstProblem: string | null = null;
  for (const devices of alike.values()) {
    const problem = await rejectionWith(devices[0]?.[1] ?? INSTALLED_TRUST);
    if (problem !== null) rejecting.push(devices.map(([id]) => id));
    firstProblem ??= problem;
  }
  if (firstProblem === null) return null;
  const ids = rejecting.flat().sort();
  return refusal(
    `${ids.length} of ${counted(fleet.devices.size, "device")} would reject it, ${someNames(ids)}: `,
    firstProblem,
  );
}
