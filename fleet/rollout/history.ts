/**
 * The record of a rollout: one version and revision of a release.
 *
 * A release's status counts the devices that it has now, which falls to zero as another release takes over. A record
 * keeps the furthest point instead, so neither that nor a lagging operator can erase the outcome.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import { defined } from "../../contracts/defined.ts";
import type { DeviceStatus } from "../../contracts/device_resource.ts";
import { HISTORY_SCHEMA, type RolloutHistoryRecord } from "../../contracts/history.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { releaseTarget } from "../releases/attempt.ts";
import { FAILING_STATES, failureOf, type TargetState, targetState } from "../releases/release_counts.ts";
import { type Outcome, Outcomes } from "./outcomes.ts";

/** How a device's desired release ended there; undefined if it has not. */
export function releaseOutcome(status: DeviceStatus, state: TargetState): Outcome | undefined {
  const { agentVersion, desiredReason, livenessSince, upgrade } = status;
  if (state === "current") {
    const wasUpgraded = upgrade?.phase === "complete" && upgrade.targetVersion === agentVersion;
    return { kind: "succeeded", atMs: wasUpgraded ? Date.parse(upgrade.updatedAt) : 0 };
  }
  if (!FAILING_STATES.has(state)) return undefined;
  if (state === "lost") return { kind: "failed", atMs: Date.parse(livenessSince), reason: "Lost" };
  const failure = failureOf(status);
  const reason = desiredReason === "TooManyFailures" ? desiredReason : failure?.reason;
  return { kind: "failed", atMs: failure ? Date.parse(failure.updatedAt) : 0, reason, error: failure?.error };
}

type RolloutCounts = Record<"targets" | Exclude<TargetState, "pending" | "upgrading">, number>;

/** A release's targets at one moment. */
export class RolloutSnapshot {
  readonly release: AgentRelease;
  readonly counts = { targets: 0, current: 0, failed: 0, rolledBack: 0, quarantined: 0, lost: 0, ineligible: 0 };
  readonly #outcomes = new Outcomes();
  #startMs: number;

  constructor(release: AgentRelease, nowMs: number) {
    this.release = release;
    this.#startMs = nowMs;
  }

  add(deviceId: string, status: DeviceStatus): void {
    const { agentVersion, arch = "", desiredReason, failedIdentities, form = "", upgrade } = status;
    const state = targetState(status);
    const { candidate, identity } = releaseTarget(this.release, arch, form) ?? {};
    this.counts.targets++;
    if (identity !== undefined && upgrade?.releaseIdentity === identity) {
      this.#startMs = Math.min(this.#startMs, Date.parse(upgrade.updatedAt));
    }
    if (state === undefined || state === "pending" || state === "upgrading") return;
    // Just after a release is edited, its devices still show how the previous version or revision went.
    if (state === "current" && agentVersion !== this.release.spec.version) return;
    if (desiredReason === "Failed" || desiredReason === "RolledBack") {
      const failed = [...failedIdentities, ...status.notRetried ?? []];
      const isByHand = upgrade !== undefined && upgrade.releaseIdentity === undefined;
      if (!isByHand && !failed.some((known) => known === identity || known === candidate)) return;
    }
    this.counts[state]++;
    const outcome = releaseOutcome(status, state);
    if (outcome !== undefined) this.#outcomes.add(deviceId, outcome);
  }

  /** @param continued The rollout's stored record, if it has one */
  record(continued?: RolloutHistoryRecord): RolloutHistoryRecord {
    const { metadata: { creationTimestamp, name }, spec: { revision, version } } = this.release;
    const { generation, uid } = resourceIdentity(this.release.metadata);
    const startMs = Math.max(Date.parse(creationTimestamp), generation === 1 ? 0 : this.#startMs);
    const startedAt = continued?.startedAt ?? new Date(startMs).toISOString();
    return defined({
      schema: HISTORY_SCHEMA,
      name,
      uid,
      generation: continued?.generation ?? generation,
      version,
      revision,
      ...this.counts,
      reasons: this.#outcomes.reasons(),
      progress: this.#outcomes.progress(Date.parse(startedAt)),
      startedAt,
      end: continued?.end,
    });
  }
}

/** Whether fewer devices have finished, or as many of fewer targets. Lost and quarantined ones may yet finish. */
export function isBehind(counts: RolloutCounts, other: RolloutCounts): boolean {
  const finished = ({ current, failed, rolledBack }: RolloutCounts) => current + failed + rolledBack;
  return (finished(counts) - finished(other) || counts.targets - other.targets) < 0;
}

/** The record of a release's present version and revision. Going back to an earlier version starts a new one. */
export function rolloutOf(
  { metadata, spec }: AgentRelease,
  records: readonly RolloutHistoryRecord[],
): RolloutHistoryRecord | undefined {
  const own = resourceIdentity(metadata);
  const [latest] = records.filter(({ generation, uid }) => uid === own.uid && generation <= own.generation)
    .sort((a, b) => b.generation - a.generation);
  return latest?.version === spec.version && latest.revision === spec.revision ? latest : undefined;
}

interface RolloutFacts {
  readonly nowMs: number;
  /** Undefined if no release has the name. */
  readonly release: AgentRelease | undefined;
  readonly hasTargets: boolean;
  /** Oldest first. */
  readonly snapshots: readonly RolloutSnapshot[];
}

/** All records of one name, as they should be stored. */
export function nextRollouts(stored: readonly RolloutHistoryRecord[], facts: RolloutFacts): RolloutHistoryRecord[] {
  const { hasTargets, nowMs, release, snapshots } = facts;
  const records = [...stored];
  for (const snapshot of snapshots) {
    const known = rolloutOf(snapshot.release, records);
    if (known === undefined) records.push(snapshot.record());
    else if (!isBehind(snapshot.counts, known)) records[records.indexOf(known)] = snapshot.record(known);
  }
  const present = release && rolloutOf(release, records);
  const own = release && resourceIdentity(release.metadata);
  // Another operator has seen a newer spec, and so knows better what has ended.
  if (records.some(({ generation, uid }) => uid === own?.uid && generation > own.generation)) return records;
  return records.map((record) => {
    const { end, ...open } = record;
    const exists = own?.uid === record.uid;
    if (record === present && hasTargets) return open;
    const reason = record === present ? "Replaced" : exists ? "Changed" : "Deleted";
    return { ...open, end: end ?? { reason, at: new Date(nowMs).toISOString() } };
  });
}
