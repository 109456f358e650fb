/**
 * Decides whether a change is to blame for devices that are *in trouble*, which means that they have failed to install
 * it, have crashed or have gone silent. Devices are judged in groups, such as by architecture, so that healthy devices
 * of one kind cannot hide the failures of another.
 *
 * If one kind alone has a new agent, every device has a new workload, and that kind falls silent, only the agent is
 * held. The workload may be at fault, but it can reach no more devices. A change that can still spread is held too,
 * because the evidence would be the same if it harmed only that kind.
 *
 * @module
 */
import type { RolloutFacts } from "./change.ts";
import { kindLabels, type Member, traitOf } from "./sample.ts";
import { isPresent, SITE_LABEL, SOON_AFTER_MS, type Target, UNNOTICED_MS } from "./target.ts";
import { addCount } from "./timeline.ts";

/**
 * A change is blamed for harming a group only if at least this many devices have failed or gone silent. One or two
 * devices might simply be broken.
 */
export const BRAKE_FAILURES_MIN = 3;
/** Failed or silent devices count as "many" only if they are more than 1/N of the devices being judged. */
const BRAKE_ONE_IN = 10;

/** The number of devices being judged (`size`), and how many of them have failed or gone silent (`hit`). */
export interface Share {
  readonly size: number;
  readonly hit: number;
}

/** Whether at least three devices, and over a tenth of all, have failed or gone silent. */
export function areMany({ hit, size }: Share): boolean {
  return hit >= BRAKE_FAILURES_MIN && hit * BRAKE_ONE_IN > size;
}

/** Whether the affected devices (`hit`) number at least three, and are over half of all devices (`size`). */
export function areMost({ hit, size }: Share): boolean {
  return hit >= BRAKE_FAILURES_MIN && hit * 2 > size;
}

export function shareOf({ hit, size }: Share): number {
  return size === 0 ? 0 : hit / size;
}

/**
 * A set of updated devices that are judged together. There are three sorts of group:
 * - All updated devices.
 * - Those of one kind, such as one architecture. `cohort` names the kind.
 * - Those that share a label value. `trait` names the value.
 */
export interface Group {
  readonly cohort?: string;
  readonly trait?: string;
  readonly includes: (target: Target) => boolean;
  readonly members: readonly Member[];
  /** The members that have failed, crashed or gone silent. */
  readonly hit: readonly Member[];
}

type JudgedDevices = Pick<Group, "hit" | "members">;

export function countOf({ hit, members }: JudgedDevices): Share {
  return { hit: hit.length, size: members.length };
}

/**
 * Yields the groups of devices that the change appears to have harmed, widest first. A group qualifies if too many of
 * its devices are in trouble, and no other cause explains it.
 *
 * @param areTooMany Decides what "too many" means. Groups formed by a label ignore it, and use {@link areMost}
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
  // Do not group devices by site. A whole site can go offline for unrelated reasons, such as a power cut, and `fleetctl
  // status` reports that separately.
  for (const key of kindLabels(facts.targets.values()).filter((key) => key !== SITE_LABEL)) {
    for (const trait of new Set(troubled.map(([, target]) => traitOf(target, key)))) {
      const group = groupOf((target) => traitOf(target, key) === trait);
      if (isBlamed(group, areMost)) yield { ...group, trait };
    }
  }
}

/** Tests whether a device was exposed to something else that could make it fail or go silent, such as a site outage. */
type Cause = (member: Member) => boolean;

/**
 * Excludes the site with the most offline devices if it seems to have an outage unrelated to the rollout. That
 * requires:
 *
 * - Most of the site's targets are offline.
 * - At least half of its targets that never got the change are offline too.
 * - The change runs well elsewhere.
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

/** Whether another change explains why the group's devices have failed or gone silent. */
function isCleared(group: Group, all: Group, facts: RolloutFacts): boolean {
  // Harm takes a while to show, so a device that was updated moments ago proves nothing by looking healthy. A healthy
  // device counts as evidence only if it was updated at least five minutes ago, or no later than a device that has
  // already failed or gone silent.
  const tookByMs = group.hit.reduce(
    (last, [, { tookAtMs = 0 }]) => Math.max(last, tookAtMs),
    facts.nowMs - UNNOTICED_MS,
  );
  // If the group's troubled devices all got a second change, such as a new agent, the group may have too few devices
  // without it to show which change is at fault. Those outside the group are of another kind, and might stay healthy
  // even if this rollout is bad. So compare with them only once the rollout has reached the whole group, when a wrong
  // verdict can do the group no further harm.
  const isComplete = () => !facts.targets.values().some((one) => group.includes(one) && one.tookAtMs === undefined);
  return otherChanges(group, facts).some((cause) =>
    explainsTrouble(cause, group, tookByMs) ||
    group.hit.every(cause) && isComplete() && explainsTrouble(cause, all, tookByMs)
  );
}

/**
 * Finds other changes that could have made the group's devices fail or go silent. A change is a suspect if most of
 * those devices installed it after this rollout's change, or up to an hour before. It is no suspect if it works well on
 * devices that this rollout has not reached.
 *
 * Another resource's change is a suspect only once this rollout has no online device left to reach. The evidence would
 * look the same if this change harmed only the kind of device that has both, and a wrong verdict would then spread it.
 */
function otherChanges(group: Group, facts: RolloutFacts): Cause[] {
  const [{ hit }, { change, changesOn, targets }] = [group, facts];
  const canSpread = targets.values().some(isLeftToReach);
  const isSuspect = (subject: string) =>
    subject !== change.subject && (!canSpread || change.ownSubjects?.includes(subject));
  const takers = new Map<string, number>();
  for (const [id, { tookAtMs = 0 }] of hit) {
    for (const { atMs, content, subject } of changesOn(id)) {
      if (isSuspect(subject) && atMs >= tookAtMs - SOON_AFTER_MS) addCount(takers, `${subject} ${content}`, 1);
    }
  }
  return takers.keys().filter((name) => areMost({ hit: takers.get(name) ?? 0, size: hit.length }))
    .map((name): TakenAt => (id) =>
      changesOn(id).find(({ content, subject }) => `${subject} ${content}` === name)?.atMs
    )
    .filter((takenAt) => !runsWellAlone(takenAt, group, facts))
    .map((takenAt): Cause => ([id]) => takenAt(id) !== undefined).toArray();
}

function isLeftToReach(target: Target): boolean {
  const { stage, tookAtMs } = target;
  return isPresent(target) && tookAtMs === undefined &&
    (stage === "waiting" || stage === "due" || stage === "underWay");
}

/** Looks up when a device installed one particular change. Returns undefined if the device does not have it. */
type TakenAt = (deviceId: string) => number | undefined;

/**
 * Whether another recent change works well on devices that this rollout has not reached. If so, that change cannot
 * excuse this rollout's failures. Without this check, two changes that fail only together would excuse each other, and
 * both spread.
 *
 * "Works well" means that at most a tenth of those devices are down. The sample must also be large enough: at the
 * group's failure rate, at least three of them would have failed.
 */
function runsWellAlone(takenAt: TakenAt, { hit, includes, members }: Group, { targets }: RolloutFacts): boolean {
  const hasChange = ([id]: Member) => takenAt(id) !== undefined;
  // Count only the devices that are down now, and not those that crashed and recovered. This count is compared with
  // devices that the rollout has not reached, whose past crashes are not recorded.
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
 * Whether another cause, such as a site outage, explains the failed or silent devices (those "in trouble") better than
 * the rollout does. The updated devices that were not exposed to that cause must pass two tests:
 * - At most a tenth of them are in trouble.
 * - Enough of them are healthy that one would have failed at the exposed devices' failure rate. For example, if a
 *   quarter of the exposed devices are in trouble, four healthy devices are needed.
 *
 * @param tookByMs Devices updated after this time are too recent to count as healthy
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
