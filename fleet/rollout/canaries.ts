/**
 * Which devices are canaries, which of them a rollout chooses, and whether each has passed. Times are the broker's.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { DeviceSpec } from "../../contracts/device_resource.ts";
import { ROLLOUT_CANARIES_MAX } from "../../contracts/limits.ts";
import type { Canary, HoldReason } from "../../contracts/rollout.ts";
import { CANARY_LABEL, CANARY_VALUE } from "../../contracts/task_run.ts";
import type { Life } from "./survival_index.ts";

/** How long a canary may defer its attempt before the rollout is held, in ms. A busy updater is usually free by then. */
export const CANARY_DEFERRAL_MAX_MS = 600_000;

/** Default soak, in heartbeats after the upgrade: one could have been sent at the very start. */
const SOAK_DEFAULT_HEARTBEATS = 2;

/** Half an interval less, so that jitter does not add a heartbeat. */
export function defaultSoakMs(heartbeatIntervalMs: number): number {
  return (SOAK_DEFAULT_HEARTBEATS - 0.5) * heartbeatIntervalMs;
}

/** A device as a rollout sees it: how far it would be with the change if no gate held it back. */
export interface Target {
  /** `due` needs an attempt. `waiting` cannot take one yet, for a reason that will pass, and `incapable` never can. */
  readonly stage: "waiting" | "due" | "underWay" | "done" | "failed" | "incapable";
  /** Why it is `failed` or `incapable`. Completes "canary NAME …". */
  readonly problem?: string;
  /** Whether it loads the network now, or would as soon as it got its attempt. */
  readonly slot: "uses" | "wants" | undefined;
  /** See `cohortName`. */
  readonly cohort: string;
  /** Whether it ran exactly this content well before this rollout. It then skips the canaries and the waves. */
  readonly hasRunBefore: boolean;
  /** Whether it is known to refuse the change. It proves nothing, so it gets a place in a wave only if nobody else wants one. */
  readonly isUnfit?: boolean;
  /** Whether it may have the change already, although the record of that was lost. */
  readonly goesFirst?: boolean;
  readonly isOnline: boolean;
  readonly isOnHold: boolean;
  readonly hasCanaryLabel: boolean;
  /** Identifies the process that has to survive the soak, and has been up at least since `sinceMs`. */
  readonly process: { readonly id: number; readonly boot?: number | undefined; readonly sinceMs: number } | undefined;
  /** Whether that process is a deployment's containers, not the agent. Their report may come later than that of a boot. */
  readonly soaksContainers?: boolean;
  readonly life?: Life | undefined;
  readonly heartbeatAtMs: number | undefined;
  /** See `extraSilenceMs`. */
  readonly extraSilenceMs?: number;
  /** Since when it has been online with its attempt, if it has one. */
  readonly toldAtMs?: number | undefined;
  /** Why it is putting off its attempt, such as a full disk. */
  readonly deferral: { readonly reason: string; readonly sinceMs: number } | undefined;
  /** Revision of its latest report on an attempt. */
  readonly reportRevision: number | undefined;
}

/** Tasks share this rule. */
export function isCanary({ labels = {} }: { readonly labels?: Readonly<Record<string, string>> }): boolean {
  return Object.hasOwn(labels, CANARY_LABEL) && labels[CANARY_LABEL] === CANARY_VALUE;
}

/**
 * A canary that cannot start now is not chosen, so it blocks nothing. They get their places in the order of the result.
 *
 * @param candidates The targets that have the canary label; undefined for one that cannot be read
 */
export function chooseCanaries(candidates: ReadonlyMap<string, Target | undefined>): Canary[] {
  const ids = [...candidates].filter(([, target]) => target?.isOnline && !target.isOnHold).map(([id]) => id);
  const rank = (id: string) => candidates.get(id)?.goesFirst ? 0 : 1;
  return ids.sort().sort((a, b) => rank(a) - rank(b)).slice(0, ROLLOUT_CANARIES_MAX).map((id) => ({ id }));
}

/**
 * Whether a canary was chosen only because it was quiet, and has turned out to be gone. One that gets a change returns
 * to the usual pace, so the change has not reached this one.
 */
export function wasGoneAlready(target: Target | undefined): boolean {
  const { extraSilenceMs = 0, isOnline, stage } = target ?? {};
  return !isOnline && extraSilenceMs > 0 && (stage === "due" || stage === "waiting");
}

export interface CanaryVerdict {
  /** With its soak, once that has begun. */
  readonly canary: Canary;
  readonly state: "passed" | "waiting" | HoldReason;
  /** Completes "canary NAME …". */
  readonly problem?: string;
}

/** The verdict on a canary that is no longer a target. */
export function withdrawnCanary(canary: Canary, retired: DeviceSpec["retired"], noun: string): CanaryVerdict {
  const how = retired?.replacedBy === undefined
    ? `was ${retired?.revokedAt ? "revoked" : "retired"}`
    : `was replaced by ${retired.replacedBy}`;
  return { canary, state: "CanaryWithdrawn", problem: retired ? how : `is no longer a target of this ${noun}` };
}

/** Whether the device has booted since its soak began. A report on containers does not show that: they are ready again. */
export function hasRebooted({ soak }: Canary, target: Target | undefined): boolean {
  const boot = target?.process?.boot;
  return soak?.boot !== undefined && boot !== undefined && boot !== soak.boot;
}

/** Whether another process runs than the one that began the soak. */
export function hasRestarted({ soak }: Canary, target: Target | undefined): boolean {
  return soak !== undefined && target?.process !== undefined && target.process.id !== soak.process;
}

export function judgeCanary(canary: Canary, target: Target, soakMs: number): CanaryVerdict {
  const { deferral, heartbeatAtMs = 0, problem = "", process, stage } = target;
  const held = (state: HoldReason, problem: string) => ({ canary, state, problem });
  if (stage === "failed") return held("CanaryFailed", problem);
  // Whoever holds a device may restart it or switch it off. That says nothing about the change, so its soak starts over.
  if (target.isOnHold) return { canary: { id: canary.id }, state: "CanaryWithdrawn", problem: "is on hold" };
  if (hasRestarted(canary, target)) {
    const what = target.soaksContainers ? "a container during its soak" : "its agent after the upgrade";
    return held("CanaryRestarted", `restarted ${what}`);
  }
  if (hasRebooted(canary, target)) return held("CanaryRestarted", "rebooted during its soak");
  if (!target.isOnline) return held("CanarySilent", "has stopped sending heartbeats");
  if (stage === "done" && process !== undefined) {
    const { boot, id, sinceMs } = process;
    const { soak = defined({ process: id, since: new Date(sinceMs).toISOString(), boot }) } = canary;
    // Time alone proves nothing: the process must have been heard from after the soak.
    const hasPassed = soakMs === 0 || heartbeatAtMs >= Date.parse(soak.since) + soakMs;
    return { canary: { ...canary, soak }, state: hasPassed ? "passed" : "waiting" };
  }
  const isDue = stage === "due" || stage === "underWay";
  if (isDue && deferral !== undefined && heartbeatAtMs - deferral.sinceMs >= CANARY_DEFERRAL_MAX_MS) {
    return held("CanaryDeferred", `keeps deferring its upgrade: ${deferral.reason}`);
  }
  return stage === "incapable" ? held("CanaryIncapable", problem) : { canary, state: "waiting" };
}
