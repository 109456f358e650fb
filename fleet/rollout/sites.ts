/**
 * Chooses which devices to update together. It prefers different sites, because a site's devices share an uplink.
 *
 * @module
 */
import { addCount } from "./timeline.ts";

export interface SpreadFacts<T> {
  /** Returns a device's site. A device without a site shares its uplink with no other. */
  readonly siteOf: (device: T) => string | undefined;
  /** The devices that are already using their sites' uplinks. */
  readonly busy?: Iterable<T>;
  /** Whether a device may be chosen. The check may be costly, so it runs only for devices that would otherwise fit. */
  readonly isEligible?: (device: T) => boolean;
}

/** Picks up to `count` devices, spread as evenly as possible over their sites. Earlier devices win ties. */
export function spreadOverSites<T>(devices: Iterable<T>, count: number, facts: SpreadFacts<T>): T[] {
  const { busy = [], isEligible = () => true, siteOf } = facts;
  if (count <= 0) return [];
  const loads = new Map<string, number>();
  const countAtSite = (site: string | undefined) => {
    if (site !== undefined) addCount(loads, site, 1);
  };
  for (const device of busy) countAtSite(siteOf(device));

  // `rounds[n]` lists the chosen devices whose site already had n busy or chosen devices. Lower rounds are preferred.
  const rounds: T[][] = [];
  let [kept, lastRound] = [0, Infinity];
  for (const device of devices) {
    const site = siteOf(device);
    const round = site === undefined ? 0 : loads.get(site) ?? 0;
    if (round >= lastRound || !isEligible(device)) continue;
    countAtSite(site);
    (rounds[round] ??= []).push(device);
    if (++kept < count) continue;
    // `count` devices are chosen, so each further device replaces one at a busier site. Drop the surplus device from
    // the last list in `rounds`, which holds the devices of the busiest sites.
    if (kept > count) rounds.at(-1)?.pop();
    while (!rounds.at(-1)?.length) rounds.pop();
    lastRound = rounds.length - 1;
    if (lastRound === 0) break;
  }
  return rounds.flat();
}
