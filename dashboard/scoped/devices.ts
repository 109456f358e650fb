/**
 * The list of devices and the page of one device, for a person whose access rule covers part of the fleet.
 *
 * @module
 */
import { type CellValue, type Column, section, toned } from "../../fleet/display/blocks.ts";
import { ageOf, joined } from "../../fleet/display/format.ts";
import { SITE_LABEL } from "../../fleet/rollout/target.ts";
import { type DeviceSummary, isFailing } from "../access/device_summary.ts";
import { type ScopedFleet, SEARCH_MAX_CHARS } from "../access/scoped_fleet.ts";
import { queryOf } from "../model/query.ts";
import { cell, containersPanel, description, paginate, supportButtons, table } from "../parts/blocks.ts";
import { heading, type Page } from "../parts/layout.ts";
import { formatCount, h, options, panel, remark, resourcePath, time } from "../parts/markup.ts";

/** Devices per page. An open page reads their documents every few seconds. */
const ROWS_MAX = 50;

const HEALTH_TONES = { up: "good", down: "bad", silent: "bad", excused: "faint", retired: "faint" } as const;
const HEALTH_TEXTS = { up: "Up", down: "Down", silent: "Offline", excused: "Off as expected", retired: "Retired" };
const HEALTH_LEGEND = "Down: the device is online, but an application does not run. Offline: no heartbeats arrive.";

function healthCell({ health, liveness }: DeviceSummary): CellValue {
  const isInstalling = health === "excused" && liveness === "Online";
  return toned(isInstalling ? "Installing" : HEALTH_TEXTS[health], HEALTH_TONES[health]);
}

function containersCell({ containers, liveness }: DeviceSummary): CellValue {
  if (containers.length === 0) return undefined;
  if (liveness !== "Online") return toned("unknown", "faint");
  const well = containers.filter(({ state }) => state === "running" || state === "completed");
  return toned(`${well.length}/${containers.length}`, well.length === containers.length ? "good" : "bad");
}

function labelsText({ labels }: DeviceSummary): string | undefined {
  return joined(Object.entries(labels).map((pair) => pair.join("=")));
}

function columns(nowMs: number): Column<DeviceSummary>[] {
  return [
    { title: "NAME", cell: ({ name }) => name },
    { title: "HOST", isAlias: true, isSparse: true, cell: ({ machine }) => machine.hostName },
    { title: "SITE", isAlias: true, isSparse: true, cell: ({ labels }) => labels[SITE_LABEL] },
    // Without a site, only the other labels tell where a device is.
    {
      title: "LABELS",
      isAlias: true,
      isSparse: true,
      cuttable: true,
      cell: (one) => one.labels[SITE_LABEL] ? undefined : labelsText(one),
    },
    { title: "HEALTH", cell: healthCell },
    { title: "SEEN", cell: ({ lastSeenAt }) => lastSeenAt && ageOf(lastSeenAt, nowMs) },
    { title: "CONTAINERS", cell: containersCell },
    {
      title: "PROBLEMS",
      cuttable: true,
      cell: ({ problems }) => toned(joined(problems.map(({ message }) => message), "; "), "bad"),
    },
  ];
}

export async function scopedDevicesPage(fleet: ScopedFleet, url: URL): Promise<Page> {
  const [search, problems] = [queryOf(url, "q"), queryOf(url, "problems")];
  const hasProblems = problems === "some" ? true : problems === "none" ? false : undefined;
  const names = (await fleet.find({ search, hasProblems }, "site")).toArray();
  const { pager, rows } = paginate({ url }, names, "", ROWS_MAX);
  const summaries = await fleet.summaries(rows);
  const list = table("Devices", columns(fleet.nowMs()), summaries, ({ name }) => resourcePath("Device", name));
  const isFiltered = search !== undefined || hasProblems !== undefined;
  const none = isFiltered ? "No device matches." : "Your access rule covers no device.";
  const body = h`${heading("Devices", formatCount(names.length, isFiltered ? "matching device" : "device"))}
    <form id="filter" class="filter" role="search" action="/devices">
      <label>Host, address or label
        <input type="search" name="q" value="${search}" placeholder="till-7 ${SITE_LABEL}=lab"
          maxlength="${SEARCH_MAX_CHARS}" autocapitalize="none"></label>
      <label>Problems
        <select name="problems">${options([["some", "with problems"], ["none", "without"]], problems)}</select></label>
      <button class="button primary">Filter</button>
    </form>
    <div class="panel" id="devices">${remark(list ? HEALTH_LEGEND : none)}${list}${pager}</div>`;
  return { title: "Devices", body };
}

export async function scopedDevicePage(fleet: ScopedFleet, name: string): Promise<Page> {
  const { containers, sections, summary } = await fleet.device(name).description();
  const { agentVersion, isOnHold, labels, lastSeenAt, machine, problems } = summary;
  const nowMs = fleet.nowMs();
  const lead = [
    joined(["Device", machine.hostName, labels[SITE_LABEL] && `in ${labels[SITE_LABEL]}`], " "),
    [" · ", cell(healthCell(summary))],
    lastSeenAt && ` · seen ${ageOf(lastSeenAt, nowMs)} ago`,
    isOnHold && " · on hold",
  ];
  const items = problems.map(({ message, since }) =>
    h`<p><span class="bad">${message}</span> ${since && h`<span class="faint">since ${time(since, nowMs)}</span>`}</p>`
  );
  const details = section("Details", {
    fields: [["Labels", labelsText(summary)], ["Agent", agentVersion]],
  });
  const failing = summary.containers.find(({ state }) => isFailing(state));
  const buttons = supportButtons(name, failing && `${failing.deployment}/${failing.name}`);
  const body = [
    heading(name, lead, fleet.canSupport && h`<p class="controls">${buttons}</p>`),
    items.length > 0 && panel("Problems", items),
    containersPanel([containers], name, fleet.canSupport),
    description([...sections, details]),
  ];
  return { title: name, body };
}
