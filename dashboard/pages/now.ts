/**
 * The front page, in the order in which a person on call asks: what needs attention, what can wait, and what is
 * under way.
 *
 * @module
 */
import type { TaskHistoryRecord } from "../../contracts/tasks/task_run.ts";
import { DEVICE_STATES } from "../../fleet/devices/health/device_state.ts";
import { age, joined } from "../../fleet/display/format.ts";
import { reasonsText } from "../../fleet/rollout/rollout_history.ts";
import type { Finding } from "../../fleet/status/finding.ts";
import type { SiteCounts } from "../../fleet/status/fleet_counts.ts";
import { headline, IF_IT_HAD_DEVICES, statesText } from "../../fleet/status/report.ts";
import type { FindingsReport, Visit } from "../model/visit.ts";
import { findingCard, foldedFinding } from "../parts/blocks.ts";
import { curveChart, isMoving, progressLine } from "../parts/curves.ts";
import { heading, type Page } from "../parts/layout.ts";
import {
  DAY_MS,
  endedRunPath,
  formatCount,
  formatNumber,
  h,
  link,
  type MarkupContent,
  panel,
  parseSubject,
  READING,
  remark,
  sitePath,
  time,
  withQuery,
} from "../parts/markup.ts";
import { AGENT_STATES, ON_HOLD } from "./devices.ts";
import { resourceTable } from "./resource.ts";
import { runMark } from "./runs.ts";

/** Maximum number of items in each part of the front page. The page says what it leaves out. */
const SHOWN_MAX = { findings: 30, unfolded: 3, lines: 30, curves: 12, siteTiles: 96, sites: 4, upcoming: 5, runs: 5 };

export async function nowPage(visit: Visit): Promise<Page> {
  const [report, ended] = await Promise.all([visit.report(), visit.endedRuns()]);
  const { urgent = [], later = [] } = Object.groupBy(report.findings, ({ urgent }) => urgent ? "urgent" : "later");
  const cards = (findings: Finding[], card = findingCard) => [
    findings.slice(0, SHOWN_MAX.findings).map((finding) => card(visit, finding)),
    omissionRemark(findings.length - SHOWN_MAX.findings),
  ];
  const laterCard = report.findings.length > SHOWN_MAX.unfolded ? foldedFinding : findingCard;
  const title = titleOf(visit, report);
  const online = report.devices === 0
    ? `A device appears in the fleet when its agent first reports. ${IF_IT_HAD_DEVICES}.`
    : `${formatNumber(report.liveness.Online)} of ${formatCount(report.devices, "device")} online${
      statesText(report, formatNumber)
    }.`;
  const lead = [
    later.length > 0 &&
    [
      link("#can-wait-until-morning", `${formatCount(later.length, urgent.length > 0 ? "other" : "thing")} can wait`),
      " until morning. ",
    ],
    visit.live.isLoaded && online,
  ];
  const body = h`${heading(title, lead)}
    <div class="columns">
      <div>
        ${urgent.length > 0 && h`<section id="urgent"><h2 class="unseen">Urgent</h2>${cards(urgent)}</section>`}
        ${later.length > 0 && panel("Can wait until morning", cards(later, laterCard))}
        ${panel("Under way", await renderUnderWay(visit, report))}
      </div>
      <div>${[
    fleetPanel(visit, report),
    sitesPanel(report),
    nextPanel(visit, report),
    endedPanel(visit, ended),
  ]}</div>
    </div>`;
  return { title, body };
}

/** Returns the page's headline. It says that all is well only if everything has been read and is current. */
function titleOf({ live, notes }: Visit, report: FindingsReport): string {
  if (live.oldSinceMs !== undefined) return "No contact with the fleet";
  if (!report.isComplete && !report.findings.some(({ urgent }) => urgent)) return "Checking the fleet…";
  return headline(report, notes.size > 0 || live.isStoreUnused || live.view.unreadable.size > 0).text;
}

function omissionRemark(count: number): MarkupContent {
  return count > 0 && remark(`And ${formatNumber(count)} more, which 'fleetctl status' lists.`);
}

async function renderUnderWay(visit: Visit, { at, underWay }: FindingsReport): Promise<MarkupContent> {
  const { isLoaded, view } = visit.live;
  if (!isLoaded) {
    // Curves cannot be drawn until the devices are loaded, so show the counts from the resources' statuses meanwhile.
    const releases = [...view.releases.values()].filter(({ status }) => status?.current !== status?.targets);
    const runs = [...view.runs.values()].filter(({ status }) => status?.completedAt === undefined);
    const deployments = [...view.deployments.values()].filter(({ status }) => status?.pending);
    return [
      await resourceTable(visit, "AgentRelease", releases),
      await resourceTable(visit, "FleetDeployment", deployments),
      await resourceTable(visit, "TaskRun", runs),
      READING,
    ];
  }
  if (underWay.length === 0) return remark("No release, task or deployment is under way.");
  const nowMs = Date.parse(at);
  const { moving = [], still = [] } = Object.groupBy(underWay, (one) => isMoving(one, nowMs) ? "moving" : "still");
  const [lines, curves] = [still.slice(0, SHOWN_MAX.lines), moving.slice(0, SHOWN_MAX.curves)];
  return [
    lines.map((one) => progressLine(one, nowMs)),
    // Limit the time axis, so that a release that has taken weeks does not squeeze the curves of the last few hours.
    curves.length > 0 && curveChart(curves, nowMs, DAY_MS / 2),
    omissionRemark(underWay.length - lines.length - curves.length),
  ];
}

const STATE_STYLES = { up: "good", down: "bad", silent: "busy", excused: "idle" } as const;

type Share = readonly [text: string, style: string, count: number, query: Record<string, string>];

function fleetPanel(
  { live: { states, view } }: Visit,
  report: FindingsReport,
): MarkupContent {
  const { devicesOnHold } = view.counts;
  const agentShares = AGENT_STATES.map(([state, text, style]): Share => [
    state === "retired" ? "device retired" : `agent ${text}`,
    style,
    states.get(state) ?? 0,
    { state },
  ]);
  return view.devices.size > 0 && panel(
    "The fleet",
    h`<h3>Agent versions</h3>`,
    renderShares(agentShares),
    h`<h3>Devices and their applications</h3>`,
    renderShares(DEVICE_STATES.map((health) => [health, STATE_STYLES[health], report.states[health], { health }])),
    devicesOnHold > 0 &&
      h`<p>${link(withQuery("/devices", { state: ON_HOLD }), `${formatCount(devicesOnHold, "device")} on hold`)}</p>`,
  );
}

function renderShares(all: readonly Share[]): MarkupContent {
  const parts = all.filter(([, , count]) => count > 0);
  const total = parts.reduce((sum, [, , count]) => sum + count, 0);
  let x = 0;
  const segments = parts.map(([, style, count]) => {
    // Each segment gets at least 1% of the bar, so that three failures among 100,000 devices still show.
    const width = 1 + (100 - parts.length) * count / total;
    x += width;
    return h`<rect class="${style}" x="${(x - width).toFixed(1)}%" width="${width.toFixed(1)}%" height="14"/>`;
  });
  const items = parts.map(([text, style, count, query]) =>
    h`<li><a href="${withQuery("/devices", query)}"><i class="${style}"></i>${text} <b>${
      formatNumber(count)
    }</b></a></li>`
  );
  return h`<svg class="bar" height="14" aria-hidden="true">${segments}</svg><ul class="shares">${items}</ul>`;
}

/**
 * Returns the style and symbol of a site's tile.
 *
 * @param trouble The share of the site's devices that are down or silent, or whose agent upgrade has failed
 */
function tileMark(trouble: number): [style: string, sign: string] {
  if (trouble > 0.5) return ["bad", "✕"];
  return trouble > 0.1 ? ["busy", "!"] : ["idle", ""];
}

function sitesPanel({ sites }: FindingsReport): MarkupContent {
  const trouble = ({ devices, failed, states: { down, silent } }: SiteCounts) =>
    Math.max(failed, down + silent) / devices;
  const text = ({ devices, failed, states: { down, silent } }: SiteCounts) =>
    `${formatCount(devices, "device")}: ${
      joined([
        down > 0 ? `${formatNumber(down)} down` : undefined,
        silent > 0 ? `${formatNumber(silent)} silent` : undefined,
        failed > 0 ? formatCount(failed, "failed agent upgrade") : undefined,
      ]) ?? "no problems"
    }`;
  const worstFirst = sites.toSorted((a, b) => trouble(b) - trouble(a));
  const tiles = worstFirst.slice(0, SHOWN_MAX.siteTiles).map((site) => {
    const [style, sign] = tileMark(trouble(site));
    const label = `${site.site}, ${text(site)}`;
    return h`<a class="tile ${style}" href="${
      sitePath(site.site)
    }" title="${label}" aria-label="${label}" tabindex="-1">${sign}</a>`;
  });
  const named = worstFirst.filter((site) => trouble(site) > 0).slice(0, SHOWN_MAX.sites).map((site) =>
    h`<li>${link(sitePath(site.site), site.site || '""')} <span class="faint">${text(site)}</span></li>`
  );
  return sites.length > 0 &&
    panel(
      "Sites",
      h`<p class="tiles">${tiles}</p>`,
      named.length > 0
        ? h`<ul class="rows">${named}</ul>`
        : remark("No site has a device that is down, silent or failed."),
      link("/devices?by=site", "Devices by site"),
    );
}

function nextPanel({ nowMs }: Visit, { upcoming }: FindingsReport): MarkupContent {
  const items = upcoming.slice(0, SHOWN_MAX.upcoming).map(({ at, event, subject }) => {
    const { name, path } = parseSubject(subject);
    const what = { tick: "starts a task", deadline: "deadline", window: "window opens" }[event];
    return h`<li>${link(path, name)} ${time(at, nowMs)}<small>${what} in ${age(Date.parse(at) - nowMs)}</small></li>`;
  });
  return panel(
    "Coming next",
    items.length === 0 ? remark("Nothing is scheduled.") : h`<ul class="rows">${items}</ul>`,
    omissionRemark(upcoming.length - items.length),
  );
}

function endedPanel({ nowMs }: Visit, ended: readonly TaskHistoryRecord[] | undefined): MarkupContent {
  if (!ended?.length) return panel("Ended tasks", ended ? remark("None in the past year.") : READING);
  const items = ended.slice(0, SHOWN_MAX.runs).map((run) => {
    const [style, sign] = runMark(run);
    const outcome = run.phase === "Complete"
      ? `all ${formatNumber(run.targets)} succeeded in ${age(Date.parse(run.completedAt) - Date.parse(run.createdAt))}`
      : `${formatNumber(run.succeeded)} of ${formatNumber(run.targets)} succeeded; ${
        reasonsText(run.reasons?.slice(0, 1)) ?? run.reason
      }`;
    const leftOut = run.incapable > 0 && `; ${formatNumber(run.incapable)} left out`;
    return h`<li>${link(endedRunPath(run), run.name)} ${time(run.completedAt, nowMs)}
      <small><b class="${style}" aria-hidden="true">${sign}</b> ${outcome}${leftOut}</small></li>`;
  });
  return panel("Ended tasks", h`<ul class="rows">${items}</ul>`, link("/runs", "All tasks of the past year"));
}
