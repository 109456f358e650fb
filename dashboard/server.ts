/**
 * The dashboard's web server, which `fleetctl dashboard` and `fleet-operator dashboard` both start. It has no user
 * accounts: a key protects one person's dashboard, and a proxy protects a team's.
 *
 * The browser polls with an ETag, because a stream for each tab would use up a browser's six connections to a host. The
 * page of a log does not poll, since that would cost the device traffic for as long as a tab stays open.
 *
 * @module
 */
import { type Context, Hono, type MiddlewareHandler } from "hono";
import { bodyLimit } from "hono/body-limit";
import { etag } from "hono/etag";
import { getCookie, setCookie } from "hono/cookie";
import { createHash, timingSafeEqual } from "node:crypto";
import { errorText, FleetError } from "../contracts/core/errors.ts";
import { RESOURCE_KINDS, type ResourceKind } from "../contracts/resources/resource.ts";
import type { FleetAccess } from "../fleet/ports/fleet_access.ts";
import type { Logger } from "../lib/log.ts";
import icon from "./browser/icon.svg" with { type: "text" };
import script from "./browser/live.js" with { type: "text" };
import pageStyle from "./browser/page.css" with { type: "text" };
import partStyle from "./browser/parts.css" with { type: "text" };
import chartStyle from "./browser/charts.css" with { type: "text" };
import { type Action, actionPath, ACTIONS, APPLY, RESTART, type RunCommand, START_RUN } from "./model/actions.ts";
import { LiveFleet } from "./model/live_fleet.ts";
import { Visit } from "./model/visit.ts";
import { actionPage } from "./pages/action.ts";
import { devicesPage } from "./pages/devices.ts";
import { logsPage } from "./pages/logs.ts";
import { nowPage } from "./pages/now.ts";
import { listPage, resourcePage } from "./pages/resource.ts";
import { runsPage } from "./pages/runs.ts";
import { layout, messagePage, type Page, withRelativeLinks } from "./parts/layout.ts";
import { KIND_PATHS } from "./parts/markup.ts";

export function isLoopbackHost(host: string): boolean {
  return /^(?:localhost|127(?:\.\d+){3}|::1|\[::1\])$/.test(host);
}

/** Rejects host names other than loopback, to stop DNS rebinding. Any port passes, so that an SSH tunnel works. */
const requireLoopbackName: MiddlewareHandler = async (c, next) => {
  if (isLoopbackHost(new URL(c.req.url).hostname)) return await next();
  return c.text("Cannot serve this host name: use 127.0.0.1, or set behindProxy for a team's dashboard\n", 421);
};

/**
 * Rejects requests without the key, to keep out the other users of this machine. A key in the URL is moved into a
 * cookie.
 */
function requireKey(key: string): MiddlewareHandler {
  const digest = (text: string) => createHash("sha256").update(text).digest();
  const matches = (given = "") => timingSafeEqual(digest(given), digest(key));
  return async (c, next) => {
    // Put the port in the cookie's name. Cookies are shared between ports, and one person may have several dashboards
    // open.
    const cookie = `fleet-key-${new URL(c.req.url).port}`;
    if (matches(c.req.query("key"))) {
      setCookie(c, cookie, key, { httpOnly: true, sameSite: "Strict" });
      return c.redirect("/", 303);
    }
    if (matches(getCookie(c, cookie))) return await next();
    return c.text("Cannot show this page without its key: open the address that 'fleetctl dashboard' printed\n", 401);
  };
}

/**
 * Rejects forms sent from another origin. A `SameSite` cookie is not enough, because every port of 127.0.0.1 is the
 * same site.
 */
const requireSameOrigin: MiddlewareHandler = async (c, next) => {
  if (c.req.header("sec-fetch-site") === "same-origin") return await next();
  return c.text("Cannot accept a form that was not sent from this dashboard\n", 403);
};

/** Maximum size of a submitted form, in bytes. Larger manifests belong in files. */
export const DASHBOARD_FORM_MAX_BYTES = 1_048_576;

interface DashboardOptions {
  readonly host: string;
  /** The port to listen on. With 0, the system picks a free port. */
  readonly port: number;
  /** The name that distinguishes this fleet from others, in each page's header and title. */
  readonly fleetName: string;
  /**
   * The access key and command runner of one person's dashboard. Without them, the dashboard is read-only and shows no
   * logs.
   */
  readonly personal?: { readonly key: string; readonly run: RunCommand };
  /** Whether to accept any host name, and not only loopback. */
  readonly behindProxy?: boolean;
  readonly log: Logger;
}

const HEADERS = {
  "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
  "x-content-type-options": "nosniff",
  "referrer-policy": "no-referrer",
  "cache-control": "private, no-cache",
};

const ASSETS = [
  ["/style.css", "text/css", pageStyle + partStyle + chartStyle],
  ["/live.js", "text/javascript", script],
  ["/icon.svg", "image/svg+xml", icon],
] as const;

export class Dashboard implements AsyncDisposable {
  /** The message that every page displays until {@link show} is called. */
  waitingFor = "Connecting to NATS";
  readonly #options: DashboardOptions;
  readonly #closing = new AbortController();
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  #live: LiveFleet | undefined;

  /**
   * Starts the server, which listens until the dashboard is disposed.
   *
   * @throws {FleetError} `E_LISTEN`
   */
  constructor(options: DashboardOptions) {
    this.#options = options;
    const { host, port } = options;
    const { fetch } = this.#createRoutes();
    try {
      this.#server = Deno.serve({ hostname: host, port, signal: this.#closing.signal, onListen: () => {} }, fetch);
    } catch (error) {
      throw new FleetError(`Cannot listen on ${host}, port ${port}: ${errorText(error)}`, { code: "E_LISTEN" });
    }
  }

  get port(): number {
    return this.#server.addr.port;
  }

  /** Watches a fleet and serves its pages until the signal aborts. */
  show(fleet: FleetAccess, signal: AbortSignal): Promise<void> {
    this.#live = new LiveFleet(fleet, this.#options.log);
    return this.#live.run(signal);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    return this.#server.finished;
  }

  #createRoutes(): Hono {
    const { behindProxy, log, personal } = this.#options;
    const app = new Hono({ strict: false });
    app.use(async (c, next) => {
      await next();
      for (const [name, value] of Object.entries(HEADERS)) c.header(name, value);
    });
    app.get("/healthz", (c) => c.text("ok\n"));
    if (!behindProxy) app.use(requireLoopbackName);
    if (personal) app.use(requireKey(personal.key));
    app.get("*", etag());
    for (const [path, type, text] of ASSETS) {
      app.get(path, (c) => c.body(text, 200, { "content-type": `${type}; charset=utf-8` }));
    }
    app.get("/", this.#pageHandler(nowPage));
    app.get("/devices", this.#pageHandler(devicesPage));
    app.get("/runs", this.#pageHandler(runsPage));
    for (const kind of ["AgentRelease", "FleetDeployment", "TaskSchedule"] as const) {
      app.get(KIND_PATHS[kind], this.#pageHandler((visit) => listPage(visit, kind)));
    }
    for (const kind of RESOURCE_KINDS) {
      app.get(
        `${KIND_PATHS[kind]}/:name`,
        this.#pageHandler((visit, c) => resourcePage(visit, kind, c.req.param("name") ?? "")),
      );
    }
    if (personal) this.#addActions(app, personal.run);
    app.notFound(this.#pageHandler(() => messagePage(404, "Not found", "There is no such page.")));
    app.onError(async (error, c) => {
      log.state("page", "cannot show a page", { error: errorText(error) }, "error");
      return await this.#respond(c, messagePage(500, "Cannot show this page", errorText(error)));
    });
    return app;
  }

  #addActions(app: Hono, run: RunCommand): void {
    const tooLarge = `Cannot accept a form of more than ${DASHBOARD_FORM_MAX_BYTES} bytes: use 'fleetctl apply -f'\n`;
    app.post(
      "*",
      requireSameOrigin,
      bodyLimit({ maxSize: DASHBOARD_FORM_MAX_BYTES, onError: (c) => c.text(tooLarge, 413) }),
    );
    // A double click submits a form twice, so identical requests share one running command. Different forms run
    // concurrently, because a restart on a silent device takes minutes, and must not delay an undo.
    const running = new Map<string, Promise<Page>>();
    const add = (action: Action, kind?: ResourceKind) =>
      app.on(
        ["GET", "POST"],
        actionPath(action) + (kind ? "/:name" : ""),
        this.#pageHandler(async (visit, c) => {
          const request = { action, run, target: kind && { kind, name: c.req.param("name") ?? "" } };
          if (c.req.method !== "POST") return await actionPage(visit, request);
          const form = new URLSearchParams(await c.req.text());
          const key = `${c.req.path}?${form}`;
          const page = running.get(key) ?? actionPage(visit, request, form).finally(() => running.delete(key));
          running.set(key, page);
          return await page;
        }),
      );
    for (const kind of RESOURCE_KINDS) for (const action of ACTIONS[kind]) add(action, kind);
    for (const action of [START_RUN, APPLY]) add(action);
    add(RESTART, "Device");
    app.get("/devices/:name/logs", this.#pageHandler((visit, c) => logsPage(visit, c.req.param("name") ?? "", run)));
  }

  #pageHandler(render: (visit: Visit, c: Context) => Page | Promise<Page>): (c: Context) => Promise<Response> {
    const { personal } = this.#options;
    return async (c) => {
      const visit = this.#live && new Visit(this.#live, new URL(c.req.url), personal !== undefined);
      const page = visit ? await render(visit, c) : messagePage(503, "Cannot read the fleet yet", this.waitingFor);
      return await this.#respond(c, page, visit);
    };
  }

  async #respond(c: Context, page: Page, visit?: Visit): Promise<Response> {
    const markup = await layout(page, this.#options.fleetName, visit);
    return c.html(withRelativeLinks(markup, new URL(c.req.url).pathname), page.status ?? 200);
  }
}
