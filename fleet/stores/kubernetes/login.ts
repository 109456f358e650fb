/**
 * Keeps a cluster login fresh: rereads rotated files, and reruns an exec plugin when its credential expires.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { errorText, FleetError } from "../../../contracts/core/errors.ts";
import { type Clock, withDeadline } from "../../../lib/deadline.ts";
import { createClientThrough, isLoopbackUrl, proxyFor } from "../../../lib/http/proxy.ts";
import { readTrustedAuthorities } from "../../../lib/http/trusted_authorities.ts";
import { type ClusterAccess, type ExecPlugin, OR_KUBECTL_PROXY, readMaterial } from "./kubeconfig.ts";

/**
 * How long to cache a token or certificate file, in ms. This is safe because Kubernetes replaces a token at least two
 * minutes before it expires.
 */
const KUBE_LOGIN_REREAD_MS = 60_000;
/** How long an exec plugin may take, in ms: a person may have to log in with a browser. */
const KUBE_EXEC_TIMEOUT_MS = 300_000;

/** The HTTP client and headers that authenticate a request to Kubernetes. */
export interface KubernetesSession {
  readonly client: Deno.HttpClient;
  readonly headers: Readonly<Record<string, string>>;
}

interface Credential {
  readonly token: string | undefined;
  readonly cert: string | undefined;
  readonly key: string | undefined;
  readonly expiresAtMs: number;
}

export class KubernetesLogin {
  readonly #access: ClusterAccess;
  readonly #clock: Clock;
  readonly #closed: AbortSignal;
  #session: KubernetesSession | undefined;
  #renewing: Promise<KubernetesSession> | undefined;
  #renewedAtMs = 0;
  #expiresAtMs = 0;
  /**
   * The options of the session's HTTP client, as JSON. The client and its connections are reused until the options
   * change.
   */
  #clientOptions = "";

  constructor(access: ClusterAccess, clock: Clock, closed: AbortSignal) {
    this.#access = access;
    this.#clock = clock;
    this.#closed = closed;
    closed.addEventListener("abort", () => this.#session?.client.close(), { once: true });
  }

  /**
   * Returns the current session, and renews it if it has expired. Concurrent requests share one renewal.
   *
   * @throws {FleetError} `E_STORE_AUTH`
   */
  async session(): Promise<KubernetesSession> {
    const nowMs = this.#clock.nowMs();
    // Also renew a session that seems to begin in the future. The clock has been set back, so its expiry is unknown.
    if (this.#session !== undefined && this.#renewedAtMs <= nowMs && nowMs < this.#expiresAtMs) return this.#session;
    return await (this.#renewing ??= this.#renew().finally(() => this.#renewing = undefined));
  }

  /** Call this when the server rejects a session. If it is still the current one, the next request logs in again. */
  expire(session: KubernetesSession): void {
    if (session === this.#session) this.#expiresAtMs = 0;
  }

  async #renew(): Promise<KubernetesSession> {
    const { authority, server } = this.#access;
    try {
      const ca = await readMaterial(authority);
      const { cert, expiresAtMs, key, token } = await this.#loadCredential(ca);
      // Check the token here, because the runtime's error for an invalid HTTP header would reveal it.
      if (token && !/^[\x20-\x7e]+$/.test(token)) throw new Error("the token is not one line of ASCII text");
      this.#closed.throwIfAborted();
      const caCerts = ca === undefined ? readTrustedAuthorities(undefined) : [ca];
      // Use HTTP/1.1. Over HTTP/2, all requests share one flow-control window. A few watches with unread data would
      // fill it and block every other request.
      const options = defined({ caCerts, cert, key, http2: false });
      let client = this.#session?.client;
      if (client === undefined || JSON.stringify(options) !== this.#clientOptions) {
        client = createClient(this.#access, options);
        this.#session?.client.close();
        this.#clientOptions = JSON.stringify(options);
      }
      this.#renewedAtMs = this.#clock.nowMs();
      this.#expiresAtMs = expiresAtMs;
      return this.#session = { client, headers: token ? { authorization: `Bearer ${token}` } : {} };
    } catch (error) {
      const options = { code: "E_STORE_AUTH", retry: "transient", failureClass: "environment" } as const;
      throw new FleetError(`Cannot log in to ${server}: ${errorText(error)}`, options);
    }
  }

  async #loadCredential(ca: string | undefined): Promise<Credential> {
    const { exec, execConfig: config, proxyUrl, server, ...files } = this.#access;
    const [token, cert, key] = await Promise.all([files.token, files.certificate, files.key].map(readMaterial));
    if (exec === undefined || token || cert) {
      return { token, cert, key, expiresAtMs: this.#clock.nowMs() + KUBE_LOGIN_REREAD_MS };
    }
    const cluster = exec.provideClusterInfo
      ? {
        server,
        "certificate-authority-data": ca && new TextEncoder().encode(ca).toBase64(),
        "proxy-url": proxyUrl,
        config,
      }
      : undefined;
    const run = (signal: AbortSignal) => runPlugin(exec, cluster, signal);
    return await withDeadline(KUBE_EXEC_TIMEOUT_MS, `run ${exec.command}`, run, { signal: this.#closed });
  }
}

function createClient(
  { proxyUrl, server }: ClusterAccess,
  options: Parameters<typeof Deno.createHttpClient>[0],
): Deno.HttpClient {
  try {
    // Match kubectl in two ways. A SOCKS proxy does the DNS lookup itself (`socks5h`). Variables such as `HTTPS_PROXY`
    // are ignored for a server on loopback.
    if (proxyUrl !== undefined) return createClientThrough(proxyUrl.replace(/^socks5:/, "socks5h:"), options);
    if (isLoopbackUrl(server)) return createClientThrough(undefined, options);
    if (server.startsWith("http:")) return Deno.createHttpClient(options);
    return createClientThrough(proxyFor(server, (name) => Deno.env.get(name))?.url, options);
  } catch (error) {
    const problem = CLIENT_PROBLEMS.find(([pattern]) => pattern.test(errorText(error)))?.[1];
    throw problem === undefined ? error : new Error(problem);
  }
}

/** Maps the runtime's TLS errors to clearer messages. The runtime does not say which certificate is at fault. */
const CLIENT_PROBLEMS = [
  [
    /UnsupportedCertVersion/,
    `the client certificate is X.509 version 1, and must be version 3: reissue it with an extension, use a token, ${OR_KUBECTL_PROXY}`,
  ],
  [/KeyMismatch/, "the client key does not belong to the client certificate"],
  [/decode key/, "the client key is not an unencrypted PEM key"],
  [/must be specified as well/, "a client certificate and its key must be given together"],
] as const;

async function runPlugin(plugin: ExecPlugin, cluster: object | undefined, signal: AbortSignal): Promise<Credential> {
  const { apiVersion, args = [], command, env = [], installHint, interactiveMode } = plugin;
  const interactive = interactiveMode !== "Never" && Deno.stdin.isTerminal();
  const request = JSON.stringify({ apiVersion, kind: "ExecCredential", spec: { interactive, cluster } });
  let output;
  try {
    output = await new Deno.Command(command, {
      args,
      env: { ...Object.fromEntries(env.map(({ name, value }) => [name, value])), KUBERNETES_EXEC_INFO: request },
      stdin: interactive ? "inherit" : "null",
      stdout: "piped",
      stderr: "inherit",
      signal,
    }).spawn().output();
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
    throw new Error(`the exec plugin ${command} is not installed${installHint ? `: ${installHint}` : ""}`);
  }
  if (!output.success) throw new Error(`the exec plugin ${command} exited with code ${output.code}`);
  let status;
  try {
    status = JSON.parse(new TextDecoder().decode(output.stdout)).status;
  } catch { /* The parser's message would quote the secret. */ }
  const { clientCertificateData: cert, clientKeyData: key, expirationTimestamp, token } = status ?? {};
  if (!token && !cert) {
    throw new Error(`the exec plugin ${command} printed no ExecCredential with a token or certificate`);
  }
  return { token, cert, key, expiresAtMs: Date.parse(expirationTimestamp) || Infinity };
}
