/**
 * `plan.json`: the choices from which `fleetctl nats init` derives a control plane's files. It contains no secret.
 *
 * @module
 */
import { isIP } from "node:net";
import {
  accepts,
  type Decoded,
  decodeError,
  flag,
  integer,
  list,
  object,
  optional,
  refined,
  text,
} from "../../contracts/core/codec.ts";
import { absolutePath } from "../../contracts/core/formats.ts";
import { FLEET_SIZE_DEFAULT, FLEET_SIZE_MAX } from "../../contracts/core/limits.ts";
import { isWebSocketUrl, serverUrl } from "../../contracts/devices/server_url.ts";
import { grantedClaimName, type TokenSettings, zitadelTokenSettings } from "../../fleet/logins/callout_settings.ts";
import { TOKEN_SCOPES_MAX } from "../../lib/identity/identity_settings.ts";
import { identityWord, issuerUrl } from "../../lib/identity/issuer.ts";

/** Maximum number of administrators, and also of viewers. Each is a user in every server's configuration. */
const ADMINISTRATORS_MAX = 100;

/** Where `install.sh --control-plane` keeps the files. */
export const DEFAULT_FOLDER = "/etc/harmony-control";

export const PLAN_DEFAULTS = {
  port: 4222,
  routePort: 6222,
  listen: ["0.0.0.0"],
  fleetSize: FLEET_SIZE_DEFAULT,
  admin: ["admin"],
  dataDir: "/var/lib/harmony-control",
};

const HOST = "a host name or IP address, without scheme or port";
const host = refined(text({ what: HOST, maxChars: 253 }), (value, path) => {
  if (isIP(value) === 0 && !/^[a-z0-9-]+(?:\.[a-z0-9-]+)*$/i.test(value)) throw decodeError(path, `must be ${HOST}`);
  return value.toLowerCase();
});
const port = integer(1, 65_535);
const name = text({
  what: "a name of letters, digits, dots, hyphens and underscores",
  maxChars: 63,
  pattern: /^\w[\w.-]*$/,
});

/** Parses `NAME=VALUE` as a claim that a device's OpenID token must contain. */
function claimOf(pair: string): TokenSettings["requiredClaim"] {
  const [name = "", ...value] = pair.split("=");
  return { name, value: value.join("=") };
}

const claimPair = refined(identityWord, (pair, path) => {
  const { name, value } = claimOf(pair);
  if (name === "" || value === "") throw decodeError(path, "must be NAME=VALUE, such as /realm_access/roles=device");
  grantedClaimName(name, path);
  // Keycloak's console shows nested claims with dots, as in `realm_access.roles`. Here that would name a single
  // top-level claim, which the tokens lack, so no device could log in.
  if (/^(?:realm|resource)_access\./.test(name)) {
    throw decodeError(path, `must name a nested claim with slashes: /${name.replaceAll(".", "/")}=${value}`);
  }
  return pair;
});

const issuerItself = refined(issuerUrl, (url, path) => {
  const [issuer, rest] = url.split(/\/\.well-known\/|\/protocol\/openid-connect\b/);
  if (rest !== undefined) throw decodeError(path, `must be the issuer, not one of its endpoints: ${issuer}`);
  return url;
});

const WEBSOCKET_URL = "a URL such as wss://fleet.example.com/nats";
const websocketUrl = refined(text({ what: WEBSOCKET_URL, maxChars: 512 }), (url, path) => {
  if (!isWebSocketUrl(url) || !accepts(serverUrl, url)) throw decodeError(path, `must be ${WEBSOCKET_URL}`);
  return url;
});

const EARLIER_HOSTS_MAX = 100;

/** The fields of a plan. All but `earlierHosts` are named after their options of `fleetctl nats init`. */
const planShape = object({
  host: list(host, 3, 1),
  /** The servers' former host names. Generated certificates keep them, because devices were enrolled with them. */
  earlierHosts: optional(list(host, EARLIER_HOSTS_MAX)),
  port,
  routePort: port,
  websocketPort: optional(port),
  /** The address of a reverse proxy that forwards to `websocketPort`. */
  websocketUrl: optional(websocketUrl),
  listen: list(host, 3, 1),
  fleetSize: integer(1, FLEET_SIZE_MAX),
  admin: list(name, ADMINISTRATORS_MAX, 1),
  viewer: optional(list(name, ADMINISTRATORS_MAX)),
  helpDesk: optional(flag),
  dataDir: absolutePath,
  targetDir: absolutePath,
  joinTokens: optional(flag),
  zitadelUrl: optional(refined(issuerUrl, (url) => url.replace(/\/$/, ""))),
  zitadelProject: optional(name),
  oidcIssuer: optional(issuerItself),
  oidcAudience: optional(identityWord),
  oidcClaim: optional(claimPair),
  oidcDeviceClaim: optional(identityWord),
  oidcScope: optional(list(identityWord, TOKEN_SCOPES_MAX)),
});

export type Plan = Decoded<typeof planShape>;

export const plan = refined(planShape, (value) => {
  for (const field of ["host", "admin", "viewer"] as const) {
    const names = value[field] ?? [];
    if (new Set(names).size < names.length) throw decodeError(field, "must not repeat a name");
  }
  if (value.host.length === 2) throw decodeError("host", "must be given once, or three times for a cluster");
  if (value.listen.length > 1 && value.listen.length !== value.host.length) {
    throw decodeError("listen", "must be given once, or once for each host");
  }
  if (value.host.length > 1 && value.port === value.routePort) {
    throw decodeError("routePort", "must differ from the client port");
  }
  if (value.websocketPort === value.port || (value.host.length > 1 && value.websocketPort === value.routePort)) {
    throw decodeError("websocketPort", "must differ from the server's other ports");
  }
  if (value.websocketUrl !== undefined && value.websocketPort === undefined) {
    throw decodeError("websocketPort", "is required: the reverse proxy forwards to it");
  }
  if ((value.zitadelUrl === undefined) !== (value.zitadelProject === undefined)) {
    throw decodeError(value.zitadelUrl === undefined ? "zitadelUrl" : "zitadelProject", "is required to use Zitadel");
  }
  if (Object.keys(value).some((field) => field.startsWith("oidc"))) {
    if (value.zitadelUrl !== undefined) {
      throw decodeError("zitadelUrl", "cannot be combined with another OpenID issuer");
    }
    const missing = (["oidcIssuer", "oidcAudience", "oidcClaim"] as const).find((field) => value[field] === undefined);
    if (missing !== undefined) throw decodeError(missing, "is required to use an OpenID issuer");
  }
  return value;
});

/** Returns the rules that a device's OpenID token must meet. Undefined if the plan names no identity provider. */
export function tokenSettingsOf(plan: Plan): TokenSettings | undefined {
  const { zitadelUrl, zitadelProject = "", oidcIssuer, oidcAudience = "", oidcClaim = "" } = plan;
  if (zitadelUrl !== undefined) return zitadelTokenSettings(zitadelUrl, zitadelProject);
  if (oidcIssuer === undefined) return undefined;
  // The `azp` claim names the OpenID client that a token was issued to. Each device is a separate client, so the claim
  // identifies the device.
  const deviceIdClaim = plan.oidcDeviceClaim ?? "azp";
  return { issuer: oidcIssuer, audience: oidcAudience, deviceIdClaim, requiredClaim: claimOf(oidcClaim) };
}

/**
 * Whether the control plane needs an auth callout, the service that checks device logins for NATS. It needs none if all
 * devices use passwords, because those are listed in the server's configuration.
 */
export function hasCallout(plan: Plan): boolean {
  return plan.joinTokens === true || tokenSettingsOf(plan) !== undefined;
}

/** Returns the name of the server at this position in the plan, which is also the name of its folder. */
export function serverName(index: number): string {
  return `nats-${index + 1}`;
}

export function address(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

export function serverUrls({ host, port }: Plan): string[] {
  return host.map((name) => `tls://${address(name, port)}`);
}

function websocketUrls({ host, websocketPort, websocketUrl }: Plan): string[] {
  if (websocketUrl !== undefined) return [websocketUrl];
  return websocketPort === undefined ? [] : host.map((name) => `wss://${address(name, websocketPort)}`);
}

/** Returns the URLs for devices, both TLS and WebSocket, because it is not known which their networks allow. */
export function deviceUrls(plan: Plan): string[] {
  return [...serverUrls(plan), ...websocketUrls(plan)];
}
