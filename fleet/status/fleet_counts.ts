/**
 * Counts the fleet by liveness, health and site. Counts are updated when a device changes, so reading them never walks the fleet.
 *
 * @module
 */
import type { Device, DeviceStatus, Liveness } from "../../contracts/membership/device_resource.ts";
import { USUAL_HOURS_SLACK_MS, usuallyBackByMs } from "../liveness/absences.ts";
import { type DeviceProblemCode, deviceProblems, isHeld, isSilent, upgradingSinceMs } from "../devices/health.ts";
import { extraSilenceMs } from "../liveness/liveness.ts";
import { FAILING_STATES, targetState } from "../releases/release_counts.ts";
import { URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import { addCount, type Burst, Timeline } from "../rollout/timeline.ts";
import { SITE_LABEL } from "../rollout/target.ts";

/** Time within which silences across the fleet count as one, in ms, so that everyday outages do not add up. */
const FLEET_SILENT_WINDOW_MS = 3_600_000;
/** Time within which most of a site's devices fall silent if the site has lost power or its network, in ms. */
const SITE_SILENT_WINDOW_MS = 5 * 60_000;

/** How long an online device may stay in one phase of an upgrade, in ms: several times the longest bound of one. */
export const UPGRADE_STALLED_AFTER_MS = 3_600_000;

export interface SiteCounts {
  readonly site: string;
  readonly devices: number;
  readonly silent: number;
  /** Those of the silent devices that are off at their usual hours. */
  readonly offAsUsual: number;
  /** Devices on which their release has failed. */
  readonly failed: number;
}

/** A site where most devices fell silent together. */
export interface SilentSite extends Omit<SiteCounts, "offAsUsual"> {
  readonly together: Burst;
  /** Whether most of them were switched off as usual, and have not come back. */
  readonly isLate: boolean;
}

/**
 * From when a device's silence counts, which is in the future while it is off at its usual hours. The result does not
 * depend on the time, so it can be counted when the device changes.
 */
export function silentFromMs(status: DeviceStatus | undefined): number | undefined {
  if (status === undefined || !isSilent(status)) return undefined;
  return usuallyBackByMs(status) ?? Date.parse(status.livenessSince);
}

interface Site {
  devices: number;
  failed: number;
  readonly silences: Timeline;
  readonly returns: Timeline;
  /** The `extraSilenceMs` of each silent device. An outage shows on a metered device up to that much later. */
  readonly extraSilences: Timeline;
  /** Cached until one of its devices changes; null if they did not fall silent together. */
  verdict?: SilentSite | null | undefined;
}

export class FleetCounts {
  readonly #liveness: Record<Liveness, number> = { Online: 0, Stale: 0, Lost: 0, Unknown: 0 };
  readonly #sites = new Map<string, Site>();
  readonly #mostlySilent = new Map<string, Site>();
  /** By {@link silentFromMs}. */
  readonly #silences = new Timeline();
  /** When the silent devices that went off at their usual hours should be back. */
  readonly #returns = new Timeline();
  readonly #expiries = new Timeline();
  readonly #problems = new Map<DeviceProblemCode, number>();
  readonly #upgrades = new Timeline();
  readonly #patches = new Timeline();
  #held = 0;

  /** `before` must be what was last counted for this device, which saves a second copy of the fleet. Null is no device. */
  replace(before: Device | null, after: Device | null): void {
    if (before !== null) this.#count(before, -1);
    if (after !== null) this.#count(after, 1);
  }

  get devices(): number {
    return Object.values(this.#liveness).reduce((sum, count) => sum + count);
  }

  /** A device without a status is `Unknown`. */
  get byLiveness(): Readonly<Record<Liveness, number>> {
    return { ...this.#liveness };
  }

  /** See {@link isSilent}. */
  get silent(): number {
    return this.#silences.size;
  }

  /** How many of the silent devices are off at their usual hours. */
  offAsUsual(nowMs: number): number {
    return this.#returns.countFrom(nowMs + 1);
  }

  /** How many of the silent devices went off at their usual hours, and should be back by now. */
  late(nowMs: number): number {
    return this.#returns.size - this.offAsUsual(nowMs);
  }

  get longestSilentSinceMs(): number | undefined {
    return this.#silences.firstMs;
  }

  get lastFellSilentMs(): number | undefined {
    return this.#silences.lastMs;
  }

  get held(): number {
    return this.#held;
  }

  withProblem(code: DeviceProblemCode): number {
    return this.#problems.get(code) ?? 0;
  }

  stalledUpgrades(nowMs: number): number {
    return this.#upgrades.size - this.#upgrades.countFrom(nowMs - UPGRADE_STALLED_AFTER_MS);
  }

  /** See `isUnpatchedSince`. */
  unpatchedSince(sinceMs: number): number {
    return this.devices - this.#patches.countFrom(sinceMs);
  }

  /** The earliest expiry among online devices. Those of silent devices may have been renewed since. */
  get credentialsExpireAtMs(): number | undefined {
    return this.#expiries.firstMs;
  }

  /** Online devices whose credentials expire before this time. */
  credentialsExpiringBefore(atMs: number): number {
    return this.#expiries.size - this.#expiries.countFrom(atMs);
  }

  /** Sorted by name. Devices without the label are in no site. */
  sites(nowMs: number): SiteCounts[] {
    const countsOf = (name: string, site: Site) => ({
      ...siteCounts(name, site),
      offAsUsual: site.returns.countFrom(nowMs + 1),
    });
    return Array.from(this.#sites, ([name, site]) => countsOf(name, site)).sort(bySite);
  }

  /** In no particular order. A site that is closed at its usual hours is not among them. */
  silentSites(nowMs: number): SilentSite[] {
    return Array.from(this.#mostlySilent, ([name, site]) => {
      if (site.verdict !== undefined) return site.verdict;
      const together = site.silences.largestBurst(SITE_SILENT_WINDOW_MS + (site.extraSilences.lastMs ?? 0));
      if (together === undefined || !isMost(together.count, site)) return site.verdict = null;
      return site.verdict = { together, isLate: 2 * site.returns.size > together.count, ...siteCounts(name, site) };
    }).filter((site) => site !== null).filter(({ isLate, together }) => !isLate || together.lastMs <= nowMs);
  }

  /** The most devices that fell silent within {@link FLEET_SILENT_WINDOW_MS} during this period, and still are. */
  largestSilence(fromMs: number, toMs: number): Burst | undefined {
    return this.#silences.largestBurst(FLEET_SILENT_WINDOW_MS, fromMs, toMs);
  }

  #count(device: Device, by: 1 | -1): void {
    const { metadata, spec, status } = device;
    if (spec.retired !== undefined) return;
    const problems = deviceProblems(device);
    for (const { code } of problems) addCount(this.#problems, code, by);
    const upgradingMs = upgradingSinceMs(device, problems);
    if (upgradingMs !== undefined) this.#upgrades.add(upgradingMs, by);
    if (isHeld(device)) this.#held += by;
    if (status?.systemUpgradedAt !== undefined) this.#patches.add(Date.parse(status.systemUpgradedAt), by);
    const liveness = status?.liveness ?? "Unknown";
    const state = status && targetState(status);
    const silentSinceMs = silentFromMs(status);
    const backByMs = silentSinceMs === undefined ? undefined : usuallyBackByMs(status);
    this.#liveness[liveness] += by;
    if (silentSinceMs !== undefined) this.#silences.add(silentSinceMs, by);
    if (backByMs !== undefined) this.#returns.add(backByMs, by);
    if (liveness === "Online" && status?.credentialsExpireAt !== undefined) {
      this.#expiries.add(Date.parse(status.credentialsExpireAt), by);
    }

    const name = metadata.labels?.[SITE_LABEL];
    if (name === undefined) return;
    const site = this.#sites.get(name) ??
      { devices: 0, failed: 0, silences: new Timeline(), returns: new Timeline(), extraSilences: new Timeline() };
    site.verdict = undefined;
    site.devices += by;
    if (state !== undefined && FAILING_STATES.has(state)) site.failed += by;
    if (silentSinceMs !== undefined) {
      site.silences.add(silentSinceMs, by);
      // The devices of a site are switched on one after another, so their returns are due at different times.
      site.extraSilences.add(backByMs === undefined ? extraSilenceMs(status) : USUAL_HOURS_SLACK_MS, by);
    }
    if (backByMs !== undefined) site.returns.add(backByMs, by);
    if (site.devices === 0) this.#sites.delete(name);
    else this.#sites.set(name, site);
    if (isMost(site.silences.size, site)) this.#mostlySilent.set(name, site);
    else this.#mostlySilent.delete(name);
  }
}

function isMost(count: number, { devices }: Site): boolean {
  return count >= URGENT_DEVICES_MIN && count * 2 > devices;
}

function siteCounts(site: string, { devices, failed, silences }: Site): Omit<SiteCounts, "offAsUsual"> {
  return { site, devices, silent: silences.size, failed };
}

export function bySite(a: Pick<SiteCounts, "site">, b: Pick<SiteCounts, "site">): number {
  return a.site < b.site ? -1 : 1;
}
