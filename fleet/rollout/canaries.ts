/**
 * Which canaries a rollout chooses, and whether they have passed.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceSpec } from "../../contracts/membership/device_resource.ts";
import { ROLLOUT_CANARIES_MAX } from "../../contracts/core/limits.ts";
import {
  type Canary,
  HOLD_REASONS,
  type HoldReason,
  type RolloutRecord,
} from "../../contracts/rollouts/rollout_record.ts";
import { joined, someNames } from "../display/format.ts";
import { isLate, judgeAttempt, type Result, type SoakFacts } from "./attempt.ts";
import { isRollback, type RolloutFacts } from "./change.ts";
import { listedIn } from "./gate.ts";
import type { Problem } from "./holds.ts";
import type { Member } from "./sample.ts";
import { isCanary, isExpectedBack, isImpaired, isPresent, type Target, type Targets } from "./target.ts";

/** Says how a device was retired, in words that complete "canary NAME …". Undefined if it is not retired. */
export function retirementText(retired: DeviceSpec["retired"]): string | undefined {
  if (retired?.replacedBy !== undefined) return `was replaced by ${retired.replacedBy}`;
  return retired && `was ${retired.revokedAt ? "revoked" : "retired"}`;
}

/**
 * Returns the devices labeled as canaries that can usefully test this change.
 *
 * It skips canaries that were already failing or cannot run the change. If that would leave none, it keeps them,
 * because the change must not spread untested.
 *
 * It also skips canaries that have run this version successfully before, as in a rollback. They would prove nothing,
 * and the bad version could be keeping them offline.
 */
function candidatesOf(targets: Targets): Member[] {
  const labeled = targets.entries().filter(([, target]) => isCanary(target)).toArray();
  const fit = labeled.filter(([, target]) => !isImpaired(target));
  return (fit.length > 0 ? fit : labeled).filter(([, { prior }]) => prior !== "ranWell");
}

/**
 * Chooses which of the devices labeled as canaries will test a rollout. Skips those that are offline or on hold, so
 * that the rollout does not wait for them.
 */
export function chooseCanaries(targets: Targets): Canary[] {
  const ids = candidatesOf(targets).filter(([, target]) => isPresent(target)).map(([id]) => id);
  return ids.sort().slice(0, ROLLOUT_CANARIES_MAX).map((id) => ({ id }));
}

/**
 * Returns a `NoCanaryOnline` problem if every canary is offline or on hold. Returns none for a rollback, which does not
 * wait for absent canaries.
 */
export function absentCanaries(facts: RolloutFacts): Problem | undefined {
  const devices = [...candidatesOf(facts.targets).map(([id]) => id), ...facts.unreadable ?? []].sort();
  if (devices.length === 0 || chooseCanaries(facts.targets).length > 0 || isRollback(facts)) return undefined;
  return { reason: "NoCanaryOnline", message: `every canary is offline or on hold (${someNames(devices)})`, devices };
}

export interface JudgedCanary {
  readonly canary: Canary;
  readonly hasPassed: boolean;
  /** Why this canary device is blocking the rollout, if it is. `text` completes the sentence "canary NAME …". */
  readonly hold: readonly [HoldReason, text: string | undefined] | undefined;
}

/**
 * Decides for each chosen canary whether it has passed or is blocking the rollout. Omits a canary that went offline or
 * stopped being a target before it began the change, as if it had never been chosen.
 */
export function judgeCanaries(record: RolloutRecord, facts: RolloutFacts & SoakFacts): JudgedCanary[] {
  return record.members.flatMap(({ id, soak: stored }) => {
    const target = facts.targets.get(id);
    const isGone = target === undefined
      ? stored === undefined && !listedIn(record).taken.has(id)
      : !target.isOnline && (target.stage === "due" || target.stage === "waiting");
    if (isGone) return [];
    const { result, soak } = judgeAttempt(target, stored, { ...facts, soakMs: soakMsFor(record, id, facts.soakMs) });
    const withdrawal = facts.retirement(id) ?? `is no longer a target of this ${facts.change.noun}`;
    const hold = target === undefined ? ["CanaryWithdrawn", withdrawal] as const : holdOf(result, target, facts);
    return { canary: defined({ id, soak }), hasPassed: result === "passed", hold };
  });
}

/**
 * How long a device must soak, in ms. A canary is judged until all canaries have passed, but one that has passed does
 * not soak again when the soak gets longer. It does after a reboot, which the change may have caused.
 */
export function soakMsFor({ cohorts = [], members }: RolloutRecord, id: string, soakMs: number): number {
  const hasPassed = cohorts.some(({ succeeded, wave }) => wave === 1 && succeeded.includes(id));
  return hasPassed && members.find((canary) => canary.id === id)?.soak?.reboots === undefined ? 0 : soakMs;
}

function holdOf(result: Result, target: Target, { change, nowMs }: RolloutFacts): JudgedCanary["hold"] {
  const { deferral, isOnline, problem, stage } = target;
  if (result === "failed" || result === "inconclusive") return ["CanaryFailed", problem ?? "keeps restarting"];
  if (result === "restarted") return ["CanaryRestarted", `restarted ${change.processText}`];
  if (result === "rebooted") return ["CanaryRestarted", "rebooted more than once during its soak"];
  if (result === "withdrawn") return ["CanaryWithdrawn", "is on hold"];
  if (isExpectedBack(target, nowMs)) return undefined;
  if (!isOnline) return ["CanarySilent", "has stopped sending heartbeats"];
  if (stage === "incapable") return ["CanaryIncapable", problem];
  if (!isLate(target, nowMs)) return undefined;
  return ["WaveStuck", joined(["has made no progress for an hour", deferral?.reason ?? problem], ": ")];
}

/**
 * Returns the problem on a canary device that is blocking the rollout, if any. If there are several, it picks the one
 * listed first in `HOLD_REASONS`.
 */
export function canaryProblem(canaries: readonly JudgedCanary[]): Problem | undefined {
  for (const reason of HOLD_REASONS) {
    const affected = canaries.filter(({ hold }) => hold?.[0] === reason);
    const [first] = affected;
    if (first === undefined) continue;
    const others = affected.length === 1 ? "" : ` (and ${affected.length - 1} more)`;
    const message = `canary ${first.canary.id}${others} ${first.hold?.[1]}`;
    return { reason, message, devices: affected.map(({ canary }) => canary.id) };
  }
  return undefined;
}
