/**
 * Decides whose requests a dashboard accepts.
 *
 * @module
 */
import type { MiddlewareHandler } from "hono";
import { getCookie, setCookie } from "hono/cookie";
import { Buffer, isUtf8 } from "node:buffer";
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import { isLoopbackHost } from "../lib/ip_ranges.ts";

const SECRET_HEADER = "X-Fleet-Proxy-Secret";
const USER_HEADER = "X-Forwarded-User";

export const FOREIGN_HOST = "Cannot serve this host name: use 127.0.0.1, or set behindProxy for a team's dashboard";

/** Whether a request is for loopback, and so no DNS rebinding. Any port passes, so that an SSH tunnel works. */
export function hasLoopbackName({ url }: Request): boolean {
  return isLoopbackHost(URL.parse(url)?.hostname ?? "");
}

export const requireLoopbackName: MiddlewareHandler = async (c, next) =>
  hasLoopbackName(c.req.raw) ? await next() : c.text(`${FOREIGN_HOST}\n`, 421);

/**
 * Says why a form may come from another origin, if it may. A `SameSite` cookie is not enough, because every port of
 * 127.0.0.1 is the same site.
 */
export function crossSiteProblem({ headers }: Request): string | undefined {
  const site = headers.get("sec-fetch-site");
  if (site === null) return "Cannot tell which site sent this form: browsers say so only over HTTPS and on loopback";
  return site === "same-origin" ? undefined : "Cannot accept a form that was not sent from this dashboard";
}

export const requireSameOrigin: MiddlewareHandler = async (c, next) => {
  const problem = crossSiteProblem(c.req.raw);
  return problem === undefined ? await next() : c.text(`${problem}\n`, 403);
};

/** The path of a request as it was sent. `URL` would resolve dot segments and backslashes. */
export function sentPath({ url }: Request): string {
  return url.replace(/^[^/]*\/\/[^/]*/, "").replace(/\?.*/s, "");
}

/**
 * Whether a request must be answered as the API does, and never with a page. A proxy that forwards only `/api/` asks for
 * no login, and may read an odd path or host differently than this server does. So only plain requests get pages.
 */
export function isForApi(request: Request): boolean {
  const path = sentPath(request).replaceAll(/%([0-7][0-9a-f])/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
  const isOdd = /^(?!\/)|\/\/|[\\#]|\/\.\.?(?:[/;]|$)/.test(path) || /[/\\?#]/.test(request.headers.get("host") ?? "");
  return isOdd || !URL.canParse(request.url) || /^\/api(?:[/;]|$)/i.test(path);
}

/** The token in a request's `Authorization`, or an empty text. */
export function bearerToken({ headers }: Request): string {
  return /^Bearer +(\S+)$/i.exec(headers.get("authorization") ?? "")?.[1] ?? "";
}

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

/**
 * Returns the name that a request gives, and why the request does not prove it, if it does not.
 *
 * @param secret The login proxy's secret, if the dashboard has one
 */
export function proxiedPerson(
  { headers }: Request,
  secret: string | undefined,
): Record<"name" | "unproven", string | undefined> {
  // A header's value has one character for each byte. Most proxies send UTF-8 and some Latin-1, and a garbled name
  // would free its person from their rule.
  const bytes = Buffer.from(headers.get(USER_HEADER) ?? "", "latin1");
  const name = bytes.toString(isUtf8(bytes) ? "utf8" : "latin1").trim() || undefined;
  if (secret === undefined || !isSecret(headers.get(SECRET_HEADER) ?? undefined, secret)) {
    return { name, unproven: `the request lacks the login proxy's secret in ${SECRET_HEADER}` };
  }
  return { name, unproven: name === undefined ? `the login proxy names nobody in ${USER_HEADER}` : undefined };
}
