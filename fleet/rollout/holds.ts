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
 * How long a hold stays urgent after its devices have recovered, in ms. An agent reports a crash for three minutes, so
 * that makes half an hour since the last crash.
 */
const URGENT_AFTER_RECOVERY_MS = 27 * 60_000;

export interface HoldRule {
  readonly source: "canaries" | "waves" | "analysis";
  /**
   * `waves` spares the devices that go back to what they ran well. `next` also leaves the attempts that devices have
   * been sent: a device whose attempt is withdrawn is no longer late, so the hold would come and go.
   */
  readonly stops: "all" | "waves" | "next";
  /**
   * Every hold ends when its devices recover. `action` means that they hardly will unless somebody acts, and `results`
   * that only the attempts which are under way can still end it.
   */
  readonly ends: "recovery" | "results" | "action";
  /** Whether it is about devices that have the change, and so matters even if every target has it. */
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
  // Only earlier operators raise it.
  CanaryDeferred: { source: "canaries", stops: "next", ends: "recovery", outlastsTargets: false, isUrgent: false },
  NoCanaryOnline: { source: "canaries", stops: "waves", ends: "recovery", outlastsTargets: false, isUrgent: false },
  DevicesSilent: { source: "analysis", stops: "all", ends: "recovery", outlastsTargets: true, isUrgent: true },
  DevicesRestarting: { source: "analysis", stops: "all", ends: "action", outlastsTargets: true, isUrgent: true },
  BrakeApplied: { source: "analysis", stops: "all", ends: "results", outlastsTargets: false, isUrgent: false },
  WaveFailed: { source: "waves", stops: "waves", ends: "results", outlastsTargets: true, isUrgent: false },
  WaveStuck: { source: "waves", stops: "next", ends: "recovery", outlastsTargets: false, isUrgent: false },
};

/** A reason that a newer operator has written stops everything. */
const UNKNOWN_RULE: HoldRule = { ...HOLD_RULES.BrakeApplied, ends: "recovery" };

/** Undefined if nothing is held. */
export function holdRule(hold: Pick<RolloutHold, "reason"> | undefined): HoldRule | undefined {
  if (hold === undefined) return undefined;
  return Object.hasOwn(HOLD_RULES, hold.reason) ? HOLD_RULES[hold.reason as HoldReason] : UNKNOWN_RULE;
}

/** What a step has found wrong. */
export interface Problem {
  readonly reason: HoldReason;
  readonly message: string;
  /** The devices that show it. */
  readonly devices: readonly string[];
}

/**
 * A hold keeps its id, and the device that it names, for as long as the problem lasts. The next one gets another id, so
 * an acknowledgement that stays in a manifest approves nothing later.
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

/** The time from which a hold for crashes or silence can wait. Undefined while any of its devices is still harmed. */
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

/** A failed device that tries again, by itself or with a corrected secret, has not recovered yet. */
function isBeingRetried(hold: RolloutHold | undefined, targets: Targets): boolean {
  const target = targets.get(hold?.device ?? "");
  return holdRule(hold)?.ends !== "recovery" && target !== undefined && isTrying(target);
}
