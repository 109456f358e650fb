/**
 * Reads the key file of a Zitadel service user, and exchanges an assertion signed with it for an access token (RFC
 * 7523).
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createPrivateKey, type KeyObject, sign } from "node:crypto";
import { decodeBytes, decodeError, integer, object, oneOf, optional, text } from "../../contracts/core/codec.ts";
import { errorText, FleetError } from "../../contracts/core/errors.ts";
import { detail, shortText } from "../../contracts/core/formats.ts";
import { ACCESS_TOKEN_MAX_CHARS } from "../../contracts/core/limits.ts";
import { readSecretFile, SECRET_FILE_MAX_BYTES } from "../config/read_config.ts";
import { parseWrittenJson } from "../config/written_text.ts";
import { type IdentitySettings, tokenScopes } from "./identity_settings.ts";
import {
  askIssuer,
  discoverEndpoint,
  identityWord,
  ISSUER_RESPONSE_MAX_BYTES,
  issuerEndpoint,
  IssuerRefusal,
  type IssuerResponse,
} from "./issuer.ts";

export interface ServiceKey {
  readonly userId: string;
  readonly keyId: string;
  readonly privateKey: KeyObject;
  /** When the key expires. Null if it never does. */
  readonly expiresMs: number | null;
}

const keyFile = object({
  /** An application's key file looks almost the same, but cannot log in. */
  type: optional(oneOf(["serviceaccount"])),
  userId: identityWord,
  keyId: identityWord,
  key: text({ what: "a PEM private key", maxChars: SECRET_FILE_MAX_BYTES }),
  expirationDate: optional(shortText),
});

/** Zitadel writes a date in this year for a key without expiry. */
const NEVER_MS = Date.UTC(9999, 0);

/**
 * Parses the text of a key file.
 *
 * @throws {FleetError} `E_DECODE`, which never quotes the key
 */
export function parseServiceKey(json: string): ServiceKey {
  const { expirationDate = "", key, keyId, userId } = keyFile(parseWrittenJson(json).value, "");
  const expiresMs = Date.parse(expirationDate);
  return {
    userId,
    keyId,
    privateKey: parseRsaKey(key),
    expiresMs: expiresMs > 0 && expiresMs < NEVER_MS ? expiresMs : null,
  };
}

function parseRsaKey(pem: string): KeyObject {
  try {
    const key = createPrivateKey(pem);
    if (key.asymmetricKeyType === "rsa") return key;
  } catch {
    // Replace the runtime's unhelpful error with the one below.
  }
  throw decodeError("key", "is not an unencrypted RSA private key in PEM format");
}

/**
 * Reads and parses a key file.
 *
 * @throws {FleetError} also if others than its owner and group can access the file
 */
export async function readServiceKey(path: string): Promise<ServiceKey> {
  return parseServiceKey(await readSecretFile(path));
}

export interface AccessToken {
  readonly value: string;
  readonly lifetimeMs: number;
}

/** How far to backdate the signed assertion in a token request, in s. Issuers refuse an assertion from the future. */
const ASSERTION_BACKDATE_S = 20;
const ASSERTION_LIFETIME_S = 300;
/**
 * If the device's clock differs from the issuer's by more than this, in ms, that may be why the issuer has refused a
 * token request.
 */
const SUSPECT_SKEW_MS = 10_000;

const tokenResponse = object({
  access_token: text({
    what: "a JWT; set the service user's access token type to JWT",
    maxChars: ACCESS_TOKEN_MAX_CHARS,
    pattern: /^[\w-]+\.[\w-]+\.[\w-]+$/,
  }),
  expires_in: integer(1),
});

const errorResponse = object({ error: detail, error_description: optional(detail) });

function signAssertion({ keyId, privateKey, userId }: ServiceKey, issuer: string, nowMs: number): string {
  const iat = Math.floor(nowMs / 1_000) - ASSERTION_BACKDATE_S;
  const signed = [
    { alg: "RS256", kid: keyId },
    { iss: userId, sub: userId, aud: issuer, iat, exp: iat + ASSERTION_LIFETIME_S, jti: crypto.randomUUID() },
  ].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`;
}

function tokenForm(settings: IdentitySettings, key: ServiceKey, nowMs: number): Record<string, string> {
  const signed = signAssertion(key, settings.issuer, nowMs);
  const scope = tokenScopes(settings).join(" ");
  if (settings.grant !== "client-credentials") {
    return { grant_type: "urn:ietf:params:oauth:grant-type:jwt-bearer", assertion: signed, scope };
  }
  return {
    grant_type: "client_credentials",
    client_id: key.userId,
    client_assertion_type: "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
    client_assertion: signed,
    scope,
  };
}

function refusalText({ bytes, status }: IssuerResponse): string {
  try {
    return [`HTTP ${status}`, ...Object.values(decodeBytes(errorResponse, bytes, ISSUER_RESPONSE_MAX_BYTES))].join(
      ": ",
    );
  } catch {
    return `HTTP ${status}`;
  }
}

interface TokenEndpoint {
  readonly url: string;
  /** Text to append to an error message. It is set if the URL is only a guess. */
  readonly hint?: string;
}

/** Caches the discovered token endpoints. A failed request drops its entry, because the endpoint may have moved. */
const discovered = new WeakMap<IdentitySettings, TokenEndpoint>();

/**
 * Finds the URL for token requests. Zitadel's path is known, which saves each device a discovery request. That path is
 * also the fallback for an issuer without discovery.
 */
async function findTokenEndpoint(settings: IdentitySettings, signal: AbortSignal): Promise<TokenEndpoint> {
  const { grant, issuer, projectId, tokenUrl } = settings;
  const url = tokenUrl ?? issuerEndpoint(issuer, "/oauth/v2/token");
  if (tokenUrl !== undefined || projectId !== undefined || grant !== "client-credentials") return { url };
  let endpoint = discovered.get(settings);
  try {
    endpoint ??= { url: await discoverEndpoint("token_endpoint", "identity", settings, signal) };
  } catch (error) {
    if (!(error instanceof Error && error.cause instanceof IssuerRefusal && error.cause.status === 404)) throw error;
    endpoint = { url, hint: ` (${error.message}; check identity.issuer, or set identity.tokenUrl)` };
  }
  discovered.set(settings, endpoint);
  return endpoint;
}

/**
 * Requests an access token from the issuer.
 *
 * @throws {FleetError} `E_TOKEN`
 */
export async function requestToken(
  settings: IdentitySettings,
  key: ServiceKey,
  nowMs: number,
  signal: AbortSignal,
): Promise<AccessToken> {
  const { caFile } = settings;
  let url = settings.issuer;
  let hint = "";
  const ask = (atMs: number) => askIssuer({ url, caFile, form: tokenForm(settings, key, atMs) }, signal);
  try {
    ({ url, hint = "" } = await findTokenEndpoint(settings, signal));
    let response = await ask(nowMs);
    // After a refusal, try again with the issuer's time if the clocks differ, so that a wrong clock cannot lock a
    // device out.
    const isBusy = response.status === 429 || response.retryAfterMs !== undefined;
    if (response.status !== 200 && !isBusy && Math.abs(response.dateMs - nowMs) > SUSPECT_SKEW_MS) {
      response = await ask(response.dateMs);
    }
    if (response.status !== 200) throw new IssuerRefusal(refusalText(response), response);
    const token = decodeBytes(tokenResponse, response.bytes, ISSUER_RESPONSE_MAX_BYTES);
    return { value: token.access_token, lifetimeMs: token.expires_in * 1_000 };
  } catch (error) {
    discovered.delete(settings);
    throw new FleetError(`Cannot get an access token from ${url}: ${errorText(error)}${hint}`, {
      code: "E_TOKEN",
      retry: "transient",
      failureClass: "environment",
      cause: error,
    });
  }
}
