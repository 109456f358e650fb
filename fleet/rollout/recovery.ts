/**
 * Provides the record from which a rollout continues. A lost record is rebuilt, and a record from an older operator
 * version is converted, so the rest of the rollout code need not handle either case.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { RolloutRecord, RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import { LOOK_BACK_MS } from "./analysis.ts";
import { judgedContent, type StartFacts } from "./change.ts";
import { openToAllDevices, withPhase } from "./migration.ts";
import { newCohort } from "./places.ts";
import { isRolloutOf, newRollout } from "./rollout.ts";

export function currentRollout(stored: RolloutRecord | undefined, facts: StartFacts): RolloutRecord {
  const { change, change: { identity, summary } } = facts;
  if (stored !== undefined && isRolloutOf(change, stored)) return withPhase(stored, facts);
  if (stored?.releaseUid === change.uid) return newRollout(stored, facts);
  const fresh = newRollout(undefined, facts);
  if (summary === "unguarded") return openToAllDevices(fresh);
  // Unless the status shows that this rollout got past its canaries, start over and choose canaries again.
  if (summary?.identity !== identity || summary.openedAt === undefined) return fresh;
  return withPhase(fromSummary(fresh, summary, facts), facts);
}

/**
 * Rebuilds a rollout's lost record from the summary in the resource's status. The summary does not list the devices of
 * each wave. The rollout's next step works those out from the devices' own state.
 */
function fromSummary(fresh: RolloutRecord, status: RolloutStatus, { change, nowMs }: StartFacts): RolloutRecord {
  const { waitingFor: _, waves, ...summary } = status;
  const isHistory = summary.phase === "Succeeded" && summary.hold === undefined;
  const sinceMs = isHistory ? nowMs : Date.parse(summary.startedAt) - LOOK_BACK_MS;
  return defined({
    ...fresh,
    ...summary,
    phase: summary.phase,
    stableAt: summary.phase === "Observing" ? fresh.startedAt : undefined,
    content: judgedContent(change, sinceMs),
    cohorts: waves?.map(({ cohort, number, size }) => defined({ ...newCohort(cohort), wave: number, size })),
  });
}
