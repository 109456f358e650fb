/**
 * Decides whose requests a dashboard accepts.
 *
 * @module
 */
import type { Context, MiddlewareHandler } from "hono";
import { getCookie, setCookie } from "hono/cookie";
import { Buffer } from "node:buffer";
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import { bounded } from "../contracts/core/formats.ts";
import { SHORT_TEXT_MAX_CHARS } from "../contracts/core/limits.ts";
import { isLoopbackHost } from "../lib/ip_ranges.ts";
import { printable } from "../lib/printable.ts";

const SECRET_HEADER = "X-Fleet-Proxy-Secret";
const USER_HEADER = "X-Forwarded-User";

/** Rejects host names other than loopback, to stop DNS rebinding. Any port passes, so that an SSH tunnel works. */
export const requireLoopbackName: MiddlewareHandler = async (c, next) => {
  if (isLoopbackHost(new URL(c.req.url).hostname)) return await next();
  return c.text("Cannot serve this host name: use 127.0.0.1, or set behindProxy for a team's dashboard\n", 421);
};

/**
 * Rejects forms sent from another origin. A `SameSite` cookie is not enough, because every port of 127.0.0.1 is the
 * same site.
 */
export const requireSameOrigin: MiddlewareHandler = async (c, next) => {
  const site = c.req.header("sec-fetch-site");
  if (site === "same-origin") return await next();
  if (site === undefined) {
    return c.text("Cannot tell which site sent this form: browsers say so only over HTTPS and on loopback\n", 403);
  }
  return c.text("Cannot accept a form that was not sent from this dashboard\n", 403);
};

function isSecret(given: string | undefined, secret: string): boolean {
  const digest = (text: string) => createHash("sha256").update(text).digest();
  return given !== undefined && timingSafeEqual(digest(given), digest(secret));
}

/**
 * The key of one person's dashboard, which keeps out the other users of this machine. A key in the URL is moved into a
 * cookie.
 *
 * Browsers send a host's cookies to all of its ports, and `fleetctl port-forward` puts a device's page on one of them.
 * Another host name would not help, because that page can redirect to any name of loopback. So the dashboard's pages and
 * its cookie are under a random path, which a page of another origin cannot learn.
 */
export class KeyGuard {
  readonly #key: string;
  readonly #root = `/${randomBytes(12).toString("hex")}/`;
  readonly #cameUnderRoot = new WeakSet<Request>();

  constructor(key: string) {
    this.#key = key;
  }

  /** Strips the random path from a request, so that routes and pages need not know it. */
  withoutRoot(request: Request): Request {
    const url = new URL(request.url);
    if (!url.pathname.startsWith(this.#root)) return request;
    url.pathname = url.pathname.replace(this.#root, "/");
    // Copying the whole request would read its `signal`, which makes Deno print a warning.
    const stripped = new Request(url, { method: request.method, headers: request.headers, body: request.body });
    this.#cameUnderRoot.add(stripped);
    return stripped;
  }

  /** Rejects requests without the key. */
  readonly requireKey: MiddlewareHandler = async (c, next) => {
    const { pathname, port, search } = new URL(c.req.url);
    const cookie = `fleet-key-${port}`;
    if (isSecret(c.req.query("key"), this.#key)) {
      // If the address is clicked on another site, such as a web terminal, a `Strict` cookie would miss the redirect.
      setCookie(c, cookie, this.#key, { httpOnly: true, sameSite: "Lax", path: this.#root });
      return c.redirect(this.#root, 303);
    }
    if (isSecret(getCookie(c, cookie), this.#key)) return await next();
    // An address that the person has typed may lack the random path. A page's own requests are never led there.
    if (c.req.header("sec-fetch-site") === "none" && !this.#cameUnderRoot.has(c.req.raw)) {
      return c.redirect(this.#root + pathname.slice(1) + search, 303);
    }
    c.header("x-fleet-key", "missing");
    return c.text("Cannot show this page without its key: open the address that 'fleetctl dashboard' printed\n", 401);
  };
}

/** Returns the person whom the login proxy names in a request, or why the request does not prove one. */
export function proxiedPerson({ req }: Context, secret: string): { name: string } | { problem: string } {
  if (!isSecret(req.header(SECRET_HEADER), secret)) {
    return { problem: `the request lacks the login proxy's secret in ${SECRET_HEADER}` };
  }
  // Proxies send names as UTF-8, while a header's value has one character for each byte.
  const name = Buffer.from(req.header(USER_HEADER) ?? "", "latin1").toString().trim();
  if (name === "") return { problem: `the login proxy names nobody in ${USER_HEADER}` };
  return { name: bounded(printable(name), SHORT_TEXT_MAX_CHARS) };
}
