/**
 * Finds the record that a step starts from, also if the stored one is lost or was written by an earlier operator. The
 * rules never see either case.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { RolloutRecord, RolloutStatus } from "../../contracts/rollout.ts";
import { LOOK_BACK_MS } from "./analysis.ts";
import type { RolloutFacts } from "./change.ts";
import { withPhase } from "./migration.ts";
import { newCohort } from "./places.ts";
import { isRolloutOf, newRollout } from "./rollout.ts";

type Facts = Pick<RolloutFacts, "change" | "nowMs" | "targets">;

export function currentRollout(stored: RolloutRecord | undefined, facts: Facts): RolloutRecord {
  const { change, change: { identity, summary } } = facts;
  if (stored !== undefined && isRolloutOf(change, stored)) return withPhase(stored, facts);
  if (stored?.releaseUid === change.uid) return newRollout(stored, facts);
  const fresh = newRollout(undefined, facts);
  if (summary === "unguarded") {
    return defined({ ...fresh, phase: "Waves", rule: "Unguarded", openedAt: fresh.startedAt, cohorts: undefined });
  }
  // Canaries that had not passed are chosen again.
  if (summary?.identity !== identity || summary.openedAt === undefined) return fresh;
  return withPhase(fromSummary(fresh, summary, facts), facts);
}

/** The status remembers the phase, the hold and the waves. The devices show who has a place in those. */
function fromSummary(
  fresh: RolloutRecord,
  { waves, ...summary }: RolloutStatus,
  { change, nowMs }: Facts,
): RolloutRecord {
  const isHistory = summary.phase === "Succeeded" && summary.hold === undefined;
  const sinceMs = isHistory ? nowMs : Date.parse(summary.startedAt) - LOOK_BACK_MS;
  return defined({
    ...fresh,
    ...summary,
    phase: summary.phase,
    stableAt: summary.phase === "Observing" ? fresh.startedAt : undefined,
    content: { name: change.content, since: new Date(Math.max(0, sinceMs)).toISOString() },
    cohorts: waves?.map(({ cohort, number, size }) => defined({ ...newCohort(cohort), wave: number, size })),
  });
}
