/**
 * Renders the tables and descriptions of `fleet/display/` as HTML, as `fleetctl/render/` does as text. Also renders
 * findings, with the buttons and commands that they suggest.
 *
 * @module
 */
import { DEVICE_PROBLEMS } from "../../fleet/devices/health/health.ts";
import { type Advice, type Block, type CellValue, type Column, shownColumns } from "../../fleet/display/blocks.ts";
import { ageOf } from "../../fleet/display/format.ts";
import type { Step, SuggestedAction } from "../../fleet/display/suggestions.ts";
import type { Finding } from "../../fleet/status/finding.ts";
import type { ShellCommand } from "../../lib/shell_command.ts";
import { type Action, actionPath, actionsFor, commandLine, isDeletion, RESTART, shellText } from "../model/actions.ts";
import { queryOf } from "../model/query.ts";
import type { Visit } from "../model/visit.ts";
import {
  formatNumber,
  formatTimes,
  h,
  link,
  logsPath,
  type Markup,
  type MarkupContent,
  panel,
  parseSubject,
  remark,
  resourcePath,
  time,
  usagePath,
  withQuery,
} from "./markup.ts";
import { withFamiliarNames } from "../../fleet/devices/listing/familiar_names.ts";

/** Devices or resources per page: small enough to refresh on a phone. */
const DASHBOARD_ROWS_MAX = 100;

export function cell(value: CellValue): MarkupContent {
  if (value === undefined) return h`<span class="faint">–</span>`;
  return typeof value === "string"
    ? formatTimes(value)
    : h`<span class="${value.tone}">${formatTimes(value.text)}</span>`;
}

export function cellText(value: CellValue): string | undefined {
  return typeof value === "string" ? value : value?.text;
}

/** Renders the buttons at the end of a table row. */
type RowControls<Row> = (row: Row) => MarkupContent;

/**
 * Renders a table, or nothing if there are no rows.
 *
 * @param pathOf Returns the page that a row's first cell links to
 */
export function table<Row>(
  label: string,
  all: readonly Column<Row>[],
  rows: readonly Row[],
  pathOf?: (row: Row) => string | undefined,
  controlsOf?: RowControls<Row>,
): MarkupContent {
  if (rows.length === 0) return undefined;
  const columns = shownColumns(all, rows);
  const style = ({ align, cuttable, title }: Column<Row>) =>
    align ?? (cuttable || /MESSAGE|URL|SHA/.test(title) ? "prose" : undefined);
  const line = (row: Row) =>
    columns.map((column, index) => {
      const value = column.cell(row);
      if (index === 0) return h`<th scope="row" class="${column.align}">${link(pathOf?.(row), cell(value))}</th>`;
      return h`<td class="${value ? style(column) : `${column.align ?? ""} blank`}" data-title="${column.title}">${
        cell(value)
      }</td>`;
    });
  const titles = columns.map(({ align, title }) => h`<th scope="col" class="${align}">${title}</th>`);
  const buttons = (row: Row) => controlsOf && h`<td class="buttons">${controlsOf(row)}</td>`;
  return h`<div class="scroll" tabindex="0" role="group" aria-label="${label}"><table>
    <thead><tr>${titles}${controlsOf && h`<td></td>`}</tr></thead>
    <tbody>${rows.map((row) => h`<tr data-key="${pathOf?.(row)}">${line(row)}${buttons(row)}</tr>`)}</tbody>
  </table></div>`;
}

/** Returns the rows that `?page=` selects, and the links to the previous and next pages. */
export function paginate<Row>(
  { url }: { readonly url: URL },
  all: readonly Row[],
  anchor = "",
  size = DASHBOARD_ROWS_MAX,
) {
  const { pathname, searchParams } = url;
  const last = Math.max(1, Math.ceil(all.length / size));
  // Limit the page number, because the list can shrink while somebody is on its last page.
  const page = Math.min(last, Math.max(1, parseInt(queryOf(url, "page") ?? "") || 1));
  const rows = all.slice((page - 1) * size, page * size);
  const step = (to: number, text: string) =>
    to >= 1 && to <= last &&
    h`<a class="button" href="${
      withQuery(pathname, { ...Object.fromEntries(searchParams), page: `${to}` })
    }${anchor}">${text}</a>`;
  const range = `${formatNumber((page - 1) * size + 1)}–${formatNumber((page - 1) * size + rows.length)} of ${
    formatNumber(all.length)
  }`;
  return {
    rows,
    pager: last > 1 && h`<p class="pager">${range} ${step(page - 1, "Previous")} ${step(page + 1, "Next")}</p>`,
  };
}

/**
 * Renders a resource's description as panels. Leaves out counts, which a page shows as links above its list of devices.
 */
export function description(
  blocks: readonly Block[],
  frame = panel,
  controlsOf?: RowControls<readonly CellValue[]>,
): MarkupContent {
  return blocks.map((block) => {
    const title = "title" in block ? block.title : "Details";
    const content = renderBlocks("title" in block ? block.blocks : [block], title, controlsOf);
    const hint = "hint" in block && block.hint && remark(block.hint);
    return content.length > 0 && frame(title, hint, content);
  });
}

function renderBlocks(
  blocks: readonly Block[],
  label: string,
  controlsOf?: RowControls<readonly CellValue[]>,
): MarkupContent[] {
  return blocks.map((block): MarkupContent => {
    if ("counts" in block) return undefined;
    if ("rows" in block) return table(label, block.columns, block.rows, undefined, controlsOf);
    if ("lines" in block) return block.lines.length > 0 && lines(block.onPage ?? block.lines);
    if ("fields" in block) {
      const fields = block.fields.filter(([, value]) => value !== undefined);
      return fields.length > 0 &&
        h`<dl>${fields.map(([name, value]) => h`<dt>${name}</dt><dd>${cell(value)}</dd>`)}</dl>`;
    }
    const inner = renderBlocks(block.blocks, block.title);
    return inner.length > 0 && h`<h3>${block.title}</h3>${inner}`;
  }).filter(Boolean);
}

export function lines(texts: readonly string[]): Markup {
  return h`<pre>${texts.map((text) => h`${text}\n`)}</pre>`;
}

export function advicePanel(visit: Visit, advice: readonly Advice[], frame = panel): MarkupContent {
  const item = (step: Step) => {
    if (typeof step === "string") return h`<li>${formatTimes(step)}</li>`;
    return h`<li>${step.words}: ${link(logsPathOf(visit, step.action), h`<code>${step.command}</code>`)}</li>`;
  };
  return advice.length > 0 &&
    frame(
      "What to do next",
      advice.map(({ problem, steps }) => h`<h3>${formatTimes(problem)}</h3><ol class="steps">${steps.map(item)}</ol>`),
    );
}

export function copyable(command: ShellCommand): Markup {
  // Wrap each word in a span, so that a narrow screen does not break an option at its dashes.
  const words = command.split(" ").map((word, index) => h`${index > 0 && " "}<span>${word}</span>`);
  return h`<span class="command"><code>${words}</code>
    <button type="button" data-copy aria-label="Copy ${command}">Copy</button></span>`;
}

function button(action: Action, name: string | undefined, style = action.destructive ? "bad" : ""): Markup {
  return h`<a class="button ${style}" href="${actionPath(action, name)}">${action.label}…</a>`;
}

/** Renders what a command has printed beside its result. */
export function noteBanners(notes: string): MarkupContent {
  return notes.split("\n").map((note) =>
    note && h`<p class="banner">${formatTimes(note.replace(/^fleetctl: /, ""))}</p>`
  );
}

/** Renders the buttons that lead to a device's logs and usage. Without a container, the log is the agent's. */
export function supportButtons(device: string, container?: string): MarkupContent {
  return h`<a class="button" href="${logsPath(device, { container })}">Logs</a>
    <a class="button" href="${usagePath(device)}">CPU and memory</a>`;
}

/** Renders sections whose rows each begin with a container's name, such as `web/app`. */
export function containersPanel(blocks: readonly Block[], device: string, canSupport: boolean): MarkupContent {
  return description(
    blocks,
    panel,
    canSupport ? ([name]) => containerButtons(device, cellText(name) ?? "") : undefined,
  );
}

/**
 * Renders a container's Logs and Restart buttons. Restart leads straight to the confirmation, because the button
 * submits the container's name, which is the only input.
 */
function containerButtons(device: string, container: string): MarkupContent {
  return h`<form class="controls" method="post" action="${actionPath(RESTART, device)}" data-key="${container}">
    <a class="button" href="${logsPath(device, { container })}" aria-label="Logs of ${container}">Logs</a>
    <button class="button" name="operand" value="${container}" aria-label="Restart ${container}">Restart…</button>
  </form>`;
}

/**
 * Renders the actions as buttons, or on a read-only dashboard as commands to copy.
 *
 * @param options.first A link to show before the buttons or commands
 * @param options.last A link to show after the buttons, but before Delete
 * @param options.main The action whose button comes first and stands out
 */
export function controls(
  { canAct }: Visit,
  actions: readonly Action[],
  name?: string,
  { first, last, main }: {
    readonly first?: MarkupContent;
    readonly last?: MarkupContent;
    readonly main?: Action | undefined;
  } = {},
): MarkupContent {
  if (canAct) {
    const others = actions.filter((action) => action !== main && !isDeletion(action));
    const buttons = [
      main && button(main, name, "primary"),
      others.map((action) => button(action, name)),
      last,
      actions.filter(isDeletion).map((action) => h`<span class="apart">${button(action, name)}</span>`),
    ];
    return h`<p class="controls">${first}${buttons}</p>`;
  }
  const commands = actions.map((action) => {
    const required = action.fields?.filter(({ required }) => required) ?? [];
    const placeholders = new URLSearchParams(required.map(({ label, name }) => [name, label.toUpperCase()]));
    return h`<p>${copyable(shellText(commandLine(action, name, placeholders).argv))}</p>`;
  });
  const folded = h`<details class="commands"><summary>Commands</summary>${commands}</details>`;
  return first ? h`<div class="controls">${first}${folded}</div>` : folded;
}

/**
 * Returns the first action that a resource's findings (its reported problems) suggest and that is among `offered`. It
 * never returns `proceed`, `retry` or `delete`: findings mention them, but none of them cures a bad change.
 */
export function advisedAction(
  findings: readonly Finding[],
  offered: readonly Action[],
  name: string,
): Action | undefined {
  return findings.flatMap(({ actions = [] }) => actions)
    .filter((one) => one.name === name && !["proceed", "retry", "delete"].includes(one.verb))
    .flatMap((one) => offered.filter(({ command }) => command === subcommandOf(one)))
    .at(0);
}

export function findingCard(visit: Visit, original: Finding): Markup {
  const finding = withFamiliarNames(original, visit.live.view.devices);
  const { code, since, subject, urgent, what } = finding;
  const { name, path, word } = parseSubject(subject);
  const isOwnPage = path === visit.url.pathname;
  // The front page needs no "Can wait" tag, because it lists those findings under a title that says so.
  const tag = (urgent || isOwnPage) && h`<span class="tag">${urgent ? "Urgent" : "Can wait"}</span>`;
  return h`<article class="finding ${urgent && "urgent"}" data-key="${code} ${subject}">
    <p class="about">
      ${tag} ${!isOwnPage && h`<span>${word} <b>${link(path, name)}</b></span>`} ${sinceNote(visit, since)}
    </p>
    <h3>${formatCountsAndTimes(what)}</h3>${explanation(visit, finding)}
  </article>`;
}

/**
 * Renders a problem (a finding) as one line that the reader can expand. The link to the affected resource is in the
 * expanded part, because a screen reader takes the whole line for a button.
 */
export function foldedFinding(visit: Visit, original: Finding): Markup {
  const finding = withFamiliarNames(original, visit.live.view.devices);
  const { code, since, subject, what } = finding;
  const { name, path, word } = parseSubject(subject);
  return h`<details class="finding" data-key="${code} ${subject}">
    <summary>${name && h`<span class="faint">${word}</span> <b>${name}</b>: `}${formatCountsAndTimes(what)}</summary>
    <p class="about">${path && link(path, `Open ${word} ${name}`)} ${sinceNote(visit, since)}</p>
    ${explanation(visit, finding)}
  </details>`;
}

function sinceNote({ nowMs }: Visit, since: string | undefined): MarkupContent {
  return since && h`<span class="since">since ${time(since, nowMs)} (${ageOf(since, nowMs)})</span>`;
}

function explanation(visit: Visit, finding: Finding): Markup {
  const { actions = [], command, next, subject, urgent, why } = finding;
  const { kind, name, path } = parseSubject(subject);
  const { canAct, live, nowMs, url } = visit;
  // A resource's own page already shows its buttons, devices and description, so a problem reported there need not
  // offer them again.
  const isOwnPage = path === url.pathname;
  const resource = kind && live.resources(kind).get(name);
  const suggested = (resource ? actionsFor(kind, resource, nowMs) : [])
    .filter((action) => actions.some((one) => one.name === name && subcommandOf(one) === action.command));
  const main = urgent ? advisedAction([finding], suggested, name) : undefined;
  const first = actions.find((action) => action.command === command);
  const devices = devicesPath(finding, first);
  const logs = logsPathOf(visit, actions.find(({ verb }) => verb === "logs"));
  const showsSubject = first?.verb === "devices" || (first?.verb === "describe" && first.noun !== "device");
  const isCommandNeedless = isOwnPage && showsSubject;
  const answers = [
    canAct && !isOwnPage && suggested.map((action) => button(action, name, action === main ? "primary" : undefined)),
    devices && !isCommandNeedless && h`<a class="button" href="${devices}">Show devices</a>`,
    logs && h`<a class="button" href="${logs}">Show logs</a>`,
    !isCommandNeedless && copyable(command),
  ];
  return h`<div class="why">${why.map((line) => h`<p>${formatCountsAndTimes(line)}</p>`)}</div>
    <p><b>If nobody acts:</b> ${formatCountsAndTimes(next)}</p>
    ${answers.some(Boolean) && h`<p class="controls">${answers}</p>`}`;
}

/** Returns the path of the page for the log that a suggested command reads. A read-only dashboard has no such page. */
function logsPathOf({ canSupport }: Visit, action: SuggestedAction | undefined): string | undefined {
  if (!canSupport || action?.log === undefined || action.name === undefined) return undefined;
  const { container, host, previous } = action.log;
  return logsPath(action.name, { container, host, previous: previous ? "on" : undefined });
}

/** Returns the `command` under which `ACTIONS` lists a suggested action, such as `release undo`. */
function subcommandOf({ noun, verb }: SuggestedAction): string {
  return verb === "delete" ? `${verb} ${noun}` : `${noun} ${verb}`;
}

/**
 * Formats the timestamps in a finding's text, and adds thousands separators to its counts. Numbers after ": " stay as
 * they are, because that part may quote a device.
 */
function formatCountsAndTimes(text: string): MarkupContent {
  const counts = /(?<=^| )[1-9]\d{3,6}(?= (?:of|more|such|that|have|devices)\b)/g;
  return formatTimes(
    text.replace(/^.*?(?=: |$)/s, (own) => own.replace(counts, (digits) => formatNumber(Number(digits)))),
  );
}

/** Returns the path of the page that shows the devices that a finding is about, if there is such a page. */
function devicesPath({ code, subject, urgent }: Finding, action: SuggestedAction | undefined): string | undefined {
  const { path = "/devices" } = parseSubject(subject);
  if (code === "DevicesDown" || (code === "SiteDown" && subject === "fleet")) {
    return withQuery(path, { health: "down" });
  }
  if (code === "SiteSilent" || code === "SiteDown") return path;
  // Filter silent devices by health only if the problem is not urgent. A wholly silent fleet is urgent even before its
  // intermittent devices are overdue, and the filter would hide those devices.
  if (code === "DevicesSilent") {
    return withQuery(path, { liveness: "Silent", finding: code, health: urgent ? undefined : "silent" });
  }
  const isOfDevices = subject === "fleet" && code !== "Unreadable" && DEVICE_PROBLEMS.some((one) => one === code);
  if (isOfDevices) return withQuery(path, { finding: code });
  const { name, noun, phase, verb } = action ?? {};
  if (verb === "devices") return `${withQuery(path, { phase })}#devices`;
  return verb === "describe" && noun === "device" && name !== undefined ? resourcePath("Device", name) : undefined;
}
