/**
 * Who may see the page. The dashboard has no users of its own: it has a key for one person, or a proxy for a team.
 *
 * @module
 */
import type { MiddlewareHandler } from "hono";
import { getCookie, setCookie } from "hono/cookie";
import { createHash, timingSafeEqual } from "node:crypto";

export function isLoopback(host: string): boolean {
  return /^(?:localhost|127(?:\.\d+){3}|::1|\[::1\])$/.test(host);
}

/** Stops DNS rebinding. Any port passes, so that an SSH tunnel works. */
export const loopbackNamesOnly: MiddlewareHandler = async (c, next) => {
  if (isLoopback(new URL(c.req.url).hostname)) return await next();
  return c.text("Cannot serve this host name: use 127.0.0.1, or set behindProxy for a team's dashboard\n", 421);
};

/** Keeps out the other users of this machine. The key moves from the address into a cookie. */
export function keyHolderOnly(key: string): MiddlewareHandler {
  const digest = (text: string) => createHash("sha256").update(text).digest();
  const matches = (given = "") => timingSafeEqual(digest(given), digest(key));
  return async (c, next) => {
    // Cookies ignore ports, and one person may have several dashboards open.
    const cookie = `fleet-key-${new URL(c.req.url).port}`;
    if (matches(c.req.query("key"))) {
      setCookie(c, cookie, key, { httpOnly: true, sameSite: "Strict" });
      return c.redirect("/", 303);
    }
    if (matches(getCookie(c, cookie))) return await next();
    return c.text("Cannot show this page without its key: open the address that 'fleetctl dashboard' printed\n", 401);
  };
}

/** `SameSite` is not enough, because every port of 127.0.0.1 is the same site. */
export const ownFormsOnly: MiddlewareHandler = async (c, next) => {
  if (c.req.header("sec-fetch-site") === "same-origin") return await next();
  return c.text("Cannot accept a form that was not sent from this dashboard\n", 403);
};
