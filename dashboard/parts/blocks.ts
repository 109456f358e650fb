/**
 * Renders the tables and descriptions of `fleet/display/` as HTML, as `fleetctl/render/` does as text.
 *
 * @module
 */
import type { Advice, Block, CellValue, Column } from "../../fleet/display/blocks.ts";
import type { Visit } from "../model/visit.ts";
import { type Content, h, link, type Markup, number, panel, withQuery } from "./markup.ts";

/** Devices or resources per page: small enough to refresh on a phone. */
const DASHBOARD_ROWS_MAX = 100;

export function cell(value: CellValue): Content {
  if (value === undefined) return h`<span class="faint">–</span>`;
  return typeof value === "string" ? value : h`<span class="${value.tone}">${value.text}</span>`;
}

/** @param pathOf Makes the first column a link */
export function table<Row>(
  label: string,
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  pathOf?: (row: Row) => string | undefined,
): Content {
  if (rows.length === 0) return undefined;
  const style = ({ align, cuttable, title }: Column<Row>) =>
    align ?? (cuttable || /MESSAGE|URL|SHA/.test(title) ? "prose" : undefined);
  const line = (row: Row) =>
    columns.map((column, index) => {
      const value = column.cell(row);
      if (index === 0) return h`<th scope="row">${link(pathOf?.(row), cell(value))}</th>`;
      return h`<td class="${value ? style(column) : `${column.align ?? ""} blank`}" data-title="${column.title}">${
        cell(value)
      }</td>`;
    });
  return h`<div class="scroll" tabindex="0" role="group" aria-label="${label}"><table>
    <thead><tr>${columns.map(({ align, title }) => h`<th scope="col" class="${align}">${title}</th>`)}</tr></thead>
    <tbody>${rows.map((row) => h`<tr data-key="${pathOf?.(row)}">${line(row)}</tr>`)}</tbody>
  </table></div>`;
}

/** The rows that `?page=` selects, and the links to their neighbours. */
export function paged<Row>(visit: Visit, all: readonly Row[], anchor = "", size = DASHBOARD_ROWS_MAX) {
  const { pathname, searchParams } = visit.url;
  const last = Math.max(1, Math.ceil(all.length / size));
  // A list can shrink while somebody is on its last page.
  const page = Math.min(last, Math.max(1, parseInt(visit.query("page") ?? "") || 1));
  const rows = all.slice((page - 1) * size, page * size);
  const step = (to: number, text: string) =>
    to >= 1 && to <= last &&
    h`<a class="button" href="${
      withQuery(pathname, { ...Object.fromEntries(searchParams), page: `${to}` })
    }${anchor}">${text}</a>`;
  const range = `${number((page - 1) * size + 1)}–${number((page - 1) * size + rows.length)} of ${number(all.length)}`;
  return {
    rows,
    pager: last > 1 && h`<p class="pager">${range} ${step(page - 1, "Previous")} ${step(page + 1, "Next")}</p>`,
  };
}

/** Leaves out counts, which a page shows as links above its list of devices. */
export function description(blocks: readonly Block[]): Content {
  return blocks.map((block) => {
    const title = "title" in block ? block.title : "Details";
    const content = contents("title" in block ? block.blocks : [block], title);
    return content.length > 0 && panel(title, content);
  });
}

function contents(blocks: readonly Block[], label: string): Content[] {
  return blocks.map((block): Content => {
    if ("counts" in block) return undefined;
    if ("rows" in block) return table(label, block.columns, block.rows);
    if ("lines" in block) return block.lines.length > 0 && lines(block.lines);
    if ("fields" in block) {
      const fields = block.fields.filter(([, value]) => value !== undefined);
      return fields.length > 0 &&
        h`<dl>${fields.map(([name, value]) => h`<dt>${name}</dt><dd>${cell(value)}</dd>`)}</dl>`;
    }
    const inner = contents(block.blocks, block.title);
    return inner.length > 0 && h`<h3>${block.title}</h3>${inner}`;
  }).filter(Boolean);
}

export function lines(texts: readonly string[]): Markup {
  return h`<pre>${texts.map((text) => h`${text}\n`)}</pre>`;
}

export function advicePanel(advice: readonly Advice[]): Content {
  const step = (text: string) => {
    const [, words = text, command] =
      /^(.*?: )((?:fleetctl|fleet-updater|journalctl|podman|systemctl) .*)$/.exec(text) ?? [];
    return h`<li>${command === undefined ? text : h`${words}<code>${command}</code>`}</li>`;
  };
  return advice.length > 0 &&
    panel(
      "What to do next",
      advice.map(({ problem, steps }) => h`<h3>${problem}</h3><ol class="steps">${steps.map(step)}</ol>`),
    );
}
