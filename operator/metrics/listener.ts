/**
 * Serves `/healthz`, `/readyz` and `/metrics`. Every answer comes from memory, so an outage of NATS delays none.
 *
 * The listener is off by default, because several operator processes on one host would compete for its port.
 *
 * @module
 */
import { isIP } from "node:net";
import { type Decoded, integer, object, optional, text } from "../../contracts/core/codec.ts";
import { errorText, FleetError } from "../../contracts/core/errors.ts";
import { described } from "../../contracts/core/schema.ts";
import type { Logger } from "../../lib/log.ts";

/** The default address to listen on. It is loopback, because neither the metrics nor the dashboard have a login. */
export const LISTEN_HOST_DEFAULT = "127.0.0.1";

export const listenHost = text({
  what: "an IP address",
  maxChars: 64,
  check: (host) => isIP(host) === 0 ? "must be an IP address without a port, such as 0.0.0.0 or ::" : undefined,
});

/** Decodes `metrics` in `operator.json`. */
export const listenerSettings = described(
  "Where to serve /healthz, /readyz and /metrics. Default: nowhere.",
  object({
    port: described("The port to listen on. With 0 the system picks one, and the log names it.", integer(0, 65_535)),
    host: described(
      `The address to listen on. Default ${LISTEN_HOST_DEFAULT}, because the endpoints have no login.`,
      optional(listenHost),
    ),
  }),
);
export type ListenerSettings = Decoded<typeof listenerSettings>;

export interface Monitored {
  /** Why this process is not ready, or null if it is. `/readyz` responds with this text. */
  notReady(): string | null;
  /** The metrics in the Prometheus text format. */
  scrape(): string;
}

/**
 * Serves the health probes and metrics over HTTP until the result is disposed.
 *
 * @throws {FleetError} `E_LISTEN`
 */
export function listen(
  { host = LISTEN_HOST_DEFAULT, port }: ListenerSettings,
  monitored: Monitored,
  log: Logger,
): AsyncDisposable & { readonly port: number } {
  const closing = new AbortController();
  try {
    const server = Deno.serve({
      hostname: host,
      port,
      signal: closing.signal,
      onListen: ({ port }) => log.info("serving metrics", { host, port }),
      onError: (error) => {
        log.state("metrics", "cannot answer an HTTP request", { error: errorText(error) }, "error");
        return new Response("internal error\n", { status: 500 });
      },
    }, (request) => answer(request, monitored));
    return {
      port: server.addr.port,
      [Symbol.asyncDispose]: () => {
        // Unlike `shutdown()`, this does not wait for a client that has stalled.
        closing.abort();
        return server.finished;
      },
    };
  } catch (error) {
    // `::` means all IPv6 and IPv4 addresses. On a kernel without IPv6, fall back to all IPv4 addresses, so that the
    // same configuration works everywhere.
    if (host === "::" && (error as { code?: string }).code === "EAFNOSUPPORT") {
      return listen({ host: "0.0.0.0", port }, monitored, log);
    }
    const message = `Cannot listen on metrics.host ${host}, metrics.port ${port}: ${errorText(error)}`;
    throw new FleetError(message, { code: "E_LISTEN" });
  }
}

function answer({ method, url }: Request, monitored: Monitored): Response {
  if (method !== "GET" && method !== "HEAD") {
    return new Response("method not allowed\n", { status: 405, headers: { allow: "GET, HEAD" } });
  }
  switch (URL.parse(url)?.pathname) {
    // Report healthy even while NATS is down. A failed probe would restart this process, which would not fix NATS.
    case "/healthz":
      return new Response("ok\n");
    case "/readyz": {
      const why = monitored.notReady();
      return why === null ? new Response("ok\n") : new Response(`${why}\n`, { status: 503 });
    }
    case "/metrics":
      return new Response(monitored.scrape(), {
        headers: { "content-type": "text/plain; version=0.0.4; charset=utf-8" },
      });
    default:
      return new Response("not found: try /healthz, /readyz or /metrics\n", { status: 404 });
  }
}
