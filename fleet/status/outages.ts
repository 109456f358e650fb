/**
 * Detects outages from the states of devices alone. It ignores rollouts and tasks, so they cannot hide an outage. The
 * status report and the metrics both use this module, and `docs/troubleshooting/status.md` lists the thresholds.
 *
 * @module
 */
import { type DeviceState, INTERMITTENT_EXCUSED_MS } from "../devices/device_state.ts";
import { URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import type { Burst } from "../rollout/timeline.ts";
import type { StateCounts } from "./state_counts.ts";

/** How long devices must stay down before the alert is urgent, in ms. The delay gives their own retries a chance. */
export const DOWN_URGENT_AFTER_MS = 15 * 60_000;
/** How long devices must stay silent before it is urgent, in ms: longer than a device or its router takes to reboot. */
const SILENCE_URGENT_AFTER_MS = 10 * 60_000;
/** How long an alert about silent devices stays urgent, in ms. After half a day, people have had time to see it. */
export const SILENCE_URGENT_FOR_MS = 12 * 3_600_000;
/**
 * How long the whole fleet can be offline without an urgent alert, in ms, if the last devices to go were intermittent.
 * Intermittent devices carry a label that says that they are expected to disconnect.
 */
const ALL_AWAY_URGENT_AFTER_MS = 86_400_000;
/**
 * Devices across the fleet must go silent within this many ms of each other to count as one outage. Otherwise unrelated
 * everyday failures would add up to an outage.
 */
const FLEET_SILENT_WINDOW_MS = 3_600_000;
/** If most of a site's devices go silent within this many ms, the site has probably lost power or its network. */
const SITE_SILENT_WINDOW_MS = 5 * 60_000;
/**
 * The control plane is suspected only if more than this percentage of the fleet goes silent together. Devices that one
 * site's outage explains do not count.
 */
export const FLEET_SILENT_PERCENT = 5;
/**
 * A deployment has an outage if it is down on more than this percentage of its devices, and on at least
 * {@link URGENT_DEVICES_MIN}.
 */
export const DEPLOYMENT_FAILING_PERCENT = 10;

/** A site where most devices fell silent together. */
export interface SilentSite {
  readonly site: string;
  readonly counts: StateCounts;
  readonly together: Burst;
  /** Whether most of the silent devices were switched off at their usual hour, but are now late coming back. */
  readonly isLate: boolean;
  readonly isUrgent: boolean;
}

/** A site where most devices are failing or have recently stopped reporting. This always needs urgent attention. */
export interface DownSite {
  readonly site: string;
  readonly counts: StateCounts;
}

export interface Outages {
  readonly silentSites: readonly SilentSite[];
  readonly downSites: readonly DownSite[];
  /** The largest group of devices that recently stopped reporting at about the same time. */
  readonly burst: Burst | undefined;
  /**
   * How many of the devices that went silent together (`burst`) no single site's outage can explain. It is their number
   * minus the silent devices of the site with the largest urgent outage.
   */
  readonly scattered: number;
  /** Whether so many devices went silent across sites that the control plane is the likely cause. */
  readonly isCentral: boolean;
  /** Whether no device is online, although some should be. */
  readonly isTotal: boolean;
}

/** Finds the outages of sites and of the whole fleet. Sites come in no particular order. */
export function findOutages(fleet: StateCounts, sites: ReadonlyMap<string, StateCounts>, nowMs: number): Outages {
  const [fromMs, toMs] = [nowMs - SILENCE_URGENT_FOR_MS, nowMs - SILENCE_URGENT_AFTER_MS];
  const silentSites: SilentSite[] = [];
  const downSites: DownSite[] = [];
  for (const [site, counts] of sites) {
    const { devices, down, silenceLags, silences, usualReturns } = counts;
    const isMost = (count: number) => count >= URGENT_DEVICES_MIN && 2 * count > devices;
    if (!isMost(silences.size - counts.offAsUsual(nowMs) + down.size)) continue;
    const windowMs = SITE_SILENT_WINDOW_MS + (silenceLags.lastMs ?? 0);
    const together = silences.largestBurst(windowMs);
    if (together !== undefined && isMost(together.count)) {
      const isLate = 2 * usualReturns.size > together.count;
      const isUrgent = together.firstMs >= fromMs && together.firstMs <= toMs;
      if (!isLate || together.lastMs <= nowMs) silentSites.push({ site, counts, together, isLate, isUrgent });
      continue;
    }
    const newlySilent = silences.largestBurst(windowMs, fromMs, toMs)?.count ?? 0;
    if (isMost(down.countUntil(nowMs - DOWN_URGENT_AFTER_MS) + newlySilent)) downSites.push({ site, counts });
  }
  const burst = fleet.silences.largestBurst(FLEET_SILENT_WINDOW_MS, fromMs, toMs);
  const urgentSites = silentSites.filter(({ isUrgent }) => isUrgent);
  const atOneSite = urgentSites.reduce((most, { counts }) => Math.max(most, counts.silences.size), 0);
  const scattered = Math.max(0, (burst?.count ?? 0) - atOneSite);
  const isCentral = areMany(scattered, fleet.devices, FLEET_SILENT_PERCENT);
  return { silentSites, downSites, burst, scattered, isCentral, isTotal: isTotalSilence(fleet, nowMs) };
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
  // silent, wait a day before reporting an outage. If an always-on device was among the last, report it now.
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
 * all of them. The outage becomes urgent after 15 minutes ({@link DOWN_URGENT_AFTER_MS}).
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
