/**
 * The status of a release: a pure function of its counts and its rollout.
 *
 * @module
 */
import type { AgentReleaseSpec, AgentReleaseStatus } from "../../contracts/releases/agent_release.ts";
import type { RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import { type ConditionInput, nextConditions, stalledCondition } from "../../fleet/resources/conditions.ts";
import type { TargetCounts, UpdaterCounts } from "../../fleet/releases/release_counts.ts";
import { holdInForce, rolloutConditions } from "../../fleet/rollout/conditions.ts";

/** The inputs of a release's status. */
export interface ReleaseStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly spec: AgentReleaseSpec;
  readonly counts: TargetCounts;
  /** How many of the pending targets are online and not on hold. Defaults to `counts.pending`. */
  readonly due?: number;
  /** How many targets count as `ineligible` because their updater has not answered yet. */
  readonly awaitingUpdater?: number;
  readonly updaters?: UpdaterCounts;
  /** The number of devices for which this release ties with another release of the same priority. */
  readonly ties: number;
  readonly lastError?: string | undefined;
  readonly rollout?: RolloutStatus;
  /** Whether the device counts still describe an earlier spec, because some targets have not been reconciled yet. */
  readonly isPlacing?: boolean;
  readonly downloadedBytes?: number;
}

/** Computes a release's status: counts, the latest error, and conditions that say in one line what is stuck. */
export function nextReleaseStatus(
  previous: AgentReleaseStatus | undefined,
  facts: ReleaseStatusFacts,
): AgentReleaseStatus {
  const { counts, lastError } = facts;
  return {
    targets: counts.targets,
    current: counts.current,
    upgrading: counts.upgrading,
    failed: counts.failed,
    rolledBack: counts.rolledBack,
    quarantined: counts.quarantined,
    lost: counts.lost,
    ineligible: counts.ineligible,
    ...facts.updaters,
    ...(facts.downloadedBytes ? { downloadedBytes: facts.downloadedBytes } : {}),
    ...(lastError === undefined ? {} : { lastError }),
    ...(facts.rollout === undefined ? {} : { rollout: facts.rollout }),
    conditions: nextConditions(previous?.conditions, releaseConditions(facts), facts.nowMs, facts.generation),
    observedGeneration: facts.generation,
  };
}

function releaseConditions(facts: ReleaseStatusFacts): ConditionInput[] {
  const { counts, counts: { current, lost, pending, targets, upgrading }, isPlacing = false, rollout, spec, ties } =
    facts;
  return rolloutConditions({
    noun: "release",
    spec,
    rollout,
    isPlacing,
    counts: { targets, succeeded: current, failed: countFailed(counts), changing: upgrading, waiting: pending },
    isUnderWay: upgrading > 0,
    // Do not wait for devices that are out of contact (`lost`). A device stays `lost` from one release to the next, so
    // a tool that waited for it would time out on every release.
    areOthersAway: ties === 0 && countAwaited(facts) === 0 && current + pending + lost === targets,
    texts: textsOf(facts),
  }, [degradedCondition(facts), conflictCondition(facts), ...obstacleConditions(facts)]);
}

function textsOf({ counts: { current, pending, targets, upgrading }, isPlacing, spec }: ReleaseStatusFacts) {
  const placing = "the operator is still applying this spec to its targets";
  if (isPlacing) return { ready: placing, progress: placing };
  return {
    ready: targets === 0 ? "the release targets no device" : `${current} of ${targets} targets run ${spec.version}`,
    progress: `${upgrading} upgrading, ${pending} waiting`,
  };
}

/**
 * Counts the devices whose upgrade failed. Devices that are out of contact (`lost`) do not count, because they might
 * reconnect.
 */
function countFailed({ failed, quarantined, rolledBack }: TargetCounts): number {
  return failed + rolledBack + quarantined;
}

/** Counts the devices that must still finish upgrading before tools such as Helm and Flux see the release as done. */
export function countAwaited(
  { spec, counts, due = counts.pending }: Pick<ReleaseStatusFacts, "spec" | "counts" | "due">,
): number {
  return counts.upgrading + (spec.waitForOffline === false ? due : counts.pending);
}

/**
 * Returns extra status conditions for tools that wait for a release, such as Helm and Flux. `Reconciling` makes them
 * wait while two releases tie in priority. `Stalled` makes them fail if devices have failed or cannot upgrade. This
 * function omits `Stalled` while some devices must still finish upgrading, or while the rollout is held.
 */
function obstacleConditions(facts: ReleaseStatusFacts): ConditionInput[] {
  const { awaitingUpdater = 0, counts, isPlacing, rollout, ties } = facts;
  if (isPlacing) return [];
  // Two releases with the same priority are not a failure. That happens briefly whenever a tool creates a new release
  // before deleting the old one.
  if (ties > 0) {
    return [{ type: "Reconciling", status: "True", reason: "PriorityTie", message: conflictCondition(facts).message }];
  }
  if (holdInForce(rollout, counts.current, counts.targets) !== undefined || countAwaited(facts) > 0) return [];
  if (countFailed(counts) > 0) return [stalledCondition("DevicesFailed", degradedCondition(facts).message)];
  return counts.ineligible > awaitingUpdater
    ? [stalledCondition("DevicesIneligible", degradedCondition(facts).message)]
    : [];
}

function degradedCondition({ counts }: ReleaseStatusFacts): ConditionInput {
  const { failed, rolledBack, quarantined, lost, ineligible } = counts;
  const parts = Object.entries({ failed, "rolled back": rolledBack, quarantined, lost, ineligible })
    .filter(([, count]) => count > 0).map(([what, count]) => `${count} ${what}`);
  const broken = failed + rolledBack + quarantined + lost > 0;
  const reason = broken ? "DevicesFailed" : ineligible > 0 ? "DevicesIneligible" : "NoFailures";
  const message = parts.length === 0 ? "no target has failed" : parts.join(", ");
  return { type: "Degraded", status: parts.length === 0 ? "False" : "True", reason, message };
}

function conflictCondition({ spec, ties }: ReleaseStatusFacts): ConditionInput {
  if (ties === 0) {
    return { type: "Conflict", status: "False", reason: "NoConflict", message: "no release competes with it" };
  }
  const message =
    `on ${ties} ${ties === 1 ? "device" : "devices"} another release has priority ${spec.priority} too: ` +
    "neither decides";
  return { type: "Conflict", status: "True", reason: "PriorityTie", message };
}
