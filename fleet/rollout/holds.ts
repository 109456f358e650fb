/**
 * A hold is an automatic stop of a rollout, for example after a canary fails. This module is the one place that
 * defines, for each kind of hold, which devices must wait and how the hold ends.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { bounded, instantAt } from "../../contracts/core/formats.ts";
import type { HoldReason, RolloutHold } from "../../contracts/rollouts/rollout_record.ts";
import { isIntermittent } from "../liveness/intermittent.ts";
import { isExpectedBack, isTrying, type Target, type Targets } from "./target.ts";

/**
 * How long the alert for a stopped rollout stays urgent after its devices report healthy again, in ms. An agent reports
 * a crash for 3 minutes, so the alert stays urgent until 30 minutes after the last crash.
 */
const URGENT_AFTER_RECOVERY_MS = 27 * 60_000;

export interface HoldRule {
  readonly source: "canaries" | "waves" | "analysis";
  /**
   * Which devices must not start the change while the rollout is stopped:
   * * `all`: every device.
   * * `waves`: every device, except those returning to a version that worked for them.
   * * `next`: like `waves`, but devices that were already sent the change can also continue.
   *
   * `next` is for stops caused by slow devices. If the rollout withdrew the change from them, they would no longer
   * count as late. The rollout would then resume, resend the change and stop again.
   */
  readonly stops: "all" | "waves" | "next";
  /**
   * What is most likely to let the stopped rollout continue:
   * * `recovery`: the affected devices recover. This works for every kind of stop.
   * * `results`: the devices that are still installing the change succeed.
   * * `action`: a person steps in, because the devices are unlikely to recover by themselves.
   */
  readonly ends: "recovery" | "results" | "action";
  /** Whether the reason for the stop still matters once every target has the change. Crashes do, for example. */
  readonly outlastsTargets: boolean;
  /** Whether a person must respond at once, because devices are down. Other stopped rollouts can wait until morning. */
  readonly isUrgent: boolean;
}

export const HOLD_RULES: Readonly<Record<HoldReason, HoldRule>> = {
  CanaryFailed: { source: "canaries", stops: "waves", ends: "action", outlastsTargets: false, isUrgent: false },
  CanaryRestarted: { source: "canaries", stops: "waves", ends: "action", outlastsTargets: true, isUrgent: false },
  CanaryIncapable: { source: "canaries", stops: "waves", ends: "recovery", outlastsTargets: false, isUrgent: false },
  CanaryWithdrawn: { source: "canaries", stops: "waves", ends: "recovery", outlastsTargets: false, isUrgent: false },
  CanarySilent: { source: "canaries", stops: "waves", ends: "recovery", outlastsTargets: true, isUrgent: false },
  // Only older versions of the control plane stop a rollout with `CanaryDeferred`.
  CanaryDeferred: { source: "canaries", stops: "next", ends: "recovery", outlastsTargets: false, isUrgent: false },
  NoCanaryOnline: { source: "canaries", stops: "waves", ends: "recovery", outlastsTargets: false, isUrgent: false },
  DevicesSilent: { source: "analysis", stops: "all", ends: "recovery", outlastsTargets: true, isUrgent: true },
  DevicesRestarting: { source: "analysis", stops: "all", ends: "action", outlastsTargets: true, isUrgent: true },
  BrakeApplied: { source: "analysis", stops: "all", ends: "results", outlastsTargets: false, isUrgent: false },
  WaveFailed: { source: "waves", stops: "waves", ends: "results", outlastsTargets: true, isUrgent: false },
  WaveStuck: { source: "waves", stops: "next", ends: "recovery", outlastsTargets: false, isUrgent: false },
};

/**
 * The fallback rule, for when a newer control plane has stopped a rollout for a reason that this version does not know.
 * It lets no device start the change.
 */
const UNKNOWN_RULE: HoldRule = { ...HOLD_RULES.BrakeApplied, ends: "recovery" };

/** Returns the rule that applies to a stopped rollout, based on why it stopped. Undefined if it has not stopped. */
export function holdRule(hold: Pick<RolloutHold, "reason"> | undefined): HoldRule | undefined {
  if (hold === undefined) return undefined;
  return Object.hasOwn(HOLD_RULES, hold.reason) ? HOLD_RULES[hold.reason as HoldReason] : UNKNOWN_RULE;
}

/** A problem that should stop the rollout. */
export interface Problem {
  readonly reason: HoldReason;
  readonly message: string;
  /** The devices that have the problem. */
  readonly devices: readonly string[];
}

/**
 * Creates or updates the record of why a rollout has stopped (its hold). The hold's id and example device stay the same
 * while the problem lasts. Each new hold gets a new id, so an old `acknowledgedHold` in a manifest cannot dismiss it.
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

/**
 * Returns the time when the alert for a stopped rollout ceases to be urgent. Undefined while devices are still crashing
 * or unexpectedly offline, and for alerts that are never urgent.
 */
function nextUrgentUntil(
  hold: RolloutHold | undefined,
  problem: Problem,
  targets: Targets,
  nowMs: number,
): string | undefined {
  if (!HOLD_RULES[problem.reason].isUrgent) return undefined;
  const devices = problem.devices.flatMap((id) => targets.get(id) ?? []);
  const isMissed = (target: Target) => !target.isOnline && !isIntermittent(target) && !isExpectedBack(target, nowMs);
  if (devices.some((target) => target.fault === "crash" || isMissed(target))) return undefined;
  const isHarmless = problem.reason === "DevicesSilent" && devices.every(isIntermittent);
  return hold?.urgentUntil ?? instantAt(isHarmless ? nowMs : nowMs + URGENT_AFTER_RECOVERY_MS);
}

/**
 * Whether the device whose failure stopped the rollout is trying the change again, for example with a corrected secret.
 * It has not recovered yet, so the rollout must stay stopped.
 */
function isBeingRetried(hold: RolloutHold | undefined, targets: Targets): boolean {
  const target = targets.get(hold?.device ?? "");
  return holdRule(hold)?.ends !== "recovery" && target !== undefined && isTrying(target);
}
