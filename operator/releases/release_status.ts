/**
 * The status of a release: a pure function of its counts and its rollout.
 *
 * @module
 */
import type { AgentReleaseSpec, AgentReleaseStatus } from "../../contracts/agent_release.ts";
import type { RolloutHold, RolloutStatus } from "../../contracts/rollout.ts";
import {
  acceptedCondition,
  type ConditionInput,
  nextConditions,
  offlineTargetsLeft,
  stalled,
} from "../../fleet/conditions.ts";
import type { TargetCounts, UpdaterCounts } from "../../fleet/releases/release_counts.ts";
import { heldCondition, holdInForce, stalledByHold, unproven, unprovenState } from "../../fleet/rollout/conditions.ts";
import { waveText } from "../../fleet/rollout/waves.ts";

/** The inputs of a release's status. */
export interface ReleaseStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly spec: AgentReleaseSpec;
  readonly counts: TargetCounts;
  /** Pending targets that are online and not on hold. Default all that are pending. */
  readonly due?: number;
  /** Ineligible targets whose updater has not answered yet. */
  readonly awaitingUpdater?: number;
  readonly updaters?: UpdaterCounts;
  /** Devices for which the release is tied with another of the same priority. */
  readonly ties: number;
  readonly lastError?: string | undefined;
  readonly rollout?: RolloutStatus;
  /** The counts are still those of an earlier spec. */
  readonly isPlacing?: boolean;
  readonly downloadedBytes?: number;
}

/** Counts, the latest error, and conditions that say in one line what is stuck. */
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
  return [
    acceptedCondition(facts.spec, "release"),
    isOnlyOfflineLeft(facts) ? offlineTargetsLeft(ready(facts).message) : ready(facts),
    progressing(facts),
    degraded(facts),
    conflict(facts),
    heldCondition(holdOf(facts), "release"),
    ...obstacles(facts),
  ];
}

/** The targets on their way that Helm and Flux wait for. */
export function awaited(
  { spec, counts, due = counts.pending }: Pick<ReleaseStatusFacts, "spec" | "counts" | "due">,
): number {
  return counts.upgrading + (spec.waitForOffline === false ? due : counts.pending);
}

/**
 * One target must run the version, or nothing would show that it works. A lost target is offline too: it stays lost
 * through every later release, and would make each of them time out.
 */
function isOnlyOfflineLeft(facts: ReleaseStatusFacts): boolean {
  const { counts: { current, lost, pending, targets }, isPlacing, rollout, spec, ties } = facts;
  if (spec.waitForOffline !== false) return false;
  if (isPlacing || ties > 0 || rollout?.hold !== undefined || awaited(facts) > 0) return false;
  if (unprovenState(rollout) !== undefined) return false;
  const hasOpened = rollout === undefined || rollout.openedAt !== undefined;
  return hasOpened && current > 0 && current < targets && current + pending + lost === targets;
}

/** Why Helm and Flux should fail, or wait although the release is ready. */
function obstacles(facts: ReleaseStatusFacts): ConditionInput[] {
  const { counts: { failed, ineligible, quarantined, rolledBack, upgrading }, isPlacing, ties } = facts;
  if (isPlacing) return [];
  const hold = holdOf(facts);
  const final = stalledByHold(hold, { failed: failed + rolledBack + quarantined, underWay: upgrading });
  if (final !== undefined) return [final];
  // A tool that replaces one release by another creates the new one first, so a tie is no failure.
  if (ties > 0) {
    return [{ type: "Reconciling", status: "True", reason: "PriorityTie", message: conflict(facts).message }];
  }
  if (hold !== undefined || awaited(facts) > 0) return [];
  // A lost device may come back.
  if (failed + rolledBack + quarantined > 0) return [stalled("DevicesFailed", degraded(facts).message)];
  return ineligible > (facts.awaitingUpdater ?? 0) ? [stalled("DevicesIneligible", degraded(facts).message)] : [];
}

const PLACING = { reason: "Placing", message: "the operator is still applying this spec to its targets" } as const;

function ready({ spec, counts, isPlacing, rollout }: ReleaseStatusFacts): ConditionInput {
  if (isPlacing) return { type: "Ready", status: "False", ...PLACING };
  const done = counts.targets > 0 && counts.current === counts.targets;
  const reason = counts.targets === 0 ? "NoTargets" : done ? "AllCurrent" : "NotAllCurrent";
  const message = counts.targets === 0
    ? "the release decides for no device"
    : `${counts.current} of ${counts.targets} targets run ${spec.version}`;
  if (!done) return { type: "Ready", status: "False", reason, message };
  return unproven(rollout) ?? { type: "Ready", status: "True", reason, message };
}

function progressing({ spec, counts, isPlacing, rollout }: ReleaseStatusFacts): ConditionInput {
  if (isPlacing) return { type: "Progressing", status: "True", ...PLACING };
  const { upgrading, pending } = counts;
  const waves = pending > 0 && rollout?.openedAt !== undefined ? rollout.waves ?? [] : [];
  const message = [`${upgrading} upgrading, ${pending} waiting`, ...waves.map(waveText)].join("; ");
  if (upgrading > 0) return { type: "Progressing", status: "True", reason: "Upgrading", message };
  if (spec.paused) return { type: "Progressing", status: "False", reason: "Paused", message };
  if (pending > 0 && rollout?.hold) return { type: "Progressing", status: "False", reason: "Held", message };
  if (pending > 0) return { type: "Progressing", status: "True", reason: "Waiting", message };
  if (counts.current > 0 && unprovenState(rollout) === "Soaking") {
    return { type: "Progressing", status: "True", reason: "Soaking", message };
  }
  return { type: "Progressing", status: "False", reason: "NothingLeft", message };
}

function holdOf({ counts, rollout }: ReleaseStatusFacts): RolloutHold | undefined {
  return holdInForce(rollout, counts.current, counts.targets);
}

function degraded({ counts }: ReleaseStatusFacts): ConditionInput {
  const { failed, rolledBack, quarantined, lost, ineligible } = counts;
  const parts = Object.entries({ failed, "rolled back": rolledBack, quarantined, lost, ineligible })
    .filter(([, count]) => count > 0).map(([what, count]) => `${count} ${what}`);
  const broken = failed + rolledBack + quarantined + lost > 0;
  const reason = broken ? "DevicesFailed" : ineligible > 0 ? "DevicesIneligible" : "NoFailures";
  const message = parts.length === 0 ? "no target has failed" : parts.join(", ");
  return { type: "Degraded", status: parts.length === 0 ? "False" : "True", reason, message };
}

function conflict({ spec, ties }: ReleaseStatusFacts): ConditionInput {
  if (ties === 0) {
    return { type: "Conflict", status: "False", reason: "NoConflict", message: "no release competes with it" };
  }
  const message =
    `on ${ties} ${ties === 1 ? "device" : "devices"} another release has priority ${spec.priority} too: ` +
    "neither decides";
  return { type: "Conflict", status: "True", reason: "PriorityTie", message };
}
