/**
 * Computes the status conditions, such as `Ready`, and the overall state of releases and deployments.
 *
 * Installing a change everywhere is not enough for success. Its soak (the time for which the first devices must run it)
 * may not be over, or devices may have crashed or gone offline since.
 *
 * @module
 */
import type { HoldReason, RolloutHold, RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import {
  acceptedCondition,
  type ConditionInput,
  conditionOf,
  offlineTargetsLeft,
  stalledCondition,
} from "../resources/conditions.ts";
import { counted } from "../display/format.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import { holdRule } from "./holds.ts";
import { waveText } from "./places.ts";

/**
 * The `reason` strings in the status conditions of releases and deployments. `behindSoak` is used while devices wait
 * for an earlier wave to finish its soak, the time for which that wave must run the change.
 */
const REASONS = {
  release: { done: "AllCurrent", notDone: "NotAllCurrent", busy: "Upgrading", behindSoak: "Waiting" },
  deployment: { done: "AllReady", notDone: "NotAllReady", busy: "Pending", behindSoak: "Soaking" },
} as const;

/** The inputs for computing the status conditions of a release or deployment. */
export interface ConditionFacts {
  readonly noun: keyof typeof REASONS;
  readonly spec: StagedResource["spec"];
  readonly rollout: RolloutStatus | undefined;
  /** Whether the operator is still applying a new or edited spec to its targets, so that `counts` is not final. */
  readonly isPlacing: boolean;
  /** Whether devices that an edit has deselected still run the deployment, so that the spec is not yet fulfilled. */
  readonly isRemovalPending?: boolean;
  /** How many targeted devices there are, in total and in each state. `waiting` ones have not been sent the change. */
  readonly counts: Readonly<Record<"targets" | "succeeded" | "failed" | "changing" | "waiting", number>>;
  /** Whether any online target is in the middle of installing the change. */
  readonly isUnderWay: boolean;
  /** Whether every target that has not succeeded is offline or on hold. */
  readonly areOthersAway: boolean;
  /** The messages of the `Ready` and `Progressing` conditions, which state the counts. */
  readonly texts: Readonly<Record<"ready" | "progress", string>>;
}

/** Whether the rollout has succeeded for good. A later failure is blamed on the device, and not on the change. */
export function hasSucceeded(rollout: Pick<RolloutStatus, "phase"> | undefined): boolean {
  return rollout?.phase === "Succeeded";
}

/**
 * Why a change does not count as a success yet, even if every target has installed it. `Held` means that the rollout
 * has stopped itself. `Dying` means that devices fell silent or began to fail soon after the change. `Soaking` means
 * that the first devices have not yet run the change for long enough.
 */
export function unprovenState(rollout: RolloutStatus | undefined): "Held" | "Dying" | "Soaking" | undefined {
  if (rollout === undefined || hasSucceeded(rollout)) return undefined;
  const { dying, hold, soaking } = rollout;
  if (holdRule(hold)?.outlastsTargets) return "Held";
  if (dying) return "Dying";
  return soaking || (isWithCanaries(rollout) && hold === undefined) ? "Soaking" : undefined;
}

export function isWithCanaries(rollout: RolloutStatus | undefined): boolean {
  return rollout?.rule === "CanariesFirst" && rollout.openedAt === undefined;
}

/**
 * Returns the rollout's automatic stop (its hold), if that still deserves an alert.
 *
 * It does while some targets lack the change. Once all have the change, it does only for a lasting problem, such as
 * crashes. It never does if there are no targets, as when a newer release has taken them over.
 */
export function holdInForce(
  rollout: RolloutStatus | undefined,
  succeeded: number,
  targets: number,
): RolloutHold | undefined {
  return succeeded < targets || (targets > 0 && unprovenState(rollout) === "Held") ? rollout?.hold : undefined;
}

export function dyingText(devices: number): string {
  return `${counted(devices, "device")} fell silent or began to fail soon after the change`;
}

/**
 * Sums up a release or deployment in one word, such as `New` or `Ready`. Returns undefined for a rollout that is simply
 * in progress, because releases and deployments name that state differently.
 *
 * @param isPaused Supplied by the caller, because releases and deployments have different rules for it
 */
export function rolloutState(
  { metadata: { generation }, status }: StagedResource,
  succeeded: number,
  isPaused: boolean,
) {
  // If the status was computed for an earlier spec, its device counts say nothing about the current spec.
  if (status === undefined || (status.observedGeneration ?? generation) !== generation) return "New";
  if (conditionOf({ status }, "Accepted")?.status === "False") return "NotAccepted";
  if (conditionOf({ status }, "Ready")?.reason === "Placing") return "Placing";
  if (status.targets === 0) return "NoTargets";
  if (succeeded === status.targets) return unprovenState(status.rollout) ?? "Ready";
  if (isPaused) return "Paused";
  if (status.rollout?.hold !== undefined) return "Held";
  return isWithCanaries(status.rollout) ? "Canaries" : undefined;
}

/**
 * Builds all status conditions of a release or deployment.
 *
 * @param own Extra conditions that only releases, or only deployments, have. They are listed before any `Stalled`
 * condition that this function adds
 */
export function rolloutConditions(facts: ConditionFacts, own: readonly ConditionInput[]): ConditionInput[] {
  const { counts, noun, rollout, spec } = facts;
  const hold = holdInForce(rollout, counts.succeeded, counts.targets);
  const held: ConditionInput = hold === undefined
    ? { type: "Held", status: "False", reason: "NotHeld", message: `nothing holds the ${noun}` }
    : { type: "Held", status: "True", reason: hold.reason as HoldReason, message: hold.message };
  const stall = hold !== undefined && isFinal(hold, facts)
    ? [stalledCondition("Held", `${hold.reason}: ${hold.message}`)]
    : [];
  return [acceptedCondition(spec, noun), readyCondition(facts), progressingCondition(facts), ...own, held, ...stall];
}

function readyCondition(facts: ConditionFacts): ConditionInput {
  const { areOthersAway, counts, isPlacing, isRemovalPending, noun, rollout, spec, texts } = facts;
  const notReady = { type: "Ready", status: "False", message: texts.ready } as const;
  if (isPlacing) return { ...notReady, reason: "Placing" };
  if (counts.targets === 0) return { ...notReady, reason: "NoTargets" };
  if (isRemovalPending) {
    return { ...notReady, reason: "RemovalPending", message: `${texts.ready}, but a removal is pending` };
  }
  const reason = unprovenState(rollout);
  if (counts.succeeded < counts.targets) {
    const isOpen = rollout === undefined || (rollout.openedAt !== undefined && rollout.hold === undefined);
    // Even when offline devices are not awaited, at least one device must have succeeded, to show that the change
    // works.
    const isEnough = spec.waitForOffline === false && areOthersAway && counts.succeeded > 0 && isOpen && !reason;
    return isEnough ? offlineTargetsLeft(texts.ready) : { ...notReady, reason: REASONS[noun].notDone };
  }
  if (reason === undefined) return { ...notReady, status: "True", reason: REASONS[noun].done };
  const messages = {
    Held: rollout?.hold?.message ?? "",
    Dying: dyingText(rollout?.dying ?? 0),
    Soaking: "the first devices have yet to pass the soak",
  };
  return { ...notReady, reason, message: messages[reason] };
}

function progressingCondition({ counts, isPlacing, noun, rollout, spec, texts }: ConditionFacts): ConditionInput {
  const waves = counts.waiting > 0 && rollout?.openedAt !== undefined ? rollout.waves ?? [] : [];
  const common = { type: "Progressing", message: [texts.progress, ...waves.map(waveText)].join("; ") } as const;
  if (isPlacing) return { ...common, status: "True", reason: "Placing" };
  if (counts.changing > 0) return { ...common, status: "True", reason: REASONS[noun].busy };
  if (spec.paused) return { ...common, status: "False", reason: "Paused" };
  if (counts.waiting > 0 && rollout?.hold) return { ...common, status: "False", reason: "Held" };
  if (counts.succeeded > 0 && unprovenState(rollout) === "Soaking") {
    return { ...common, status: "True", reason: counts.waiting > 0 ? REASONS[noun].behindSoak : "Soaking" };
  }
  if (counts.waiting > 0) return { ...common, status: "True", reason: "Waiting" };
  return { ...common, status: "False", reason: "NothingLeft" };
}

/**
 * Whether a stopped rollout is expected to stay stopped until a person acts. It then gets the `Stalled` condition,
 * which makes deployment tools such as Helm and Flux fail instead of waiting.
 */
function isFinal(hold: RolloutHold, { counts, isPlacing, isUnderWay }: ConditionFacts): boolean {
  const ends = holdRule(hold)?.ends;
  // The stop is final if only a person can end it (`action`). A stop that waits for devices to finish installing
  // (`results`) is final once they have finished and a device has failed. If none has failed, the rollout is waiting
  // for silent devices, which might come back.
  return !isPlacing && (ends === "action" || (ends === "results" && counts.failed > 0 && !isUnderWay));
}
