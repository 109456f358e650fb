/**
 * Addresses of an OpenID Connect issuer, and requests to it.
 *
 * @module
 */
import { type Decoder, object, parseJson, text } from "../../contracts/core/codec.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { withDeadline } from "../deadline.ts";
import { retryAfterMs } from "../http/fetch_error.ts";
import { createClient } from "../http/proxy.ts";
import { bodyChunks } from "../http/response_body.ts";
import { readTrustedAuthorities } from "../http/trusted_authorities.ts";
import { isLoopbackHost } from "../ip_ranges.ts";

/** Timeout of one request to the issuer, in ms: below the connect timeout, so that a failed login names the issuer. */
const ISSUER_TIMEOUT_MS = 12_000;
/** Maximum size of an issuer's response, in bytes: a hundred keys with their certificates. */
export const ISSUER_RESPONSE_MAX_BYTES = 256 * 1_024;
/** Maximum length of an issuer's URL, an audience, a scope or a claim's name, in characters: each may be a URL. */
export const IDENTITY_TEXT_MAX_CHARS = 512;

/**
 * Decodes an issuer's URL. Whoever can alter an issuer's responses can log in as any device, so plain HTTP must stay on
 * the machine.
 */
export const issuerUrl: Decoder<string> = text({
  what: "a URL such as https://auth.example",
  maxChars: IDENTITY_TEXT_MAX_CHARS,
  pattern: /^https?:\/\/[!-~]+$/,
  check(value) {
    if (!URL.canParse(value)) return "is not a URL such as https://auth.example";
    const { hostname, password, protocol, username } = new URL(value);
    if (username !== "" || password !== "") return "must not contain a user or password";
    return protocol === "https:" || isLoopbackHost(hostname) ? undefined : "must use https, except on loopback";
  },
});

/** An ID, an audience, a scope or a claim's name. */
export const identityWord: Decoder<string> = text({
  what: "ASCII text without spaces",
  maxChars: IDENTITY_TEXT_MAX_CHARS,
  pattern: /^[!-~]+$/,
});

export function issuerEndpoint(issuer: string, path: string): string {
  return `${issuer.replace(/\/$/, "")}${path}`;
}

export interface IssuerResponse {
  readonly status: number;
  readonly bytes: Uint8Array;
  /** The issuer's time from the `Date` header, in ms since the epoch. NaN if there is no such header. */
  readonly dateMs: number;
  /** How long the `Retry-After` header asks the client to wait, in ms. */
  readonly retryAfterMs: number | undefined;
}

/** A response that is not a success. */
export class IssuerRefusal extends Error {
  readonly status: number | undefined;
  readonly retryAfterMs: number | undefined;

  constructor(message: string, { retryAfterMs, status }: Partial<IssuerResponse>) {
    super(message);
    this.status = status;
    this.retryAfterMs = retryAfterMs;
  }
}

/** How long the issuer asked the client to wait, in the response that caused an error; 0 if it did not. */
export function requestedWaitMs(error: unknown): number {
  if (error instanceof IssuerRefusal) return error.retryAfterMs ?? 0;
  return error instanceof Error ? requestedWaitMs(error.cause) : 0;
}

interface IssuerRequest {
  readonly url: string;
  readonly caFile: string | undefined;
  /** Form fields to send, which make the request a POST. */
  readonly form?: Readonly<Record<string, string>>;
  /** Makes the request a call of the management API: a POST with `json`, a GET without. */
  readonly api?: { readonly token: string; readonly json: object | undefined };
}

/**
 * Sends one request to the issuer, and reads the whole response. It follows no redirects.
 *
 * @throws {Error} unless a whole response arrives within the limits
 */
export function askIssuer({ url, caFile, form, api }: IssuerRequest, signal: AbortSignal): Promise<IssuerResponse> {
  return withDeadline(ISSUER_TIMEOUT_MS, "reach the issuer", async (signal) => {
    using client = url.startsWith("https:")
      ? createClient(url, readTrustedAuthorities(caFile))
      : Deno.createHttpClient({});
    const post = form === undefined ? {} : { method: "POST", body: new URLSearchParams(form) };
    const call = api && {
      headers: { "authorization": `Bearer ${api.token}`, "content-type": "application/json" },
      ...api.json && { method: "POST", body: JSON.stringify(api.json) },
    };
    const response = await fetch(url, { ...post, ...call, client, signal, redirect: "manual" });
    const { headers, status } = response;
    const chunks = [];
    let sizeBytes = 0;
    for await (const chunk of bodyChunks(response, signal)) {
      sizeBytes += chunk.byteLength;
      if (sizeBytes > ISSUER_RESPONSE_MAX_BYTES) {
        throw new Error(`the response has more than ${ISSUER_RESPONSE_MAX_BYTES} bytes`);
      }
      chunks.push(chunk);
    }
    return {
      status,
      bytes: await new Blob(chunks).bytes(),
      dateMs: Date.parse(headers.get("date") ?? ""),
      retryAfterMs: retryAfterMs(headers),
    };
  }, { signal });
}

/**
 * Downloads and decodes one of the issuer's JSON documents.
 *
 * @throws {Error} that names the URL
 */
export async function readIssuerDocument<T>(
  { url, caFile }: Pick<IssuerRequest, "caFile" | "url">,
  decode: Decoder<T>,
  signal: AbortSignal,
): Promise<T> {
  try {
    const response = await askIssuer({ url, caFile }, signal);
    if (response.status !== 200) throw new IssuerRefusal(`HTTP ${response.status}`, response);
    return decode(parseJson(response.bytes, { maxBytes: ISSUER_RESPONSE_MAX_BYTES }), "");
  } catch (error) {
    throw new Error(`Cannot read ${url}: ${errorText(error)}`, { cause: error });
  }
}

/**
 * Finds an endpoint in the issuer's discovery document.
 *
 * @param section The section of the settings that names the issuer, for the message
 * @throws {Error} also if the document belongs to another issuer, whose tokens would then be refused
 */
export async function discoverEndpoint(
  endpoint: "jwks_uri" | "token_endpoint",
  section: string,
  { caFile, issuer }: { readonly issuer: string; readonly caFile?: string },
  signal: AbortSignal,
): Promise<string> {
  const url = issuerEndpoint(issuer, "/.well-known/openid-configuration");
  const decode = (document: unknown, path: string) => ({
    ...object({ issuer: issuerUrl })(document, path),
    url: issuerUrl(Reflect.get(Object(document), endpoint), endpoint),
  });
  const found = await readIssuerDocument({ url, caFile }, decode, signal);
  if (found.issuer === issuer) return found.url;
  throw new Error(`${section}.issuer: is ${issuer}, but the issuer calls itself ${found.issuer}`);
}
