/**
 * The phases of a rollout, and the table of transitions between them. A stopped rollout stays in its current phase.
 *
 * The table is rendered to `tests/golden/rollout_transitions.txt`, so that a change of behaviour shows in review.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { FIRST_WAVE_SIZE } from "../../contracts/rollouts/wave_limits.ts";
import { chooseCanaries } from "./canaries.ts";
import { judgedContent, type RolloutFacts } from "./change.ts";
import { areMany } from "./groups.ts";
import { holdRule } from "./holds.ts";
import { isAway, newCohort } from "./places.ts";
import { fellSilent, hasFailedByChange, isExpectedBack, isImpaired, isPresent, SOON_AFTER_MS } from "./target.ts";

export type Phase = NonNullable<RolloutRecord["phase"]>;

/**
 * How long a version is observed after it becomes stable, in ms. During that time, it can become unstable again. The
 * time equals the period in which a change is blamed for a device that goes offline. If `fleet-operator` is down for
 * the whole period, the version stays stable, whatever has happened to its devices.
 */
export const OBSERVATION_MS = SOON_AFTER_MS;
/**
 * A few devices are always slow. So a version can become stable with one unfinished device for every ten that passed.
 */
const STRAGGLERS_ONE_IN = 10;

export interface Transition {
  readonly from: Phase;
  readonly to: Phase;
  /** The condition for this transition in words. `guard` is the same condition as code. */
  readonly when: string;
  readonly guard: (record: RolloutRecord, facts: RolloutFacts) => boolean;
  readonly enter: (record: RolloutRecord, facts: RolloutFacts) => Partial<Unsettable<RolloutRecord>>;
}

type Unsettable<T> = { [K in keyof T]: T[K] | undefined };

/** All transitions between phases. Of the rows for a phase, the first whose guard is true applies. */
export const TRANSITIONS: readonly Transition[] = [
  {
    from: "Starting",
    to: "Canaries",
    when: "it can start, and a canary is online",
    guard: (record, facts) => canStart(record, facts) && chooseCanaries(facts.targets).length > 0,
    enter: withCanaries,
  },
  {
    from: "Starting",
    to: "Waves",
    when: "it can start, and has no canary to wait for",
    guard: canStart,
    enter: (_, { nowMs }) => ({ rule: "AllAtOnce", openedAt: instantAt(nowMs) }),
  },
  {
    from: "Canaries",
    to: "Starting",
    when: "every canary has gone before it started",
    guard: ({ canaries }) => canaries === 0,
    enter: () => ({ rule: "Undecided" }),
  },
  {
    from: "Canaries",
    to: "Waves",
    when: "every canary has passed",
    guard: ({ canariesPassed, hold, members }) => hold === undefined && canariesPassed === members.length,
    enter: afterCanaries,
  },
  {
    from: "Waves",
    to: "Observing",
    when: "most of a first wave has passed, and nine in ten of the devices that can take part have finished",
    guard: (record, facts) => isCalm(record) && record.soaking === undefined && isProven(record, facts),
    enter: (_, { nowMs }) => ({ stableAt: instantAt(nowMs) }),
  },
  {
    from: "Observing",
    to: "Waves",
    when: "the analysis holds it, or most of a few devices have died",
    guard: isBlamed,
    enter: () => ({ stableAt: undefined }),
  },
  {
    from: "Observing",
    to: "Succeeded",
    when: "an hour has passed, nothing holds it, and the devices that were switched off have had their hour online",
    guard: (record, facts) =>
      isCalm(record) && facts.nowMs - Date.parse(record.stableAt ?? "") >= OBSERVATION_MS && !awaitsTimeOnline(facts),
    enter: (_, { change, nowMs }) => ({ content: judgedContent(change, nowMs), crashes: undefined }),
  },
];

/** Applies the first matching transition, and returns the updated record. Returns `record` if none matches. */
export function nextPhase(record: RolloutRecord, facts: RolloutFacts): RolloutRecord {
  const row = TRANSITIONS.find(({ from, guard }) => from === record.phase && guard(record, facts));
  if (row === undefined) return record;
  return defined({ ...record, ...row.enter(record, facts), phase: row.to }) as RolloutRecord;
}

/** Whether the rollout blames the new version for devices that have failed, crashed or gone offline. */
export function isBlamed({ doubtedAt, dying, hold }: RolloutRecord): boolean {
  return holdRule(hold)?.source === "analysis" || (dying !== undefined && doubtedAt === undefined);
}

function canStart({ hold }: RolloutRecord, { awaitsLabels, change, targets }: RolloutFacts): boolean {
  const hasTargets = targets.size > 0 || change.needsNoTargets === true;
  return hasTargets && hold === undefined && !change.settings.paused && !awaitsLabels;
}

/** Whether nothing holds the rollout, or is about to. */
export function isCalm({ awaitsOverdue, dying, hold }: RolloutRecord): boolean {
  return hold === undefined && dying === undefined && !awaitsOverdue;
}

function withCanaries(_: RolloutRecord, { targets }: RolloutFacts) {
  const members = chooseCanaries(targets);
  return { rule: "CanariesFirst", members, canaries: members.length, canariesPassed: 0 } as const;
}

/**
 * Opens the rollout to the other devices once the canaries have passed.
 *
 * The other devices begin with a small first wave. That holds even if the canaries have already been through several
 * waves, as happens with more than ten canaries. The other devices could differ from the canaries and fail where the
 * canaries passed.
 */
function afterCanaries({ cohorts = [], members }: RolloutRecord, { nowMs, targets }: RolloutFacts) {
  const soaked = new Set(members.map(({ id }) => targets.get(id)?.cohort));
  const reopened = cohorts.map((cohort) => {
    const first = cohort.wave === 1 ? cohort : { ...newCohort(cohort.name), excused: cohort.excused ?? 0 };
    return soaked.has(cohort.name) ? { ...first, hasSoaked: true } : first;
  });
  return { members: [], cohorts: reopened, openedAt: instantAt(nowMs) };
}

/**
 * Whether many devices have yet to run the change for an hour while online. If so, the rollout keeps observing them
 * instead of finishing. For example, shop devices get the change and are soon switched off for the night. A fault could
 * then show only the next morning.
 */
function awaitsTimeOnline({ nowMs, targets }: RolloutFacts): boolean {
  const awaited = targets.values().filter((target) => {
    if (isPresent(target)) return nowMs < (target.comeback?.hourEndsMs ?? 0);
    return isExpectedBack(target, nowMs) && fellSilent(target, 0);
  });
  return areMany({ hit: awaited.toArray().length, size: targets.size });
}

function isProven({ cohorts = [] }: RolloutRecord, facts: RolloutFacts): boolean {
  if (facts.targets.size === 0) return facts.change.needsNoTargets === true;
  const unproven = new Set(cohorts.flatMap(({ offered, started }) => [...offered, ...started]));
  const count = { fleet: 0, passed: 0, failed: 0, due: 0 };
  for (const [id, target] of facts.targets) {
    const { stage } = target;
    if (stage === "incapable" || (isImpaired(target) && stage !== "done")) continue;
    count.fleet++;
    if (hasFailedByChange(target)) count.failed++;
    else if (stage === "done") count.passed += Number(!unproven.has(id) && target.prior !== "unfit");
    // Devices that wait only because the rollout is paused still count as unfinished.
    else if (stage !== "failed" && !isAway(target, facts)) count.due++;
  }
  const { due, failed, fleet, passed } = count;
  // A version with many failures never becomes stable, even if a user has told the rollout to proceed despite them.
  if (areMany({ hit: failed, size: passed + failed })) return false;
  return 2 * passed > Math.min(fleet, FIRST_WAVE_SIZE) && due * STRAGGLERS_ONE_IN <= passed;
}
