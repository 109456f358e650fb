/**
 * The frame around every page: navigation, and the banners that warn of missing or outdated data.
 *
 * @module
 */
import { age } from "../../fleet/display/format.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { DASHBOARD_OLD_AFTER_MS, DASHBOARD_POLL_MS } from "../model/live_fleet.ts";
import type { Visit } from "../model/visit.ts";
import { formatCount, h, type Markup, type MarkupContent, timeText } from "./markup.ts";

export interface Page {
  readonly title: string;
  readonly body: MarkupContent;
  readonly status?: 200 | 400 | 401 | 403 | 404 | 409 | 410 | 422 | 429 | 500 | 502 | 503;
  /** Set if the page must not refresh by itself, as for a confirmation question, a command's result or a log. */
  readonly isStatic?: true;
}

/** Sends the browser from a submitted form to a page that it can reload. */
export interface Redirect {
  /** A relative URL, which works under any path prefix. */
  readonly location: string;
}

const TABS = [["/", "Now"], ["/releases", "Releases"], ["/deployments", "Deployments"], ["/runs", "Tasks"], [
  "/devices",
  "Devices",
]] as const;

export function heading(title: string, lead: MarkupContent, controls?: MarkupContent): Markup {
  return h`<div class="heading"><div><h1>${title}</h1><p class="lead">${lead}</p></div>${controls}</div>`;
}

export function messagePage(status: NonNullable<Page["status"]>, title: string, text: string): Page {
  return { title, status, body: heading(title, text) };
}

/** Returns the relative path from a page to `/`, which works under any path prefix that a proxy adds. */
function relativeRoot(pathname: string): string {
  return "../".repeat(pathname.split("/").length - 2) || "./";
}

/**
 * Makes a page's URLs relative, so that templates can use absolute paths and still work under a path prefix. The
 * pattern matches only attributes, because quotes in text are escaped.
 */
function withRelativeLinks(page: Markup, pathname: string): string {
  return page.replace(/(?<=\s(?:href|src|action)=")\//g, relativeRoot(pathname));
}

export function pageResponse(markup: Markup, { pathname }: URL, { status = 200 }: Page): Response {
  const headers = { "content-type": "text/html; charset=UTF-8" };
  return new Response(withRelativeLinks(markup, pathname), { status, headers });
}

/** What surrounds a page. */
interface Surroundings {
  readonly fleetName: string;
  readonly tabs?: readonly (readonly [path: string, name: string])[];
  /** The path of the current tab. */
  readonly section?: string;
  /** The number of urgent findings. */
  readonly urgent?: number;
  /** Who the visitor is, or what they may do. */
  readonly visitor?: string | undefined;
  readonly notes?: readonly string[];
  /** The time, and how old the page's data is. Undefined if the page has no data. */
  readonly live?: (Pick<Visit, "lagMs" | "nowMs"> & { readonly oldSinceMs?: number | undefined }) | undefined;
}

/** Renders a page of the whole fleet as an HTML document. `visit` is undefined if there is no fleet to show. */
export async function layout(page: Page, fleetName: string, visit?: Visit): Promise<Markup> {
  if (visit === undefined) return frame(page, { fleetName, tabs: TABS });
  const { findings } = await visit.report();
  const operator = findings.find(({ code }) => code === "OperatorDown");
  return frame(page, {
    fleetName,
    tabs: TABS,
    section: `/${visit.url.pathname.split("/")[1]}`.replace("/schedules", "/runs"),
    urgent: findings.filter(({ urgent }) => urgent).length,
    visitor: visit.canAct || visit.canSupport ? undefined : "read-only",
    notes: [...operator ? [`${operator.what}, so states and counts may be out of date`] : [], ...caveats(visit)],
    live: { nowMs: visit.nowMs, lagMs: visit.lagMs, oldSinceMs: visit.live.oldSinceMs },
  });
}

/** Renders any page as an HTML document. It reads nothing of the fleet. */
export function frame({ body, isStatic, title }: Page, surroundings: Surroundings): Markup {
  const { fleetName, live, notes = [], section, urgent = 0, visitor } = surroundings;
  const tabs = surroundings.tabs?.map(([path, name]) => {
    const badge = path === "/" && urgent > 0 &&
      h` <span class="badge">${urgent}<span class="unseen"> urgent</span></span>`;
    return h`<a href="${path}" ${path === section && h`aria-current="page"`}>${name}${badge}</a>`;
  });
  const outage = live?.oldSinceMs !== undefined && h`<p class="alarm"><b>Out of date.</b>
    The dashboard lost contact with the fleet at ${timeText(live.oldSinceMs, live.nowMs)} UTC, and keeps trying.</p>`;
  return h`<!doctype html>
<html lang="en">
<head>
  <meta charset="utf-8">
  <meta name="viewport" content="width=device-width, initial-scale=1">
  <title>${urgent > 0 && `(${urgent}) `}${title} · ${fleetName} · Harmony Fleet</title>
  <link rel="icon" href="/icon.svg">
  <link rel="stylesheet" href="/style.css">
  <script type="module" src="/live.js"></script>
</head>
<body ${!isStatic && h`data-poll-ms="${DASHBOARD_POLL_MS}" data-timeout-ms="${DASHBOARD_OLD_AFTER_MS}"`}>
  <div id="offline" role="alert"></div>
  <div id="spoken" class="unseen" role="status"></div>
  <div id="page">
    <header>
      <a class="skip" href="#main">Skip to content</a>
      <span class="brand"><img src="/icon.svg" alt="" width="22" height="22">Harmony Fleet</span>
      <nav aria-label="Pages">${tabs}</nav>
      <p class="pulse">${fleetName}${visitor && ` · ${visitor}`}${
    live && !isStatic && !outage && liveIndicator(live)
  }</p>
    </header>
    <div id="outage" role="alert">${outage}</div>
    <main id="main"><div id="notes">${notes.map((note) => h`<p class="banner">${note}</p>`)}</div>${body}</main>
  </div>
</body>
</html>`;
}

function liveIndicator({ lagMs, nowMs }: Pick<Visit, "lagMs" | "nowMs">): Markup {
  return h` <span class="live">Live at ${timeText(nowMs, nowMs)} UTC${
    lagMs > 0 && `, details ${age(lagMs)} old`
  }</span>`;
}

function* caveats({ live, notes }: Visit): Iterable<string> {
  if (!live.isLoaded) {
    yield `Still reading the fleet: ${
      formatCount(live.view.devices.size, "device")
    } so far. Counts and lists are incomplete.`;
  }
  if (live.isStoreUnused) yield "This dashboard reads a store or namespace that the operator does not use";
  for (const [kind, problems] of live.unreadable) {
    const [first] = problems.values();
    if (first) yield `${formatCount(problems.size, `unreadable ${KINDS[kind].singular}`)} left out. ${first}`;
  }
  yield* notes;
}
