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
import { wentWell } from "./rollout_history.ts";

/**
 * Returns the rollout summary from a resource's status. Old operator versions deployed to all devices at once and wrote
 * no summary. If such a version handled the current spec, returns `"unguarded"`.
 */
export function summaryIn(
  { metadata, status }: { readonly metadata: StagedResource["metadata"]; readonly status: StagedResource["status"] },
): Change["summary"] {
  const wasHandled = status?.observedGeneration === metadata.generation && !isRefusal(status);
  return status?.rollout ?? (wasHandled ? "unguarded" : undefined);
}

/**
 * The record for a change that was begun by an operator version that predates staged rollouts. All devices may install
 * such a change at once.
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
 * A version that the user backed out of is excluded, even if its rollout succeeded. After A, B, A, only A remains.
 *
 * @param records The history of one resource, in any order
 * @param present The version in the resource's spec, which may have no record yet
 */
export function stableFromHistory(records: readonly RolloutHistoryRecord[], present?: string): RolloutHistoryRecord[] {
  const oldestFirst = records.toSorted((a, b) => a.generation - b.generation);
  const path: string[] = [];
  const versions = oldestFirst.map(({ version }) => version);
  for (const version of present === undefined ? versions : [...versions, present]) {
    const known = path.indexOf(version);
    if (known === -1) path.push(version);
    else path.length = known + 1;
  }
  const good = new Map(oldestFirst.filter(wentWell).map((record) => [record.version, record]));
  return path.flatMap((version) => good.get(version) ?? []).reverse();
}

/**
 * Whether the rollout is still stopped by a decision of an old operator version, from before rollouts had phases. Newer
 * versions replace a wave's inconclusive devices with other devices. They must not do that here, or upgrading the
 * operator would spread a stopped change without anybody's approval.
 */
export function isHoldInherited({ hold, inheritedHold }: RolloutRecord): boolean {
  return hold !== undefined && hold.id === inheritedHold;
}
