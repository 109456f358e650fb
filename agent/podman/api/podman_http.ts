/**
 * HTTP to Podman's Unix socket, bounded in time and bytes.
 *
 * @module
 */
import { type IncomingHttpHeaders, type IncomingMessage, request as httpRequest } from "node:http";
import { defined } from "../../../contracts/core/defined.ts";
import { onAbort } from "../../../lib/async.ts";
import { withDeadline } from "../../../lib/deadline.ts";
import { engineError } from "../engine_error.ts";

/** Timeout for a short Podman request, in ms. Even a short request can be stuck behind another client's lock. */
export const PODMAN_REQUEST_TIMEOUT_MS = 30_000;
/**
 * The maximum size of one response from Podman, in bytes. It is large enough to list {@link DEVICE_CONTAINERS_MAX}
 * containers, including the labels of their images.
 */
export const PODMAN_ANSWER_MAX_BYTES = 8 * 1_024 * 1_024;

export interface PodmanRequest {
  /** The operation, for error messages: "list containers". */
  readonly what: string;
  readonly method: "GET" | "HEAD" | "POST" | "DELETE";
  /** The path without the version prefix, such as `/libpod/containers/json`. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  /** The request body. Bytes are sent as they are, anything else as JSON. */
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  /** The request's timeout, in ms. Defaults to {@link PODMAN_REQUEST_TIMEOUT_MS}. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
}

export interface PodmanAnswer {
  readonly status: number;
  readonly body: string;
  readonly headers?: IncomingHttpHeaders;
}

/**
 * The version of the libpod API. Every Podman since 4.0 serves this version, with the same meaning in 5 (tested with
 * 4.3.1 and 5.4.2).
 */
export const API_VERSION = "v4.0.0";

export class PodmanHttp {
  readonly #socketPath: string;
  readonly #timeoutMs: number;

  /**
   * Creates a client for Podman's socket.
   *
   * @param timeoutMs Default timeout of a request
   */
  constructor(socketPath: string, timeoutMs = PODMAN_REQUEST_TIMEOUT_MS) {
    this.#socketPath = socketPath;
    this.#timeoutMs = timeoutMs;
  }

  /** Reads the whole response. @throws {FleetError} `E_ENGINE_UNREACHABLE`, `E_ENGINE_TIMEOUT`, `E_ENGINE_ANSWER` */
  async ask(request: PodmanRequest): Promise<PodmanAnswer> {
    return await this.#runWithTimeout(request, async (signal) => {
      const answer = await this.#send(request, signal);
      const parts: string[] = [];
      let bytes = 0;
      const decoder = new TextDecoder();
      for await (const chunk of answer as AsyncIterable<Uint8Array>) {
        bytes += chunk.byteLength;
        if (bytes > PODMAN_ANSWER_MAX_BYTES) {
          answer.destroy();
          throw engineError(
            "E_ENGINE_ANSWER",
            `Cannot ${request.what}: the response is larger than ${PODMAN_ANSWER_MAX_BYTES} bytes`,
          );
        }
        parts.push(decoder.decode(chunk, { stream: true }));
      }
      return { status: answer.statusCode ?? 0, body: parts.join("") + decoder.decode(), headers: answer.headers };
    });
  }

  /**
   * Streams a response line by line, error responses included. Lines are truncated at `maxLineBytes`.
   *
   * @returns the HTTP status
   */
  async lines(request: PodmanRequest, onLine: (line: string) => void, maxLineBytes: number): Promise<number> {
    return await this.#runWithTimeout(request, async (signal) => {
      const answer = await this.#send(request, signal);
      const decoder = new TextDecoder();
      const line = new BoundedLine(maxLineBytes);
      for await (const chunk of answer as AsyncIterable<Uint8Array>) {
        const [first = "", ...others] = decoder.decode(chunk, { stream: true }).split("\n");
        line.add(first);
        for (const piece of others) {
          onLine(line.end());
          line.add(piece);
        }
      }
      const last = line.end();
      if (last !== "") onLine(last);
      return answer.statusCode ?? 0;
    });
  }

  async #runWithTimeout<T>(request: PodmanRequest, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { signal, timeoutMs = this.#timeoutMs, what } = request;
    try {
      return await withDeadline(timeoutMs, what, work, defined({ code: "E_ENGINE_TIMEOUT", signal }));
    } catch (error) {
      signal?.throwIfAborted();
      throw asEngineError(what, error);
    }
  }

  #send({ body, headers, method, path, query }: PodmanRequest, signal: AbortSignal): Promise<IncomingMessage> {
    const isRaw = body instanceof Uint8Array;
    const bytes = isRaw || body === undefined ? body : new TextEncoder().encode(JSON.stringify(body));
    const type = isRaw ? "application/octet-stream" : "application/json";
    const search = query === undefined ? "" : `?${new URLSearchParams(query)}`;
    return new Promise((resolve, reject) => {
      const sent = httpRequest({
        socketPath: this.#socketPath,
        method,
        path: `/${API_VERSION}${path}${search}`,
        headers: {
          host: "podman",
          connection: "close",
          ...headers,
          ...bytes && { "content-type": type, "content-length": bytes.byteLength },
        },
        // No keep-alive: Podman could close an idle connection just as we reuse it.
        agent: false,
      }, (answer) => {
        onAbort(signal, () => answer.destroy(signal.reason));
        resolve(answer);
      });
      sent.on("error", reject);
      onAbort(signal, () => sent.destroy(signal.reason));
      if (!signal.aborted) sent.end(bytes);
    });
  }
}

/** Builds a line from pieces, up to a maximum length. It joins them once, so even tiny pieces take linear time. */
class BoundedLine {
  readonly #maxChars: number;
  #pieces: string[] = [];
  #chars = 0;

  constructor(maxChars: number) {
    this.#maxChars = maxChars;
  }

  add(piece: string): void {
    const kept = piece.slice(0, this.#maxChars - this.#chars);
    if (kept === "") return;
    this.#pieces.push(kept);
    this.#chars += kept.length;
  }

  /** Returns the line that has been collected so far, and starts an empty one. */
  end(): string {
    const line = this.#pieces.join("");
    this.#pieces = [];
    this.#chars = 0;
    return line;
  }
}

const SOCKET_ERRORS: Readonly<Record<string, string>> = {
  ENOENT: "the socket does not exist",
  ECONNREFUSED: "nothing is listening on the socket",
  EACCES: "permission denied on the socket",
  EPERM: "permission denied on the socket",
};

function asEngineError(what: string, error: unknown): unknown {
  const code = error instanceof Error && "code" in error ? String(error.code) : "";
  if (code.startsWith("E_ENGINE_")) return error;
  return engineError("E_ENGINE_UNREACHABLE", `Cannot ${what}: ${SOCKET_ERRORS[code] ?? "the connection broke"}`, error);
}
