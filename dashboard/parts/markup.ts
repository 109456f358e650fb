/**
 * The template tag behind all of the dashboard's HTML, and the way it writes numbers, times and links.
 *
 * @module
 */
import { html } from "hono/html";
import type { HtmlEscapedString } from "hono/utils/html";
import { RESOURCE_KINDS, type ResourceKind } from "../../contracts/resources/resource.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { SITE_LABEL } from "../../fleet/rollout/target.ts";
import { printable } from "../../lib/printable.ts";

export type Markup = HtmlEscapedString;
/** A value that a template can contain. `false` and `undefined` render as nothing. */
export type MarkupContent = Markup | string | number | false | undefined | readonly MarkupContent[];

/**
 * The template tag for HTML. It escapes every string, and makes visible the characters that could hide or reorder text.
 */
export function h(strings: TemplateStringsArray, ...values: MarkupContent[]): Markup {
  const makePrintable = (value: MarkupContent): MarkupContent =>
    typeof value === "string" ? printable(value) : Array.isArray(value) ? value.map(makePrintable) : value;
  return html(strings, ...values.map(makePrintable)) as Markup;
}

/** Escapes markup but keeps every character, for a form value that must come back unchanged. */
export function verbatim(text: string): Markup {
  return html`${text}` as Markup;
}

/** Formats a number with thousands separators, as in `12,480`. */
export function formatNumber(count: number): string {
  return String(count).replace(/\B(?=(\d{3})+$)/g, ",");
}

/** Formats a count with its noun, as in `12,480 devices`. */
export function formatCount(count: number, noun: string): string {
  return `${formatNumber(count)} ${noun}${count === 1 ? "" : "s"}`;
}

export function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

export const DAY_MS = 86_400_000;

/** Formats a day in UTC, as in `9 Jun`. */
export function dayText(atMs: number): string {
  return new Date(atMs).toUTCString().slice(5, 11).replace(/^0/, "");
}

/** Formats a time in UTC, in the shortest unambiguous form: `03:07`, `9 Jun 03:07` or `9 Jun 2025`. */
export function timeText(at: string | number, nowMs: number): string {
  const date = new Date(at);
  const [atMs, clock] = [date.getTime(), date.toUTCString().slice(-12, -7)];
  if (Math.floor(atMs / DAY_MS) === Math.floor(nowMs / DAY_MS)) return clock;
  return `${dayText(atMs)} ${Math.abs(atMs - nowMs) < 180 * DAY_MS ? clock : date.getUTCFullYear()}`;
}

export function time(at: string, nowMs: number): Markup {
  return h`<time datetime="${at}" title="${at}">${timeText(at, nowMs)}</time>`;
}

const INSTANT = /(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z)/;

/** Rewrites the ISO timestamps in a text into the form `9 Jun 2025 03:07`. */
export function formatTimes(text: string): MarkupContent {
  return text.split(INSTANT).map((part, index) => {
    const atMs = index % 2 === 0 ? NaN : Date.parse(part);
    if (Number.isNaN(atMs)) return part;
    return h`<time datetime="${part}" title="${part}">${dayText(atMs)} ${part.slice(0, 4)} ${
      part.slice(11, 16)
    }</time>`;
  });
}

export const KIND_PATHS: Readonly<Record<ResourceKind, string>> = {
  Device: "/devices",
  AgentRelease: "/releases",
  FleetDeployment: "/deployments",
  TaskRun: "/runs",
  TaskSchedule: "/schedules",
};

export function withQuery(path: string, query: Readonly<Record<string, string | undefined>>): string {
  const given = Object.entries(query).flatMap(([name, value]) => value ? [[name, value]] : []);
  return given.length === 0 ? path : `${path}?${new URLSearchParams(given)}`;
}

export function resourcePath(kind: ResourceKind, name: string): string {
  return `${KIND_PATHS[kind]}/${encodeURIComponent(name)}`;
}

/** Returns the path of a device's log page. Without a container or a host log, the page shows the agent's own log. */
export function logsPath(
  device: string,
  log: Partial<Record<"container" | "host" | "previous", string | undefined>> = {},
): string {
  return withQuery(`${resourcePath("Device", device)}/logs`, log);
}

export function usagePath(device: string): string {
  return `${resourcePath("Device", device)}/usage`;
}

/** Returns the path of an ended run's page. The path includes the run's UID, because names can be reused. */
export function endedRunPath({ name, runId }: { readonly name: string; readonly runId: string }): string {
  return withQuery(resourcePath("TaskRun", name), { uid: runId });
}

export function sitePath(site: string): string {
  return withQuery("/devices", { q: `${SITE_LABEL}=${site}` });
}

/**
 * Parses the subject of a reported problem (a finding), such as `release/agent`. Returns the subject's kind, its name
 * and the path of its page.
 */
export function parseSubject(subject: string) {
  const [word = "", name = ""] = subject.split("/");
  const kind = RESOURCE_KINDS.find((known) => KINDS[known].singular === word);
  return {
    word: kind === "TaskRun" ? "task" : word,
    name,
    kind,
    path: kind ? resourcePath(kind, name) : word === "site" ? sitePath(name) : undefined,
  };
}

export function link(path: string | undefined, content: MarkupContent): MarkupContent {
  return path === undefined ? content : h`<a href="${path}">${content}</a>`;
}

function idOf(title: string): string {
  return title.toLowerCase().replace(/\W+/g, "-");
}

/** Renders a section with a title. The section's id is the title in kebab case. */
export function panel(title: string, ...content: MarkupContent[]): Markup {
  return panelAt(idOf(title), title, ...content);
}

/** A panel whose id is part of an address, and so must not depend on its title. */
export function panelAt(id: string, title: string, ...content: MarkupContent[]): Markup {
  return h`<section class="panel" id="${id}"><h2>${title}</h2>${content}</section>`;
}

/** A panel that shows only its title until the reader opens it. */
export function foldedPanel(title: string, ...content: MarkupContent[]): Markup {
  return h`<details class="panel" id="${idOf(title)}"><summary><h2>${title}</h2></summary>${content}</details>`;
}

/** The options of a filter, each with its value and its text, after the option "any". */
export function options(choices: readonly (readonly string[])[], chosen = ""): MarkupContent {
  return [["", "any"], ...choices].map(([value, text]) =>
    h`<option value="${value}" ${value === chosen && "selected"}>${text}</option>`
  );
}

export function remark(text: string): Markup {
  return h`<p class="faint">${text}</p>`;
}

export const READING = remark("Reading…");
