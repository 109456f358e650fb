/**
 * What a rollout adds to the conditions of a release or a deployment. Every target may have a change and still not have
 * succeeded with it: the soak may be under way, or devices may have died since.
 *
 * @module
 */
import type { HoldReason, RolloutHold, RolloutStatus } from "../../contracts/rollout.ts";
import { type ConditionInput, stalled } from "../conditions.ts";
import { counted } from "../display/format.ts";

/** Holds over devices that have the change. They matter even if no device waits. */
const AFTER_SUCCESS: ReadonlySet<string> = new Set<HoldReason>(
  ["CanaryRestarted", "CanarySilent", "DevicesRestarting", "DevicesSilent", "WaveFailed"],
);
/** Holds that lift only if somebody acts. */
const FINAL: ReadonlySet<string> = new Set<HoldReason>(["CanaryFailed", "CanaryRestarted", "DevicesRestarting"]);

/**
 * A change that is everywhere, or has been superseded, holds nothing back and should raise no alert.
 *
 * @param succeeded How many of the targets run it
 */
export function holdInForce(
  rollout: RolloutStatus | undefined,
  succeeded: number,
  targets: number,
): RolloutHold | undefined {
  const hold = rollout?.hold;
  return succeeded < targets || (targets > 0 && AFTER_SUCCESS.has(hold?.reason ?? "")) ? hold : undefined;
}

/** Why a change that every target has is no success yet. */
export function unprovenState(rollout: RolloutStatus | undefined): "Held" | "Dying" | "Soaking" | undefined {
  if (rollout === undefined) return undefined;
  const { dying, hold, openedAt, rule, soaking } = rollout;
  if (AFTER_SUCCESS.has(hold?.reason ?? "")) return "Held";
  if (dying) return "Dying";
  return soaking || (rule === "CanariesFirst" && openedAt === undefined && hold === undefined) ? "Soaking" : undefined;
}

/** Takes the place of a `Ready` that the counts alone would make true. */
export function unproven(rollout: RolloutStatus | undefined): ConditionInput | undefined {
  const reason = unprovenState(rollout);
  if (reason === undefined) return undefined;
  const message = {
    Held: rollout?.hold?.message ?? "",
    Dying: dyingText(rollout?.dying ?? 0),
    Soaking: "the first devices have yet to pass the soak",
  }[reason];
  return { type: "Ready", status: "False", reason, message };
}

export function dyingText(devices: number): string {
  return `${counted(devices, "device")} fell silent or began to restart soon after the change`;
}

/** @param hold See {@link holdInForce} */
export function heldCondition(hold: RolloutHold | undefined, noun: string): ConditionInput {
  if (hold === undefined) {
    return { type: "Held", status: "False", reason: "NotHeld", message: `nothing holds the ${noun}` };
  }
  return { type: "Held", status: "True", reason: hold.reason as HoldReason, message: hold.message };
}

/** Makes Helm and Flux fail on a hold that will not lift by itself. On the others, they wait. */
export function stalledByHold(
  hold: RolloutHold | undefined,
  { failed, underWay }: Readonly<Record<"failed" | "underWay", number>>,
): ConditionInput | undefined {
  if (hold === undefined) return undefined;
  // Devices that are under way may still lift these two, and so may silent ones that return.
  const isOverFailures = hold.reason === "BrakeApplied" || (hold.reason === "WaveFailed" && failed > 0);
  const isFinal = FINAL.has(hold.reason) || (isOverFailures && underWay === 0);
  return isFinal ? stalled("Held", `${hold.reason}: ${hold.message}`) : undefined;
}
