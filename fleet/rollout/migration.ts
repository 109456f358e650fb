/**
 * Carries on with a record that an operator without phases has written.
 *
 * @module
 */
import type { RolloutRecord } from "../../contracts/rollout.ts";
import type { RolloutFacts } from "./change.ts";

/** A version that such an operator has found good stays stable, whatever has happened to its devices since. */
export function withPhase(
  record: RolloutRecord,
  { change, nowMs }: Pick<RolloutFacts, "change" | "nowMs">,
): RolloutRecord {
  if (record.phase !== undefined) return record;
  if (record.rule === "Undecided") return { ...record, phase: "Starting" };
  if (record.openedAt === undefined) return { ...record, phase: "Canaries" };
  if (!change.isStable || record.hold !== undefined) return { ...record, phase: "Waves" };
  return { ...record, phase: "Succeeded", content: { name: change.content, since: new Date(nowMs).toISOString() } };
}
