/**
 * Generates a control plane's files. Each server, program and person gets a subfolder with only the files that it
 * needs. A secret is generated only if it is missing, so a second run changes nothing. To rotate a secret, delete its
 * file and run again.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { accepts } from "../../../contracts/core/codec.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { deviceId as deviceIdFormat } from "../../../contracts/core/formats.ts";
import { HELP_DESK_USER } from "../../../contracts/subjects.ts";
import { REGISTRY_SETTINGS_FILE, type TokenSettings } from "../../../fleet/logins/callout_settings.ts";
import { type CalloutKeyKind, calloutPublicKey, newCalloutSeed } from "../../../lib/bus/admin/callout_keys.ts";
import { viewerUser } from "../../../lib/bus/read_only.ts";
import { EVICTOR_USER, REGISTRY_USER, USERS } from "../accounts.ts";
import { certificateProblem, certify, generatePrivateKey, needsRenewal, validity } from "./certificates.ts";
import { Folder } from "./folder.ts";
import {
  deviceUrls,
  hasCallout,
  type Plan,
  plan as planDecoder,
  serverName,
  serverUrls,
  tokenSettingsOf,
} from "../plan.ts";
import { configText, serverConfig, type ServerSecrets, settingIn } from "../server_config.ts";

export const PLAN_FILE = "plan.json";
/** The file with the CA certificates that clients trust. */
export const CA_FILE = "ca.pem";
/** The configuration file of the first server, which every control plane has. */
export const SERVER_CONFIG = `${serverName(0)}/nats.conf`;
export const AUTHORITY = { cert: "ca/cert.pem", key: "ca/key.pem" };
export const seedFile = (kind: CalloutKeyKind) => `callout/${kind}.seed`;
const REGISTRY_PASSWORD = "callout/registry-password";
const EVICTOR_PASSWORD = "callout/evictor-password";
const DASHBOARD_SETTINGS = "dashboard/dashboard.json";
const HELP_DESK_PASSWORD = "dashboard/help-desk-password";
const PROXY_SECRET = "dashboard/proxy-secret";
export const RECEIPT_KEY = "callout/receipt.key";
/** An optional certificate that the administrator supplies. Servers show it to clients instead of the generated one. */
export const SITE_TLS = { cert: "tls/cert.pem", key: "tls/key.pem", ca: "tls/ca.pem" };

export function readPlan(folder: Folder): Plan {
  const plan = folder.readJson(PLAN_FILE, planDecoder);
  if (plan !== null) return plan;
  throw folder.unusableError("", `it has no ${PLAN_FILE}; run 'fleetctl nats init', or name its folder with --dir`);
}

/**
 * Opens the local folder with the control plane's configuration files. Returns undefined if the default folder is
 * missing or belongs to another fleet.
 */
export function ownFolder(
  { dir, isDirGiven }: { readonly dir: string; readonly isDirGiven: boolean },
  { servers }: { readonly servers: readonly string[] },
): Folder | undefined {
  const folder = new Folder(dir);
  try {
    const urls = deviceUrls(readPlan(folder));
    return isDirGiven || urls.some((url) => servers.includes(url)) ? folder : undefined;
  } catch (error) {
    if (isDirGiven || !isFleetError(error)) throw error;
    return undefined;
  }
}

/**
 * Generates a random password or key. Passwords are not derived from a master secret, because reusing a revoked device
 * ID would then make its stolen password valid again.
 *
 * Passwords are stored unhashed, although nats-server warns about that. With bcrypt, anyone could exhaust the server's
 * CPU by trying to log in. Hashing would also gain little: whoever can read `nats.conf` can read the server's key and
 * data.
 */
const generateSecret = () => randomBytes(32).toString("hex");

export function ensurePassword(folder: Folder, owner: string): string {
  return folder.ensureSecret(`${owner}/password`, generateSecret);
}

function ensurePublicKey(folder: Folder, kind: CalloutKeyKind): string {
  const seed = folder.ensureSecret(seedFile(kind), () => newCalloutSeed(kind));
  try {
    return calloutPublicKey(kind, seed);
  } catch (error) {
    throw folder.unusableError(seedFile(kind), error);
  }
}

/** The IDs of the devices that log in by password. */
export function passwordDevices(folder: Folder): string[] {
  return folder.list("devices")
    .filter((name) => accepts(deviceIdFormat, name) && folder.read(`devices/${name}/password`) !== null);
}

/** Returns the administrators and viewers, keyed by the subfolder that has their logins. */
function peopleOf({ admin, viewer = [] }: Plan) {
  return {
    admins: { names: admin, userOf: (name: string) => `${name}@admins` },
    viewers: { names: viewer, userOf: viewerUser },
  };
}

function ensureSecrets(folder: Folder, plan: Plan): ServerSecrets {
  const passwords = Object.fromEntries(Object.keys(USERS).map((role) => [role, ensurePassword(folder, role)]));
  const logins = (role: "admins" | "viewers") => {
    const { names, userOf } = peopleOf(plan)[role];
    return names.map((name) => ({ user: userOf(name), password: ensurePassword(folder, `${role}/${name}`) }));
  };
  return {
    passwords: passwords as ServerSecrets["passwords"],
    registry: hasCallout(plan) ? folder.ensureSecret(REGISTRY_PASSWORD, generateSecret) : undefined,
    evictor: hasCallout(plan) ? folder.ensureSecret(EVICTOR_PASSWORD, generateSecret) : undefined,
    helpDesk: plan.helpDesk ? folder.ensureSecret(HELP_DESK_PASSWORD, generateSecret) : undefined,
    admins: logins("admins"),
    viewers: logins("viewers"),
    devices: passwordDevices(folder).map((deviceId) => ({
      deviceId,
      password: ensurePassword(folder, `devices/${deviceId}`),
    })),
    callout: {
      issuer: ensurePublicKey(folder, "signing"),
      xkey: ensurePublicKey(folder, "encryption"),
    },
  };
}

/**
 * Reads the servers' passwords and keys from the folder.
 *
 * @throws {FleetError} if a secret is missing: only `init` may generate secrets
 */
export function savedSecrets(folder: Folder, plan: Plan): ServerSecrets {
  const secrets = ensureSecrets(folder, plan);
  const [missing] = folder.changes.keys();
  if (missing !== undefined) throw folder.unusableError(missing, "it is missing; run 'fleetctl nats init'");
  return secrets;
}

/** Generates the control plane's certificates and configuration files in `folder`. The caller saves them to disk. */
export async function writeControlFiles(folder: Folder, plan: Plan, nowMs: number): Promise<void> {
  folder.write(PLAN_FILE, jsonText(plan));
  const trusted = await writeCertificates(folder, plan, nowMs);
  writeServerConfigs(folder, plan);
  writeClientConfigs(folder, plan, folder.write(CA_FILE, trusted));
  for (const [role, { names, userOf }] of Object.entries(peopleOf(plan))) {
    for (const name of folder.list(role)) {
      const isGenerated = folder.read(`${role}/${name}/fleetctl.json`)?.includes(userOf(name));
      if (isGenerated && !names.includes(name)) folder.remove(`${role}/${name}`);
    }
  }
}

export function writeServerConfigs(folder: Folder, plan: Plan): void {
  const secrets = ensureSecrets(folder, plan);
  for (const index of plan.host.keys()) {
    const file = `${serverName(index)}/nats.conf`;
    const config = serverConfig(plan, secrets, index);
    // Storage limits are never lowered. With a limit below the space that its buckets have reserved, a NATS server
    // would start without some of the buckets.
    const before = settingIn(folder.read(file) ?? "", "jetstream");
    for (const limit of ["max_file_store", "max_memory_store"] as const) {
      config.jetstream[limit] = Math.max(config.jetstream[limit], Number(before?.[limit]) || 0);
    }
    folder.write(file, configText(config));
  }
}

/**
 * Creates or renews the CA and the servers' certificates where necessary.
 *
 * @returns the CAs that clients must trust
 */
async function writeCertificates(folder: Folder, plan: Plan, nowMs: number): Promise<string> {
  const isNew = folder.read(AUTHORITY.key) === null;
  const caKey = folder.ensureSecret(AUTHORITY.key, generatePrivateKey);
  const issue = (keyFile: string, server?: { names: string[]; key: string }) =>
    certify(caKey, nowMs, server).catch((error) => Promise.reject(folder.unusableError(keyFile, error)));
  let caCert = (isNew ? null : folder.read(AUTHORITY.cert)) ?? await issue(AUTHORITY.key);
  const caProblem = await certificateProblem({ cert: caCert, key: caKey }, [], nowMs);
  if (caProblem !== null) throw folder.unusableError(AUTHORITY.cert, caProblem);
  // The CA certificate must be valid from 1970, because a device without a clock battery can boot with that date.
  // Reissue it if it starts later. It keeps its name and key, so clients with the earlier certificate still trust it.
  if ((await validity(caCert))?.startMs !== 0) caCert = await issue(AUTHORITY.key);
  folder.write(AUTHORITY.cert, caCert);
  const site = { cert: folder.read(SITE_TLS.cert) ?? "", key: folder.read(SITE_TLS.key) ?? "" };
  const siteProblem = site.cert || site.key ? await certificateProblem(site, plan.host, nowMs) : null;
  if (siteProblem !== null) throw folder.unusableError(SITE_TLS.cert, siteProblem);
  // Every server's certificate includes all former host names, because such a name may now point to any of the servers.
  for (const [index, host] of plan.host.entries()) {
    const names = [host, ...plan.earlierHosts ?? []];
    const file = (base: string) => `${serverName(index)}/${base}`;
    const key = `${folder.ensureSecret(file("node-key.pem"), generatePrivateKey)}\n`;
    let cert = folder.read(file("node-cert.pem")) ?? "";
    if (await needsRenewal({ cert, key }, names, caCert, nowMs)) {
      cert = await issue(file("node-key.pem"), { names, key });
    }
    folder.write(file("node-cert.pem"), cert);
    folder.write(file("node-ca.pem"), caCert);
    folder.write(file("key.pem"), site.key || key);
    folder.write(file("cert.pem"), site.cert || cert);
  }
  return caCert + (folder.read(SITE_TLS.ca) ?? "");
}

function writeClientConfigs(folder: Folder, plan: Plan, trusted: string): void {
  const login = (owner: string, user: string, base: string) => {
    folder.write(`${owner}/${CA_FILE}`, trusted);
    return { servers: serverUrls(plan), user, passwordFile: `${base}password`, caFile: `${base}${CA_FILE}` };
  };
  const fieldsOf = (name: string) => folder.readJson(name, (value): Record<string, unknown> => Object(value));
  // Merge into the existing JSON file, so that fields which a person has added are kept.
  const merge = (name: string, fields: object) => folder.write(name, jsonText({ ...fieldsOf(name), ...fields }));
  const forService = (role: keyof typeof USERS, fields: object) =>
    merge(`${role}/${role}.json`, { nats: login(role, USERS[role], `${plan.targetDir}/${role}/`), ...fields });
  // Passing "" as `base` makes the paths in `fleetctl.json` relative, so that its owner can move the folder.
  const forFleetctl = (owner: string, user: string) => merge(`${owner}/fleetctl.json`, login(owner, user, ""));

  forService("operator", { fleetSize: plan.fleetSize, replicas: plan.host.length });
  if (hasCallout(plan)) {
    const installedPath = (name: string) => `${plan.targetDir}/${name}`;
    forService("callout", {
      signingKeyFile: installedPath(seedFile("signing")),
      encryptionKeyFile: installedPath(seedFile("encryption")),
      tokens: calloutTokens(plan, fieldsOf("callout/callout.json")?.tokens as Partial<TokenSettings> | undefined),
    });
    folder.ensureSecret(RECEIPT_KEY, generateSecret);
    const additionalLogin = (user: string, password: string) => ({
      ...login("callout", user, installedPath("callout/")),
      passwordFile: installedPath(password),
    });
    merge(`callout/${REGISTRY_SETTINGS_FILE}`, {
      nats: additionalLogin(REGISTRY_USER, REGISTRY_PASSWORD),
      system: additionalLogin(EVICTOR_USER, EVICTOR_PASSWORD),
      receiptKeyFile: installedPath(RECEIPT_KEY),
    });
  }
  if (!plan.helpDesk && fieldsOf(DASHBOARD_SETTINGS)?.requireAccessRules === true) {
    const why =
      "requireAccessRules needs the help desk; give --help-desk, or remove the setting, which opens all pages";
    throw folder.unusableError(DASHBOARD_SETTINGS, why);
  }
  forService("dashboard", { helpDesk: prepareHelpDesk(folder, plan) });
  forFleetctl("dashboard", USERS.dashboard);
  for (const [role, { names, userOf }] of Object.entries(peopleOf(plan))) {
    for (const name of names) forFleetctl(`${role}/${name}`, userOf(name));
  }
}

/** Returns the help desk's settings for `dashboard.json`. If the plan has no help desk, removes its secrets instead. */
function prepareHelpDesk(folder: Folder, { helpDesk, targetDir }: Plan): object | undefined {
  if (!helpDesk) {
    for (const name of [HELP_DESK_PASSWORD, PROXY_SECRET]) if (folder.read(name) !== null) folder.remove(name);
    return undefined;
  }
  folder.ensureSecret(PROXY_SECRET, generateSecret);
  return {
    user: HELP_DESK_USER,
    passwordFile: `${targetDir}/${HELP_DESK_PASSWORD}`,
    proxySecretFile: `${targetDir}/${PROXY_SECRET}`,
  };
}

/**
 * Builds the OpenID settings for the auth callout (`fleet-callout`). Returns undefined if no OpenID issuer is
 * configured.
 *
 * @param before The saved settings, including any manual edits
 */
function calloutTokens(plan: Plan, before: Partial<TokenSettings> | undefined): object | undefined {
  const tokens = tokenSettingsOf(plan);
  if (tokens === undefined) return undefined;
  const isSameIssuer = before?.issuer === tokens.issuer && before.audience === tokens.audience;
  return {
    jwksFile: `${plan.dataDir}/callout/jwks.json`,
    ...(isSameIssuer ? before : tokens),
    // With `--oidc-issuer`, overwrite the saved token claims, because command-line options define them. With Zitadel as
    // the issuer, keep the saved claims, because editing the file is the only way to change them.
    ...(plan.oidcIssuer !== undefined && tokens),
  };
}

function jsonText(value: object): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}
