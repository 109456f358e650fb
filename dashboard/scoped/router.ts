/**
 * The pages of a person whose access rule covers part of the fleet. Their handlers get only a {@link ScopedFleet}.
 *
 * @module
 */
import { type Context, Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { etag } from "hono/etag";
import { systemClock } from "../../lib/deadline.ts";
import type { ScopedFleet } from "../access/scoped_fleet.ts";
import { actionPath, RESTART } from "../model/actions.ts";
import { Previews } from "../model/previews.ts";
import { actionPage } from "../pages/action.ts";
import { logsPage } from "../pages/logs.ts";
import { usagePage } from "../pages/usage.ts";
import { frame, messagePage, type Page, pageResponse, type Redirect } from "../parts/layout.ts";
import { scopedDevicePage, scopedDevicesPage } from "./devices.ts";

/** Maximum size of a submitted form, in bytes. It has only a container's name, or a preview's id. */
const FORM_MAX_BYTES = 4_096;

type Scoped = { Bindings: { readonly fleet: ScopedFleet } };

interface ScopedRequest {
  readonly fleet: ScopedFleet;
  readonly url: URL;
  /** The device in the path, if it has one. */
  readonly name: string;
  readonly posted: URLSearchParams | undefined;
}

/** Creates the router. It rejects with a handler's error, which the gate turns into a page. */
export function scopedRouter(fleetName: string): Hono<Scoped> {
  const previews = new Previews(systemClock);
  const handler = (render: (request: ScopedRequest) => Promise<Page | Redirect>) => async (c: Context<Scoped>) => {
    const { fleet } = c.env;
    const url = new URL(c.req.url);
    const posted = c.req.method === "POST" ? new URLSearchParams(await c.req.text()) : undefined;
    const page = await render({ fleet, url, name: c.req.param("name") ?? "", posted });
    if ("location" in page) return c.redirect(page.location, 303);
    const markup = frame(page, {
      fleetName,
      tabs: [["/devices", "Devices"]],
      section: "/devices",
      visitor: fleet.holder,
      notes: fleet.supportProblem === undefined ? [] : [fleet.supportProblem],
      live: { nowMs: fleet.nowMs(), lagMs: 0 },
    });
    return pageResponse(markup, url, page);
  };
  const app = new Hono<Scoped>({ strict: false });
  app.use(bodyLimit({ maxSize: FORM_MAX_BYTES, onError: (c) => c.text("Cannot accept such a large form\n", 413) }));
  app.get("*", etag());
  for (const path of ["/", "/devices"]) app.get(path, handler(({ fleet, url }) => scopedDevicesPage(fleet, url)));
  app.get("/devices/:name", handler(({ fleet, name }) => scopedDevicePage(fleet, name)));
  app.get(
    "/devices/:name/logs",
    handler(async ({ fleet, name, url }) => {
      const device = fleet.device(name);
      const { run } = device.support();
      const { containers, machine } = await device.summary();
      const viewer = { url, canAct: false, hidesCommand: true } as const;
      return await logsPage({ name, hostName: machine.hostName, containers }, viewer, run);
    }),
  );
  app.get(
    "/devices/:name/usage",
    handler(async ({ fleet, name }) => {
      const device = fleet.device(name);
      const { run } = device.support();
      const { machine } = await device.summary();
      return await usagePage({ name, hostName: machine.hostName }, run, { hidesCommand: true });
    }),
  );
  app.on(
    ["GET", "POST"],
    `${actionPath(RESTART)}/:name`,
    handler(({ fleet, name, posted, url }) => {
      const { store, support } = fleet.device(name);
      const from = { url, store, nowMs: fleet.nowMs(), person: fleet.holder };
      const target = { kind: "Device", name } as const;
      return actionPage({ ...from, action: RESTART, target, previews, run: support().run, hidesCommand: true }, posted);
    }),
  );
  app.notFound(handler(async () => messagePage(404, "Not found", "There is no such page.")));
  app.onError((error) => Promise.reject(error));
  return app;
}
