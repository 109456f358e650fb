/**
 * The formats of registry authentication: challenges (RFC 9110, 11.6.1), Distribution bearer tokens, and the auth file
 * of `docker login` and `podman login`. Everything that a registry sends is untrusted.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { errorText, FleetError } from "../../contracts/core/errors.ts";
import { parseWrittenJson, type WrittenJson } from "../config/written_text.ts";

/** Maximum length of a `WWW-Authenticate` header, in characters. */
export const OCI_CHALLENGE_MAX_CHARS = 4 * 1_024;
/** Maximum length of a token, in characters: what common servers accept in one header line, minus room for the name. */
export const OCI_TOKEN_MAX_CHARS = 7 * 1_024;

export type Challenge =
  | { readonly kind: "basic" }
  | { readonly kind: "bearer"; readonly realm: string; readonly service?: string; readonly scope?: string };

const TOKEN_SOURCE = "[!#$%&'*+.^_`|~\\w-]+";
/** Matches one part of a `WWW-Authenticate` header: leading separators, an optional scheme, and one parameter. */
const PART_REGEXP = new RegExp(
  `[\\s,]*(?:(${TOKEN_SOURCE})[ \\t]+)?(${TOKEN_SOURCE})[ \\t]*=[ \\t]*(?:"((?:[^"\\\\]|\\\\.)*)"|(${TOKEN_SOURCE}))`,
  "y",
);
const LONE_SCHEME_REGEXP = new RegExp(`[\\s,]*(${TOKEN_SOURCE})(?=[ \\t]*(?:,|$))`, "y");

interface Scheme {
  readonly name: string;
  readonly parameters: Map<string, string>;
}

/** Parses the schemes of a `WWW-Authenticate` header, up to the first malformed part. */
function parseSchemes(header: string): Scheme[] {
  const schemes: Scheme[] = [];
  for (let at = 0; at < header.length;) {
    LONE_SCHEME_REGEXP.lastIndex = at;
    const lone = LONE_SCHEME_REGEXP.exec(header);
    if (lone !== null) {
      schemes.push({ name: (lone[1] ?? "").toLowerCase(), parameters: new Map() });
      at = LONE_SCHEME_REGEXP.lastIndex;
      continue;
    }
    PART_REGEXP.lastIndex = at;
    const part = PART_REGEXP.exec(header);
    if (part === null) break;
    const [, scheme, name = "", quoted, plain = ""] = part;
    if (scheme !== undefined) schemes.push({ name: scheme.toLowerCase(), parameters: new Map() });
    const parameters = schemes.at(-1)?.parameters;
    // If a parameter is repeated, its first value wins, as in other clients.
    if (parameters?.has(name.toLowerCase()) === false) {
      parameters.set(name.toLowerCase(), quoted === undefined ? plain : quoted.replaceAll(/\\(.)/g, "$1"));
    }
    at = PART_REGEXP.lastIndex;
  }
  return schemes;
}

/** The supported challenges of a `WWW-Authenticate` header, in order. */
export function parseChallenges(header: string | null): Challenge[] {
  if (header === null || header.length > OCI_CHALLENGE_MAX_CHARS) return [];
  return parseSchemes(header).flatMap(({ name, parameters }): Challenge[] => {
    if (name === "basic") return [{ kind: "basic" }];
    const realm = parameters.get("realm");
    if (name !== "bearer" || realm === undefined) return [];
    return [defined({ kind: "bearer", realm, service: parameters.get("service"), scope: parameters.get("scope") })];
  });
}

export interface RegistryLogin {
  readonly user: string;
  readonly password: string;
}

/** Matches a valid scope. Other characters could inject parameters into the token request. */
const SCOPE_REGEXP = /^[\w./:,* -]{1,1024}$/;

export function isAllowedScheme({ protocol }: URL, allowsHttp: boolean): boolean {
  return protocol === "https:" || allowsHttp && protocol === "http:";
}

/** The URL to request a token from. `scope` applies when the challenge has none. */
export function tokenUrl(
  challenge: Extract<Challenge, { kind: "bearer" }>,
  scope: string,
  allowsHttp = false,
): { readonly url: string } | { readonly problem: string } {
  if (!URL.canParse(challenge.realm)) return { problem: "its token URL is invalid" };
  const url = new URL(challenge.realm);
  // Plain HTTP would expose credentials and token.
  if (!isAllowedScheme(url, allowsHttp)) return { problem: "its token URL is not https" };
  if (url.username !== "" || url.password !== "") return { problem: "its token URL contains credentials" };
  const wanted = challenge.scope ?? scope;
  if (!SCOPE_REGEXP.test(wanted)) return { problem: "its scope is invalid" };
  url.hash = "";
  if (challenge.service !== undefined) url.searchParams.set("service", challenge.service);
  for (const one of wanted.split(" ").filter((part) => part !== "")) url.searchParams.append("scope", one);
  return { url: url.href };
}

/** The token in a token service's JSON, if it can be sent in a header. */
export function tokenOf(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const answer = value as Readonly<Record<string, unknown>>;
  const token = answer.token ?? answer.access_token;
  const isUsable = typeof token === "string" && token.length <= OCI_TOKEN_MAX_CHARS && /^[\u0021-\u007e]+$/.test(token);
  return isUsable ? token : undefined;
}

function authFileError(file: string, problem: string): FleetError {
  return new FleetError(`Cannot use ${file}: ${problem}`, { code: "E_USAGE" });
}

/** The error for an auth file that lists a registry, but leaves its login to a credential helper. */
export class CredentialHelperError extends FleetError {
  constructor(file: string, host: string) {
    super(`Cannot use ${file}: its login for ${host} is stored in a credential helper`, { code: "E_USAGE" });
  }
}

/** Docker Hub's login is stored under a different name than its registry host. */
const DOCKER_HUB_HOSTS: ReadonlySet<string> = new Set(["registry-1.docker.io", "index.docker.io", "docker.io"]);

/** The keys under which a registry's login may be stored, most common first. */
function namesOf(host: string): string[] {
  const hosts = DOCKER_HUB_HOSTS.has(host) ? [host, "index.docker.io", "docker.io"] : [host];
  return hosts.flatMap((name) => [name, `https://${name}/v1/`, `https://${name}`, `https://${name}/v2/`]);
}

/**
 * Looks up `host` (with its port, if any) in the text of an auth file.
 *
 * @throws {FleetError} `E_USAGE` when the file is unusable; the message contains no secret
 */
export function loginOf(text: string, host: string, file: string): RegistryLogin | undefined {
  let document: WrittenJson;
  try {
    document = parseWrittenJson(text);
  } catch (error) {
    throw authFileError(file, errorText(error));
  }
  const [repeated] = document.repeated;
  if (repeated !== undefined) throw authFileError(file, repeated);
  const auths = (document.value as { auths?: unknown } | null)?.auths;
  if (typeof auths !== "object" || auths === null) return undefined;
  const name = namesOf(host).find((one) => Object.hasOwn(auths, one));
  if (name === undefined) return undefined;
  const { auth } = (auths as Record<string, { auth?: unknown } | null>)[name] ?? {};
  if (typeof auth !== "string") throw new CredentialHelperError(file, host);
  let pair: string;
  try {
    pair = new TextDecoder().decode(Uint8Array.fromBase64(auth));
  } catch {
    throw authFileError(file, `its login for ${host} is not valid base64`);
  }
  const colon = pair.indexOf(":");
  if (colon < 1) throw authFileError(file, `its login for ${host} has no user`);
  return { user: pair.slice(0, colon), password: pair.slice(colon + 1) };
}

/** Whether an auth file that {@link loginOf} accepts names a credential helper for `host`, or for all registries. */
export function hasCredentialHelper(text: string, host: string): boolean {
  const document = parseWrittenJson(text).value as
    | { credHelpers?: Record<string, unknown>; credsStore?: unknown }
    | null;
  return Boolean(document?.credsStore) || namesOf(host).some((name) => document?.credHelpers?.[name]);
}
