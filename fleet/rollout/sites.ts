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
  /**
   * Whether a device can be chosen. The check can be costly, so it runs only for a device that is about to be chosen.
   */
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

  // Devices are chosen in rounds, and earlier rounds are preferred. Round 0 holds each site's first device, round 1 its
  // second, and so on. Busy devices use up their site's first rounds.
  const rounds: T[][] = [];
  let [kept, lastRound] = [0, Infinity];
  for (const device of devices) {
    const site = siteOf(device);
    const round = site === undefined ? 0 : loads.get(site) ?? 0;
    if (round >= lastRound || !isEligible(device)) continue;
    countAtSite(site);
    (rounds[round] ??= []).push(device);
    if (++kept < count) continue;
    // Once `count` devices are chosen, each further device replaces one at a site where more devices were chosen. The
    // last list in `rounds` holds the devices of those sites, so drop one from it.
    if (kept > count) rounds.at(-1)?.pop();
    while (!rounds.at(-1)?.length) rounds.pop();
    lastRound = rounds.length - 1;
    if (lastRound === 0) break;
  }
  return rounds.flat();
}
