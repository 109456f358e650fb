/**
 * Detects outages from the states of devices alone. It ignores rollouts and tasks, so they cannot hide an outage. The
 * status report and the metrics both use this module, and `docs/troubleshooting/status.md` lists the thresholds.
 *
 * @module
 */
import { type DeviceState, INTERMITTENT_EXCUSED_MS } from "../devices/health/device_state.ts";
import { URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import type { Burst } from "../rollout/timeline.ts";
import type { StateCounts } from "./state_counts.ts";

/** How long devices must stay silent before it is urgent, in ms: longer than a device or its router takes to reboot. */
const SILENCE_URGENT_AFTER_MS = 10 * 60_000;
/** How long an alert about silent devices stays urgent, in ms. After half a day, people have had time to see it. */
export const SILENCE_URGENT_FOR_MS = 12 * 3_600_000;
/** How long all intermittent devices, such as vehicles, can be offline before that is reported, in ms. */
const ALL_AWAY_REPORTED_AFTER_MS = 86_400_000;
/** How long all intermittent devices can be offline before that is urgent, in ms. It allows for a long weekend. */
const ALL_AWAY_URGENT_AFTER_MS = 4 * 86_400_000;
/**
 * Devices across the fleet must go silent within this many ms of each other to count as one outage. Otherwise unrelated
 * everyday failures would add up to an outage.
 */
const FLEET_SILENT_WINDOW_MS = 3_600_000;
/** If most of a site's devices go silent within this many ms, the site has probably lost power or its network. */
const SITE_SILENT_WINDOW_MS = 5 * 60_000;
/** How much later than most other devices a new site may come back from their usual hours off, in ms. */
const NEW_SITE_OPENS_WITHIN_MS = 2 * 3_600_000;
/**
 * The control plane is suspected only if more than this percentage of the fleet goes silent together. Devices that one
 * site's outage explains do not count.
 */
export const FLEET_SILENT_PERCENT = 5;
/**
 * A deployment has an outage if it is down on more than this percentage of its devices, and on at least
 * {@link URGENT_DEVICES_MIN}.
 */
const DEPLOYMENT_FAILING_PERCENT = 10;

/** A site where most devices are silent. */
export interface SilentSite {
  readonly site: string;
  readonly counts: StateCounts;
  /** The silent devices that make up the outage. */
  readonly silent: Burst;
  /**
   * How the devices fell silent:
   * * `together`: within a few minutes.
   * * `late`: most were switched off at their usual hour, and have not come back.
   * * `apart`: at different times, and no device of the site is online.
   * * `packed`: as `apart`, but most within a day of their enrollment, as when they are packed for a new shop.
   */
  readonly pattern: "together" | "late" | "apart" | "packed";
  /** Whether the outage is between 10 minutes and 12 hours old. */
  readonly isRecent: boolean;
  /**
   * Set for a site that is too new to have usual hours, if those of the other devices decide whether it is urgent:
   * * `closed`: most other devices are off as usual, or have been back for less than two hours.
   * * `overdue`: they have been back for two hours, and the site has not followed. That is urgent for 12 hours.
   */
  readonly newSite: "closed" | "overdue" | undefined;
  readonly isUrgent: boolean;
}

/** A site where most devices are failing or have recently stopped reporting. This always needs urgent attention. */
export interface DownSite {
  readonly site: string;
  readonly counts: StateCounts;
}

/** An absence of all the devices that are labeled as intermittent. Devices on hold do not count. */
export interface IntermittentSilence {
  /** When the last of them went offline. */
  readonly sinceMs: number;
  /** Whether they have been away for longer than a long weekend explains. That is urgent for 12 hours. */
  readonly isOverdue: boolean;
  readonly isUrgent: boolean;
}

export interface Outages {
  readonly silentSites: readonly SilentSite[];
  readonly downSites: readonly DownSite[];
  /** The largest group of devices that recently stopped reporting at about the same time. */
  readonly burst: Burst | undefined;
  /**
   * How many of the devices that went silent together (`burst`) no single site's outage can explain. It is their number
   * minus the largest part of them that belongs to one site with a recent outage. The devices of new sites that have
   * closed with the rest of the fleet do not count.
   */
  readonly scattered: number;
  /** Whether so many devices went silent across sites that the control plane is the likely cause. */
  readonly isCentral: boolean;
  /** Whether no device is online, although some should be. */
  readonly isTotal: boolean;
  readonly intermittent: IntermittentSilence | undefined;
}

/** Finds the outages of sites and of the whole fleet. Sites come in no particular order. */
export function findOutages(fleet: StateCounts, sites: ReadonlyMap<string, StateCounts>, nowMs: number): Outages {
  const [fromMs, toMs] = [nowMs - SILENCE_URGENT_FOR_MS, nowMs - SILENCE_URGENT_AFTER_MS];
  const silentSites: SilentSite[] = [];
  const downSites: DownSite[] = [];
  const closedSites: StateCounts[] = [];
  for (const [site, counts] of sites) {
    const affected = counts.silences.size - counts.offAsUsual(nowMs) + counts.down.size + counts.recovering(nowMs);
    if (!isMostOf(counts, affected)) continue;
    const windowMs = SITE_SILENT_WINDOW_MS + (counts.silenceLags.lastMs ?? 0);
    const silence = siteSilence(counts, windowMs, nowMs);
    // A new site that switches its devices off one by one may have no `silence` yet. Its devices would then look like
    // an outage of the fleet, so the site is judged here too.
    const darkFromMs = silence?.silent.lastMs ?? counts.silences.lastMs ?? nowMs;
    const newSite = silence?.pattern === "packed" ? undefined : newSiteState(counts, darkFromMs, fleet, nowMs);
    if (newSite === "closed") closedSites.push(counts);
    if (silence !== undefined) {
      silentSites.push({ site, counts, ...silence, newSite, isUrgent: isSiteUrgent(silence, newSite) });
      continue;
    }
    const newlySilent = counts.silences.largestBurst(windowMs, fromMs, toMs)?.count ?? 0;
    const down = counts.urgentlyDown(nowMs);
    if (down > 0 && isMostOf(counts, down + newlySilent)) downSites.push({ site, counts });
  }
  const burst = fleet.silences.largestBurst(FLEET_SILENT_WINDOW_MS, fromMs, toMs);
  const scattered = burst === undefined ? 0 : countScattered(burst, silentSites, closedSites);
  return {
    silentSites,
    downSites,
    burst,
    scattered,
    isCentral: areMany(scattered, fleet.devices, FLEET_SILENT_PERCENT),
    isTotal: isTotalSilence(fleet, nowMs),
    intermittent: intermittentSilence(fleet, nowMs),
  };
}

type SiteSilence = Omit<SilentSite, "site" | "counts" | "newSite" | "isUrgent">;

function isSiteUrgent({ isRecent, pattern }: SiteSilence, newSite: SilentSite["newSite"]): boolean {
  if (newSite !== undefined) return newSite === "overdue";
  return isRecent && pattern !== "packed";
}

/**
 * Judges a new site's silence by the usual hours of the other devices, as a chain's shops keep similar hours. Returns
 * undefined if the site is not new, or if those hours say nothing about its silence.
 */
function newSiteState(
  site: StateCounts,
  darkFromMs: number,
  fleet: StateCounts,
  nowMs: number,
): SilentSite["newSite"] {
  const isNew = 2 * site.newcomers > site.silences.size;
  if (!isNew) return undefined;
  const countOthers = (count: (counts: StateCounts) => number) => count(fleet) - count(site);
  // Shops open one after another, so the devices that are still off count together with those that are back.
  const stillOff = countOthers((counts) => counts.offAsUsual(nowMs));
  const areMostOffOr = (back: number) => 2 * (stillOff + back) > fleet.devices - site.devices;
  // A device that was back before the site went dark says nothing about the site's hours.
  const backWithin = (spanMs: number) => {
    const fromMs = Math.max(darkFromMs, nowMs - spanMs + 1);
    return countOthers(({ lastClosures }) => lastClosures.countEndedFrom(fromMs));
  };
  if (areMostOffOr(backWithin(NEW_SITE_OPENS_WITHIN_MS))) return "closed";
  // The site pages only after the first night of its silence, which is the night that prevented or cut short its usual
  // page. Otherwise a site that stays dark would page every morning.
  const pageEndsMs = darkFromMs + SILENCE_URGENT_FOR_MS;
  const closedSoonAfter = countOthers(({ lastClosures }) => lastClosures.countBegunUntil(pageEndsMs));
  if (!areMostOffOr(closedSoonAfter)) return undefined;
  return areMostOffOr(backWithin(NEW_SITE_OPENS_WITHIN_MS + SILENCE_URGENT_FOR_MS)) ? "overdue" : undefined;
}

/** Detects that a site is silent. If two patterns fit, it prefers a recent one, and then the sudden one. */
function siteSilence(site: StateCounts, windowMs: number, nowMs: number): SiteSilence | undefined {
  const sudden = suddenSilence(site, windowMs, nowMs);
  if (sudden?.isRecent) return sudden;
  const complete = completeSilence(site, nowMs);
  if (complete?.isRecent) return complete;
  return sudden ?? complete;
}

/** Detects that most of a site's devices have fallen silent within `windowMs`. */
function suddenSilence(site: StateCounts, windowMs: number, nowMs: number): SiteSilence | undefined {
  const silent = site.silences.largestBurst(windowMs);
  if (silent === undefined || !isMostOf(site, silent.count)) return undefined;
  const isLate = 2 * site.usualReturns.size > silent.count;
  if (isLate && silent.lastMs > nowMs) return undefined;
  const ageMs = nowMs - silent.firstMs;
  const isRecent = ageMs >= SILENCE_URGENT_AFTER_MS && ageMs <= SILENCE_URGENT_FOR_MS;
  return { silent, pattern: isLate ? "late" : "together", isRecent };
}

/**
 * Detects that no device of a site is online and most are silent, however far apart they fell silent. For example, when
 * a shop's router fails at night, its servers are missed at once, but its tills only in the morning.
 */
function completeSilence(site: StateCounts, nowMs: number): SiteSilence | undefined {
  if (site.online > 0) return undefined;
  const toMs = nowMs - SILENCE_URGENT_AFTER_MS;
  const silent = site.silences.largestBurst(Infinity, -Infinity, toMs);
  if (silent === undefined || !isMostOf(site, silent.count)) return undefined;
  // A device that was online minutes ago may only be rebooting. A device that has just missed its usual hour has been
  // off for long, so it must not interrupt an alert.
  const justLeft = site.silences.countBetween(toMs + 1, nowMs) - site.usualReturns.countBetween(toMs + 1, nowMs);
  if (justLeft > 0) return undefined;
  const pattern = 2 * site.packed > site.silences.size ? "packed" : "apart";
  return { silent, pattern, isRecent: nowMs - silent.lastMs <= SILENCE_URGENT_FOR_MS };
}

function isMostOf(site: StateCounts, count: number): boolean {
  return areMany(count, site.devices, 50);
}

function countScattered(
  { count, firstMs, lastMs }: Burst,
  silentSites: readonly SilentSite[],
  closedSites: readonly StateCounts[],
): number {
  const partOfBurst = ({ silences }: StateCounts) => silences.countBetween(firstMs, lastMs);
  const closed = closedSites.map(partOfBurst);
  const failed = silentSites.filter(({ isRecent, newSite }) => isRecent && newSite !== "closed")
    .map(({ counts }) => partOfBurst(counts));
  return count - closed.reduce((a, b) => a + b, 0) - failed.reduce((a, b) => Math.max(a, b), 0);
}

/**
 * Detects that no intermittent device has been online for a day. Other devices say nothing about them, because they
 * often use another network. One or two intermittent devices among others are too few to judge.
 */
function intermittentSilence(fleet: StateCounts, nowMs: number): IntermittentSilence | undefined {
  const devices = fleet.intermittentReturns.size;
  if (devices === 0 || fleet.intermittentOnline > 0) return undefined;
  const hasOthers = fleet.online + fleet.silences.size > 0;
  if (hasOthers && devices < URGENT_DEVICES_MIN) return undefined;
  const sinceMs = lastDepartureMs(fleet);
  if (nowMs - sinceMs < ALL_AWAY_REPORTED_AFTER_MS) return undefined;
  const overdueMs = nowMs - sinceMs - ALL_AWAY_URGENT_AFTER_MS;
  const isOverdue = overdueMs >= 0;
  return { sinceMs, isOverdue, isUrgent: isOverdue && overdueMs <= SILENCE_URGENT_FOR_MS };
}

/** How many devices the findings about silence cover. Intermittent devices count early if they all stay away. */
export function countReportedSilent(fleet: StateCounts, nowMs: number): number {
  const early = intermittentSilence(fleet, nowMs) === undefined ? 0 : fleet.intermittentReturns.countFrom(nowMs + 1);
  return fleet.fallenSilent(nowMs) + early;
}

/**
 * Whether the whole fleet is unexpectedly offline. Nothing is then known about any device, so this counts as an outage
 * however small the fleet is and however long it lasts.
 */
function isTotalSilence(fleet: StateCounts, nowMs: number): boolean {
  if (fleet.online > 0 || fleet.silences.size + fleet.intermittentReturns.size === 0) return false;
  const lastSilenceMs = fleet.silences.lastMs ?? -Infinity;
  const departureMs = lastDepartureMs(fleet);
  if (nowMs - Math.max(lastSilenceMs, departureMs) < SILENCE_URGENT_AFTER_MS) return false;
  // Devices labeled as intermittent are expected to be offline at times. If only such devices were among the last to go
  // silent, wait four days before reporting an outage. If an always-on device was among the last, report it now.
  return lastSilenceMs >= departureMs - FLEET_SILENT_WINDOW_MS || nowMs - departureMs >= ALL_AWAY_URGENT_AFTER_MS;
}

/** When the last intermittent device went offline. Negative infinity if none is offline. */
export function lastDepartureMs({ intermittentReturns }: StateCounts): number {
  return (intermittentReturns.lastMs ?? -Infinity) - INTERMITTENT_EXCUSED_MS;
}

/** A summary of the health of a deployment's targets. */
interface DeploymentStates {
  readonly down: number;
  readonly targets: number;
  /** Whether the deployment has ever run well. Someone who is still trying out a new one needs no urgent alert. */
  readonly hasRun?: boolean;
  /** `up` if any of the deployment's devices is up, else `excused` if any is not expected to be up, else `down`. */
  readonly bestState?: DeviceState;
}

/**
 * Whether a deployment has an outage. Either it is down on many of its targets, or it once ran well and is now down on
 * all of them. `fleet/liveness/downtime.ts` decides when the outage is urgent.
 */
export function isDeploymentOut({ bestState, down, hasRun = false, targets }: DeploymentStates): boolean {
  return areMany(down, targets, DEPLOYMENT_FAILING_PERCENT) || (down > 0 && hasRun && bestState === "down");
}

/** The best state among a deployment's devices: `up`, then `excused` (not expected to be up), then `down`. */
export function bestStateOf(states: Iterable<DeviceState>): DeviceState {
  let best: DeviceState = "down";
  for (const state of states) {
    if (state === "up") return state;
    if (state === "excused") best = state;
  }
  return best;
}

function areMany(count: number, devices: number, percent: number): boolean {
  return count >= URGENT_DEVICES_MIN && 100 * count > percent * devices;
}
