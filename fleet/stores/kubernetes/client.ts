/**
 * Requests, paged lists and watch streams of the Kubernetes API. Knows nothing of the fleet's kinds.
 *
 * @module
 */
import { errorText, FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { onAbort } from "../../../lib/async.ts";
import { type Clock, systemClock, withDeadline } from "../../../lib/deadline.ts";
import { busyPauseMs, retryAfterMs } from "../../../lib/http/fetch_error.ts";
import { bodyChunks, readJsonBody } from "../../../lib/http/response_body.ts";
import { type ClusterAccess, OR_KUBECTL_PROXY } from "./kubeconfig.ts";
import { KubernetesLogin } from "./login.ts";

/** Timeout of a request, retries included, in ms. It equals the API server's own timeout. */
const KUBE_REQUEST_TIMEOUT_MS = 60_000;
/**
 * The page size for list requests. 500 devices are about 1 MB of JSON, and only one raw page is in memory at a time.
 */
export const KUBE_PAGE_ITEMS = 500;
/**
 * If a watch receives nothing for this long, in ms, it is closed and the resources are listed again. The server sends a
 * healthy watch an event every minute, even if nothing changes.
 */
const KUBE_WATCH_STALL_MS = 150_000;
/**
 * Shortest lifetime of a watch, in s. Each watch asks for a random lifetime of up to twice this, so that the watches do
 * not all end together.
 */
const KUBE_WATCH_MIN_S = 300;
/**
 * The maximum delay before the first retry of a failed watch, in ms. A watch that ends within this time of its start
 * also counts as failed.
 */
export const KUBE_RETRY_MIN_MS = 800;
/** The longest pause after repeated failures, in ms. A watch that lasts longer than this resets the backoff. */
export const KUBE_RETRY_MAX_MS = 30_000;

/**
 * The fields that the API server guarantees on an object. Anyone may have written the labels, annotations, spec and
 * status, so those must be validated.
 */
export interface KubeObject {
  readonly metadata: {
    readonly name: string;
    readonly uid: string;
    readonly resourceVersion: string;
    readonly generation: number;
    readonly creationTimestamp: string;
    readonly deletionTimestamp?: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly spec?: object;
  readonly status?: object;
}

export interface KubePage {
  readonly metadata: { readonly resourceVersion: string; readonly continue?: string };
  readonly items: readonly KubeObject[];
}

/** An event of a watch. A bookmark's object has only a `resourceVersion`. */
export interface KubeEvent {
  readonly type: "ADDED" | "MODIFIED" | "DELETED" | "BOOKMARK";
  readonly object: KubeObject;
}

/** The body of an error response from the Kubernetes API. */
interface KubeStatus {
  readonly kind?: string;
  readonly code: number;
  readonly message?: string;
  readonly details?: { readonly group?: string; readonly name?: string };
}

export interface ClientOptions {
  readonly requestTimeoutMs?: number;
  readonly watchStallMs?: number;
  readonly retryMaxMs?: number;
  readonly clock?: Clock;
}

interface Request {
  /** What the request does, for an error message that begins with "Cannot". */
  readonly what: string;
  readonly method?: "POST" | "PUT" | "DELETE";
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: object;
  /** Asks for only the metadata of an object, or of the objects in a list. */
  readonly as?: "PartialObjectMetadata" | "PartialObjectMetadataList" | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * A client of the Kubernetes API. Every failure is a {@link FleetError} with a code `E_STORE_*`; see
 * {@link statusError}.
 */
export class KubeClient {
  readonly namespace: string;
  readonly clock: Clock;
  readonly retry: { readonly minMs: number; readonly maxMs: number };
  readonly #server: string;
  readonly #timeoutMs: number;
  readonly #stallMs: number;
  readonly #closing = new AbortController();
  readonly #login: KubernetesLogin;

  constructor(access: ClusterAccess, options: ClientOptions = {}) {
    this.namespace = access.namespace;
    this.clock = options.clock ?? systemClock;
    this.retry = { minMs: KUBE_RETRY_MIN_MS, maxMs: options.retryMaxMs ?? KUBE_RETRY_MAX_MS };
    this.#server = access.server;
    this.#timeoutMs = options.requestTimeoutMs ?? KUBE_REQUEST_TIMEOUT_MS;
    this.#stallMs = options.watchStallMs ?? KUBE_WATCH_STALL_MS;
    this.#login = new KubernetesLogin(access, this.clock, this.#closing.signal);
  }

  async request<T = KubeObject>(request: Request): Promise<T> {
    // Log in before the request's timeout starts, because a kubeconfig's exec plugin might wait for a user's input.
    await this.#login.session();
    return await this.#runWithDeadline(this.#timeoutMs, request, async (signal) => {
      const response = await this.#send(request, signal);
      return await readJsonBody<T>(response, signal);
    });
  }

  /**
   * Yields the pages of a consistent, current list. The request omits `resourceVersion`, because with
   * `resourceVersion=0` the server would ignore the page size.
   */
  async *pages(request: Pick<Request, "as" | "path" | "signal" | "what">): AsyncGenerator<KubePage> {
    let next = "";
    do {
      const query = { limit: String(KUBE_PAGE_ITEMS), continue: next };
      const page = await this.request<KubePage>({ ...request, query });
      // An empty list of metadata has null for its items.
      yield { ...page, items: page.items ?? [] };
      next = page.metadata.continue ?? "";
    } while (next !== "");
  }

  /**
   * Yields the changes after `resourceVersion`, until the signal aborts. Reconnects when the server ends the watch at
   * its regular timeout.
   *
   * If this throws, the caller must list the resources again. A restore of etcd could have set the server back to an
   * older version, and a resumed watch would then get neither events nor an error.
   *
   * @param mayResume Decides whether it is safe to resume after the connection is cut, for example by a load balancer.
   * A watch that is cut right after it starts is never resumed
   */
  async *watch(
    what: string,
    path: string,
    resourceVersion: string,
    signal: AbortSignal,
    mayResume?: (resourceVersion: string) => Promise<boolean>,
  ): AsyncGenerator<KubeEvent> {
    while (true) {
      const startMs = this.clock.monotonicMs();
      const timeoutSeconds = String(Math.round(KUBE_WATCH_MIN_S * (1 + Math.random())));
      const query = { watch: "true", allowWatchBookmarks: "true", resourceVersion, timeoutSeconds };
      let isCut = false;
      for await (const event of this.#streamEvents({ what, path, query, signal })) {
        if (event.type === "ERROR") throw statusError({ what, path }, event.object);
        if (event.type === "CUT") isCut = true;
        else {
          yield event;
          resourceVersion = event.object.metadata.resourceVersion;
        }
      }
      const ranMs = this.clock.monotonicMs() - startMs;
      if (!isCut && ranMs >= Number(timeoutSeconds) * 1_000 - KUBE_RETRY_MAX_MS) continue;
      if (ranMs < KUBE_RETRY_MIN_MS || mayResume === undefined) {
        throw transientError("E_STORE_UNREACHABLE", `Cannot ${what}: the server ended the watch early`);
      }
      if (!await mayResume(resourceVersion)) {
        throw transientError("E_STORE_EXPIRED", `Cannot ${what}: it may have missed a change while it was cut`);
      }
    }
  }

  close(): void {
    this.#closing.abort();
  }

  async *#streamEvents(
    request: Request,
  ): AsyncGenerator<KubeEvent | { type: "ERROR"; object: KubeStatus } | { type: "CUT" }> {
    const streaming = new AbortController();
    using _ = onAbort(request.signal, () => streaming.abort());
    try {
      const response = await this.#runWithDeadline(
        this.#timeoutMs,
        request,
        () => this.#send(request, streaming.signal),
      );
      const chunks = bodyChunks(response, streaming.signal);
      const decoder = new TextDecoder();
      let rest = "";
      let isCut = false;
      const read = async () => {
        // A broken connection only sets `isCut`, so that the caller can resume the watch. A timeout or an invalid
        // response throws, which rules out resuming.
        const bytes = (await chunks.next().catch(() => void (isCut = true)))?.value;
        if (bytes === undefined) return null;
        const lines = decoder.decode(bytes, { stream: true }).split("\n");
        lines[0] = rest + lines[0];
        rest = lines.pop() ?? "";
        return lines.map((line) => JSON.parse(line));
      };
      for (let events; (events = await this.#runWithDeadline(this.#stallMs, request, read)) !== null;) yield* events;
      if (isCut && !streaming.signal.aborted) yield { type: "CUT" };
    } finally {
      streaming.abort();
    }
  }

  /**
   * Sends a request. It is retried only if the server has certainly not executed it: the login had expired, or the
   * server was too busy.
   */
  async #send(request: Request, signal: AbortSignal): Promise<Response> {
    const { as, body, method = "GET", path, query } = request;
    const endMs = this.clock.monotonicMs() + this.#timeoutMs;
    const accept = as === undefined ? "application/json" : `application/json;as=${as};g=meta.k8s.io;v=v1`;
    let hasRenewed = false;
    for (let failures = 0;; failures++) {
      const session = await this.#login.session();
      const response = await fetch(`${this.#server}${path}?${new URLSearchParams(query)}`, {
        client: session.client,
        method,
        headers: { ...session.headers, accept, "content-type": "application/json", "user-agent": "harmony-fleet" },
        body: body === undefined ? null : JSON.stringify(body),
        redirect: "manual",
        signal,
      });
      if (response.ok) return response;
      const code = response.status;
      const status: KubeStatus = { ...await readJsonBody<KubeStatus>(response, signal).catch(() => null), code };
      // Detect a 404 that did not come from Kubernetes. The body alone cannot tell, because Kubernetes also answers in
      // plain text for an unknown API group. So also check for the `audit-id` header, which Kubernetes adds.
      if (code === 404 && status.kind !== "Status" && !response.headers.has("audit-id")) {
        const problem = "a proxy or another server answered with status 404; check the server's URL and its path";
        throw transientError("E_STORE_UNREACHABLE", `Cannot ${request.what} at ${this.#server}: ${problem}`);
      }
      if (code === 401 && !hasRenewed) {
        hasRenewed = true;
        this.#login.expire(session);
        continue;
      }
      const askedMs = retryAfterMs(response.headers);
      const isBusy = code === 429 || (code === 503 && askedMs !== undefined);
      const pauseMs = isBusy ? busyPauseMs(askedMs, endMs - this.clock.monotonicMs(), failures, this.retry) : undefined;
      if (pauseMs === undefined) throw statusError(request, status);
      await this.clock.sleep(pauseMs, signal);
    }
  }

  async #runWithDeadline<T>(
    timeoutMs: number,
    request: Request,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { signal = this.#closing.signal, what } = request;
    try {
      return await withDeadline(timeoutMs, what, work, { clock: this.clock, signal });
    } catch (error) {
      const isLate = isFleetError(error, "E_DEADLINE");
      if (!isLate && error instanceof FleetError) throw error;
      const problem = isLate ? `no answer within ${timeoutMs} ms` : connectionProblem(error);
      throw transientError(outageCode(request), `Cannot ${what} at ${this.#server}: ${problem}`);
    }
  }
}

export function transientError(code: string, message: string): FleetError {
  return new FleetError(bounded(message), { code, retry: "transient", failureClass: "environment" });
}

/**
 * Explains why a connection failed. Two certificate errors get advice, because Deno rejects setups that kubectl
 * accepts: the server presents a CA certificate as its own, or the kubeconfig names the server's certificate instead of
 * its issuer.
 */
function connectionProblem(error: unknown): string {
  const text = errorText(error).replace(/^.*client error \(\w+\): /, "");
  if (text.includes("CaUsedAsEndEntity")) {
    return `the server presents a CA certificate as its own: issue it a server certificate, ${OR_KUBECTL_PROXY}`;
  }
  if (!text.includes("UnknownIssuer")) return text;
  return "the server's certificate was not issued by a trusted CA: set certificate-authority to its issuer, " +
    `not to the certificate itself, ${OR_KUBECTL_PROXY}`;
}

function outageCode({ method }: Request): string {
  return method === undefined ? "E_STORE_UNREACHABLE" : "E_STORE_UNKNOWN_OUTCOME";
}

function statusError(request: Request, { code, details, message = `HTTP status ${code}` }: KubeStatus): FleetError {
  const text = `Cannot ${request.what}: ${message}`;
  if (code === 401 || code === 403) return transientError("E_STORE_AUTH", text);
  if (code === 404) {
    // A 404 that names no object means that the CRD is missing. It gets its own error code, because callers must not
    // conclude that the resource was deleted.
    if (!details?.name) {
      return transientError("E_STORE_NOT_INSTALLED", `Cannot ${request.what}: its CRD is not installed`);
    }
    // If the missing object has no API group, it is the namespace itself rather than one of the fleet's resources.
    return transientError(details.group ? "E_STORE_NOT_FOUND" : "E_STORE_NOT_INSTALLED", text);
  }
  if (code === 409) return transientError("E_STORE_CONFLICT", text);
  if (code === 410) return transientError("E_STORE_EXPIRED", text);
  if (code === 429) return transientError("E_STORE_UNREACHABLE", text);
  if (code >= 500) return transientError(outageCode(request), text);
  return new FleetError(bounded(text), { code: "E_STORE_REFUSED", failureClass: "policy" });
}
