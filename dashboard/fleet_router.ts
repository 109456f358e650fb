/**
 * The pages of the whole fleet. Whoever calls the router has decided that the visitor may see them.
 *
 * The browser polls with an ETag, because a stream for each tab would use up a browser's six connections to a host. The
 * pages of logs and usage do not poll, since that would cost the device traffic for as long as a tab stays open.
 *
 * @module
 */
import { type Context, Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { etag } from "hono/etag";
import { errorText } from "../contracts/core/errors.ts";
import type { Device } from "../contracts/membership/device_resource.ts";
import { RESOURCE_KINDS, type ResourceKind } from "../contracts/resources/resource.ts";
import { containersOf } from "../fleet/devices/listing/containers.ts";
import { systemClock } from "../lib/deadline.ts";
import type { Logger } from "../lib/log.ts";
import icon from "./browser/icon.svg" with { type: "text" };
import script from "./browser/live.js" with { type: "text" };
import pageStyle from "./browser/page.css" with { type: "text" };
import partStyle from "./browser/parts.css" with { type: "text" };
import chartStyle from "./browser/charts.css" with { type: "text" };
import { type KeyGuard, requireLoopbackName, requireSameOrigin } from "./guards.ts";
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
import type { LiveFleet } from "./model/live_fleet.ts";
import { Previews } from "./model/previews.ts";
import { readStoredResource } from "./model/stamps.ts";
import { Visit } from "./model/visit.ts";
import { actionPage } from "./pages/action.ts";
import { devicesPage } from "./pages/devices.ts";
import { logsPage } from "./pages/logs.ts";
import { nowPage } from "./pages/now.ts";
import { listPage, resourcePage } from "./pages/resource.ts";
import { runsPage } from "./pages/runs.ts";
import { usagePage } from "./pages/usage.ts";
import { layout, messagePage, type Page, pageResponse, type Redirect } from "./parts/layout.ts";
import { KIND_PATHS } from "./parts/markup.ts";

/** Maximum size of a submitted form, in bytes. Larger manifests belong in files. */
export const DASHBOARD_FORM_MAX_BYTES = 1_048_576;

/** What a login may do. A dashboard offers nothing else. */
export interface Abilities {
  /** Whether the login may change resources. */
  readonly canAct: boolean;
  /** Whether the login may read logs and usage, and restart containers. */
  readonly canSupport: boolean;
}

/** A person who may run commands. */
interface Actor {
  /** The name that the login proxy gives. It is empty on one person's dashboard. */
  readonly person: string;
  /** Returns what runs a command about the resource with this name. */
  readonly runOn: (name: string) => RunCommand;
}

/** Whoever has sent a request. */
export interface Visitor extends Abilities {
  readonly actor?: Actor;
  /** Why a help desk's dashboard offers this visitor nothing. */
  readonly note?: string;
}

export const READER: Visitor = { canAct: false, canSupport: false };

/** Answers a request. Without a visitor, it serves only the {@link OPEN_PATHS}. */
export type FleetPages = (request: Request, visitor: Visitor | undefined) => Promise<Response>;

type Visited = { Bindings: { readonly visitor: Visitor | undefined } };
type Handler = (c: Context<Visited>) => Promise<Response>;
type Render<Extra extends unknown[] = []> = (
  visit: Visit,
  c: Context,
  ...extra: Extra
) => Page | Promise<Page | Redirect>;

interface RouterOptions {
  readonly fleetName: string;
  /** Returns the fleet, or why it cannot be read yet. */
  readonly fleet: () => LiveFleet | string;
  /** Whether any visitor can run commands. */
  readonly hasCommands: boolean;
  readonly behindProxy?: boolean | undefined;
  readonly keyGuard?: KeyGuard | undefined;
  readonly manifests?: Manifests | undefined;
  readonly log: Logger;
}

const ASSETS = [
  ["/style.css", "text/css", pageStyle + partStyle + chartStyle],
  ["/live.js", "text/javascript", script],
  ["/icon.svg", "image/svg+xml", icon],
] as const;

/** The paths that say nothing about the fleet. A probe needs the first, and a refusal's page the others. */
export const OPEN_PATHS: readonly string[] = ["/healthz", ...ASSETS.map(([path]) => path)];

export class FleetRouter {
  readonly app: Hono<Visited>;
  readonly #options: RouterOptions;

  constructor(options: RouterOptions) {
    this.#options = options;
    this.app = this.#createRoutes();
  }

  readonly answer: FleetPages = async (request, visitor) => await this.app.fetch(request, { visitor });

  #createRoutes(): Hono<Visited> {
    const { behindProxy, hasCommands, keyGuard, log } = this.#options;
    const app = new Hono<Visited>({ strict: false });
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
    if (hasCommands) this.#addActions(app);
    app.notFound(this.#pageHandler(() => messagePage(404, "Not found", "There is no such page.")));
    app.onError(async (error, c) => {
      log.state("page", "cannot show a page", { error: errorText(error) }, "error");
      const page = messagePage(500, "Cannot show this page", errorText(error));
      // A page that polls ends up reloading itself, which would submit the form again.
      return await this.#respond(c, c.req.method === "POST" ? { ...page, isStatic: true } : page);
    });
    return app;
  }

  #addActions(app: Hono<Visited>): void {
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
        this.#commandHandler(action === RESTART ? "canSupport" : "canAct", async (visit, c, run, name, person) => {
          const target = kind && { kind, name };
          const posted = c.req.method === "POST" ? new URLSearchParams(await c.req.text()) : undefined;
          const { live, nowMs, url } = visit;
          const from = { url, nowMs, person, live, store: live.fleet.store, manifests: this.#options.manifests };
          return await actionPage({ ...from, action, target, previews, run }, posted);
        }),
      );
    for (const kind of RESOURCE_KINDS) for (const action of ACTIONS[kind]) add(action, kind);
    for (const action of [START_RUN, APPLY]) add(action);
    add(RESTART, "Device");
    app.get("/devices/:name/logs", this.#deviceHandler(deviceLogsPage));
    app.get("/devices/:name/usage", this.#deviceHandler((_visit, device, run) => usagePage(namesOf(device), run)));
  }

  /** Handles a page that runs a command, and refuses visitors who lack the ability. */
  #commandHandler(ability: keyof Abilities, render: Render<[run: RunCommand, name: string, person: string]>): Handler {
    return this.#pageHandler((visit, c) => {
      const { actor, [ability]: isAble }: Visitor = c.env.visitor;
      const name = c.req.param("name") ?? "";
      if (isAble && actor) return render(visit, c, actor.runOn(name), name, actor.person);
      return {
        ...messagePage(403, "Not allowed", "Your login may not do that. Ask an administrator."),
        isStatic: true,
      };
    });
  }

  /** Handles a page that asks a device. */
  #deviceHandler(render: (visit: Visit, device: Device, run: RunCommand) => Promise<Page>): Handler {
    return this.#commandHandler("canSupport", async (visit, _c, run, name) => {
      const device = visit.live.view.devices.get(name) ??
        await readStoredResource(visit.live.fleet.store, "Device", name);
      if (device === null) return messagePage(404, "Not found", `There is no device named ${name}.`);
      return await render(visit, device, run);
    });
  }

  #pageHandler(render: Render): Handler {
    return async (c) => {
      const [{ visitor }, live] = [c.env, this.#options.fleet()];
      if (visitor === undefined) return c.text("Not found\n", 404);
      if (typeof live === "string") return await this.#respond(c, messagePage(503, "Cannot read the fleet yet", live));
      const visit = new Visit(live, new URL(c.req.url), visitor.canAct, visitor.canSupport);
      if (visitor.note !== undefined) visit.notes.add(visitor.note);
      const page = await render(visit, c);
      return "location" in page ? c.redirect(page.location, 303) : await this.#respond(c, page, visit);
    };
  }

  async #respond(c: Context, page: Page, visit?: Visit): Promise<Response> {
    return pageResponse(await layout(page, this.#options.fleetName, visit), new URL(c.req.url), page);
  }
}

async function deviceLogsPage(visit: Visit, device: Device, run: RunCommand): Promise<Page> {
  const containers = (await visit.rowsWithContainers([device])).flatMap((row) => containersOf(row, visit.nowMs));
  return await logsPage({ ...namesOf(device), containers }, visit, run);
}

function namesOf({ metadata, status }: Device) {
  return { name: metadata.name, hostName: status?.inventory?.hostName };
}
