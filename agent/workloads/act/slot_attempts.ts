/**
 * What the workload loop remembers about each slot between passes: failures and their backoff, and rolled-back
 * replacements.
 *
 * @module
 */
import { backoffMs } from "../../../lib/deadline.ts";
import { WORKLOAD_RETRY_MAX_MS, WORKLOAD_RETRY_MIN_MS } from "../../config.ts";
import type { Ownership } from "../container_labels.ts";
import type { KeptRollback } from "../kept_workloads.ts";
import { RESTART_STABLE_MS } from "../observe/restart_counts.ts";
import type { Problem } from "../plan/plan_containers.ts";
import { slotKey, type SlotPlan } from "../plan/plan_slots.ts";

/**
 * Number of early tries to replace a serving container with the same new one. Each failure costs seconds of downtime,
 * so there are only enough to get past a transient fault.
 */
export const REPLACE_TRIES_MAX = 3;
/** Interval between the early replacement tries, in ms. */
export const REPLACE_RETRY_MS = 60 * 60_000;
/** Interval between later replacement tries, in ms: the agent never gives up. */
const REPLACE_RETRY_LATE_MS = 24 * 60 * 60_000;

interface Rollback {
  /** The deployment's generation; a new one resets the count. */
  readonly generation: number;
  readonly problem: Problem;
  readonly tries: number;
  notBeforeMs: number;
}

interface Attempts {
  /** See {@link targetOf}. */
  readonly target: string;
  /** Tries since the slot was last stable. */
  tries: number;
  notBeforeMs: number;
  failure: Problem | null;
  rollback: Rollback | null;
  /** Time of the last change or failure. */
  unstableMs: number;
}

export interface SlotAttemptsOptions {
  /** Source of randomness in [0, 1). */
  readonly random: () => number;
  /** Default {@link WORKLOAD_RETRY_MIN_MS}. */
  readonly retryMinMs?: number;
  /** Default {@link WORKLOAD_RETRY_MAX_MS}. */
  readonly retryMaxMs?: number;
}

/** Identifies what a slot should hold. A new target resets its attempts. */
function targetOf({ owner, wanted }: Pick<SlotPlan, "owner" | "wanted">): string {
  return wanted === undefined ? "gone" : digestsOf(owner);
}

function digestsOf({ specs }: Ownership): string {
  return JSON.stringify(specs);
}

/** When a rolled-back replacement may be retried. */
function nextTryMs(tries: number, nowMs: number): number {
  return nowMs + (tries < REPLACE_TRIES_MAX ? REPLACE_RETRY_MS : REPLACE_RETRY_LATE_MS);
}

function noAttempts(target: string): Attempts {
  return {
    target,
    tries: 0,
    notBeforeMs: 0,
    failure: null,
    rollback: null,
    unstableMs: Number.NEGATIVE_INFINITY,
  };
}

export class SlotAttempts {
  readonly #options: SlotAttemptsOptions;
  readonly #slots = new Map<string, Attempts>();

  constructor(options: SlotAttemptsOptions) {
    this.#options = options;
  }

  /** Restores the rollbacks that the previous agent process saved. */
  restore(rollbacks: readonly KeptRollback[], nowMs: number): void {
    for (const { error, generation, place: key, reason, tries, wish: target } of rollbacks) {
      const problem: Problem = { reason, error, serving: "restored" };
      const rollback = { generation, problem, tries, notBeforeMs: nextTryMs(tries, nowMs) };
      this.#slots.set(key, { ...noAttempts(target), rollback });
    }
  }

  /** The rollbacks to save for the next agent process. */
  get rollbacks(): KeptRollback[] {
    return [...this.#slots].flatMap(([key, { rollback, target }]) => {
      if (rollback === null) return [];
      const { generation, problem, tries } = rollback;
      return [{ place: key, wish: target, generation, tries, reason: problem.reason, error: problem.error }];
    });
  }

  /** Drops slots that are gone, and resets those that are stable. All times are monotonic. */
  observe(slots: readonly SlotPlan[], nowMs: number): void {
    const keys = new Set(slots.map(({ key }) => key));
    for (const key of this.#slots.keys()) if (!keys.has(key)) this.#slots.delete(key);
    for (const slot of slots) this.#observeSlot(slot, nowMs);
  }

  #observeSlot(slot: SlotPlan, nowMs: number): void {
    const attempts = this.#ensureAttempts(slot);
    if (slot.steps.length === 0) attempts.failure = null;
    const isStable = slot.state.kind === "present" && nowMs - attempts.unstableMs >= RESTART_STABLE_MS;
    if (slot.steps.length === 0 && isStable) attempts.tries = 0;
  }

  #ensureAttempts(slot: SlotPlan): Attempts {
    const target = targetOf(slot);
    const known = this.#slots.get(slot.key);
    if (known?.target === target) return known;
    const attempts = noAttempts(target);
    this.#slots.set(slot.key, attempts);
    return attempts;
  }

  /** Whether a slot is backing off. */
  isBackingOff(slot: SlotPlan, nowMs: number): boolean {
    return this.#ensureAttempts(slot).notBeforeMs > nowMs;
  }

  /**
   * Records that all planned steps for a container succeeded. A success also counts towards the backoff, so a container
   * that needs fixing again and again is handled less and less often.
   */
  recordSuccess(slot: SlotPlan, nowMs: number): void {
    const attempts = this.#ensureAttempts(slot);
    attempts.failure = null;
    attempts.unstableMs = nowMs;
    this.#pause(attempts, nowMs, attempts.tries++ - 1);
  }

  /**
   * Makes the changes that were rolled back after a failed start due at once, because a removed container may have
   * freed a port that they need.
   */
  retryStarts(nowMs: number): void {
    for (const { rollback } of this.#slots.values()) {
      if (rollback?.problem.reason === "StartFailed") rollback.notBeforeMs = Math.min(rollback.notBeforeMs, nowMs);
    }
  }

  /**
   * Lets failed containers be retried at once when a fix may have arrived: a deployment in `renewed` has a new revision
   * or new secrets or labels, or a new registry login may make a failed pull succeed.
   */
  renew({ hasNewLogin, renewed }: { hasNewLogin: boolean; renewed: readonly string[] }): void {
    for (const [key, attempts] of this.#slots) {
      if (renewed.some((deploymentId) => key.startsWith(slotKey(deploymentId, "")))) this.#slots.delete(key);
      else if (hasNewLogin && attempts.failure?.reason === "ImageUnavailable") {
        attempts.tries = attempts.notBeforeMs = 0;
      }
    }
  }

  /**
   * Clears the failures of the slots whose pull has made progress. If such a pull fails again, it gets the shortest
   * pause.
   */
  recordPullProgress(slots: readonly SlotPlan[], images: ReadonlySet<string>): void {
    for (const slot of slots.filter(({ wanted }) => wanted !== undefined && images.has(wanted.image))) {
      const attempts = this.#ensureAttempts(slot);
      if (attempts.failure?.reason !== "ImageUnavailable") continue;
      attempts.failure = null;
      attempts.tries = attempts.notBeforeMs = 0;
    }
  }

  recordFailure(slot: SlotPlan, failure: Problem, nowMs: number): void {
    const attempts = this.#ensureAttempts(slot);
    attempts.failure = failure;
    // The old container does not start either, so a retry cannot interrupt any service, and need not wait long.
    if (failure.reason === "StartFailed") attempts.rollback = null;
    attempts.unstableMs = nowMs;
    this.#pause(attempts, nowMs, attempts.tries++);
  }

  recordRollback(slot: SlotPlan, problem: Problem, nowMs: number): void {
    const { generation } = slot.owner;
    const attempts = this.#ensureAttempts(slot);
    const tries = (attempts.rollback?.generation === generation ? attempts.rollback.tries : 0) + 1;
    attempts.failure = null;
    attempts.rollback = { generation, problem, tries, notBeforeMs: nextTryMs(tries, nowMs) };
  }

  /** Whether this replacement was rolled back and is not yet due for a retry. */
  isRolledBack(owner: Ownership, nowMs: number): boolean {
    const attempts = this.#slots.get(slotKey(owner.deploymentId, owner.container));
    if (attempts?.target !== digestsOf(owner) || attempts.rollback?.generation !== owner.generation) return false;
    return attempts.rollback.notBeforeMs > nowMs;
  }

  /** Whether the last attempt at this target failed for want of an intact image. */
  lacksImage(owner: Ownership): boolean {
    const attempts = this.#slots.get(slotKey(owner.deploymentId, owner.container));
    return attempts?.target === digestsOf(owner) && attempts.failure?.reason === "ImageUnavailable";
  }

  #pause(attempts: Attempts, nowMs: number, failures: number): void {
    const { random, retryMaxMs = WORKLOAD_RETRY_MAX_MS, retryMinMs = WORKLOAD_RETRY_MIN_MS } = this.#options;
    attempts.notBeforeMs = failures < 0
      ? 0
      : nowMs + backoffMs(failures, { minMs: retryMinMs, maxMs: retryMaxMs, random });
  }

  /** The slot's last failed step or rollback, if it still applies. */
  failureOf(slot: SlotPlan): Problem | null {
    const { failure, rollback } = this.#ensureAttempts(slot);
    return failure ?? (rollback?.generation === slot.owner.generation ? rollback.problem : null);
  }

  /** Whether steps have been attempted for the current target. */
  tried(slot: SlotPlan): boolean {
    return this.#ensureAttempts(slot).tries > 0;
  }

  /** When the next backoff ends; infinity if there is none. */
  nextDueMs(nowMs: number): number {
    const due = [...this.#slots.values()]
      .flatMap(({ notBeforeMs, rollback }) => [notBeforeMs, rollback?.notBeforeMs ?? 0])
      .filter((dueMs) => dueMs > nowMs);
    return Math.min(Number.POSITIVE_INFINITY, ...due);
  }
}
