/**
 * Predicts how far a rollout goes before any device has answered, by the rule that the operator applies.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/limits.ts";
import type { RolloutRecord } from "../../contracts/rollout.ts";
import { sameJson } from "../same_json.ts";
import { defaultSoakMs, type Target } from "./canaries.ts";
import { type Gate, gateOf } from "./gate.ts";
import { type Change, currentRollout, nextRollout } from "./rollout.ts";
import { SurvivalIndex } from "./survival_index.ts";

/** Enough to pass the canaries and every wave. Devices that defer may swap their places for ever. */
const STEPS_MAX = 8;

export interface RolloutPreview {
  readonly record: RolloutRecord;
  /** Of each target that is due. Those with `open` start at once. */
  readonly gates: ReadonlyMap<string, Gate>;
}

/**
 * @param targets As they would be after the change, by device id
 * @param stored The rollout's record. Without it, the places of a rollout that goes on are inferred from the targets.
 * @param takers The targets that have started one of the change's attempts, perhaps under another resource
 */
export function previewRollout(
  change: Change,
  targets: ReadonlyMap<string, Target>,
  nowMs: number,
  stored?: RolloutRecord,
  takers: readonly string[] = [],
): RolloutPreview {
  const where = (matches: (target: Target) => boolean) => new Map([...targets].filter(([, target]) => matches(target)));
  const due = where(({ stage }) => stage === "due");
  const isInferred = stored === undefined && typeof change.summary === "object" &&
    change.summary.identity === change.identity;
  const taken = isInferred ? [...targets.keys()] : takers;
  const survival = new SurvivalIndex();
  for (const [id, { life }] of targets) if (life !== undefined) survival.set(change.uid, id, life, true);
  const current = currentRollout(change, stored, nowMs);
  // The operator waits a moment before it holds a change over silent devices. A preview shows where that ends.
  const doubtedAt = current.rule === "Unguarded" ? undefined : new Date(0).toISOString();
  const step = (record: RolloutRecord) =>
    nextRollout(record, {
      nowMs,
      change,
      defaultSoakMs: defaultSoakMs(HEARTBEAT_INTERVAL_MS),
      candidates: change.settings.paused || targets.size === 0 ? undefined : where((target) => target.hasCanaryLabel),
      isReturn: targets.values().some((target) => target.hasRunBefore),
      target: (id) => targets.get(id),
      retirement: () => undefined,
      results: () => new Map(),
      uncounted: new Set(),
      underWay: where(({ stage }) => stage === "underWay").keys(),
      queued: due.keys(),
      peers: survival.peers(change.uid),
      cohorts: [...new Set(targets.values().map(({ cohort }) => cohort))],
      inLine: (_cohort, line) => line === "taken" ? taken : due.keys(),
    });
  let record: RolloutRecord = defined({ ...current, doubtedAt });
  // One step can lead to another, as when it fills a wave that has enough successes to widen.
  for (let steps = 0; steps < STEPS_MAX; steps++) {
    const before = record;
    record = step(before);
    if (sameJson(record, before)) break;
  }
  return { record, gates: new Map([...due].map(([id, target]) => [id, gateOf(record, change.settings, id, target)])) };
}
