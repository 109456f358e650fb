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
import type { Problem } from "../plan/plan_containers.ts";
import { slotKey, type SlotPlan } from "../plan/plan_slots.ts";
import { RESTART_STABLE_MS } from "../observe/restart_counts.ts";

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

interface History {
  /** See {@link targetOf}. */
  readonly target: string;
  /** Attempts since the slot was last stable. */
  tries: number;
  notBeforeMs: number;
  failure: Problem | null;
  rollback: Rollback | null;
  /** Time of the last change or failure. */
  unstableMs: number;
}

export interface SlotHistoryOptions {
  /** Source of randomness in [0, 1). */
  readonly random: () => number;
  /** Default {@link WORKLOAD_RETRY_MIN_MS}. */
  readonly retryMinMs?: number;
  /** Default {@link WORKLOAD_RETRY_MAX_MS}. */
  readonly retryMaxMs?: number;
}

/** Identifies what a slot should hold. A new target resets its history. */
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

function newHistory(target: string): History {
  return {
    target,
    tries: 0,
    notBeforeMs: 0,
    failure: null,
    rollback: null,
    unstableMs: Number.NEGATIVE_INFINITY,
  };
}

export class SlotHistory {
  readonly #options: SlotHistoryOptions;
  readonly #slots = new Map<string, History>();

  constructor(options: SlotHistoryOptions) {
    this.#options = options;
  }

  /** Restores the rollbacks that the previous agent process saved. */
  restore(rollbacks: readonly KeptRollback[], nowMs: number): void {
    for (const { error, generation, place: key, reason, tries, wish: target } of rollbacks) {
      const rollback = { generation, problem: { reason, error }, tries, notBeforeMs: nextTryMs(tries, nowMs) };
      this.#slots.set(key, { ...newHistory(target), rollback });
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
    const history = this.#of(slot);
    if (slot.steps.length === 0) history.failure = null;
    const isStable = slot.state.kind === "present" && nowMs - history.unstableMs >= RESTART_STABLE_MS;
    if (slot.steps.length === 0 && isStable) history.tries = 0;
  }

  #of(slot: SlotPlan): History {
    const target = targetOf(slot);
    const known = this.#slots.get(slot.key);
    if (known?.target === target) return known;
    const history = newHistory(target);
    this.#slots.set(slot.key, history);
    return history;
  }

  /** Whether a slot is backing off. */
  waits(slot: SlotPlan, nowMs: number): boolean {
    return this.#of(slot).notBeforeMs > nowMs;
  }

  /** Records that all steps succeeded. A slot that keeps needing steps backs off too. */
  succeeded(slot: SlotPlan, nowMs: number): void {
    const history = this.#of(slot);
    history.failure = null;
    history.unstableMs = nowMs;
    this.#pause(history, nowMs, history.tries++ - 1);
  }

  /** A removed container may have freed a port that another one needs. */
  retryStarts(nowMs: number): void {
    for (const { rollback } of this.#slots.values()) {
      if (rollback?.problem.reason === "StartFailed") rollback.notBeforeMs = Math.min(rollback.notBeforeMs, nowMs);
    }
  }

  /**
   * Retries failed slots at once if a new value, revision or registry login has arrived that leaves their containers
   * the same.
   */
  renew({ hasNewLogin, renewed }: { hasNewLogin: boolean; renewed: readonly string[] }): void {
    for (const [key, history] of this.#slots) {
      if (renewed.some((deploymentId) => key.startsWith(slotKey(deploymentId, "")))) this.#slots.delete(key);
      else if (hasNewLogin && history.failure?.reason === "ImageUnavailable") history.tries = history.notBeforeMs = 0;
    }
  }

  /** A pull that has made progress no longer counts as failed. If it breaks again, it gets the shortest pause. */
  pullsProgressed(slots: readonly SlotPlan[], images: ReadonlySet<string>): void {
    for (const slot of slots.filter(({ wanted }) => wanted !== undefined && images.has(wanted.image))) {
      const history = this.#of(slot);
      if (history.failure?.reason !== "ImageUnavailable") continue;
      history.failure = null;
      history.tries = history.notBeforeMs = 0;
    }
  }

  failed(slot: SlotPlan, failure: Problem, nowMs: number): void {
    const history = this.#of(slot);
    history.failure = failure;
    // The old container does not start either, so a retry cannot interrupt any service, and need not wait long.
    if (failure.reason === "StartFailed") history.rollback = null;
    history.unstableMs = nowMs;
    this.#pause(history, nowMs, history.tries++);
  }

  rolledBack(slot: SlotPlan, problem: Problem, nowMs: number): void {
    const { generation } = slot.owner;
    const history = this.#of(slot);
    const tries = (history.rollback?.generation === generation ? history.rollback.tries : 0) + 1;
    history.failure = null;
    history.rollback = { generation, problem, tries, notBeforeMs: nextTryMs(tries, nowMs) };
  }

  /** Whether this replacement was rolled back and is not yet due for a retry. */
  isRolledBack(owner: Ownership, nowMs: number): boolean {
    const history = this.#slots.get(slotKey(owner.deploymentId, owner.container));
    if (history?.target !== digestsOf(owner) || history.rollback?.generation !== owner.generation) return false;
    return history.rollback.notBeforeMs > nowMs;
  }

  /** Whether the last attempt at this target failed for want of an intact image. */
  lacksImage(owner: Ownership): boolean {
    const history = this.#slots.get(slotKey(owner.deploymentId, owner.container));
    return history?.target === digestsOf(owner) && history.failure?.reason === "ImageUnavailable";
  }

  #pause(history: History, nowMs: number, failures: number): void {
    const { random, retryMaxMs = WORKLOAD_RETRY_MAX_MS, retryMinMs = WORKLOAD_RETRY_MIN_MS } = this.#options;
    history.notBeforeMs = failures < 0
      ? 0
      : nowMs + backoffMs(failures, { minMs: retryMinMs, maxMs: retryMaxMs, random });
  }

  /** The slot's last failed step or rollback, if it still applies. */
  failureOf(slot: SlotPlan): Problem | null {
    const { failure, rollback } = this.#of(slot);
    return failure ?? (rollback?.generation === slot.owner.generation ? rollback.problem : null);
  }

  /** Whether steps have been attempted for the current target. */
  tried(slot: SlotPlan): boolean {
    return this.#of(slot).tries > 0;
  }

  /** When the next backoff ends; infinity if there is none. */
  nextDueMs(nowMs: number): number {
    const due = [...this.#slots.values()]
      .flatMap(({ notBeforeMs, rollback }) => [notBeforeMs, rollback?.notBeforeMs ?? 0])
      .filter((dueMs) => dueMs > nowMs);
    return Math.min(Number.POSITIVE_INFINITY, ...due);
  }
}
