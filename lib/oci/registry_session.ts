/**
 * A client for one repository (OCI Distribution Specification 1.1): authentication, manifests and blobs.
 *
 * Without a login it uses anonymous tokens. A login is sent only to the registry and its token service, over https unless
 * the registry is declared insecure.
 *
 * @module
 */
import { sha256Hex } from "../../contracts/core/digest.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { Architecture } from "../../contracts/core/formats.ts";
import { OCI_MANIFEST_MAX_BYTES } from "../../contracts/core/limits.ts";
import {
  manifestFor,
  OCI_INDEX_TYPE,
  OCI_MANIFEST_TYPE,
  type OciDescriptor,
  type OciDocument,
  ociDocument,
  type OciManifest,
} from "../../contracts/releases/oci_artifact.ts";
import type { OciReference } from "../../contracts/releases/oci_reference.ts";
import { BusyError, fetchError, isRetryable, statusError } from "../http/fetch_error.ts";
import type { FetchRun } from "../http/fetch_run.ts";
import { encodingOf, openResponse, requestWhole, type ServerRequest, type WholeResponse } from "../http/request.ts";
import {
  type Challenge,
  isAllowedScheme,
  parseChallenges,
  type RegistryLogin,
  tokenOf,
  tokenUrl,
} from "./registry_auth.ts";

/** Maximum number of redirects per blob: from the registry to its storage, and from there to a mirror. */
export const OCI_REDIRECTS_MAX = 3;
/** Maximum size of a token service's answer, in bytes. */
export const OCI_TOKEN_ANSWER_MAX_BYTES = 64 * 1_024;

/** The token or login that sessions for one repository share. It is used until the registry refuses it. */
export interface KeptAuthorization {
  header?: string | undefined;
}

interface RegistrySessionOptions {
  /** The authorization to share with other sessions. By default the session has its own. */
  readonly authorization?: KeptAuthorization;
  /** The registry login. By default access is anonymous. */
  readonly login?: RegistryLogin | undefined;
  /** Whether to follow blob redirects. Default true. */
  readonly followRedirects?: boolean | undefined;
  /** The token's scope. Default `pull`. */
  readonly actions?: "pull" | "pull,push";
  /**
   * Set for a registry that the device's owner has declared insecure: its token service and its storage may then use
   * plain HTTP. Only for container images, never for an agent.
   */
  readonly insecure?: { readonly isPlainHttp: boolean } | undefined;
}

/** A manifest or index. */
export interface RegistryDocument {
  readonly document: OciDocument;
  readonly mediaType: string;
  /** `sha256:…`, computed over the bytes. */
  readonly digest: string;
  readonly sizeBytes: number;
}

const DOCUMENT_TYPES = `${OCI_INDEX_TYPE}, ${OCI_MANIFEST_TYPE}`;

/** Errors that mean that the registry answered, but not with a document. */
const ANSWER_CODES = ["E_FETCH_STATUS", "E_FETCH_LOGIN", "E_FETCH_PAGE", "E_FETCH_MANIFEST"];

/** The tag that lists a manifest's referrers in a registry without the referrers API. */
export function referrersTag(digest: string): string {
  return digest.replace(":", "-");
}

export class RegistrySession {
  readonly #run: FetchRun;
  readonly #base: string;
  readonly #reference: Pick<OciReference, "host" | "repository">;
  readonly #options: RegistrySessionOptions;
  readonly #authorization: KeptAuthorization;

  constructor(
    run: FetchRun,
    reference: Pick<OciReference, "host" | "repository">,
    options: RegistrySessionOptions = {},
  ) {
    this.#run = run;
    this.#base = `${options.insecure?.isPlainHttp ? "http" : "https"}://${reference.host}`;
    this.#reference = reference;
    this.#options = options;
    this.#authorization = options.authorization ?? {};
  }

  /** Returns a session that shares this one's token, but uses the clients and deadline of `run`. */
  within(run: FetchRun): RegistrySession {
    return new RegistrySession(run, this.#reference, { ...this.#options, authorization: this.#authorization });
  }

  get #isInsecure(): boolean {
    return this.#options.insecure !== undefined;
  }

  url(path: string): string {
    return `${this.#base}/v2/${this.#reference.repository}/${path}`;
  }

  /**
   * Sends a request, authenticating if challenged, and reads the response into memory.
   *
   * @throws {FleetError} `E_FETCH_*`, but not for an unsuccessful status
   */
  async request(request: ServerRequest, maxBytes: number): Promise<WholeResponse> {
    const send = () => requestWhole(this.#run, this.#addAuthorization(request), maxBytes);
    const first = await send();
    const isOurs = this.#isRegistry(request.url);
    return first.status === 401 && isOurs && await this.#logIn(first.headers) ? await send() : first;
  }

  /**
   * Reads a manifest or index by tag or digest, and verifies it against the digest and `expected`.
   *
   * @throws {FleetError} `E_FETCH_*`; `E_FETCH_MANIFEST` for an invalid document
   */
  async readDocument(name: string, expected?: OciDescriptor): Promise<RegistryDocument> {
    return this.#decode(name, await this.#get(`manifests/${name}`), expected);
  }

  /**
   * Like {@link readDocument}, for a document of other media types, which the caller decodes.
   *
   * @throws {FleetError} `E_FETCH_*`
   */
  async readJson(name: string, mediaTypes: readonly string[]): Promise<unknown> {
    return this.#parse(name, await this.#get(`manifests/${name}`, mediaTypes.join(", "))).value;
  }

  /**
   * Lists the manifests that refer to `digest` in their `subject` field. It asks the referrers API, and falls back to
   * the referrers tag.
   *
   * @throws {FleetError} `E_FETCH_*`
   */
  async listReferrers(digest: string, artifactType: string): Promise<OciDescriptor[]> {
    const tag = referrersTag(digest);
    const list = async (path: string) => {
      const response = await this.#get(path);
      if (response.status === 404) return [];
      const { document } = this.#decode(tag, response);
      return document.kind === "index" ? document.entries.filter((entry) => entry.artifactType === artifactType) : [];
    };
    // Try the referrers API first. A registry without it should answer 404, but some refuse, redirect to a web page, or
    // always list nothing.
    let failure: unknown;
    const listed = await list(`referrers/${digest}?artifactType=${encodeURIComponent(artifactType)}`).catch((error) => {
      if (!ANSWER_CODES.some((code) => isFleetError(error, code)) || error instanceof BusyError) throw error;
      failure = error;
      return [];
    });
    if (listed.length > 0) return listed;
    const tagged = await list(`manifests/${tag}`);
    // If the referrers API failed temporarily, a missing tag proves nothing, because a registry with that API has no
    // such tag. Throw, so that the API can be tried again.
    if (tagged.length === 0 && isRetryable(failure)) throw failure;
    return tagged;
  }

  #get(path: string, accept = DOCUMENT_TYPES): Promise<WholeResponse> {
    return this.request({ url: this.url(path), headers: { accept } }, OCI_MANIFEST_MAX_BYTES);
  }

  /** Verifies a document's bytes, and parses them. */
  #parse(name: string, { status, headers, bytes }: WholeResponse, expected?: OciDescriptor) {
    if (status !== 200) throw this.#statusError(status, headers);
    const digest = `sha256:${sha256Hex(bytes)}`;
    const wanted = expected?.digest ?? (name.startsWith("sha256:") ? name : undefined);
    if (wanted !== undefined && digest !== wanted) {
      throw this.#documentError(headers, `the bytes under ${wanted} have the digest ${digest}`);
    }
    if (expected !== undefined && bytes.byteLength !== expected.size) {
      throw this.#documentError(headers, `${digest} has ${bytes.byteLength} bytes, the index says ${expected.size}`);
    }
    try {
      return { digest, value: JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes)) as unknown };
    } catch (error) {
      throw this.#documentError(headers, `its manifest ${name} is not JSON`, error);
    }
  }

  #decode(name: string, response: WholeResponse, expected?: OciDescriptor): RegistryDocument {
    const { bytes, headers } = response;
    const { digest, value } = this.#parse(name, response, expected);
    try {
      const document = ociDocument(value, headers.get("content-type") ?? undefined);
      const mediaType = document.kind === "index" ? OCI_INDEX_TYPE : OCI_MANIFEST_TYPE;
      return { document, mediaType, digest, sizeBytes: bytes.byteLength };
    } catch (error) {
      if (!isFleetError(error, "E_DECODE")) throw error;
      throw this.#documentError(headers, `its manifest ${name}: ${error.message}`, error);
    }
  }

  #documentError(headers: Headers, problem: string, cause?: unknown) {
    const encoding = encodingOf(headers);
    const sent = encoding === undefined ? "" : `, and the registry sends it encoded (${encoding})`;
    return fetchError(this.#run, "E_FETCH_MANIFEST", `${problem}${sent}`, "policy", cause);
  }

  /**
   * Resolves a document to the manifest for an architecture. An index may be only one level deep.
   *
   * @throws {FleetError} `E_FETCH_*`; `E_DECODE` unless an index has exactly one agent for the architecture
   */
  async resolveManifest(top: OciDocument, arch: Architecture): Promise<OciManifest> {
    if (top.kind === "manifest") return top.manifest;
    const entry = manifestFor(top.entries, arch);
    const { document } = await this.readDocument(entry.digest, entry);
    if (document.kind === "manifest") return document.manifest;
    throw fetchError(this.#run, "E_FETCH_MANIFEST", "its index leads to another index", "policy");
  }

  /**
   * Checks that the registry has a blob, without asking its storage. Registries do not count that as a pull.
   *
   * @throws {FleetError} `E_FETCH_*`
   */
  async requireBlob(digest: string): Promise<void> {
    const { headers, status } = await this.request({ method: "HEAD", url: this.url(`blobs/${digest}`) }, 0);
    if (status !== 200 && !REDIRECTS.has(status)) throw this.#statusError(status, headers);
  }

  /**
   * Whether a tag names an OCI manifest. Registries do not count this request as a pull.
   *
   * @throws {FleetError} `E_FETCH_*`
   */
  async hasManifest(tag: string): Promise<boolean> {
    const request = { method: "HEAD", url: this.url(`manifests/${tag}`), headers: { accept: OCI_MANIFEST_TYPE } };
    const { headers, status } = await this.request(request, 0);
    if (status !== 200 && status !== 404) throw this.#statusError(status, headers);
    return status === 200;
  }

  /**
   * Requests a blob, following redirects to the registry's storage. The caller checks the status.
   *
   * @throws {FleetError} `E_FETCH_*`; `E_FETCH_REDIRECT` for a redirect that is not allowed
   */
  async openBlob(
    digest: string,
    headers: Readonly<Record<string, string>>,
    connection: AbortController,
  ): Promise<Response> {
    let url = this.url(`blobs/${digest}`);
    let response = await openResponse(this.#run, this.#addAuthorization({ url, headers }), connection);
    if (response.status === 401 && await this.#logIn(response.headers)) {
      await discard(response);
      response = await openResponse(this.#run, this.#addAuthorization({ url, headers }), connection);
    }
    if (response.status === 401 || response.status === 403) throw this.#statusError(response.status, response.headers);
    if (this.#options.followRedirects === false) return response;
    for (let redirects = 1;; redirects++) {
      const target = redirectTarget(url, response.status, response.headers.get("location"), this.#isInsecure);
      if (target.kind === "none") return response;
      const problem = target.kind === "refused" ? target.problem : `more than ${OCI_REDIRECTS_MAX} times`;
      if (target.kind === "refused" || redirects > OCI_REDIRECTS_MAX) {
        throw fetchError(this.#run, "E_FETCH_REDIRECT", `the registry redirects its blob ${problem}`, "policy");
      }
      await discard(response);
      url = target.url;
      // The registry's token must not reach the redirect target.
      response = await openResponse(this.#run, { url, headers }, connection);
    }
  }

  /**
   * Whether a URL belongs to the registry itself. An upload may continue on a storage host, which must not receive the
   * login.
   */
  #isRegistry(url: string): boolean {
    return new URL(url).origin === new URL(this.#base).origin;
  }

  #addAuthorization(request: ServerRequest): ServerRequest {
    if (this.#authorization.header === undefined || !this.#isRegistry(request.url)) return request;
    return { ...request, headers: { ...request.headers, authorization: this.#authorization.header } };
  }

  #statusError(status: number, headers: Headers) {
    if (status === 401 || status === 403) {
      // Some registries refuse an expired token without a new challenge.
      this.#authorization.header = undefined;
      const who = this.#options.login === undefined ? "anonymous access" : "this login";
      return fetchError(this.#run, "E_FETCH_LOGIN", `the registry refuses ${who} (status ${status})`, "policy");
    }
    return statusError(this.#run, status, headers);
  }

  /** Answers a challenge, and returns whether to repeat the request. */
  async #logIn(headers: Headers): Promise<boolean> {
    const challenges = parseChallenges(headers.get("www-authenticate"));
    const bearer = challenges.find((challenge) => challenge.kind === "bearer");
    if (bearer !== undefined) {
      this.#authorization.header = `Bearer ${await this.#requestToken(bearer)}`;
      return true;
    }
    const basic = this.#basicAuthHeader();
    if (basic === undefined || this.#authorization.header === basic || challenges.length === 0) return false;
    this.#authorization.header = basic;
    return true;
  }

  #basicAuthHeader(): string | undefined {
    const { login } = this.#options;
    if (login === undefined) return undefined;
    return `Basic ${new TextEncoder().encode(`${login.user}:${login.password}`).toBase64()}`;
  }

  async #requestToken(challenge: Extract<Challenge, { kind: "bearer" }>): Promise<string> {
    const { actions = "pull" } = this.#options;
    const scope = `repository:${this.#reference.repository}:${actions}`;
    // For a push, ask for the push scope instead of the challenge's. The challenge covers only the current request, and
    // a pull token is refused for a repository that does not exist yet.
    const asked = tokenUrl(actions === "pull" ? challenge : { ...challenge, scope }, scope, this.#isInsecure);
    if ("problem" in asked) {
      throw fetchError(this.#run, "E_FETCH_LOGIN", `the registry's challenge is unusable: ${asked.problem}`, "policy");
    }
    const authorization = this.#basicAuthHeader();
    const headers = authorization === undefined ? {} : { authorization };
    const answer = await requestWhole(this.#run, { url: asked.url, headers }, OCI_TOKEN_ANSWER_MAX_BYTES);
    if (answer.status !== 200) throw this.#statusError(answer.status, answer.headers);
    let value: unknown;
    try {
      value = JSON.parse(new TextDecoder().decode(answer.bytes));
    } catch {
      value = undefined;
    }
    const token = tokenOf(value);
    if (token !== undefined) return token;
    throw fetchError(this.#run, "E_FETCH_LOGIN", "the registry's token service returned no token", "policy");
  }
}

/** Frees the connection of an unwanted response. */
async function discard(response: Response): Promise<void> {
  await response.body?.cancel().catch(() => {});
}

type RedirectTarget =
  | { readonly kind: "none" }
  | { readonly kind: "follow"; readonly url: string }
  /** A redirect that must not be followed. `problem` completes the message "redirects its blob …". */
  | { readonly kind: "refused"; readonly problem: string };

/** Redirects that repeat the same request: 303 changes it, and 300 and 305 have no single target. */
const REDIRECTS: ReadonlySet<number> = new Set([301, 302, 307, 308]);

/** Where a response redirects to. By default only https URLs are allowed, and never any with credentials. */
export function redirectTarget(
  from: string,
  status: number,
  location: string | null,
  allowsHttp = false,
): RedirectTarget {
  if (!REDIRECTS.has(status)) return { kind: "none" };
  if (location === null || !URL.canParse(location, from)) return { kind: "refused", problem: "to an invalid location" };
  const to = new URL(location, from);
  if (!isAllowedScheme(to, allowsHttp)) {
    return { kind: "refused", problem: `to ${to.protocol.slice(0, -1)}, must be https` };
  }
  if (to.username !== "" || to.password !== "") return { kind: "refused", problem: "to a URL with credentials" };
  to.hash = "";
  return { kind: "follow", url: to.href };
}
