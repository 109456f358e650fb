/**
 * What each reason for a hold stops, and when it ends. No other code tells the reasons apart.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { bounded, instantAt } from "../../contracts/core/formats.ts";
import type { HoldReason, RolloutHold } from "../../contracts/rollouts/rollout_record.ts";
import { isIntermittent } from "../liveness/intermittent.ts";
import { isOffAsUsual, isTrying, type Target, type Targets } from "./target.ts";

/**
 * How long a stopped rollout stays urgent after its devices have recovered, in ms. An agent keeps reporting a crash for
 * three minutes, so 27 more minutes add up to half an hour since the last crash.
 */
const URGENT_AFTER_RECOVERY_MS = 27 * 60_000;

export interface HoldRule {
  readonly source: "canaries" | "waves" | "analysis";
  /**
   * Which devices the hold keeps from starting. `waves` exempts devices that return to a version that they have run
   * successfully. `next` also exempts devices that have already been sent the change. It is for holds caused by slow
   * devices: withdrawing the change from those would end the hold, which would return once the change was sent again.
   */
  readonly stops: "all" | "waves" | "next";
  /**
   * What is likely to end the hold. Every hold ends when its devices recover. `action` means that they will hardly
   * recover unless somebody acts, and `results` that only the attempts under way can still end the hold.
   */
  readonly ends: "recovery" | "results" | "action";
  /** Whether the hold is about devices that have the change, and so matters even if every target has the change. */
  readonly outlastsTargets: boolean;
  /** Whether devices are down. Other holds have protected the fleet, and can wait until the morning. */
  readonly isUrgent: boolean;
}

export const HOLD_RULES: Readonly<Record<HoldReason, HoldRule>> = {
  CanaryFailed: { source: "canaries", stops: "waves", ends: "action", outlastsTargets: false, isUrgent: false },
  CanaryRestarted: { source: "canaries", stops: "waves", ends: "action", outlastsTargets: true, isUrgent: false },
  CanaryIncapable: { source: "canaries", stops: "waves", ends: "recovery", outlastsTargets: false, isUrgent: false },
  CanaryWithdrawn: { source: "canaries", stops: "waves", ends: "recovery", outlastsTargets: false, isUrgent: false },
  CanarySilent: { source: "canaries", stops: "waves", ends: "recovery", outlastsTargets: true, isUrgent: false },
  // Only earlier versions of the operator raise this hold.
  CanaryDeferred: { source: "canaries", stops: "next", ends: "recovery", outlastsTargets: false, isUrgent: false },
  NoCanaryOnline: { source: "canaries", stops: "waves", ends: "recovery", outlastsTargets: false, isUrgent: false },
  DevicesSilent: { source: "analysis", stops: "all", ends: "recovery", outlastsTargets: true, isUrgent: true },
  DevicesRestarting: { source: "analysis", stops: "all", ends: "action", outlastsTargets: true, isUrgent: true },
  BrakeApplied: { source: "analysis", stops: "all", ends: "results", outlastsTargets: false, isUrgent: false },
  WaveFailed: { source: "waves", stops: "waves", ends: "results", outlastsTargets: true, isUrgent: false },
  WaveStuck: { source: "waves", stops: "next", ends: "recovery", outlastsTargets: false, isUrgent: false },
};

/** The rule for an unknown reason, which a newer operator has written. It stops every device. */
const UNKNOWN_RULE: HoldRule = { ...HOLD_RULES.BrakeApplied, ends: "recovery" };

/** The rule for a hold's reason. Undefined if there is no hold. */
export function holdRule(hold: Pick<RolloutHold, "reason"> | undefined): HoldRule | undefined {
  if (hold === undefined) return undefined;
  return Object.hasOwn(HOLD_RULES, hold.reason) ? HOLD_RULES[hold.reason as HoldReason] : UNKNOWN_RULE;
}

/** A reason to hold the rollout, as found by one step. */
export interface Problem {
  readonly reason: HoldReason;
  readonly message: string;
  /** The devices that have the problem. */
  readonly devices: readonly string[];
}

/**
 * The hold that results from a problem. A hold keeps its id, and the device that it names, while the problem lasts. A
 * later hold gets another id, so an acknowledgement that stays in a manifest does not approve it.
 */
export function nextHold(
  hold: RolloutHold | undefined,
  problem: Problem | undefined,
  targets: Targets,
  nowMs: number,
): RolloutHold | undefined {
  if (problem === undefined) return isBeingRetried(hold, targets) ? hold : undefined;
  const { devices, message, reason } = problem;
  const id = hold?.reason === reason ? hold.id : `${reason}-${Math.floor(nowMs).toString(36)}`;
  const device = devices.find((device) => device === hold?.device) ?? devices[0];
  const urgentUntil = nextUrgentUntil(hold?.id === id ? hold : undefined, problem, targets, nowMs);
  return defined({ id, reason, device, message: bounded(message), urgentUntil });
}

/** When a hold for crashes or silence stops being urgent. Undefined while any of its devices is still harmed. */
function nextUrgentUntil(
  hold: RolloutHold | undefined,
  problem: Problem,
  targets: Targets,
  nowMs: number,
): string | undefined {
  if (!HOLD_RULES[problem.reason].isUrgent) return undefined;
  const devices = problem.devices.flatMap((id) => targets.get(id) ?? []);
  const isMissed = (target: Target) => !target.isOnline && !isIntermittent(target) && !isOffAsUsual(target, nowMs);
  if (devices.some((target) => target.fault === "crash" || isMissed(target))) return undefined;
  const isHarmless = problem.reason === "DevicesSilent" && devices.every(isIntermittent);
  return hold?.urgentUntil ?? instantAt(isHarmless ? nowMs : nowMs + URGENT_AFTER_RECOVERY_MS);
}

/**
 * Whether the failed device that a hold names is trying again, by itself or with a corrected secret. Such a device has
 * not recovered yet, so the hold stays.
 */
function isBeingRetried(hold: RolloutHold | undefined, targets: Targets): boolean {
  const target = targets.get(hold?.device ?? "");
  return holdRule(hold)?.ends !== "recovery" && target !== undefined && isTrying(target);
}
