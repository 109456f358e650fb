/**
 * The dashboard's web server, which `fleetctl dashboard` and `fleet-operator dashboard` both start. It has no user
 * accounts: a key protects one person's dashboard, and a proxy protects a team's.
 *
 * The browser polls with an ETag, because a stream for each tab would use up a browser's six connections to a host. The
 * page of a log does not poll, since that would cost the device traffic for as long as a tab stays open.
 *
 * @module
 */
import { type Context, Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { etag } from "hono/etag";
import { errorText, FleetError } from "../contracts/core/errors.ts";
import { RESOURCE_KINDS, type ResourceKind } from "../contracts/resources/resource.ts";
import type { FleetAccess } from "../fleet/ports/fleet_access.ts";
import { systemClock } from "../lib/deadline.ts";
import type { Logger } from "../lib/log.ts";
import icon from "./browser/icon.svg" with { type: "text" };
import script from "./browser/live.js" with { type: "text" };
import pageStyle from "./browser/page.css" with { type: "text" };
import partStyle from "./browser/parts.css" with { type: "text" };
import chartStyle from "./browser/charts.css" with { type: "text" };
import { KeyGuard, proxiedPerson, requireLoopbackName, requireSameOrigin } from "./guards.ts";
import {
  type Action,
  actionPath,
  ACTIONS,
  APPLY,
  type Manifests,
  RESTART,
  type RunCommand,
  START_RUN,
} from "./model/actions.ts";
import { LiveFleet } from "./model/live_fleet.ts";
import { Previews } from "./model/previews.ts";
import { Visit } from "./model/visit.ts";
import { actionPage } from "./pages/action.ts";
import { devicesPage } from "./pages/devices.ts";
import { logsPage } from "./pages/logs.ts";
import { nowPage } from "./pages/now.ts";
import { listPage, resourcePage } from "./pages/resource.ts";
import { runsPage } from "./pages/runs.ts";
import { layout, messagePage, type Page, type Redirect, withRelativeLinks } from "./parts/layout.ts";
import { KIND_PATHS } from "./parts/markup.ts";

/** Maximum size of a submitted form, in bytes. Larger manifests belong in files. */
export const DASHBOARD_FORM_MAX_BYTES = 1_048_576;

/** What a login may do. A dashboard offers nothing else. */
export interface Abilities {
  /** Whether the login may change resources. */
  readonly canAct: boolean;
  /** Whether the login may read logs and restart containers. */
  readonly canSupport: boolean;
}

/** A person who may run commands. */
interface Actor {
  /** The name that the login proxy gives. It is empty on one person's dashboard. */
  readonly person: string;
  readonly run: RunCommand;
}

/** Whoever has sent a request. */
interface Visitor extends Abilities {
  readonly actor?: Actor;
  /** Why a help desk's dashboard offers this visitor nothing. */
  readonly problem?: string;
}

const READER: Visitor = { canAct: false, canSupport: false };

type Render<Extra extends unknown[] = []> = (
  visit: Visit,
  c: Context,
  ...extra: Extra
) => Page | Promise<Page | Redirect>;

interface DashboardOptions {
  readonly host: string;
  /** The port to listen on. With 0, the system picks a free port. */
  readonly port: number;
  /** The name that distinguishes this fleet from others, in each page's header and title. */
  readonly fleetName: string;
  /** The access key and command runner of one person's dashboard. */
  readonly personal?: Abilities & { readonly key: string; readonly run: RunCommand; readonly manifests: Manifests };
  /** Lets a team's dashboard, which is otherwise read-only, offer logs and restarts to whomever its proxy names. */
  readonly helpDesk?: { readonly proxySecret: string; readonly runAs: (person: string) => RunCommand } | undefined;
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
    const { host, personal, port } = options;
    const keyGuard = personal && new KeyGuard(personal.key);
    const routes = this.#createRoutes(keyGuard);
    const fetch = (request: Request) => routes.fetch(keyGuard?.withoutRoot(request) ?? request);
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

  #createRoutes(keyGuard: KeyGuard | undefined): Hono {
    const { behindProxy, helpDesk, log, personal } = this.#options;
    const app = new Hono({ strict: false });
    app.use(async (c, next) => {
      await next();
      for (const [name, value] of Object.entries(HEADERS)) c.header(name, value);
    });
    app.get("/healthz", (c) => c.text("ok\n"));
    if (!behindProxy) app.use(requireLoopbackName);
    if (keyGuard) app.use(keyGuard.requireKey);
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
    if (personal || helpDesk) this.#addActions(app);
    app.notFound(this.#pageHandler(() => messagePage(404, "Not found", "There is no such page.")));
    app.onError(async (error, c) => {
      log.state("page", "cannot show a page", { error: errorText(error) }, "error");
      const page = messagePage(500, "Cannot show this page", errorText(error));
      // A page that polls ends up reloading itself, which would submit the form again.
      return await this.#respond(c, c.req.method === "POST" ? { ...page, isStatic: true } : page);
    });
    return app;
  }

  #addActions(app: Hono): void {
    const tooLarge = `Cannot accept a form of more than ${DASHBOARD_FORM_MAX_BYTES} bytes: use 'fleetctl apply -f'\n`;
    app.post(
      "*",
      requireSameOrigin,
      bodyLimit({ maxSize: DASHBOARD_FORM_MAX_BYTES, onError: (c) => c.text(tooLarge, 413) }),
    );
    const previews = new Previews(systemClock);
    const add = (action: Action, kind?: ResourceKind) =>
      app.on(
        ["GET", "POST"],
        actionPath(action) + (kind ? "/:name" : ""),
        this.#commandHandler(action === RESTART ? "canSupport" : "canAct", async (visit, c, { person, run }) => {
          const target = kind && { kind, name: c.req.param("name") ?? "" };
          const posted = c.req.method === "POST" ? new URLSearchParams(await c.req.text()) : undefined;
          const manifests = this.#options.personal?.manifests;
          return await actionPage({ visit, action, target, previews, person, run, manifests }, posted);
        }),
      );
    for (const kind of RESOURCE_KINDS) for (const action of ACTIONS[kind]) add(action, kind);
    for (const action of [START_RUN, APPLY]) add(action);
    add(RESTART, "Device");
    app.get(
      "/devices/:name/logs",
      this.#commandHandler("canSupport", (visit, c, { run }) => logsPage(visit, c.req.param("name") ?? "", run)),
    );
  }

  #visitorOf(c: Context): Visitor {
    const { helpDesk, personal } = this.#options;
    if (personal) return { ...personal, actor: { person: "", run: personal.run } };
    if (helpDesk === undefined) return READER;
    const person = proxiedPerson(c, helpDesk.proxySecret);
    if ("problem" in person) return { ...READER, ...person };
    return { canAct: false, canSupport: true, actor: { person: person.name, run: helpDesk.runAs(person.name) } };
  }

  /** Handles a page that runs a command, and refuses visitors who lack the ability. */
  #commandHandler(ability: keyof Abilities, render: Render<[actor: Actor]>): (c: Context) => Promise<Response> {
    return this.#pageHandler((visit, c) => {
      const visitor = this.#visitorOf(c);
      if (visitor[ability] && visitor.actor) return render(visit, c, visitor.actor);
      return {
        ...messagePage(403, "Not allowed", "Your login may not do that. Ask an administrator."),
        isStatic: true,
      };
    });
  }

  #pageHandler(render: Render): (c: Context) => Promise<Response> {
    return async (c) => {
      const { canAct, canSupport, problem } = this.#visitorOf(c);
      const visit = this.#live && new Visit(this.#live, new URL(c.req.url), canAct, canSupport);
      if (problem !== undefined) visit?.notes.add(`Logs and restarts are off, because ${problem}`);
      const page = visit ? await render(visit, c) : messagePage(503, "Cannot read the fleet yet", this.waitingFor);
      return "location" in page ? c.redirect(page.location, 303) : await this.#respond(c, page, visit);
    };
  }

  async #respond(c: Context, page: Page, visit?: Visit): Promise<Response> {
    const markup = await layout(page, this.#options.fleetName, visit);
    return c.html(withRelativeLinks(markup, new URL(c.req.url).pathname), page.status ?? 200);
  }
}
