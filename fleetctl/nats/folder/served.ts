/**
 * Reads a control plane's configuration folder to find its addresses, data location, logins and certificates.
 *
 * The generated files take priority, because the server runs with them. The plan (the saved options from which they
 * were generated) is only a fallback, because someone may have edited or deleted it.
 *
 * @module
 */
import { certificatesIn } from "../../../lib/http/trusted_authorities.ts";
import { REGISTRY_USER } from "../accounts.ts";
import { AUTHORITY, CA_FILE, passwordDevices, PLAN_FILE, SERVER_CONFIG } from "./control_files.ts";
import type { Folder } from "./folder.ts";
import { address, hasCallout, type Plan, plan as planDecoder, serverName, tokenSettingsOf } from "../plan.ts";
import { settingIn } from "../server_config.ts";

/**
 * The addresses, data, logins and certificates that devices rely on. A field is undefined or empty if the control
 * plane's folder does not reveal it.
 */
export type ServedSettings = ReturnType<typeof readServedSettings>;

interface Sources {
  readonly folder: Folder;
  readonly plan: Plan | null;
  /** The first server's configuration; empty if it is missing. */
  readonly config: string;
}

/** Captures the host of `tls://HOST:PORT`, without the brackets of an IPv6 address. */
const SERVER_URL = /^tls:\/\/\[?(.+?)\]?:\d+$/;
/** The lines of a server's configuration that give a user's name or password. */
const LOGIN_LINES = /"(?:user|password)": .*/g;

export function readServedSettings(folder: Folder) {
  const sources = { folder, plan: folder.readJson(PLAN_FILE, planDecoder), config: folder.read(SERVER_CONFIG) ?? "" };
  return {
    ...hostsOf(sources),
    ...listenersOf(sources),
    ...storageOf(sources),
    ...loginsOf(sources),
    ...certificatesOf(folder),
  };
}

/** The names by which devices reach the servers. */
function hostsOf({ folder, plan }: Sources) {
  // Read the host names from the dashboard's settings, because the server's own configuration lacks them. The dashboard
  // connects by the same names as devices.
  const urls = [folder.readJson("dashboard/fleetctl.json", Object)?.servers ?? []].flat();
  const hosts = urls.flatMap((url) => SERVER_URL.exec(url)?.[1] ?? []);
  return {
    hosts: hosts.length > 0 ? hosts : plan?.host ?? [],
    earlierHosts: plan?.earlierHosts ?? [],
    websocketUrl: plan?.websocketUrl,
  };
}

function listenersOf({ config, plan }: Sources) {
  const planned = plan === null ? undefined : address(plan.listen[0] ?? "", plan.port);
  const listener = settingIn(config, "listen") ?? planned;
  const websocketListener = settingIn(config, "websocket")?.listen;
  const hasAddressPerServer = plan !== null && plan.listen.length > 1;
  return {
    listen: hasAddressPerServer ? plan.listen : [hostIn(listener ?? "")],
    port: portIn(listener),
    websocketPort: portIn(websocketListener) ?? plan?.websocketPort?.toString(),
  };
}

/** The host of `HOST:PORT`, without the brackets of an IPv6 address. */
function hostIn(listener: string): string {
  return listener.replace(/^\[|\]?:\d+$/g, "");
}

function portIn(listener: string | undefined): string | undefined {
  return listener?.replace(/.*:/, "");
}

function storageOf({ config, folder, plan }: Sources) {
  const planned = plan === null ? undefined : `${plan.dataDir}/${serverName(0)}`;
  return {
    store: settingIn(config, "jetstream")?.store_dir ?? planned,
    /** Whether the servers run on other machines, whose data cannot be seen from here. */
    isRemote: plan !== null && (plan.host.length > 1 || plan.targetDir !== folder.path),
  };
}

function loginsOf(sources: Sources) {
  const { config, folder, plan } = sources;
  const { admitsKeys, asksCallout } = calloutOf(sources);
  const tokens = issuerTokensOf(sources);
  // The auth callout supports two kinds of login: device keys and OpenID tokens. So a callout that accepts no keys must
  // be there for tokens, even if its settings show no issuer.
  const usesTokens = asksCallout && (tokens.hasIssuer || !admitsKeys);
  return {
    /**
     * Whether enrolled devices might exist. Always true if NATS uses the auth callout, because the devices that log in
     * through it are not listed in the configuration folder.
     */
    hasDevices: asksCallout || passwordDevices(folder).length > 0,
    admitsKeys,
    issuer: usesTokens ? tokens.issuer : undefined,
    claims: tokens.claims,
    admins: plan?.admin ?? [],
    viewers: plan?.viewer ?? [],
    /** A fingerprint of the logins, which changes whenever a user or a password does. */
    logins: String(config.match(LOGIN_LINES)),
  };
}

/** Whether NATS asks the auth callout to check logins, and whether the callout can read the devices' keys. */
function calloutOf({ config, plan }: Sources): { asksCallout: boolean; admitsKeys: boolean } {
  const authorization = settingIn(config, "authorization");
  if (authorization) {
    return { asksCallout: "auth_callout" in authorization, admitsKeys: config.includes(`"${REGISTRY_USER}"`) };
  }
  const isPlanned = plan !== null && hasCallout(plan);
  return { asksCallout: isPlanned, admitsKeys: isPlanned };
}

/** Describes which OpenID tokens the auth callout accepts. The strings are used for both comparison and display. */
function issuerTokensOf({ folder, plan }: Sources) {
  const planned = plan === null ? undefined : tokenSettingsOf(plan);
  const settings = folder.readJson("callout/callout.json", Object)?.tokens ?? planned;
  const { audience, deviceIdClaim, issuer, requiredClaim } = settings ?? {};
  return {
    hasIssuer: issuer !== undefined,
    issuer: `${issuer} (audience ${audience})`,
    claims: `${requiredClaim?.name}=${requiredClaim?.value} and the id in ${deviceIdClaim ?? "device_id"}`,
  };
}

function certificatesOf(folder: Folder) {
  const ofFirstServer = (name: string) => folder.read(`${serverName(0)}/${name}`);
  const chain = ofFirstServer("cert.pem") ?? "";
  const trusted = folder.read(CA_FILE) ?? ofFirstServer("node-ca.pem") ?? "";
  return {
    chain,
    isChainGenerated: chain === ofFirstServer("node-cert.pem"),
    key: ofFirstServer("key.pem") ?? "",
    trusted,
    /** The generated CA's certificate, taken from the list of CAs that clients trust. */
    authority: certificatesIn(trusted)[0] ?? "",
    hasAuthorityKey: folder.read(AUTHORITY.key) !== null,
  };
}
