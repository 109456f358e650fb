/**
 * Converts the rollout state stored by older operator versions, which predate rollout phases.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { isRefusal } from "../resources/conditions.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import type { Change, RolloutFacts } from "./change.ts";
import { lineageOf, wentWell } from "./rollout_history.ts";

/**
 * Returns the rollout summary from a resource's status. An old `fleet-operator` wrote no summary, and sent each change
 * to all devices at once. If it did so with the current spec, the result is `"unguarded"`: no canaries and no waves.
 */
export function summaryIn(
  { metadata, status }: { readonly metadata: StagedResource["metadata"]; readonly status: StagedResource["status"] },
): Change["summary"] {
  const wasHandled = status?.observedGeneration === metadata.generation && !isRefusal(status);
  return status?.rollout ?? (wasHandled ? "unguarded" : undefined);
}

/**
 * Returns a rollout record that lets all devices install the change at once. It is used if an old `fleet-operator`,
 * which had no staged rollouts, has already begun the change.
 */
export function openToAllDevices(fresh: RolloutRecord): RolloutRecord {
  return defined({ ...fresh, phase: "Waves", rule: "Unguarded", openedAt: fresh.startedAt, cohorts: undefined });
}

/**
 * Adds `phase` to a rollout record from an older operator version, which stored no phases. A change that was already
 * considered stable stays stable, whatever has happened to its devices since.
 */
export function withPhase(
  record: RolloutRecord,
  { change, nowMs }: Pick<RolloutFacts, "change" | "nowMs">,
): RolloutRecord {
  if (record.phase !== undefined) return record;
  if (record.rule === "Undecided") return { ...record, phase: "Starting" };
  if (record.openedAt === undefined) return { ...record, phase: "Canaries" };
  if (record.hold !== undefined) return { ...record, phase: "Waves", inheritedHold: record.hold.id };
  if (!change.isStable) return { ...record, phase: "Waves" };
  return { ...record, phase: "Succeeded", content: { name: change.content, since: new Date(nowMs).toISOString() } };
}

/**
 * Reconstructs the versions that are safe to roll back to, because older operators did not store that list. Returns the
 * latest successful rollout of each version, newest first.
 *
 * Going back to an earlier version excludes the versions in between, even if their rollouts succeeded. For example,
 * after rollouts of A, B and A again, only A is returned.
 *
 * @param records The history of one resource, in any order
 * @param present The version in the resource's spec, which may have no record yet
 */
export function stableFromHistory(records: readonly RolloutHistoryRecord[], present?: string): RolloutHistoryRecord[] {
  const oldestFirst = records.toSorted((a, b) => a.generation - b.generation);
  const good = new Map(oldestFirst.filter(wentWell).map((record) => [record.version, record]));
  return lineageOf(records, present).flatMap(({ version }) => good.get(version) ?? []).reverse();
}

/**
 * Whether the `hold` that stops this rollout was set by an old `fleet-operator`, from before rollouts had phases.
 *
 * If a device fails for a reason unrelated to the change, today's operator gives its place in the wave to another
 * device. The old one did not. So failed devices are not replaced during an inherited hold: that would spread a stopped
 * change without anybody's approval.
 */
export function isHoldInherited({ hold, inheritedHold }: RolloutRecord): boolean {
  return hold !== undefined && hold.id === inheritedHold;
}
