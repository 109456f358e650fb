/**
 * Chooses the devices of a wave. The first wave is a sample: it should include every kind of device in the fleet.
 *
 * @module
 */
import { spreadOverSites } from "./sites.ts";
import { PRIOR_STATES, SITE_LABEL, type Target } from "./target.ts";
import { addCount } from "./timeline.ts";

/**
 * A label with at most this many distinct values is treated as a device category, such as the hardware model. The first
 * wave tries to include a device of each category.
 */
const LABEL_VALUES_MAX = 8;

export type Member = readonly [id: string, target: Target];

/**
 * Finds the labels that divide these devices into a few kinds, such as `model`, and returns their keys. A label with a
 * single value qualifies only if some devices lack it.
 */
export function kindLabels(targets: Iterable<Target>): string[] {
  const values = new Map<string, Set<string>>();
  const carriers = new Map<string, number>();
  let devices = 0;
  for (const { labels } of targets) {
    devices++;
    for (const [key, value] of Object.entries(labels)) {
      const seen = values.get(key) ?? new Set();
      if (seen.size <= LABEL_VALUES_MAX) values.set(key, seen.add(value));
      addCount(carriers, key, 1);
    }
  }
  const differs = (key: string, seen: ReadonlySet<string>) => seen.size > 1 || carriers.get(key) !== devices;
  return [...values].filter(([key, seen]) => seen.size <= LABEL_VALUES_MAX && differs(key, seen)).map(([key]) => key);
}

/** Describes a device's value of one label, such as `model=old` or `no model`. */
export function traitOf({ labels }: Target, key: string): string {
  return Object.hasOwn(labels, key) ? `${key}=${labels[key]}` : `no ${key}`;
}

/**
 * A device's priority for joining a wave; lower goes first. Online devices precede offline ones. After that, the
 * device's state before the rollout decides, in the order of `PRIOR_STATES`. For example, a device that an earlier
 * change broke precedes a healthy one, because picking it harms no additional device.
 */
function rankOf([, { isOnline, prior }]: Member): number {
  return PRIOR_STATES.indexOf(prior) + (isOnline ? 0 : PRIOR_STATES.length);
}

/**
 * Chooses the devices of the second or a later wave. Online devices go first, and then each device's state before the
 * rollout decides (see {@link rankOf}). Such a wave is large enough to be varied without sampling. Devices are taken
 * from many sites, so that simultaneous upgrades can be spread over the sites too.
 */
export function highestRanked(waiting: readonly Member[], count: number): Member[] {
  const siteOf = ([, { labels }]: Member) => labels[SITE_LABEL];
  const chosen: Member[] = [];
  for (const [, equals] of [...Map.groupBy(waiting, rankOf)].sort(([a], [b]) => a - b)) {
    chosen.push(...spreadOverSites(equals, count - chosen.length, { siteOf }));
  }
  return chosen;
}

export interface SampleFacts {
  /** The devices that are in the wave already. */
  readonly placed: readonly Target[];
  /** The keys of the labels whose values the sample should cover. See {@link kindLabels}. */
  readonly keys: readonly string[];
  /** A seed for breaking ties between devices, so that no device is always chosen first. */
  readonly seed: string;
}

/**
 * Chooses up to `count` varied devices for a wave. Online devices go first, and then each device's state before the
 * rollout decides (see {@link rankOf}). On a tie, it takes the device that differs most from those already chosen, for
 * example in site or architecture.
 */
export function sample(waiting: readonly Member[], count: number, { keys, placed, seed }: SampleFacts): Member[] {
  const spreadKeys = [...new Set([SITE_LABEL, ...keys])];
  const traitsOf = (target: Target) => [target.cohort, ...spreadKeys.map((key) => traitOf(target, key))];
  const taken = new Map<string, number>();
  for (const trait of placed.flatMap(traitsOf)) addCount(taken, trait, 1);

  const seedHash = hash(seed, 0);
  const left = new Set(waiting.map((member) => (
    { member, rank: rankOf(member), traits: traitsOf(member[1]), lot: hash(member[0], seedHash), likeness: 0 }
  )));
  const chosen: Member[] = [];
  while (chosen.length < count && left.size > 0) {
    for (const one of left) one.likeness = one.traits.reduce((sum, trait) => sum + (taken.get(trait) ?? 0), 0);
    const best = left.values().reduce((a, b) =>
      (a.rank - b.rank || a.likeness - b.likeness || a.lot - b.lot) <= 0 ? a : b
    );
    left.delete(best);
    chosen.push(best.member);
    for (const trait of best.traits) addCount(taken, trait, 1);
  }
  return chosen;
}

/**
 * Hashes a text with FNV-1a, because a cryptographic hash per device would be too slow. A final mixing step lets the
 * last character affect the high bits too.
 */
export function hash(text: string, seed: number): number {
  let state = seed ^ 0x811c9dc5;
  for (let index = 0; index < text.length; index++) state = Math.imul(state ^ text.charCodeAt(index), 0x01000193);
  return Math.imul(state ^ (state >>> 15), 0x2c1b3c6d) >>> 0;
}
