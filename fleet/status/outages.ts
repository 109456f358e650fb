/**
 * Decides what is an outage, from the states of devices alone. No rollout or task is an input, so none can hide an
 * outage. Findings and metrics both ask here, and `docs/troubleshooting/status.md` lists the thresholds.
 *
 * @module
 */
import { type DeviceState, INTERMITTENT_EXCUSED_MS } from "../devices/device_state.ts";
import { URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import type { Burst } from "../rollout/timeline.ts";
import type { StateCounts } from "./state_counts.ts";

/** How long devices must stay down before it is urgent, in ms: they retry by themselves. */
export const DOWN_URGENT_AFTER_MS = 15 * 60_000;
/** How long devices must stay silent before it is urgent, in ms: longer than a device or its router takes to reboot. */
const SILENCE_URGENT_AFTER_MS = 10 * 60_000;
/** How long a silence stays urgent, in ms. After half a day, people have had time to see it. */
export const SILENCE_URGENT_FOR_MS = 12 * 3_600_000;
/** How long all devices may be offline before that is urgent, if intermittent devices were the last to go, in ms. */
const ALL_AWAY_URGENT_AFTER_MS = 86_400_000;
/**
 * Devices across the fleet must go silent within this many ms of each other to count as one outage. Otherwise unrelated
 * everyday failures would add up to an outage.
 */
const FLEET_SILENT_WINDOW_MS = 3_600_000;
/** Time within which most of a site's devices fall silent if the site has lost power or its network, in ms. */
const SITE_SILENT_WINDOW_MS = 5 * 60_000;
/** Percentage of the fleet above which newly silent devices suggest a central cause. */
export const FLEET_SILENT_PERCENT = 5;
/** Percentage of a deployment's targets above which devices that are down are an outage. */
export const DEPLOYMENT_FAILING_PERCENT = 10;

/** A site where most devices fell silent together. */
export interface SilentSite {
  readonly site: string;
  readonly counts: StateCounts;
  readonly together: Burst;
  /** Whether most of the silent devices were switched off as usual, and have not come back. */
  readonly isLate: boolean;
  readonly isUrgent: boolean;
}

/** A site where most devices are down, or down and newly silent. It is always urgent. */
export interface DownSite {
  readonly site: string;
  readonly counts: StateCounts;
}

export interface Outages {
  readonly silentSites: readonly SilentSite[];
  readonly downSites: readonly DownSite[];
  /** The most devices of the fleet that have recently fallen silent together. */
  readonly burst: Burst | undefined;
  /** How many devices of `burst` no single site explains. */
  readonly scattered: number;
  /** Whether the `scattered` devices are so many that they point to the control plane. */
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
 * Whether no device is online, and none is expected back later. Nothing is then known about the fleet, so this rule
 * needs no minimum of devices and does not expire.
 */
function isTotalSilence(fleet: StateCounts, nowMs: number): boolean {
  if (fleet.online > 0 || fleet.silences.size + fleet.intermittentReturns.size === 0) return false;
  const lastSilenceMs = fleet.silences.lastMs ?? -Infinity;
  const departureMs = lastDepartureMs(fleet);
  if (nowMs - Math.max(lastSilenceMs, departureMs) < SILENCE_URGENT_AFTER_MS) return false;
  // Intermittent devices are expected to go offline, so their absence is an outage only after a day. That wait is
  // skipped if an always-on device went silent at about the same time as the last of them, or later.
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
  /** See {@link bestStateOf}. */
  readonly bestState?: DeviceState;
}

/** Whether a deployment has an outage, which is urgent once it has lasted for {@link DOWN_URGENT_AFTER_MS}. */
export function isDeploymentOut({ bestState, down, hasRun = false, targets }: DeploymentStates): boolean {
  return areMany(down, targets, DEPLOYMENT_FAILING_PERCENT) || (down > 0 && hasRun && bestState === "down");
}

/** Sums up a deployment's targets: `up` if any is, else `excused` if any is, and otherwise `down`. */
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
