/**
 * The list of devices, with its search and filters, and the list of sites. The filters are in the URL, so a list can be
 * shared.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { usuallyBackByMs } from "../../fleet/liveness/absences.ts";
import { withPackageColumn } from "../../fleet/devices/listing/packages.ts";
import { isUnpatchedSince, UNPATCHED_DAYS } from "../../fleet/devices/listing/patching.ts";
import { DEVICE_STATES, deviceStateAt } from "../../fleet/devices/health/device_state.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { deviceSearch } from "../../fleet/devices/listing/search.ts";
import { type Column, numberColumn, toned } from "../../fleet/display/blocks.ts";
import { age, joined, withDetail } from "../../fleet/display/format.ts";
import type { ResourceRow } from "../../fleet/resources/kind.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import {
  DEVICE_PROBLEMS,
  type DeviceProblemCode,
  deviceProblems,
  isSilent,
} from "../../fleet/devices/health/health.ts";
import { type SiteCounts } from "../../fleet/status/fleet_counts.ts";
import { SITE_LABEL } from "../../fleet/rollout/target.ts";
import { type AgentState, agentState } from "../model/live_fleet.ts";
import { cellText, paginate, table } from "../parts/blocks.ts";
import { heading, type Page } from "../parts/layout.ts";
import {
  DAY_MS,
  formatCount,
  formatNumber,
  h,
  link,
  options,
  remark,
  resourcePath,
  sitePath,
} from "../parts/markup.ts";
import type { Visit } from "../model/visit.ts";
import { siteColumn } from "../../fleet/devices/listing/familiar_names.ts";

export const AGENT_STATES: readonly (readonly [state: AgentState, text: string, style: string])[] = [
  ["current", "up to date", "good"],
  ["upgrading", "upgrading", "active"],
  ["pending", "waiting to upgrade", "idle"],
  ["rolledBack", "rolled back", "bad"],
  ["failed", "failed", "bad"],
  ["quarantined", "quarantined", "bad"],
  ["lost", "lost while upgrading", "bad"],
  ["ineligible", "ineligible", "busy"],
  ["noRelease", "without a release", "idle"],
  ["retired", "retired", "idle"],
];

/** The choice of the filter `State` that finds devices on hold, whatever the state of their agents. */
export const ON_HOLD = "onHold";
const STATE_CHOICES = [...AGENT_STATES, [ON_HOLD, "on hold"]];

const CONTACTS = ["Online", "Off as usual", "Silent", "Never seen"] as const;

const FILTERS = ["q", "state", "liveness", "containers", "unpatched", "finding"];
/** The findings that the REASON column leaves out, because a device's liveness or state already shows them. */
const SHOWN_ALREADY: ReadonlySet<DeviceProblemCode> = new Set([
  "DevicesSilent",
  "DevicesNeverSeen",
  "ReleaseFailing",
  "DevicesQuarantined",
  "DevicesUngrouped",
]);
const CONTAINER_STATES = [["failed", "failed or unhealthy"], ["fine", "all fine"]];
const UNPATCHED = [...UNPATCHED_DAYS.map((days) => [`${days}`, `not for ${days} days`]), ["ever", "never"]];

type FailedDeployments = ReadonlyMap<string, readonly string[]>;

function containerStateOf({ metadata }: Device, failed: FailedDeployments): string {
  return failed.has(metadata.name) ? "failed" : "fine";
}

/**
 * Returns the columns of `fleetctl get devices`. The REASON column also lists a device's problems, even if its agent is
 * up to date.
 */
function deviceColumns(nowMs: number, failed: FailedDeployments): Column<ResourceRow<Device>>[] {
  // Mark metered devices. Otherwise it looks wrong that a device is online after minutes of silence.
  const seenCell = ({ heartbeatAtMs, status }: ResourceRow<Device>) =>
    heartbeatAtMs === undefined
      ? undefined
      : withDetail(age(nowMs - heartbeatAtMs), status?.metered ? "metered" : undefined);
  const problems = (device: Device) => [
    ...failed.get(device.metadata.name) ?? [],
    ...deviceProblems(device).map(({ code }) => code).filter((code) => !SHOWN_ALREADY.has(code)),
  ];
  const withProblems = (reason: Column<ResourceRow<Device>>) => (row: ResourceRow<Device>) => {
    const found = problems(row);
    // Leave the deployments out of the column's usual text, because `found` already names the unhealthy ones.
    const own = reason.cell(failed.has(row.metadata.name) ? { ...row, deployments: undefined } : row);
    return found.length === 0 ? own : toned(joined([...found, cellText(own)], "; "), "bad");
  };
  // Leave out AGE, because with every column the table would be wider than the page.
  const fitting = KINDS.Device.columns(nowMs).filter(({ title }) => title !== "AGE");
  const site = { ...siteColumn((device: Device) => device), isSparse: true };
  return [...fitting, site].map((column): Column<ResourceRow<Device>> => {
    if (column.title === "SEEN") return { ...column, cell: seenCell };
    if (column.title === "REASON") return { ...column, cell: withProblems(column) };
    // Add a space after each comma, so that a line can break between two images.
    if (column.title === "IMAGES") {
      return {
        ...column,
        cell: (row) => cellText(column.cell(row))?.replaceAll(",", ", "),
      };
    }
    return column.title === "GROUPS" || column.title === "HOST" ? { ...column, cuttable: false } : column;
  });
}

/**
 * Classifies a device for the liveness filter. Returns undefined for a retired device, which is in none of the fleet's
 * liveness counts.
 */
function contactOf({ spec, status }: Device, nowMs: number): (typeof CONTACTS)[number] | undefined {
  if (spec.retired !== undefined) return undefined;
  if (status?.liveness === "Online") return "Online";
  if (status === undefined || !isSilent(status)) return "Never seen";
  return nowMs < (usuallyBackByMs(status) ?? 0) ? "Off as usual" : "Silent";
}

/** The filter `Silent` also finds the devices that were never seen, because the front page counts them as silent. */
function hasLiveness(device: Device, wanted: string, nowMs: number): boolean {
  const contact = contactOf(device, nowMs);
  return contact === wanted ||
    (wanted === "Silent" && contact === "Never seen" && deviceStateAt(device, nowMs) === "silent");
}

export async function devicesPage(visit: Visit): Promise<Page> {
  if (visit.query("by") === "site") return sitesPage(visit);
  const [search, state, liveness, containers, unpatched, finding] = FILTERS.map((name) => visit.query(name));
  const failed = await visit.unhealthyDeployments();
  const unpatchedSinceMs = unpatched === "ever" ? 0 : visit.nowMs - Number(unpatched) * DAY_MS;
  const { view } = visit.live;
  const code = DEVICE_PROBLEMS.find((code) => code === finding);
  const codes = DEVICE_PROBLEMS.filter((other) => other === code || view.affectedBy(other).size > 0);
  const all = visit.live.devices();
  const matches = deviceSearch(search);
  const health = visit.query("health");
  const image = visit.query("image");
  const withImage = image === undefined ? undefined : await visit.imageUsers(image);
  const candidates = all.filter((device) =>
    (withImage?.has(device.metadata.name) ?? true) &&
    (!state || (state === ON_HOLD ? isOnHold(device, visit.nowMs) : agentState(device) === state)) &&
    (!liveness || hasLiveness(device, liveness, visit.nowMs)) &&
    (!health || (device.spec.retired === undefined && deviceStateAt(device, visit.nowMs) === health)) &&
    matches(device) &&
    (!containers || containerStateOf(device, failed) === containers) &&
    (Number.isNaN(unpatchedSinceMs) || isUnpatchedSince(device, unpatchedSinceMs)) &&
    (!code || view.affectedBy(code).has(device.metadata.name))
  );
  const packageQuery = visit.query("package");
  const packages = packageQuery === undefined ? undefined : await visit.packageMatches(packageQuery, candidates);
  const found = candidates.filter(({ metadata }) => packages?.matches.versions.has(metadata.name) ?? true);
  const summary = packages?.summary ?? (found.length === 0 ? "No device matches." : undefined);
  const { pager, rows } = paginate(visit, found);
  const list = table(
    "Devices",
    withPackageColumn(deviceColumns(visit.nowMs, failed), packages?.matches),
    await visit.rowsWithContainers(rows),
    ({ metadata }) => resourcePath("Device", metadata.name),
  );
  const lead = [
    found.length < all.length && `${formatNumber(found.length)} of `,
    formatCount(all.length, "device"),
    " · ",
    link("/devices?by=site", "by site"),
  ];
  const body = h`${heading("Devices", lead)}
    <form id="filter" class="filter" role="search" action="/devices">
      <label>Host, address or label
        <input type="search" name="q" value="${search}" placeholder="till-7 ${SITE_LABEL}=lab" autocapitalize="none"></label>
      <label>Image
        <input type="text" name="image" value="${image}" placeholder="till:1.4" size="12" autocapitalize="none"></label>
      <label>Package
        <input type="text" name="package" value="${packageQuery}" placeholder="openssl&lt;3.0.15-1" size="16" autocapitalize="none"></label>
      <label>Health <select name="health">${options(DEVICE_STATES.map((one) => [one, one]), health)}</select></label>
      <label>State <select name="state">${options(STATE_CHOICES, state)}</select></label>
      <label>Liveness <select name="liveness">${
    options(CONTACTS.map((one) => [one, one.toLowerCase()]), liveness)
  }</select></label>
      <label>Containers <select name="containers">${options(CONTAINER_STATES, containers)}</select></label>
      <label>Patched <select name="unpatched">${options(UNPATCHED, unpatched)}</select></label>
      <label>Finding <select name="finding">${options(codes.map((one) => [one, one]), code)}</select></label>
      <button class="button primary">Filter</button>
    </form>
    <div class="panel" id="devices">${summary && remark(summary)}${list}${pager}</div>`;
  return { title: "Devices", body };
}

function sitesPage(visit: Visit): Page {
  const trouble = ({ failed, states }: SiteCounts) => failed + states.down + states.silent;
  const sites = visit.live.view.counts.sites(visit.nowMs).sort((a, b) => trouble(b) - trouble(a));
  const { pager, rows } = paginate(visit, sites);
  const list = table<SiteCounts>(
    "Sites",
    [
      { title: "SITE", cell: ({ site }) => site || '""' },
      numberColumn("DEVICES", ({ devices }) => devices),
      numberColumn("EXCUSED", ({ states }) => states.excused),
      numberColumn("DOWN", ({ states }) => states.down, "bad"),
      numberColumn("SILENT", ({ states }) => states.silent, "busy"),
      numberColumn("FAILED", ({ failed }) => failed, "bad"),
    ],
    rows,
    ({ site }) => sitePath(site),
  );
  const body = h`${heading("Sites", `${formatCount(sites.length, "site")}, the worst first`)}
    <div class="panel">${list ?? remark(`No device has the label '${SITE_LABEL}'.`)}${pager}</div>`;
  return { title: "Sites", body };
}
