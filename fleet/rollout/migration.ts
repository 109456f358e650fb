/**
 * Carries on from what an operator without phases has stored.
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

/** The summary in a resource's status; `unguarded` if an operator that knew no rollouts has acted on this spec. */
export function summaryIn(
  { metadata, status }: { readonly metadata: StagedResource["metadata"]; readonly status: StagedResource["status"] },
): Change["summary"] {
  const wasHandled = status?.observedGeneration === metadata.generation && !isRefusal(status);
  return status?.rollout ?? (wasHandled ? "unguarded" : undefined);
}

/** What an operator without rollouts has begun stays open to all devices. */
export function unguarded(fresh: RolloutRecord): RolloutRecord {
  return defined({ ...fresh, phase: "Waves", rule: "Unguarded", openedAt: fresh.startedAt, cohorts: undefined });
}

/** A version that such an operator has found good stays stable, whatever has happened to its devices since. */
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
 * Such an operator kept no list of stable versions. This finds the latest good rollout of each version that is still on
 * the way back, newest first.
 *
 * Returning to a version abandons those that came after it, however well they seemed to go.
 *
 * @param records Those of one resource, in any order
 * @param present The version of its spec, which may have no record yet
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

/** Such an operator replaced no inconclusive devices. Doing so under its hold would let the change spread unasked. */
export function isHoldInherited({ hold, inheritedHold }: RolloutRecord): boolean {
  return hold !== undefined && hold.id === inheritedHold;
}
