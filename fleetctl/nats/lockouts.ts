/**
 * Which changes to the control plane's folder would cut off enrolled devices. Nobody can reach such a device to repair it.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { certificatesIn, trustedAuthorities } from "../../lib/http/trusted_authorities.ts";
import { REGISTRY_USER } from "./accounts.ts";
import { anchorsOf, coveredHosts, lastIssuer, rejection } from "./certificates.ts";
import { AUTHORITY, CA_FILE, passwordDevices, PLAN_FILE, SERVER_CONFIG } from "./control_files.ts";
import type { Folder } from "./folder.ts";
import { address, hasCallout, plan as planDecoder, serverName, tokenSettingsOf } from "./plan.ts";
import { settingIn } from "./server_config.ts";

/** What devices rely on. Undefined or empty where the folder does not say. */
export type Served = ReturnType<typeof servedBy>;

const EVERY_ADDRESS = ["0.0.0.0", "::"];

/** Prefers the generated files to the plan, which someone may have edited or deleted. */
export function servedBy(folder: Folder) {
  const plan = folder.json(PLAN_FILE, planDecoder);
  const fields = (name: string) => folder.json(name, Object) ?? {};
  const hosts = [fields("dashboard/fleetctl.json").servers ?? []].flat()
    .flatMap((url) => /^tls:\/\/\[?(.+?)\]?:\d+$/.exec(url)?.[1] ?? []);
  const config = folder.read(SERVER_CONFIG) ?? "";
  const chain = folder.read(`${serverName(0)}/cert.pem`) ?? "";
  const listen = settingIn(config, "listen") ?? (plan ? address(plan.listen[0] ?? "", plan.port) : undefined);
  const authorization = settingIn(config, "authorization");
  const planned = plan === null ? undefined : tokenSettingsOf(plan);
  const asksCallout = authorization ? "auth_callout" in authorization : plan !== null && hasCallout(plan);
  const admitsKeys = authorization ? config.includes(`"${REGISTRY_USER}"`) : asksCallout;
  const { issuer, audience, requiredClaim, deviceIdClaim } = fields("callout/callout.json").tokens ?? planned ?? {};
  // Without keys, a callout has nothing but an issuer to go by.
  const usesTokens = asksCallout && (issuer !== undefined || !admitsKeys);
  const store = settingIn(config, "jetstream")?.store_dir ?? (plan ? `${plan.dataDir}/${serverName(0)}` : undefined);
  const trusted = folder.read(CA_FILE) ?? folder.read(`${serverName(0)}/node-ca.pem`) ?? "";
  return {
    /** The folder knows neither the devices of an issuer, nor those that have joined or carry a join token. */
    hasDevices: asksCallout || passwordDevices(folder).length > 0,
    hosts: hosts.length > 0 ? hosts : plan?.host ?? [],
    earlierHosts: plan?.earlierHosts ?? [],
    listen: plan && plan.listen.length > 1 ? plan.listen : [listen?.replace(/^\[|\]?:\d+$/g, "") ?? ""],
    port: listen?.replace(/.*:/, ""),
    websocketPort: settingIn(config, "websocket")?.listen?.replace(/.*:/, "") ?? plan?.websocketPort?.toString(),
    websocketUrl: plan?.websocketUrl,
    store,
    /** Whether the servers run on other machines, whose data cannot be seen from here. */
    isRemote: plan !== null && (plan.host.length > 1 || plan.targetDir !== folder.path),
    admitsKeys,
    issuer: usesTokens ? `${issuer} (audience ${audience})` : undefined,
    claims: `${requiredClaim?.name}=${requiredClaim?.value} and the id in ${deviceIdClaim ?? "device_id"}`,
    chain,
    key: folder.read(`${serverName(0)}/key.pem`) ?? "",
    trusted,
    /** The generated CA, as clients have it. */
    authority: certificatesIn(trusted)[0] ?? "",
    hasAuthorityKey: folder.read(AUTHORITY.key) !== null,
    admins: plan?.admin ?? [],
    viewers: plan?.viewer ?? [],
    logins: String(config.match(/"(?:user|password)": .*/g)),
  };
}

/** One line for each reason, with the way out. */
export async function lockouts(before: Served, after: Served): Promise<string[]> {
  if (before.authority !== "" && !before.hasAuthorityKey && after.hasAuthorityKey) {
    const others = await lockouts({ ...before, authority: "", chain: "" }, after);
    return [`${AUTHORITY.key} is missing, and a new CA would lock out every device (restore it)`, ...others];
  }
  if (before.store === undefined) {
    const isLost = before.authority === "" && hasData(after.store);
    return isLost ? [`${after.store} holds a fleet whose devices would not trust new keys (restore the folder)`] : [];
  }
  return [
    ...dataLoss(before, after),
    ...before.hasDevices ? [...addressLoss(before, after), ...await trustLoss(before, after)] : [],
    ...tokenLoss(before, after),
    ...before.admitsKeys && !after.admitsKeys
      ? ["devices that have joined could no longer log in (add --join-tokens)"]
      : [],
  ];
}

function tokenLoss(before: Served, after: Served): string[] {
  if (before.issuer === undefined) return [];
  if (before.issuer !== after.issuer) return [`devices with tokens from ${before.issuer} could no longer log in`];
  return before.claims === after.claims ? [] : [`the tokens of enrolled devices have ${before.claims}`];
}

function hasData(store: string | undefined): boolean {
  return store !== undefined && existsSync(`${store}/jetstream`);
}

function dataLoss(before: Served, after: Served): string[] {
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

function addressLoss(before: Served, after: Served): string[] {
  const listenOf = ({ listen }: Served, index: number) => listen[index] ?? listen[0] ?? "";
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

async function trustLoss(before: Served, after: Served): Promise<string[]> {
  if (before.authority !== "" && (await anchorsOf(after.authority, before.authority)).length === 0) {
    return [`enrolled devices trust another CA than ${AUTHORITY.cert} (restore the folder ca)`];
  }
  if (before.chain === "") return [];
  // Each server of a cluster has a generated certificate for its own host.
  const names = await coveredHosts(before.chain, [...before.hosts, ...before.earlierHosts]);
  const covered = [...after.hosts, ...await coveredHosts(after.chain, names)];
  const lost = names.filter((name) => !covered.includes(name));
  return [
    ...lost.length === 0 ? [] : [`the certificate is not valid for ${lost.join(", ")}, which enrolled devices use`],
    ...await authorityLoss(before, after),
  ];
}

/**
 * Devices keep the `ca.pem` of the day of their enrollment. So they are only known to trust the generated CA, the public
 * ones, and the one behind the certificate that they accept today.
 */
async function authorityLoss(before: Served, after: Served): Promise<string[]> {
  if (before.chain === after.chain && before.trusted === after.trusted) return [];
  const rejectionWith = (authorities: string) =>
    rejection({ cert: after.chain, key: after.key }, after.hosts[0] ?? "", authorities);
  if (await rejectionWith(before.authority) === null) return [];
  const system = trustedAuthorities(undefined).join("");
  const anchors = await anchorsOf(before.chain, before.trusted + system);
  if (anchors.length === 0 && await lastIssuer(before.chain) === await lastIssuer(after.chain)) return [];
  const problem = await rejectionWith(anchors.join("\n"));
  if (problem !== null) {
    return [
      `the certificate must be one for servers, with a chain to a CA that enrolled devices trust (${problem}; ` +
      "'fleetctl nats move --trust' gives them another)",
    ];
  }
  return await rejectionWith(after.trusted + system) === null
    ? []
    : ["the operator and new devices would not trust the certificate (keep its CA in --tls-ca)"];
}
