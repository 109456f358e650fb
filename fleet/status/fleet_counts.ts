/**
 * Counts the fleet by liveness, health and site. Counts are updated when a device changes, so reading them never walks
 * the fleet.
 *
 * @module
 */
import type { Device, Liveness } from "../../contracts/membership/device_resource.ts";
import {
  type DeviceProblemCode,
  deviceProblems,
  hasDeviceHoldCondition,
  UPGRADE_STALLED_AFTER_MS,
  upgradingSinceMs,
} from "../devices/health/health.ts";
import { FAILING_STATES, targetState } from "../releases/release_counts.ts";
import { addCount, Timeline } from "../rollout/timeline.ts";
import { SITE_LABEL } from "../rollout/target.ts";
import { PatchCounts } from "./patch_counts.ts";
import { findOutages, type Outages } from "./outages.ts";
import { type DevicesByState, StateCounts } from "./state_counts.ts";

export interface SiteCounts {
  readonly site: string;
  readonly devices: number;
  readonly states: DevicesByState;
  /** How many devices are offline, including those that are expected to be. */
  readonly silent: number;
  /** How many of the offline devices are usually switched off at this time of day. */
  readonly offAsUsual: number;
  /** How many devices have failed to upgrade to the agent release that targets them. */
  readonly failed: number;
}

export class FleetCounts {
  readonly patching = new PatchCounts();
  readonly #liveness: Record<Liveness, number> = { Online: 0, Stale: 0, Lost: 0, Unknown: 0 };
  readonly states = new StateCounts();
  readonly #sites = new Map<string, StateCounts>();
  /** For each site, how many devices have failed to upgrade to the agent release that targets them. */
  readonly #failedAtSite = new Map<string, number>();
  readonly #expiries = new Timeline();
  readonly #problems = new Map<DeviceProblemCode, number>();
  readonly #upgrades = new Timeline();
  readonly #patches = new Timeline();
  #devicesOnHold = 0;

  /**
   * Updates the counts when a device changes. Null stands for a device that does not exist. To save memory, this class
   * keeps no copy of the devices. So `before` must be the value that the caller last passed as `after` for this device.
   */
  replace(before: Device | null, after: Device | null): void {
    if (before !== null) this.#count(before, -1);
    if (after !== null) this.#count(after, 1);
  }

  get devices(): number {
    return this.states.devices;
  }

  /** The number of devices with each liveness. A device without a status is `Unknown`. */
  get byLiveness(): Readonly<Record<Liveness, number>> {
    return { ...this.#liveness };
  }

  get devicesOnHold(): number {
    return this.#devicesOnHold;
  }

  withProblem(code: DeviceProblemCode): number {
    return this.#problems.get(code) ?? 0;
  }

  stalledUpgrades(nowMs: number): number {
    return this.#upgrades.size - this.#upgrades.countFrom(nowMs - UPGRADE_STALLED_AFTER_MS);
  }

  /**
   * How many devices have had no system upgrade since `sinceMs`. Includes devices that were never upgraded, but not
   * retired ones.
   */
  unpatchedSince(sinceMs: number): number {
    return this.devices - this.#patches.countFrom(sinceMs);
  }

  /**
   * The earliest time at which an online device's credentials expire. Offline devices are ignored, because their
   * credentials might have been renewed since they last reported.
   */
  get credentialsExpireAtMs(): number | undefined {
    return this.#expiries.firstMs;
  }

  /** How many online devices have credentials that expire before `atMs`. */
  credentialsExpiringBefore(atMs: number): number {
    return this.#expiries.size - this.#expiries.countFrom(atMs);
  }

  /** The counts of each site, sorted by name. Devices without the `site` label are in no site. */
  sites(nowMs: number): SiteCounts[] {
    return Array.from(this.#sites, ([site, counts]) => ({
      site,
      devices: counts.devices,
      states: counts.byState(nowMs),
      silent: counts.offline,
      offAsUsual: counts.offAsUsual(nowMs),
      failed: this.#failedAtSite.get(site) ?? 0,
    })).sort(bySite);
  }

  outages(nowMs: number): Outages {
    return findOutages(this.states, this.#sites, nowMs);
  }

  #count(device: Device, by: 1 | -1): void {
    const { metadata, spec, status } = device;
    if (spec.retired !== undefined) return;
    const problems = deviceProblems(device);
    for (const { code } of problems) addCount(this.#problems, code, by);
    const upgradingMs = upgradingSinceMs(device, problems);
    if (upgradingMs !== undefined) this.#upgrades.add(upgradingMs, by);
    if (hasDeviceHoldCondition(device)) this.#devicesOnHold += by;
    this.patching.count(device, by);
    if (status?.systemUpgradedAt !== undefined) this.#patches.add(Date.parse(status.systemUpgradedAt), by);
    const liveness = status?.liveness ?? "Unknown";
    const state = status && targetState(status);
    this.#liveness[liveness] += by;
    this.states.add(device, by);
    if (liveness === "Online" && status?.credentialsExpireAt !== undefined) {
      this.#expiries.add(Date.parse(status.credentialsExpireAt), by);
    }

    const name = metadata.labels?.[SITE_LABEL];
    if (name === undefined) return;
    const site = this.#sites.get(name) ?? new StateCounts();
    site.add(device, by);
    if (state !== undefined && FAILING_STATES.has(state)) addCount(this.#failedAtSite, name, by);
    if (site.devices === 0) this.#sites.delete(name);
    else this.#sites.set(name, site);
  }
}

export function bySite(a: Pick<SiteCounts, "site">, b: Pick<SiteCounts, "site">): number {
  return a.site < b.site ? -1 : 1;
}
