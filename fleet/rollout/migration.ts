/**
 * Converts what earlier operators stored, before rollouts had phases.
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

/** The record for a change that an operator without rollouts began. Such a change stays open to all devices. */
export function openToAllDevices(fresh: RolloutRecord): RolloutRecord {
  return defined({ ...fresh, phase: "Waves", rule: "Unguarded", openedAt: fresh.startedAt, cohorts: undefined });
}

/**
 * Adds the phase to an earlier operator's record. A version that the earlier operator found good stays stable, whatever
 * has happened to its devices since.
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
 * Derives the stable versions from the history, because earlier operators kept no list of them. Returns the latest good
 * rollout of each version that is still a rollback target, newest first.
 *
 * Returning to a version abandons the versions that came after it, however well they seemed to go.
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
 * Whether an operator without phases raised the current hold. That operator did not replace a wave's devices whose
 * attempts were inconclusive. Replacing them under its hold would let the change spread without approval.
 */
export function isHoldInherited({ hold, inheritedHold }: RolloutRecord): boolean {
  return hold !== undefined && hold.id === inheritedHold;
}
