/**
 * Predicts which devices a rollout would start on before any of them reports a result. It runs the operator's own
 * rollout logic.
 *
 * @module
 */
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import type { Awaited, RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { sameJson } from "../resources/same_json.ts";
import { overdueAfterMs } from "./attempt.ts";
import type { RolloutFacts, StartFacts } from "./change.ts";
import { type Gate, gateOf } from "./gate.ts";
import { currentRollout } from "./recovery.ts";
import { nextRollout } from "./rollout.ts";
import { isBlamed } from "./transitions.ts";
import { waitingFor } from "./waiting_for.ts";

/** The most steps that a preview simulates: enough to pass the canaries and every wave. */
const STEPS_MAX = 10;

export interface RolloutPreview {
  readonly record: RolloutRecord;
  /** For each device id that needs the change: `open` if the device would start at once, or else why it would wait. */
  readonly gates: ReadonlyMap<string, Gate>;
  readonly waitingFor: Awaited[] | undefined;
}

type GivenFacts = Pick<RolloutFacts, "change" | "targets" | "others" | "nowMs">;

/**
 * Simulates the rollout until it can make no more progress, and returns which devices would start.
 *
 * @param given The targets as they would be after the change
 */
export function previewRollout(
  stored: RolloutRecord | undefined,
  given: GivenFacts,
): RolloutPreview {
  const facts = previewFacts(stored, given);
  let record = currentRollout(stored, facts);
  // Repeat until nothing changes, because one step can enable another: filling a wave can let the next wave start.
  for (let steps = 0; steps < STEPS_MAX; steps++) {
    const before = record;
    // When devices go silent, a real rollout can wait briefly before it stops, in case the cause is an outage. The wait
    // starts at `doubtedAt`, so backdating that field skips it.
    record = nextRollout({ ...before, doubtedAt: new Date(0).toISOString() }, facts);
    if (sameJson(record, before)) break;
  }
  return outcomeOf(record, facts);
}

/** Returns which of some devices would start in a rollout that is over, and that they therefore cannot move. */
export function previewAfterRollout(record: RolloutRecord, given: GivenFacts): RolloutPreview {
  return outcomeOf(record, previewFacts(record, given));
}

function previewFacts(stored: RolloutRecord | undefined, given: GivenFacts): RolloutFacts {
  const changesOn = assumedChanges(stored, given);
  return { ...given, overdueMs: overdueAfterMs(HEARTBEAT_INTERVAL_MS), retirement: () => undefined, changesOn };
}

function outcomeOf(record: RolloutRecord, facts: RolloutFacts): RolloutPreview {
  const due = facts.targets.entries().filter(([, { stage }]) => stage === "due");
  const gates = new Map(due.map(([id, target]) => [id, gateOf(record, facts.change.settings, id, target)]));
  return { record, gates, waitingFor: waitingFor(record, facts) };
}

/**
 * Guesses which devices have recently had an unrelated change, which could explain their failures. A preview does not
 * read that history.
 *
 * If the previewed version is already rolling out and the operator has not blamed it for failures, each unhealthy
 * device is assumed to have had such a change. Otherwise no device is.
 */
function assumedChanges(
  stored: RolloutRecord | undefined,
  { change, nowMs, targets }: StartFacts,
): RolloutFacts["changesOn"] {
  if (stored?.content?.name !== change.content || isBlamed(stored)) return () => [];
  const crashed = new Set(stored.crashes?.map(({ id }) => id));
  const isWell = (id: string) => targets.get(id)?.isOnline && targets.get(id)?.stage !== "failed" && !crashed.has(id);
  // Nothing but a deployment's other part can explain the failures of its containers.
  const subject = change.ownSubjects?.find((own) => own !== change.subject) ?? "unknown";
  return (id) => isWell(id) ? [] : [{ subject, content: "", atMs: nowMs }];
}
