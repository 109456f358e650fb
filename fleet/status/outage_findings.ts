/**
 * Builds the status findings for outages of a site or of the whole fleet. Also reports smaller numbers of devices that
 * are silent (they send no heartbeats) or down (their application fails).
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { shell } from "../../lib/shell_command.ts";
import { silentFromMs, timedState } from "../devices/health/device_state.ts";
import { age, counted, NAMED_DEVICES_MAX, partialList, someNames } from "../display/format.ts";
import { describeAction } from "../display/suggestions.ts";
import { DOWN_URGENT_AFTER_MS, RECOVERED_AFTER_MS } from "../liveness/downtime.ts";
import { INTERMITTENT_LABEL, INTERMITTENT_VALUE } from "../liveness/intermittent.ts";
import { SITE_LABEL } from "../rollout/target.ts";
import { changeLines, systemUpgradeLines } from "./change_lines.ts";
import { failureLines, type Finding, instantOf, silenceLines, suggest } from "./finding.ts";
import { bySite } from "./fleet_counts.ts";
import type { FleetView } from "./fleet_view.ts";
import { type DownSite, lastDepartureMs, type Outages, type SilentSite } from "./outages.ts";

const CATCHES_UP = "Each device catches up by itself when it reconnects";
const STAYS_DOWN = "Devices retry where that can help, and otherwise stay down";
const RECOVERY_MINUTES = RECOVERED_AFTER_MS / 60_000;
export const STAYS_URGENT = `This stays urgent until the application has been up for ${RECOVERY_MINUTES} minutes`;
const INTERMITTENT = `${INTERMITTENT_LABEL}=${INTERMITTENT_VALUE}`;
const NEW_SITE_LINES = {
  closed: "The site went dark before it had usual hours, so it may just be closed, like most other devices",
  overdue: "The site is new, and is still dark two hours after most other devices came back",
};

export function outageFindings(view: FleetView, nowMs: number): Finding[] {
  const outages = view.counts.outages(nowMs);
  // In a fleet-wide outage, do not report urgent site outages separately. The finding for the whole fleet already names
  // those sites.
  const silentSites = outages.silentSites.filter(({ isUrgent }) => !isUrgent || !outages.isCentral);
  return [
    ...silentSites.map((site) => silentSiteFinding(site, view)),
    fleetSilenceFinding(outages, view, nowMs),
    intermittentFinding(outages, nowMs),
    downSitesFinding(outages.downSites.toSorted(bySite), view, nowMs),
    otherDownFinding(view, nowMs),
  ].filter((finding) => finding !== undefined);
}

export function isSilentAt(device: Device, site: string): boolean {
  return device.metadata.labels?.[SITE_LABEL] === site && silentFromMs(device) !== undefined;
}

function silentSiteFinding(outage: SilentSite, view: FleetView): Finding {
  const { counts, isUrgent, newSite, pattern, silent, site } = outage;
  const span = age(silent.lastMs - silent.firstMs + 1_000);
  const { advice, what } = {
    together: {
      what: "fell silent together",
      advice: `All stopped within ${span}, so check the site's power and network`,
    },
    late: {
      what: "are not back at their usual hour",
      advice: "They went off as usual, so check whether the site is open, then its power and network",
    },
    apart: { what: "are silent", advice: "No device there is online, so check the site's power and network" },
    packed: {
      what: "are silent",
      advice: "Most fell silent within a day of their enrollment. Unless they are packed for shipping, " +
        "check the site's power and network",
    },
  }[pattern];
  const newSiteLines = newSite === undefined ? [] : [NEW_SITE_LINES[newSite]];
  return {
    code: "SiteSilent",
    urgent: isUrgent,
    subject: `site/${site}`,
    what: `${silent.count} of ${counts.devices} devices ${what}`,
    why: [...changeLines(view, (device) => isSilentAt(device, site)), ...newSiteLines, advice],
    since: instantOf(silent.firstMs),
    next: CATCHES_UP,
    command: shell`fleetctl get devices -l ${SITE_LABEL}=${site}`,
  };
}

/** Reports devices that have stopped sending heartbeats, if no outage of a single site explains it. */
function fleetSilenceFinding(outages: Outages, view: FleetView, nowMs: number): Finding | undefined {
  const { burst, isCentral, isTotal, silentSites } = outages;
  const { devices, states } = view.counts;
  const urgentSites = silentSites.filter(({ isUrgent }) => isUrgent).map(({ site }) => site).sort();
  const next = states.silences.size === 0 ? CATCHES_UP : `${CATCHES_UP}. Label those that come and go ${INTERMITTENT}`;
  const common = { code: "DevicesSilent", subject: "fleet", next, command: shell`fleetctl get devices` } as const;
  if (isCentral && burst !== undefined) {
    return {
      ...common,
      urgent: true,
      what: `${burst.count} of ${devices} devices fell silent within ${age(burst.lastMs - burst.firstMs + 1_000)}`,
      why: [
        ...evidenceLines(view, burst.firstMs, nowMs),
        "No single site explains it, so check NATS, its certificate, DNS and the firewall",
        ...urgentSites.length === 0 ? [] : [`Silent sites: ${someNames(urgentSites)}`],
        ...silenceLines(view.silence),
      ],
      since: instantOf(burst.firstMs),
    };
  }
  if (isTotal && urgentSites.length === 0) {
    return {
      ...common,
      urgent: true,
      what: "No device sends heartbeats",
      why: [
        ...evidenceLines(view, 0, nowMs),
        ...states.silences.size === 0
          ? [`Even the devices labeled ${INTERMITTENT} should not all be away for four days`]
          : [],
        "Check NATS, its certificate, DNS and the firewall, then the devices' power and network",
      ],
      since: instantOf(Math.max(states.silences.lastMs ?? 0, lastDepartureMs(states))),
    };
  }
  const silent = states.fallenSilent(nowMs);
  if (silent <= silentSites.reduce((sum, { counts }) => sum + counts.fallenSilent(nowMs), 0)) return undefined;
  const names = silent === states.offline
    ? view.affectedBy("DevicesSilent").first.map(({ name }) => name)
    : view.silentBetween(0, nowMs).take(NAMED_DEVICES_MAX).map(({ metadata }) => metadata.name).toArray().sort();
  return {
    ...common,
    urgent: false,
    what: `No heartbeat from ${silent} of ${counted(devices, "device")}: ${partialList(names, silent)}`,
    why: [
      ...evidenceLines(view, 0, nowMs),
      "A silent device is off, has no network, or cannot log in to NATS",
      ...silenceLines(view.silence),
    ],
    since: instantOf(Math.min(states.silences.firstMs ?? Infinity, states.intermittentReturns.firstMs ?? Infinity)),
  };
}

/** Reports that all intermittent devices stay away, unless the whole fleet is reported as silent. */
function intermittentFinding({ intermittent, isTotal }: Outages, nowMs: number): Finding | undefined {
  if (intermittent === undefined || isTotal) return undefined;
  const { isOverdue, isUrgent, sinceMs } = intermittent;
  const hold = shell`fleetctl device hold NAME --until 30d --reason unused`;
  return {
    code: "DevicesSilent",
    urgent: isUrgent,
    subject: "fleet",
    what: `No device labeled ${INTERMITTENT} has been online for ${age(nowMs - sinceMs)}`,
    why: [
      "Unless they are all out of use, check their mobile carrier, and whether NATS is reachable from outside",
      `If they are out of use, put them on hold until they return: ${hold}`,
    ],
    since: instantOf(sinceMs),
    next: isOverdue ? CATCHES_UP : `${CATCHES_UP}. This becomes urgent after four days`,
    command: shell`fleetctl get devices`,
  };
}

/**
 * Returns lines that help explain an outage. The first lines count devices that are often switched off, but have not
 * come back when expected. The rest list recent installs on the devices that went silent at or after `fromMs`.
 */
function evidenceLines(view: FleetView, fromMs: number, nowMs: number): string[] {
  const { intermittentReturns, usualReturns } = view.counts.states;
  const [late, away] = [usualReturns.countUntil(nowMs), intermittentReturns.countUntil(nowMs)];
  return [
    ...late === 0 ? [] : [`${counted(late, "device")} went off as usual, but did not come back at the usual hour`],
    ...away === 0 ? [] : [`${counted(away, "device")} labeled ${INTERMITTENT} did not come back within a week`],
    ...changeLines(view, (device) => (silentFromMs(device) ?? NaN) >= fromMs),
  ];
}

/** One finding for all sites that are down, because a back end that fails takes every site down at once. */
function downSitesFinding(sites: readonly DownSite[], view: FleetView, nowMs: number): Finding | undefined {
  const [first] = sites;
  if (first === undefined) return undefined;
  const names = new Set(sites.map(({ site }) => site));
  const down = sites.reduce((sum, { counts }) => sum + counts.down.size, 0);
  const recovering = sites.reduce((sum, { counts }) => sum + counts.recovering(nowMs), 0);
  const sinceMs = sites.reduce((firstMs, { counts }) => Math.min(firstMs, counts.down.firstMs ?? Infinity), Infinity);
  const devices = sites.reduce((sum, { counts }) => sum + counts.devices, 0);
  const offline = sites.reduce((sum, { counts }) => sum + counts.offline, 0);
  const verb = recovering === 0 ? "is" : "keeps going";
  const where = sites.length === 1 ? "" : ` at ${sites.length} sites: ${someNames([...names])}`;
  const isDownThere = (device: Device) =>
    names.has(device.metadata.labels?.[SITE_LABEL] ?? "") && timedState(device).state === "down";
  return {
    code: "SiteDown",
    urgent: true,
    subject: sites.length === 1 ? `site/${first.site}` : "fleet",
    what: `An application ${verb} down on ${down + recovering} of ${devices} devices${where}`,
    why: [
      ...offline === 0 ? [] : [`${counted(offline, "other device")} there went offline`],
      ...changeLines(view, isDownThere),
      "Those devices are online, so check their containers and the services that the containers need",
    ],
    since: down === 0 ? undefined : instantOf(sinceMs),
    next: recovering === 0 ? STAYS_DOWN : STAYS_URGENT,
    command: shell`fleetctl get devices -l ${SITE_LABEL}=${first.site} --containers`,
  };
}

/**
 * Reports devices whose application is down, but only if the deployments' statuses miss some of them. For example, a
 * device removed from its group while on hold keeps its containers, yet no deployment counts it.
 */
function otherDownFinding(view: FleetView, nowMs: number): Finding | undefined {
  const { counts, deployments, down } = view;
  const reported = deployments.values().reduce((sum, { status }) => sum + (status?.unhealthy ?? 0), 0);
  if (down.failed.countUntil(nowMs - DOWN_URGENT_AFTER_MS) <= reported) return undefined;
  const names = Array.from(down.failedDevices(), ([name]) => name).sort();
  return {
    code: "DevicesDown",
    urgent: false,
    subject: "fleet",
    what: `An application is down on ${down.size} of ${counted(counts.devices, "device")}: ${someNames(names)}`,
    why: [...failureLines(down, undefined), ...systemUpgradeLines(view, down)],
    since: instantOf(down.failed.firstMs),
    next: STAYS_DOWN,
    ...suggest(describeAction("device", names[0])),
  };
}
