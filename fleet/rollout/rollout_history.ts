/**
 * Records how far each rollout got.
 *
 * Live device counts cannot serve as history: they drop to zero when the devices move to another release or deployment.
 * So a record keeps the furthest progress ever seen. This rule also keeps an operator with outdated counts from
 * overwriting the outcome.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import {
  type FailureReason,
  HISTORY_SCHEMA,
  type RolloutHistoryRecord,
} from "../../contracts/history/history_records.ts";
import { HISTORY_DEAD_MAX } from "../../contracts/core/limits.ts";
import type { StoredMetadata } from "../../contracts/resources/resource.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import type { HoldReason, RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { type Block, imagesCell, numberColumn, optional, section, tableBlock, toned } from "../display/blocks.ts";
import { ageOf, joined, withDetail } from "../display/format.ts";
import { imagesOf } from "../display/images.ts";
import { analyze } from "./analysis.ts";
import type { RolloutFacts } from "./change.ts";
import { areMany } from "./groups.ts";
import { holdRule } from "./holds.ts";
import { type Verdict, verdictOn } from "./stable.ts";
import type { Tally } from "./tally.ts";

/** The parts of a release or deployment that the rollout history needs. */
export interface Versioned {
  readonly metadata: StoredMetadata;
  readonly spec: Pick<RolloutHistoryRecord, "version" | "revision" | "artifacts" | "podmanV0">;
}

const COUNTS = ["targets", "current", "failed", "rolledBack", "quarantined", "lost", "ineligible"] as const;
type RolloutCounts = Pick<RolloutHistoryRecord, (typeof COUNTS)[number]>;

/** The holds that show a version to be bad, even if its canaries are most of the online devices. */
export const FAILED_CANARY_HOLDS: ReadonlySet<string> = new Set<HoldReason>([
  "CanaryFailed",
  "CanaryRestarted",
  "CanarySilent",
]);

/** When a rollout started and how it went. */
export interface RolloutOutcome {
  readonly startMs: number;
  readonly verdict?: Verdict;
  /**
   * The devices that stopped the rollout by crashing or going silent. A person can accept such failures with the
   * `proceed` command. `acceptedAt` is the time of that command, and it covers only the failures up to then.
   */
  readonly died?: RolloutHistoryRecord["died"];
  readonly acceptedAt?: string | undefined;
  /** The reason of the hold that stops the rollout now. */
  readonly heldBy?: string | undefined;
  /** How many canaries the rollout has chosen. Undefined once the other devices may start. */
  readonly atCanaries?: number | undefined;
}

/** A release or deployment, and how many of its devices were in each state at one moment. */
export interface RolloutCount {
  readonly resource: Versioned;
  readonly tally: Tally<keyof RolloutCounts>;
}

export type RolloutSnapshot = RolloutCount & RolloutOutcome;

export function outcomeOf(record: RolloutRecord, facts: RolloutFacts): RolloutOutcome {
  const dead = holdRule(record.hold)?.isUrgent ? analyze(record, facts).problem?.devices ?? [] : [];
  const diedAtMs = (id: string) => facts.targets.get(id)?.silentSinceMs ?? facts.targets.get(id)?.tookAtMs ?? 0;
  const at = new Date(dead.reduce((last, id) => Math.max(last, diedAtMs(id)), 0)).toISOString();
  const died = dead.length === 0 ? undefined : { at, devices: dead.slice(0, HISTORY_DEAD_MAX) };
  const { canaries, hold, phase, proceededAt: acceptedAt, startedAt } = record;
  const startMs = Date.parse(startedAt);
  const atCanaries = phase === "Starting" || phase === "Canaries" ? canaries : undefined;
  return { startMs, verdict: verdictOn(record), died, acceptedAt, heldBy: hold?.reason, atCanaries };
}

/**
 * Returns the reason of a hold as the history keeps it. If somebody puts a failed canary on hold to debug it, the
 * rollout's hold becomes `CanaryWithdrawn`. The version is no better for that, so the history keeps the failure.
 *
 * @param recorded The reason that the history has so far
 * @param live The reason of the hold that stops the rollout now
 */
export function nextHeldBy(recorded: string | undefined, live: string | undefined): string | undefined {
  const hidesFailure = live === "CanaryWithdrawn" && FAILED_CANARY_HOLDS.has(recorded ?? "");
  return hidesFailure ? recorded : live;
}

/**
 * Updates `died`, the list of devices that stopped a rollout by crashing or going silent. The list is cleared only when
 * a person accepts those failures. It is not enough that the rollout is no longer held, because that also happens when
 * the devices merely move to another release or deployment.
 */
function withDeaths(record: RolloutHistoryRecord, { died = record.died, acceptedAt }: Partial<RolloutOutcome>) {
  const isAccepted = died !== undefined && Date.parse(died.at) <= Date.parse(acceptedAt ?? "");
  return defined({ ...record, died: isAccepted ? undefined : died });
}

function countsOf({ tally }: RolloutCount): RolloutCounts {
  return Object.fromEntries(COUNTS.map((name) => [name, tally.count(name)])) as RolloutCounts;
}

/**
 * Builds a history record from a snapshot.
 *
 * @param continued The rollout's stored record, if it has one
 */
export function recordOf(snapshot: RolloutSnapshot, continued?: RolloutHistoryRecord): RolloutHistoryRecord {
  const { resource: { metadata, spec: { revision, version } }, tally } = snapshot;
  const { generation, uid } = resourceIdentity(metadata);
  const startMs = Math.max(Date.parse(metadata.creationTimestamp), generation === 1 ? 0 : snapshot.startMs);
  const startedAt = continued?.startedAt ?? new Date(startMs).toISOString();
  return defined({
    schema: HISTORY_SCHEMA,
    name: metadata.name,
    uid,
    generation: continued?.generation ?? generation,
    version,
    revision,
    ...countsOf(snapshot),
    reasons: tally.reasons(),
    progress: tally.progress(Date.parse(startedAt)),
    startedAt,
    end: continued?.end,
    good: continued === undefined ? false : continued.good,
    died: continued?.died,
  });
}

/**
 * Whether the snapshot's device counts should replace the recorded ones. Counts that show less progress are ignored, so
 * devices that briefly leave the rollout do not change its history.
 */
export function shouldReplaceCounts(snapshot: RolloutCount, known: RolloutCount | RolloutHistoryRecord): boolean {
  const [now, before] = [countsOf(snapshot), "tally" in known ? countsOf(known) : known];
  // Devices that are unreachable or awaiting repair do not count as finished, because their outcome can still change.
  const countFinished = ({ current, failed, rolledBack }: RolloutCounts) => current + failed + rolledBack;
  // Prefer the counts with more finished devices, then more targets, then fewer `failed` devices. The last rule
  // preserves detail: after a later upgrade, a device that counted as `rolledBack` can count as merely `failed`.
  const lead = countFinished(now) - countFinished(before) || now.targets - before.targets || before.failed - now.failed;
  return lead === 0 ? COUNTS.some((name) => now[name] !== before[name]) : lead > 0;
}

/**
 * Finds the history record of a resource's current rollout. Only the latest record can match, because going back to an
 * earlier version counts as a new rollout.
 */
export function rolloutOf(
  { metadata, spec }: Versioned,
  records: readonly RolloutHistoryRecord[],
): RolloutHistoryRecord | undefined {
  const own = resourceIdentity(metadata);
  const [latest] = records.filter(({ generation, uid }) => uid === own.uid && generation <= own.generation)
    .sort((a, b) => b.generation - a.generation);
  return latest?.version === spec.version && latest.revision === spec.revision ? latest : undefined;
}

interface HistoryFacts {
  readonly nowMs: number;
  /** The release or deployment whose history is being updated. Undefined if it no longer exists. */
  readonly resource: Versioned | undefined;
  readonly hasTargets: boolean;
  /** The observed states of the resource's rollouts that are to be recorded, oldest first. */
  readonly snapshots: readonly RolloutSnapshot[];
}

/** Brings the rollout history of one release or deployment up to date, and returns all its records. */
export function nextRollouts(stored: readonly RolloutHistoryRecord[], facts: HistoryFacts): RolloutHistoryRecord[] {
  const { hasTargets, nowMs, resource, snapshots } = facts;
  const records = [...stored];
  for (const snapshot of snapshots) {
    const known = rolloutOf(snapshot.resource, records);
    const furthest = known === undefined || shouldReplaceCounts(snapshot, known) ? recordOf(snapshot, known) : known;
    const { resource: { spec: { artifacts, podmanV0 } }, verdict } = snapshot;
    // Adding an artifact to a release starts its rollout again, but the devices that run the version keep running it.
    const wasPastCanaries = known !== undefined && known.atCanaries === undefined;
    const atCanaries = wasPastCanaries ? undefined : snapshot.atCanaries;
    const heldBy = nextHeldBy(known?.heldBy, snapshot.heldBy);
    const good = verdict === undefined ? furthest.good : verdict === "good";
    // The artifacts and the workload are always copied from the spec, so that the record has the latest URLs.
    const next = withDeaths(defined({ ...furthest, good, heldBy, atCanaries, artifacts, podmanV0 }), snapshot);
    records[known === undefined ? records.length : records.indexOf(known)] = next;
    // When a person accepts failures with the `proceed` command, that also covers earlier tries of the same version.
    for (const [index, record] of records.entries()) {
      if (record.uid !== next.uid || record.version !== next.version) continue;
      records[index] = withDeaths(record, { acceptedAt: snapshot.acceptedAt });
    }
  }
  const present = resource && rolloutOf(resource, records);
  const own = resource && resourceIdentity(resource.metadata);
  // A record with a newer generation means that another operator process has seen a newer spec. This process is out of
  // date, so it must not mark any rollout as ended.
  if (records.some(({ generation, uid }) => uid === own?.uid && generation > own.generation)) return records;
  return records.map((record) => {
    const { end, ...open } = record;
    const cause = own?.uid === record.uid ? "Changed" : "Deleted";
    if (record === present && hasTargets) return open;
    const reason = record === present ? "Replaced" : cause;
    return { ...open, end: end ?? { reason, at: new Date(nowMs).toISOString() } };
  });
}

/** A version, and its rollouts since it was last applied anew, oldest first. A retry or a return adds a rollout. */
interface Ancestor {
  readonly version: string;
  readonly rollouts: RolloutHistoryRecord[];
}

/**
 * Lists the versions that have led to the present one, oldest first, without those that somebody has undone. Going back
 * to an earlier version undoes the versions in between. For example, after A, B, A and C, the list has A and C.
 *
 * @param records The history of one resource, in any order
 * @param present The version in the resource's spec, which may have no record yet. It is last in the list
 * @param hasFailed Whether these rollouts show their version to be bad. Applying it again then undoes nothing
 */
export function lineageOf(
  records: readonly RolloutHistoryRecord[],
  present?: string,
  hasFailed: (rollouts: readonly RolloutHistoryRecord[]) => boolean = () => false,
): Ancestor[] {
  const lineage: Ancestor[] = [];
  const goTo = (version: string): Ancestor => {
    const ancestor = lineage.find((one) => one.version === version) ?? { version, rollouts: [] };
    const index = lineage.indexOf(ancestor);
    if (index >= 0) lineage.splice(index, hasFailed(ancestor.rollouts) ? 1 : Infinity);
    lineage.push(ancestor);
    return ancestor;
  };
  for (const record of records.toSorted((a, b) => a.generation - b.generation)) {
    goTo(record.version).rollouts.push(record);
  }
  if (present !== undefined) goTo(present);
  return lineage;
}

/**
 * Whether a rollout's version is a good rollback target. Records from older operator versions lack `good`, so they are
 * judged by how many devices succeeded and failed.
 */
export function wentWell({ current, failed, good, lost, quarantined, rolledBack }: RolloutHistoryRecord): boolean {
  const bad = failed + rolledBack + quarantined + lost;
  return good ?? (current > bad && !areMany({ size: current + bad, hit: bad }));
}

/** Lists failure reasons with their counts, such as `3 DiskFull, 1 Lost`. */
export function reasonsText(reasons: readonly FailureReason[] = []): string | undefined {
  return joined(reasons.map(({ devices, reason }) => `${devices} ${reason}`));
}

export function rolloutsSection(records: readonly RolloutHistoryRecord[], nowMs: number): Block {
  // Show each workload's images, to help a person choose which one to go back to. Its version is only a digest.
  const images = ({ podmanV0 }: RolloutHistoryRecord) => imagesCell(podmanV0 ? imagesOf(podmanV0) : [], ", ");
  return section(
    "Rollouts",
    tableBlock(records, [
      numberColumn("GEN", ({ generation }) => generation),
      { title: "VERSION", ...records.every(images) && { optional: 3 }, cell: ({ version }) => version },
      optional(4, numberColumn("REV", ({ revision }) => revision)),
      { title: "STARTED", optional: 1, cell: ({ startedAt }) => ageOf(startedAt, nowMs) },
      { title: "ENDED", optional: 2, cell: ({ end }) => end && withDetail(ageOf(end.at, nowMs), end.reason) },
      { title: "REACHED", align: "right", cell: ({ current, targets }) => `${current}/${targets}` },
      { title: "GOOD", cell: (record) => wentWell(record) ? toned("yes", "good") : "no" },
      { title: "FAILURES", cuttable: true, cell: ({ reasons }) => toned(reasonsText(reasons), "bad") },
      ...records.some(images) ? [{ title: "IMAGES", cuttable: true, isAlias: true, cell: images }] : [],
    ]),
  );
}
