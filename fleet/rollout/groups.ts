/**
 * Finds the devices on which a change is to blame for trouble. They are judged in groups, so that healthy devices of
 * one kind cannot hide the failures of another.
 *
 * @module
 */
import type { RolloutFacts } from "./change.ts";
import { kindLabels, type Member, traitOf } from "./sample.ts";
import { SITE_LABEL, SOON_AFTER_MS, type Target, UNNOTICED_MS } from "./target.ts";
import { addCount } from "./timeline.ts";

/** Fewest devices in trouble that hold a rollout: one or two may simply be broken. */
export const BRAKE_FAILURES_MIN = 3;
/** A rollout is held only if more than one in this many devices are in trouble. */
const BRAKE_ONE_IN = 10;

/** How many devices can be compared, and how many of them are in trouble. */
export interface Share {
  readonly size: number;
  readonly hit: number;
}

/** Whether at least three devices, and over a tenth of all, are in trouble. */
export function areMany({ hit, size }: Share): boolean {
  return hit >= BRAKE_FAILURES_MIN && hit * BRAKE_ONE_IN > size;
}

/** Whether at least three devices, and over half of all, are in trouble. */
export function areMost({ hit, size }: Share): boolean {
  return hit >= BRAKE_FAILURES_MIN && hit * 2 > size;
}

export function shareOf({ hit, size }: Share): number {
  return size === 0 ? 0 : hit / size;
}

/** Devices that have the change: all of them, those of one cohort, or those with one value of a label. */
export interface Group {
  readonly cohort?: string;
  readonly trait?: string;
  readonly includes: (target: Target) => boolean;
  readonly members: readonly Member[];
  /** The members that are in trouble. */
  readonly hit: readonly Member[];
}

type JudgedDevices = Pick<Group, "hit" | "members">;

export function countOf({ hit, members }: JudgedDevices): Share {
  return { hit: hit.length, size: members.length };
}

/**
 * Yields the groups in which too many devices are in trouble, and nothing but the change explains that. The widest
 * groups come first.
 *
 * @param areTooMany The threshold for all devices and for a cohort. A label's group always uses {@link areMost}
 */
export function* blamedGroups(
  changed: readonly Member[],
  troubled: readonly Member[],
  facts: RolloutFacts,
  areTooMany = areMany,
): Generator<Group> {
  if (troubled.length < BRAKE_FAILURES_MIN) return;
  const { hit, members } = withoutDarkSite({ members: changed, hit: troubled }, facts);
  const groupOf = (includes: Group["includes"]): Group => ({
    includes,
    members: members.filter(([, target]) => includes(target)),
    hit: hit.filter(([, target]) => includes(target)),
  });
  const all = groupOf(() => true);
  const isBlamed = (group: Group, limit: typeof areMany) => limit(countOf(group)) && !isCleared(group, all, facts);

  if (isBlamed(all, areTooMany)) yield all;
  for (const cohort of [...new Set(troubled.map(([, target]) => target.cohort))].sort()) {
    const group = groupOf((target) => target.cohort === cohort);
    if (isBlamed(group, areTooMany)) yield { ...group, cohort };
  }
  // Sites are not judged as groups: a whole site goes offline for reasons of its own, which has its own finding.
  for (const key of kindLabels(facts.targets.values()).filter((key) => key !== SITE_LABEL)) {
    for (const trait of new Set(troubled.map(([, target]) => traitOf(target, key)))) {
      const group = groupOf((target) => traitOf(target, key) === trait);
      if (isBlamed(group, areMost)) yield { ...group, trait };
    }
  }
}

/** Something besides the change that may have caused the trouble. It says whether a device was exposed to it. */
type Cause = (member: Member) => boolean;

/**
 * Leaves out the site with the most silent devices, if it is *dark* and the change runs well elsewhere. A site is dark
 * if most of its targets are silent, and so are at least half of those without the change.
 */
function withoutDarkSite(devices: JudgedDevices, facts: RolloutFacts): JudgedDevices {
  const [{ hit, members }, { targets }] = [devices, facts];
  const silent = new Map<string, number>();
  for (const [, { isOnline, labels: { [SITE_LABEL]: site } }] of hit) {
    if (!isOnline && site !== undefined) addCount(silent, site, 1);
  }
  const [site] = [...silent].sort(([, a], [, b]) => b - a)[0] ?? [];
  if (site === undefined) return devices;
  const there = targets.values().filter(({ labels }) => labels[SITE_LABEL] === site).toArray();
  const silenceOf = (some: Target[]) => ({ hit: some.filter(({ isOnline }) => !isOnline).length, size: some.length });
  const unchanged = silenceOf(there.filter(({ tookAtMs }) => tookAtMs === undefined));
  const isDark = areMost(silenceOf(there)) && 2 * unchanged.hit >= unchanged.size;
  const isThere: Cause = ([, { labels }]) => labels[SITE_LABEL] === site;
  if (!isDark || !explainsTrouble(isThere, devices, facts.nowMs)) return devices;
  return { members: members.filter((member) => !isThere(member)), hit: hit.filter((member) => !isThere(member)) };
}

/** Whether another change explains the group's trouble. */
function isCleared(group: Group, all: Group, facts: RolloutFacts): boolean {
  // Harm takes a while to show. A healthy device proves nothing if it got the change only moments ago, and later than
  // the devices in trouble.
  const tookByMs = group.hit.reduce(
    (last, [, { tookAtMs = 0 }]) => Math.max(last, tookAtMs),
    facts.nowMs - UNNOTICED_MS,
  );
  // If every device of the group has both this change and another, only devices outside the group can show which change
  // is harmful. That evidence is weaker, so it is used only once this change has reached the whole group, and can harm
  // no more of its devices.
  const isComplete = () => !facts.targets.values().some((one) => group.includes(one) && one.tookAtMs === undefined);
  return otherChanges(group, facts).some((cause) => {
    const compared = group.members.every(cause) && isComplete() ? all : group;
    return explainsTrouble(cause, compared, tookByMs);
  });
}

/** The other changes that most devices in trouble installed after this change, or in the hour before it. */
function otherChanges(group: Group, facts: RolloutFacts): Cause[] {
  const [{ hit }, { change, changesOn }] = [group, facts];
  const takers = new Map<string, number>();
  for (const [id, { tookAtMs = 0 }] of hit) {
    for (const { atMs, content, subject } of changesOn(id)) {
      if (subject !== change.subject && atMs >= tookAtMs - SOON_AFTER_MS) addCount(takers, `${subject} ${content}`, 1);
    }
  }
  return takers.keys().filter((name) => areMost({ hit: takers.get(name) ?? 0, size: hit.length }))
    .map((name): TakenAt => (id) =>
      changesOn(id).find(({ content, subject }) => `${subject} ${content}` === name)?.atMs
    )
    .filter((takenAt) => !runsWellAlone(takenAt, group, facts))
    .map((takenAt): Cause => ([id]) => takenAt(id) !== undefined).toArray();
}

/** Returns when a device installed a certain other change, or undefined if it has not. */
type TakenAt = (deviceId: string) => number | undefined;

/**
 * Whether another change is harmless on the devices that have it without the change being rolled out. At most a tenth
 * of them may be down, and they must be so many that the group's failure rate would predict at least three failures.
 * Without this check, two changes that do harm only together would each be blamed on the other, and both would spread.
 */
function runsWellAlone(takenAt: TakenAt, { hit, includes, members }: Group, { targets }: RolloutFacts): boolean {
  const hasChange = ([id]: Member) => takenAt(id) !== undefined;
  // Count only the devices that are down right now. They are compared with devices that lack the change, whose past
  // crashes are not recorded.
  const down = hit.filter(([, { isOnline, stage }]) => !isOnline || stage === "failed").filter(hasChange);
  const tookByMs = down.reduce((last, [id]) => Math.max(last, takenAt(id) ?? 0), 0);
  const alone = targets.entries().filter(([id, target]) =>
    target.tookAtMs === undefined && includes(target) && (takenAt(id) ?? Infinity) <= tookByMs
  ).toArray();
  const well = alone.filter(([, { failingSinceMs, isOnline, prior, stage }]) =>
    isOnline && stage !== "failed" && failingSinceMs === undefined && prior !== "failing" && prior !== "broken"
  );
  const expected = alone.length * shareOf({ hit: down.length, size: members.filter(hasChange).length });
  return expected >= BRAKE_FAILURES_MIN && (alone.length - well.length) * BRAKE_ONE_IN <= alone.length;
}

/**
 * Whether another cause, such as a site outage, explains the trouble, so that the change is not to blame. This looks at
 * the devices that have the change but were not exposed to that cause. At most a tenth of them may be in trouble. The
 * healthy ones must also be so many that the failure rate of the exposed devices would predict at least one failure.
 *
 * @param tookByMs A device that took the change after this time does not count as running it well
 */
function explainsTrouble(isExposed: Cause, { hit, members }: JudgedDevices, tookByMs: number): boolean {
  const troubled = new Set(hit.map(([id]) => id));
  const others = members.filter((member) => !isExposed(member));
  const othersHit = others.filter(([id]) => troubled.has(id)).length;
  const well =
    others.filter(([id, { isOnline, stage, tookAtMs = Infinity }]) =>
      stage === "done" && isOnline && tookAtMs <= tookByMs && !troubled.has(id)
    ).length;
  const exposed = { hit: hit.length - othersHit, size: members.length - others.length };
  return othersHit * BRAKE_ONE_IN <= well + othersHit && well * exposed.hit >= exposed.size;
}
